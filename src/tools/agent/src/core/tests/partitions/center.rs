//! The real state machine and controller, with one shard.

use super::{HOSTS, Mode};
use crate::core::{Event, LeaderReport};
use crate::model::assignment::{Assignment, FAILSAFE_LABEL};
use crate::model::clock::Time;
use controller::{Core, Host};
use placement_client::cluster as wire;
use placement_model::entity::*;
use placement_model::unlogged::liveness::{Heartbeat, Load};
use placement_model::unlogged::offsets::LogEnd;
use placement_model::unlogged::settings::Settings;
use placement_model::*;
use std::collections::BTreeSet;
use std::fmt::Write;
use std::time::Duration;
use test_random::Random;

const CLUSTER: ClusterId = ClusterId(1);
const SHARD: ShardId = ShardId {
    group: GroupId(1),
    number: 0,
};
const POLICIES: [Unclean; 4] = [Unclean::Never, Unclean::Ask, Unclean::Allow, Unclean::Allow];

/// What happens at the center, whatever the hosts know. It may be refused.
#[derive(Clone, Copy, Debug)]
pub(super) enum Change {
    MoveFrom(usize),
    CancelMove,
    TransferTo(usize),
    Replicas(u8),
    MinIsr(u8),
    Unclean(Unclean),
    Drain(usize),
    NewRaftLeader,
}

impl Change {
    pub(super) fn draw(random: &mut Random) -> Change {
        match random.below(10) {
            0 | 1 => Change::MoveFrom(random.index(HOSTS)),
            2 => Change::CancelMove,
            3 => Change::TransferTo(random.index(HOSTS)),
            4 => Change::Replicas(*random.pick(&[2, 3, 4])),
            5 => Change::MinIsr(*random.pick(&[1, 2, 3])),
            6 => Change::Unclean(*random.pick(&POLICIES)),
            7 => Change::Drain(random.index(HOSTS)),
            _ => Change::NewRaftLeader,
        }
    }
}

#[derive(Default)]
struct Member {
    state: State,
    now: Millis,
}

impl Host for Member {
    fn read<T>(&self, read: impl FnOnce(&State) -> T) -> T {
        read(&self.state)
    }

    fn now_ms(&self) -> u64 {
        self.now
    }

    fn log_time_ms(&self) -> Millis {
        self.now
    }

    fn take_restarted(&self) -> BTreeSet<BrokerKey> {
        BTreeSet::new()
    }
}

pub(super) struct Center {
    core: Core<Member>,
    mode: Mode,
    index: u64,
    term: u64,
    /// What has happened in the whole world, to explain a failure.
    pub(super) history: String,
}

fn key(at: usize) -> BrokerKey {
    BrokerKey {
        cluster: CLUSTER,
        node: BrokerId(at as u32 + 1),
    }
}

fn numbers(nodes: impl Iterator<Item = BrokerId>) -> Vec<u32> {
    nodes.map(|node| node.0).collect()
}

impl Center {
    pub(super) fn new(mode: Mode, random: &mut Random) -> Center {
        let settings = Settings {
            unclean_wait_ms: *random.pick(&[3_000, 30_000]),
            ..Settings::default()
        };
        let mut center = Center {
            core: Core::new(Member::default(), settings),
            mode,
            index: 0,
            term: 0,
            history: String::new(),
        };
        center.apply(Command::CreateCluster {
            name: "main".to_owned(),
            kind: "redis".to_owned(),
        });
        for at in 0..HOSTS {
            center.register(at);
            center.apply(Command::ServeBroker(center.session(at)));
        }
        center.history.clear();
        center.apply(Command::CreateGroup(NewGroup {
            cluster: CLUSTER,
            name: super::name().group,
            policy: Policy {
                replicas: *random.pick(&[2, 3, 3, 3, 4]),
                min_isr: *random.pick(&[1, 2, 2]),
                unclean: *random.pick(&POLICIES),
                ..Policy::default()
            },
            shards: 1,
            ..NewGroup::default()
        }));
        center.change(Change::NewRaftLeader);
        center
    }

    pub(super) fn note(&mut self, text: impl std::fmt::Display) {
        writeln!(self.history, "  {} {text}", self.core.host.now).unwrap();
    }

    /// Returns whether the command has changed anything.
    fn apply(&mut self, command: Command) -> bool {
        self.index += 1;
        let Member { state, now } = &mut self.core.host;
        let before = state.revision();
        state.apply(self.index, *now, command.clone());
        let has_changed = state.revision() != before;
        if has_changed {
            self.note(format!("{command:?}"));
        }
        has_changed
    }

    fn state(&self) -> &State {
        &self.core.host.state
    }

    fn shard(&self) -> &Shard {
        self.state().shard(SHARD).unwrap()
    }

    fn policy(&self) -> &Policy {
        &self.state().group(SHARD.group).unwrap().policy
    }

    fn session(&self, at: usize) -> Session {
        Session {
            node: key(at),
            epoch: self.state().broker(key(at)).unwrap().epoch,
        }
    }

    pub(super) fn member(&self, at: usize) -> wire::IsrMember {
        wire::IsrMember {
            node: key(at).node.0,
            epoch: self.session(at).epoch,
        }
    }

    /// Returns whether it is accepted.
    pub(super) fn register(&mut self, at: usize) -> bool {
        let mut labels = Labels::default();
        if self.mode == Mode::Failsafe {
            labels
                .others
                .insert(FAILSAFE_LABEL.to_owned(), true.to_string());
        }
        self.apply(Command::RegisterBroker(Registration {
            node: key(at),
            incarnation: self.index.into(),
            addresses: vec![at.to_string()],
            labels,
            weight: 100,
            ..Registration::default()
        })) && self.apply(Command::MarkAsynchronous(self.session(at)))
    }

    pub(super) fn step(&mut self, now: Time) {
        self.core.host.now = now.as_millis() as u64;
        for command in self.core.pass(self.term).unwrap().commands {
            self.apply_checked(command);
        }
    }

    fn apply_checked(&mut self, command: Command) {
        let was_complete = self.is_complete();
        let replicas = self.shard().slots().len();
        self.apply(command);
        assert!(
            !was_complete || self.mode == Mode::Off || self.shard().slots().len() >= replicas,
            "a replica is removed while the primary may count on it\n{}",
            self.history
        );
    }

    /// Whether the shard has the replicas that its policy asks for, all serving and in sync.
    fn is_complete(&self) -> bool {
        let serving = self
            .state()
            .brokers(CLUSTER)
            .filter(|broker| broker.may_follow());
        let in_sync = serving.filter(|broker| self.shard().isr().any(|node| node == broker.id));
        [in_sync.count(), self.shard().slots().len()] == [usize::from(self.policy().replicas); 2]
    }

    pub(super) fn is_moving(&self) -> bool {
        self.state().operator_of(SHARD).is_some()
    }

    /// The leader, if all replicas are in sync.
    pub(super) fn settled_leader(&self) -> Option<usize> {
        let shard = self.shard();
        let leader = shard.acting_leader()?.node.0 as usize - 1;
        (shard.isr().count() == shard.slots().len()).then_some(leader)
    }

    pub(super) fn change(&mut self, change: Change) {
        let update = |policy| {
            Command::UpdateGroup(GroupChange {
                group: SHARD.group,
                policy: Some(policy),
                ..GroupChange::default()
            })
        };
        let policy = self.policy().clone();
        let mut nodes = (0..HOSTS).map(|at| key(at).node);
        let command = match change {
            Change::MoveFrom(at) => Command::StartMove(MoveRequest {
                shard: SHARD,
                expected: self.shard().shard_epoch,
                kind: Kind::Manual,
                from: Some(key(at).node),
                to: nodes.find(|node| self.shard().slot(*node).is_none()),
                plan: None,
            }),
            Change::CancelMove => match self.state().operator_of(SHARD) {
                Some(operator) => Command::CancelOperator {
                    operator: operator.id,
                    reason: String::new(),
                },
                None => return,
            },
            Change::TransferTo(at) => Command::TransferLeader {
                shard: SHARD,
                to: Some(key(at).node),
                expected: None,
            },
            Change::Replicas(replicas) => update(Policy { replicas, ..policy }),
            Change::MinIsr(min_isr) => update(Policy { min_isr, ..policy }),
            Change::Unclean(unclean) => update(Policy { unclean, ..policy }),
            Change::Drain(at) => Command::Drain {
                node: key(at),
                on: true,
            },
            Change::NewRaftLeader => {
                self.term += 1;
                return self.core.promote(self.term);
            }
        };
        if controller::check_cancellation(self.state(), &command).is_ok() {
            self.apply_checked(command);
        }
    }

    /// Returns the lease.
    pub(super) fn heartbeat(&self, at: usize, applied_revision: u64) -> Option<Duration> {
        let heartbeat = Heartbeat {
            session: self.session(at),
            applied_revision,
            config_version: 0,
            load: Load::default(),
        };
        let lease_ms = self.core.record_heartbeats(&[heartbeat]).unwrap().acks[0]?.lease_ms;
        (lease_ms > 0).then(|| Duration::from_millis(lease_ms))
    }

    pub(super) fn report(
        &mut self,
        at: usize,
        logs: &[wire::ShardLogEnd],
        report: Option<(wire::ShardId, u64, LeaderReport)>,
    ) {
        let leader = self.session(at);
        for log in logs {
            let log = LogEnd {
                shard: SHARD,
                leader_epoch: log.leader_epoch,
                last_epoch: log.last_epoch,
                end: log.end,
            };
            self.core.record_log_ends(leader, &[log]).unwrap();
        }
        let Some((_, leader_epoch, report)) = report else {
            return;
        };
        self.apply(match report {
            LeaderReport::Recovered => Command::Recovered {
                leader,
                shard: SHARD,
                leader_epoch,
            },
            LeaderReport::Isr(proposal) => Command::ReportIsr(IsrReport {
                leader,
                shard: SHARD,
                leader_epoch,
                shard_epoch: proposal.shard_epoch,
                isr: proposal
                    .members
                    .iter()
                    .map(|member| (BrokerId(member.node), member.epoch))
                    .collect(),
            }),
            LeaderReport::CompleteLearners(learners) => Command::ReportReplica(ReplicaReport {
                leader,
                shard: SHARD,
                leader_epoch,
                replica: BrokerId(learners[0].node),
                replica_epoch: learners[0].epoch,
            }),
        });
    }

    /// What the watch of a host delivers after the revision `known`.
    pub(super) fn news(&self, at: usize, known: u64) -> Option<Event> {
        let revision = self.state().revision();
        (revision > known).then(|| Event::Assigned {
            revision,
            assignments: Assignment::all(&self.layout(at), self.member(at)),
            groups: [SHARD.group.0].into(),
        })
    }

    fn layout(&self, at: usize) -> wire::Layout {
        let mut layout = wire::Layout::default();
        let shard = self.shard();
        if shard.slot(key(at).node).is_none() {
            return layout;
        }
        for broker in self.state().brokers(CLUSTER) {
            let state = match broker.liveness {
                Liveness::Serving => wire::NodeState::Serving,
                _ => wire::NodeState::Fenced,
            };
            let node = wire::Node {
                epoch: broker.epoch,
                addresses: broker.addresses.clone(),
                state: state.into(),
                labels: Some(wire::Labels {
                    others: broker.labels.others.clone().into_iter().collect(),
                    ..Default::default()
                }),
                ..Default::default()
            };
            layout.nodes.insert(broker.id.0, node);
        }
        let unclean = match self.policy().unclean {
            Unclean::Never => wire::Unclean::Never,
            Unclean::Ask => wire::Unclean::Ask,
            Unclean::Allow => wire::Unclean::Allow,
        };
        let group = wire::Group {
            name: super::name().group,
            policy: Some(wire::Policy {
                replicas: self.policy().replicas.into(),
                min_isr: self.policy().min_isr.into(),
                unclean: unclean.into(),
                ..Default::default()
            }),
            ..Default::default()
        };
        layout.groups.insert(SHARD.group.0, group);
        let id = wire::ShardId {
            group: SHARD.group.0,
            number: SHARD.number,
        };
        let shard = wire::Shard {
            id: Some(id),
            replicas: numbers(shard.replicas()),
            learners: numbers(shard.learners()),
            isr: numbers(shard.isr()),
            elr: numbers(shard.elr()),
            leader: shard.acting_leader().map_or(0, |leader| leader.node.0),
            leader_node_epoch: shard.acting_leader().map_or(0, |leader| leader.epoch),
            leader_epoch: shard.leader_epoch,
            shard_epoch: shard.shard_epoch,
            recovering: shard.recovering,
            ..Default::default()
        };
        layout.shards.insert(id, shard);
        layout
    }
}
