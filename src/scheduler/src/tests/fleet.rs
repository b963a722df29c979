//! Simulated brokers with a known load under the real load balancer, checkers and state machine. The `load` benchmark
//! includes this file, so it uses only the public API.

use scheduler::entity::*;
use scheduler::invariants::{Previous, check};
use scheduler::load::{Balancer, Layout, Report, Reports, Snapshot};
use scheduler::*;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub const CLUSTER: ClusterId = ClusterId(1);
/// The default report interval, which is the length of one step.
pub const STEP_MS: Millis = 5_000;
/// Controller passes per step.
const PASSES: u32 = 50;
/// A copy takes this many passes: one second.
const COPY_PASSES: u32 = 10;

/// What a broker really has.
#[derive(Clone, Copy, Debug)]
pub struct Machine {
    pub capacity: Resources,
    /// Bytes on its disk that belong to no replica.
    pub other_disk: u64,
    pub sends_reports: bool,
}

/// A shard's replica or leadership has gone from one broker to another.
#[derive(Clone, Copy, Debug)]
pub struct Moved {
    pub time: Millis,
    pub shard: ShardId,
    pub from: NodeId,
    pub to: NodeId,
    /// The bytes that were copied; `None` for a change of leader.
    pub copied: Option<u64>,
}

#[derive(Default)]
pub struct Fleet {
    pub state: State,
    pub now: Millis,
    pub machines: BTreeMap<NodeId, Machine>,
    /// The true load of each shard.
    pub loads: BTreeMap<ShardId, ShardLoad>,
    /// Each reported rate is off by up to this many percent.
    pub noise_percent: u64,
    pub random: Random,
    pub moved: Vec<Moved>,
    /// If set, the invariants are checked after every command.
    pub previous: Option<Previous>,
    pub reports: Reports,
    pub balancer: Balancer,
    observed: Observations,
}

/// SplitMix64.
#[derive(Default)]
pub struct Random(pub u64);

impl Random {
    /// A number in `0..end`.
    pub fn below(&mut self, end: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let word = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let word = (word ^ (word >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        (word ^ (word >> 31)) % end
    }

    pub fn shuffle<T>(&mut self, items: &mut [T]) {
        for last in (1..items.len()).rev() {
            items.swap(last, self.below(last as u64 + 1) as usize);
        }
    }
}

impl Fleet {
    /// An empty cluster whose brokers may report load.
    pub fn new(seed: u64) -> Fleet {
        let mut fleet = Fleet {
            random: Random(seed),
            ..Fleet::default()
        };
        let (name, kind) = ("main".to_owned(), "log".to_owned());
        fleet.apply(Command::CreateCluster { name, kind });
        fleet.apply(Command::SetLoadSettings(
            CLUSTER,
            LoadSettingsChange::default(),
        ));
        fleet
    }

    /// Starts the next broker. They are in the racks and zones `a`, `b` and `c` in turn.
    pub fn add_broker(&mut self, capacity: Resources, weight: u32) -> NodeKey {
        let node = NodeId(self.machines.len() as u32 + 1);
        let key = NodeKey {
            cluster: CLUSTER,
            node,
        };
        let place = ["a", "b", "c"][self.machines.len() % 3].to_owned();
        let registration = Registration {
            node: key,
            incarnation: 1,
            alias: String::new(),
            addresses: Vec::new(),
            labels: Labels {
                rack: place.clone(),
                zone: place,
                ..Labels::default()
            },
            weight,
            caps: Caps::default(),
            clean_shutdown_of: None,
            run: Run::default(),
        };
        self.apply(Command::RegisterNode(registration));
        self.apply(Command::ServeNode(self.session(node)));
        let machine = Machine {
            capacity,
            other_disk: 0,
            sends_reports: true,
        };
        self.machines.insert(node, machine);
        key
    }

    /// Creates a group with one shard for each load.
    pub fn add_group(&mut self, options: GroupOptions, loads: &[ShardLoad]) -> GroupId {
        let replicas = if options.is_assignment() { 1 } else { 3 };
        let new = NewGroup {
            cluster: CLUSTER,
            name: format!("g{}", self.state.groups().count() + 1),
            policy: Policy {
                replicas,
                min_isr: replicas / 2 + 1,
                ..Policy::default()
            },
            shards: loads.len() as u32,
            assignment: None,
        };
        let reply = self.apply(Command::CreateGroupWithOptions(new, options));
        let Reply::Group(group) = reply else {
            panic!("{reply:?}")
        };
        let numbered = (0..).zip(loads);
        self.loads
            .extend(numbered.map(|(number, load)| (ShardId { group, number }, *load)));
        group
    }

    pub fn session(&self, node: NodeId) -> Session {
        let node = NodeKey {
            cluster: CLUSTER,
            node,
        };
        let epoch = self.state.node(node).expect("a broker").epoch;
        Session { node, epoch }
    }

    pub fn apply(&mut self, command: Command) -> Reply {
        let touched = match &command {
            Command::AdvancePlan { plan } => {
                let moves = self.state.plan(*plan).into_iter().flat_map(|it| &it.moves);
                moves.take(256).map(Move::shard).collect()
            }
            Command::StepOperator { operator, .. } => self
                .state
                .operator(*operator)
                .map(|it| it.shard)
                .into_iter()
                .collect(),
            Command::TransferLeader { shard, .. } => BTreeSet::from([*shard]),
            _ => BTreeSet::new(),
        };
        let leader = |state: &State, id: ShardId| Some(state.shard(id)?.leader?.node);
        let leaders: Vec<_> = touched
            .into_iter()
            .map(|id| (id, leader(&self.state, id)))
            .collect();
        let operator = match &command {
            Command::StepOperator { operator, .. } => Some(*operator),
            _ => None,
        };
        let reply = self
            .state
            .apply(self.state.revision() + 1, self.now, command)
            .reply;
        if let Some(previous) = &mut self.previous {
            assert_eq!(check(&self.state, previous), []);
            previous.advance(&self.state);
        }
        for (shard, from) in leaders {
            self.record(shard, from, leader(&self.state, shard), None);
        }
        let operator = operator.and_then(|id| self.state.operator(id));
        if let Some(done) = operator.filter(|it| it.progress == Progress::Done).cloned() {
            let bytes = self.loads[&done.shard].leader.disk;
            self.record(done.shard, done.from, done.to, Some(bytes));
        }
        reply
    }

    fn record(
        &mut self,
        shard: ShardId,
        from: Option<NodeId>,
        to: Option<NodeId>,
        copied: Option<u64>,
    ) {
        let time = self.now;
        let change = from.zip(to).filter(|(from, to)| from != to);
        self.moved.extend(change.map(|(from, to)| Moved {
            time,
            shard,
            from,
            to,
            copied,
        }));
    }

    /// The true load that each shard puts on each broker.
    fn hosted(&self) -> BTreeMap<NodeId, Vec<(ShardId, Resources)>> {
        let mut hosted: BTreeMap<_, _> = self.machines.keys().map(|it| (*it, Vec::new())).collect();
        for (id, load) in &self.loads {
            let shard = self.state.shard(*id).expect("a shard");
            for node in shard.slots().iter().map(|slot| slot.node) {
                let load = if shard.is_led_by(node) {
                    load.leader
                } else {
                    load.follower
                };
                hosted.entry(node).or_default().push((*id, load));
            }
        }
        hosted
    }

    /// The true utilization of each broker, in thousandths.
    pub fn utilization(&self) -> BTreeMap<NodeId, Resources> {
        let hosted = self.hosted().into_iter().map(|(node, shards)| {
            let Machine {
                capacity,
                other_disk,
                ..
            } = self.machines[&node];
            let other = Resources {
                disk: other_disk,
                ..Resources::default()
            };
            let used = shards.iter().fold(other, |used, (_, load)| used + *load);
            (
                node,
                Resources::from_fn(|it| used[it] * 1_000 / capacity[it]),
            )
        });
        hosted.collect()
    }

    /// The highest true utilization, in thousandths.
    pub fn peak(&self) -> u64 {
        self.utilization()
            .values()
            .map(Resources::peak)
            .max()
            .unwrap_or(0)
    }

    /// Lets an interval pass, in which the brokers report, and takes a sample.
    pub fn sample(&mut self) -> Snapshot {
        self.now += STEP_MS;
        for (node, mut shards) in self.hosted() {
            let (machine, noise) = (self.machines[&node], self.noise_percent * 100);
            for (_, load) in &mut shards {
                let factor = 10_000 - noise + self.random.below(2 * noise + 1);
                let noisy = Resources::from_fn(|it| load[it] * factor / 10_000);
                *load = Resources {
                    disk: load.disk,
                    ..noisy
                };
            }
            let report = Report {
                capacity: machine.capacity,
                disk_used: machine.other_disk + shards.iter().map(|(_, it)| it.disk).sum::<u64>(),
                shards,
                is_partial: false,
            };
            if machine.sends_reports {
                // An implausible report is ignored.
                let _ =
                    self.reports
                        .record(node, self.session(node).epoch, report, STEP_MS, self.now);
            }
        }
        self.balancer.sample(self.layout(), &self.reports, self.now)
    }

    pub fn layout(&self) -> Layout {
        Layout::of(&self.state, CLUSTER, self.now).expect("the cluster has load settings")
    }

    /// Runs the brokers and the center for some seconds.
    pub fn run(&mut self, seconds: u64) {
        for _ in 0..seconds * 1_000 / STEP_MS {
            let snapshot = self.sample();
            self.observed
                .disks
                .insert(CLUSTER, Arc::new(snapshot.disks()));
            for command in self.balancer.decide(&snapshot) {
                self.apply(command);
            }
            self.control();
        }
    }

    /// Runs the controller passes of one step.
    fn control(&mut self) {
        for pass in 1..=PASSES {
            let deposed = self.state.deposed_leaders();
            self.observed.stepped_down = deposed.map(|(from, _)| (from, u64::MAX)).collect();
            let commands = checkers(
                &self.state,
                &self.observed,
                self.now + u64::from(pass) * 100,
            );
            if commands.is_empty() && self.state.running().next().is_none() {
                return;
            }
            for command in commands {
                self.apply(command);
            }
            if pass % COPY_PASSES == 0 {
                let copying: Vec<ShardId> = self.state.running().map(|it| it.shard).collect();
                copying.into_iter().for_each(|id| self.catch_up(id));
            }
        }
    }

    /// The leader of a shard reports that all of its replicas are in sync.
    fn catch_up(&mut self, id: ShardId) {
        let shard = self.state.shard(id).expect("a shard").clone();
        let Some(leader) = shard.acting_leader().map(|it| self.session(it.node)) else {
            return;
        };
        let leader_epoch = shard.leader_epoch;
        for replica in shard.learners() {
            let replica_epoch = self.session(replica).epoch;
            let report = ReplicaReport {
                leader,
                shard: id,
                leader_epoch,
                replica,
                replica_epoch,
            };
            self.apply(Command::ReportReplica(report));
        }
        let isr = shard
            .slots()
            .iter()
            .map(|it| (it.node, self.session(it.node).epoch));
        self.apply(Command::ReportIsr(IsrReport {
            leader,
            shard: id,
            leader_epoch,
            shard_epoch: self.state.shard(id).expect("a shard").shard_epoch,
            isr: isr.collect(),
        }));
    }

    /// Balances replica and leader counts, as the center does without load reports. Returns whether it made a plan.
    pub fn balance_counts(&mut self) -> bool {
        self.now += 60_000;
        let inputs = self.state.planner_inputs(CLUSTER, self.now);
        let plan = inputs.iter().find_map(PlannerInput::rebalance);
        let is_due = self.state.stable_fingerprint(CLUSTER, self.now).is_some();
        let Some(plan) = plan.filter(|_| is_due) else {
            return false;
        };
        self.apply(Command::Rebalance(plan));
        self.finish_plan();
        true
    }

    /// Executes the active plan without letting time pass.
    pub fn finish_plan(&mut self) {
        for _ in 0..1_000 {
            if self.state.active_plan(CLUSTER).is_some() {
                self.control();
            }
        }
        self.control();
    }

    /// The number of times that a replica or a leadership has returned to a broker that it had left.
    pub fn returns(&self) -> usize {
        let mut left = BTreeSet::new();
        let returned = self.moved.iter().filter(|it| {
            left.insert((it.shard, it.copied.is_some(), it.from));
            left.contains(&(it.shard, it.copied.is_some(), it.to))
        });
        returned.count()
    }
}

/// The load of a log that is written at `rate` bytes per second, and read by two followers and one consumer.
pub fn log_load(rate: u64, size: u64) -> ShardLoad {
    let follower = Resources {
        disk: size,
        bytes_in: rate,
        bytes_out: 0,
        requests: rate / 10_000,
    };
    let leader = Resources {
        bytes_out: 3 * rate,
        requests: rate / 1_000,
        ..follower
    };
    ShardLoad { leader, follower }
}

/// Shares of 1 in a Zipf distribution.
pub fn zipf(count: usize, exponent: f64) -> Vec<f64> {
    let weights: Vec<f64> = (1..=count)
        .map(|rank| (rank as f64).powf(-exponent))
        .collect();
    let total: f64 = weights.iter().sum();
    weights.iter().map(|weight| weight / total).collect()
}
