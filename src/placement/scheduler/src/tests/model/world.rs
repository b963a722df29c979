//! The simulated brokers, network and center. All invariants are checked after every command.

use super::data::{Data, View};
use crate::tests::fixture::{CLUSTER, UUID, key, registration};
use crate::tests::invariants::{Previous, check};
use placement_model::entity::*;
use placement_model::*;
use scheduler::verdict::Signs;
use scheduler::*;
use std::collections::BTreeMap;

pub const NODES: u32 = 6;

/// A broker process and its disk.
#[derive(Default)]
pub struct SimulatedBroker {
    pub up: bool,
    pub reachable: bool,
    pub incarnation: Incarnation,
    pub epoch: BrokerEpoch,
    /// Whether it has received the cluster's state up to its registration.
    pub caught_up: bool,
    /// The last revision that it applied.
    pub acted_on: u64,
    /// The last revision that changed its record or its load.
    pub changed: u64,
    pub clean_shutdown_of: Option<BrokerEpoch>,
    pub views: BTreeMap<ShardId, View>,
    /// Its identity file; `None` for a broker version without one.
    pub claim: Option<IdentityClaim>,
}

impl SimulatedBroker {
    pub fn is_durable(&self) -> bool {
        self.claim.as_ref().is_some_and(|claim| claim.durable)
    }
}

#[derive(Default)]
pub struct World {
    pub state: State,
    pub previous: Previous,
    pub index: u64,
    pub now: Millis,
    pub brokers: BTreeMap<BrokerId, SimulatedBroker>,
    pub data: BTreeMap<ShardId, Data>,
    /// Commands on their way to the center.
    pub wire: Vec<Command>,
    pub applied: u64,
    /// Brokers that cannot reach the center still reach each other, and keep their roles without a lease.
    pub keeps_roles: bool,
    /// Records that a follower's fetch has let a leader without a lease acknowledge.
    pub acknowledged_without_lease: usize,
}

pub fn policy(replicas: u8, min_isr: u8) -> Policy {
    let unclean = Unclean::Allow;
    Policy {
        replicas,
        min_isr,
        unclean,
        ..Policy::default()
    }
}

impl World {
    pub fn new() -> World {
        let mut world = World {
            now: 1_000_000,
            ..World::default()
        };
        world.apply(Command::CreateCluster {
            name: "main".to_owned(),
            kind: "log".to_owned(),
        });
        let limits = Limits {
            node_in: 1,
            node_out: 1,
            rack_in: 2,
            cluster: 2,
            replace_after: 60_000,
            operator_timeout: 300_000,
        };
        world.apply(Command::SetLimits {
            cluster: CLUSTER,
            limits,
        });
        let (cluster, uuid) = (CLUSTER, UUID.to_owned());
        world.apply(Command::IdentifyCluster { cluster, uuid });
        for node in 1..=NODES {
            // Half of them sync before they acknowledge, and one presents no directory.
            let claim = (node < NODES).then(|| IdentityClaim {
                directory: format!("disk-{node}"),
                durable: node <= NODES / 2,
                ..IdentityClaim::default()
            });
            world.brokers.insert(
                BrokerId(node),
                SimulatedBroker {
                    reachable: true,
                    claim,
                    ..SimulatedBroker::default()
                },
            );
            world.start(BrokerId(node));
        }
        world.deliver_all();
        world.tick(false);
        world.create("orders", policy(3, 2));
        world.create("audit", policy(2, 1));
        world.deliver_all();
        world
    }

    pub fn create(&mut self, name: &str, policy: Policy) {
        let (name, shards, assignment) = (name.to_owned(), 2, None);
        self.apply(Command::CreateGroup(NewGroup {
            cluster: CLUSTER,
            name,
            policy,
            shards,
            assignment,
            ..NewGroup::default()
        }));
    }

    /// The shards that are logs.
    pub fn shard_ids(&self) -> Vec<ShardId> {
        let groups = self.state.groups().map(|group| group.id);
        let groups = groups.filter(|id| !self.state.options(*id).is_assignment());
        groups
            .flat_map(|group| (0..2).map(move |number| ShardId { group, number }))
            .collect()
    }

    /// Applies a command and checks every invariant.
    pub fn apply(&mut self, command: Command) -> Reply {
        self.index += 1;
        self.now += 1;
        self.applied += 1;
        let stale = self.is_stale(&command);
        let outcome = self.state.apply(self.index, self.now, command.clone());
        let violations = check(&self.state, &self.previous);
        assert!(violations.is_empty(), "{command:?}: {violations:#?}");
        let refused = matches!(outcome.reply, Reply::Refused(_));
        assert!(
            outcome.changes.is_empty() || !refused && !stale,
            "{command:?} had an effect"
        );
        if self.index.is_multiple_of(4) && !matches!(command, Command::AdvancePlan { .. }) {
            let mut again = self.state.clone();
            let second = again.apply(self.index + 1, self.now, command.clone());
            assert!(
                second.changes.is_empty(),
                "{command:?} had an effect twice: {second:?}"
            );
        }
        // One controller proposes both in order, so a `ServeBroker` that was decided before a fence cannot follow it.
        if let Command::FenceBroker(session) = &command {
            let earlier = Command::ServeBroker(*session);
            self.wire.retain(|pending| *pending != earlier);
        }
        self.follow(&outcome.changes);
        for (node, broker) in &mut self.brokers {
            let of = |state: &State| {
                (
                    state.broker(key(node.0)).cloned(),
                    state.broker_counts(key(node.0)),
                )
            };
            if of(&self.state) != of(self.previous.state()) {
                broker.changed = self.state.revision();
            }
        }
        self.previous.advance(&self.state);
        outcome.reply
    }

    /// Whether a command carries a stale epoch.
    fn is_stale(&self, command: &Command) -> bool {
        let session = |session: &Session| {
            self.state
                .broker(session.node)
                .is_some_and(|node| session.epoch < node.epoch)
        };
        let shard = |id: &ShardId, leader: u64, any: u64| {
            let shard = self.state.shard(*id);
            shard.is_some_and(|shard| leader < shard.leader_epoch || any < shard.shard_epoch)
        };
        match command {
            Command::ServeBroker(at) | Command::FenceBroker(at) | Command::RequestShutdown(at) => {
                session(at)
            }
            Command::ReportIsr(report) => {
                session(&report.leader)
                    || shard(&report.shard, report.leader_epoch, report.shard_epoch)
            }
            Command::ReportReplica(report) => {
                session(&report.leader) || shard(&report.shard, report.leader_epoch, u64::MAX)
            }
            Command::StartMove(request) => shard(&request.shard, u64::MAX, request.expected),
            Command::ApproveUnclean(recovery) => {
                shard(&recovery.shard, u64::MAX, recovery.expected)
            }
            _ => false,
        }
    }

    /// Checks and updates the log model for the changed shards.
    fn follow(&mut self, changes: &[Key]) {
        for change in changes {
            let Key::Shard(id) = change else {
                continue;
            };
            let data = self.data.entry(*id).or_default();
            let Some(shard) = self.state.shard(*id) else {
                self.data.remove(id);
                continue;
            };
            let before = self.previous.state().shard(*id);
            let Some(leader) = shard
                .leader
                .filter(|leader| before.is_none_or(|old| old.leader != Some(*leader)))
            else {
                continue;
            };
            if shard.recovering && before.is_some_and(|old| !old.recovering || old.leader.is_none())
            {
                // Only an unclean election may lose records, and it sets `recovering`.
                let log = data.logs.get(&leader.node).cloned().unwrap_or_default();
                let kept = log
                    .iter()
                    .zip(&data.acknowledged)
                    .take_while(|(a, b)| a == b)
                    .count();
                data.acknowledged.truncate(kept);
                data.given_up = shard.leader_epoch;
            }
            let broker = &self.brokers[&leader.node];
            if broker.up && broker.epoch == leader.epoch {
                assert!(
                    data.is_complete(leader.node),
                    "shard {id}: the new leader lacks acknowledged records"
                );
            }
        }
    }

    /// Starts a new incarnation of a broker.
    pub fn start(&mut self, node: BrokerId) {
        let incarnation = u128::from(self.index) + 1;
        let Some(broker) = self.brokers.get_mut(&node).filter(|broker| !broker.up) else {
            return;
        };
        broker.up = true;
        broker.incarnation = incarnation;
        broker.caught_up = false;
        broker.epoch = 0;
        broker.views.clear();
        self.register(node);
    }

    /// Registers a broker that has no epoch yet.
    pub fn register(&mut self, node: BrokerId) {
        let broker = &self.brokers[&node];
        if !broker.up || !broker.reachable || broker.epoch > 0 {
            return;
        }
        let rack = ["a", "b", "c"][node.0 as usize % 3];
        let clean_shutdown_of = broker.clean_shutdown_of;
        let registration = Registration {
            clean_shutdown_of,
            ..registration(node.0, broker.incarnation, rack)
        };
        let command = match broker.claim.clone() {
            Some(claim) => Command::RegisterBroker(Registration {
                identity: Some(claim.into()),
                ..registration
            }),
            None => Command::RegisterBroker(registration),
        };
        if let Reply::Registered { epoch, .. } = self.apply(command) {
            let broker = self.brokers.entry(node).or_default();
            if let Some(claim) = &mut broker.claim {
                (claim.cluster_uuid, claim.last_epoch) = (UUID.to_owned(), epoch);
            }
            (broker.epoch, broker.clean_shutdown_of) = (epoch, None);
        }
    }

    /// Stops a broker. After a crash, a non-durable broker loses up to `lost` records per log.
    pub fn stop(&mut self, node: BrokerId, clean: bool, lost: usize) {
        let broker = self.brokers.entry(node).or_default();
        if !broker.up {
            return;
        }
        let wrote = broker.epoch > 0;
        broker.up = false;
        broker.clean_shutdown_of = Some(broker.epoch).filter(|epoch| clean && *epoch > 0).or(
            // An incarnation that never registered has written nothing.
            broker.clean_shutdown_of.filter(|_| broker.epoch == 0),
        );
        if !clean && wrote && !broker.is_durable() {
            for data in self.data.values_mut() {
                if let Some(log) = data.logs.get_mut(&node) {
                    log.truncate(log.len().saturating_sub(lost));
                }
            }
        }
    }

    /// Delivers the cluster's state to a broker.
    pub fn deliver(&mut self, node: BrokerId) {
        let broker = self.brokers.entry(node).or_default();
        if !broker.up || !broker.reachable || broker.epoch == 0 {
            return;
        }
        broker.caught_up = true;
        broker.acted_on = self.state.revision();
        for group in self.state.groups() {
            let min_isr = usize::from(group.policy.min_isr);
            for (number, shard) in (0..).zip(self.state.shards(group.id)) {
                let id = ShardId {
                    group: group.id,
                    number,
                };
                let data = self.data.entry(id).or_default();
                if shard.slot(node).is_none() {
                    data.logs.remove(&node);
                    broker.views.remove(&id);
                    continue;
                }
                let end = data.length(node);
                let delivered = Shard {
                    leader: shard.acting_leader(),
                    ..shard.clone()
                };
                let view = broker
                    .views
                    .entry(id)
                    .or_insert_with(|| View::new(delivered.clone(), min_isr, end));
                view.learn(&delivered, min_isr, end);
            }
        }
        broker.views.retain(|id, _| self.state.shard(*id).is_some());
        self.shard_ids()
            .into_iter()
            .for_each(|id| self.check_single_leader(id));
    }

    /// Asserts that at most one broker with a lease believes that it leads a shard.
    pub(super) fn check_single_leader(&self, id: ShardId) {
        let leads = |(node, broker): &(&BrokerId, &SimulatedBroker)| {
            let (node, epoch) = (**node, broker.epoch);
            let known = self
                .state
                .broker(key(node.0))
                .filter(|known| known.epoch == epoch);
            let leased =
                broker.up && known.is_some_and(|known| known.liveness == Liveness::Serving);
            let view = broker.views.get(&id);
            leased && view.is_some_and(|view| view.shard.leader == Some(Leader { node, epoch }))
        };
        let leaders: Vec<&BrokerId> = self
            .brokers
            .iter()
            .filter(leads)
            .map(|(node, _)| node)
            .collect();
        assert!(leaders.len() <= 1, "{leaders:?} believe to lead shard {id}");
    }

    pub fn deliver_all(&mut self) {
        (1..=NODES).for_each(|node| self.deliver(BrokerId(node)));
    }

    /// The Raft leader's liveness observations.
    fn observed(&self) -> Observations {
        let (mut observed, mut expired) = (Observations::default(), Vec::new());
        for (node, broker) in &self.brokers {
            let Some(known) = self.state.broker(key(node.0)) else {
                continue;
            };
            let session = Session {
                node: key(node.0),
                epoch: known.epoch,
            };
            if !broker.up || !broker.reachable || broker.epoch != known.epoch {
                let signs = Signs {
                    expired: Some(session.epoch),
                    ..Signs::default()
                };
                expired.push((session.node, signs));
            } else if broker.caught_up
                && (known.liveness != Liveness::Fenced || broker.acted_on >= broker.changed)
            {
                observed.caught_up.push(session);
            }
        }
        observed.verdicts = expired.into_iter().collect();
        for (session, _) in self.state.deposed_leaders() {
            let broker = &self.brokers[&session.node.node];
            let known = self
                .state
                .broker(session.node)
                .filter(|known| known.epoch == session.epoch);
            let leased = known.is_some_and(|known| known.liveness == Liveness::Serving);
            let acts = broker.up && broker.epoch == session.epoch && leased;
            observed
                .stepped_down
                .push((session, if acts { broker.acted_on } else { u64::MAX }));
        }
        observed
    }

    /// Runs the checkers and applies their commands, or queues them if `delayed`.
    pub fn tick(&mut self, delayed: bool) {
        let commands = checkers(&self.state, &self.observed(), self.now);
        if delayed {
            self.wire.extend(commands);
        } else {
            for command in commands {
                self.apply(command);
            }
        }
    }

    /// Runs the checkers and applies their commands in reverse order.
    pub fn tick_backwards(&mut self) {
        for command in checkers(&self.state, &self.observed(), self.now)
            .into_iter()
            .rev()
        {
            self.apply(command);
        }
    }

    /// Runs an automatic rebalance after a stable period.
    pub fn rebalance(&mut self) {
        self.now += 60_000;
        if scheduler::stable_fingerprint(
            &self.state,
            CLUSTER,
            &scheduler::load::Figures::Unmeasured,
            &Default::default(),
            self.now,
        )
        .is_none()
        {
            return;
        }
        let inputs = scheduler::planner_inputs(&self.state, CLUSTER, self.now);
        if let Some(plan) = inputs.iter().find_map(PlannerInput::rebalance) {
            self.apply(Command::Rebalance(plan));
        }
        self.tick(false);
    }

    /// Lets the cluster converge, then asserts that every shard with a live candidate has a live leader.
    pub fn settle(&mut self) {
        self.wire.clear();
        for _ in 0..8 {
            self.tick(false);
            self.deliver_all();
        }
        for id in self.shard_ids() {
            let Some(shard) = self.state.shard(id) else {
                continue;
            };
            let serves = |node: BrokerId| {
                let node = self.state.broker(key(node.0));
                node.is_some_and(|node| node.liveness == Liveness::Serving && !node.stopping)
            };
            let led = shard.leader.is_some_and(|leader| {
                let node = self.state.broker(key(leader.node.0));
                node.is_some_and(|node| {
                    node.liveness == Liveness::Serving && node.epoch == leader.epoch
                })
            });
            let possible = shard.isr().chain(shard.elr()).any(serves);
            assert!(
                led || !possible,
                "shard {id} has no live leader and could have: {shard:?}"
            );
        }
    }
}
