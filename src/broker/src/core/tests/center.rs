//! The real scheduler and controller, with every command committed at once.

use std::collections::BTreeSet;

use controller::{Core as Controller, Host, Pass};
use mutants::mutant;
use parking_lot::Mutex;
use placement_client::cluster::{self as view, IsrMember, Layout};
use placement_model::entity::*;
use placement_model::unlogged::health::{ShardReport, ShardState, ShardStatus};
use placement_model::unlogged::liveness::Heartbeat;
use placement_model::unlogged::offsets::LogEnd;
use placement_model::unlogged::settings::Settings;
use placement_model::{Command, IsrReport, Registration, ReplicaReport, Reply, Session, State};
use scheduler::StrayAction;

use crate::core::report::Subject;
use crate::core::{Report, Status, Verdict};

pub(super) const CLUSTER: ClusterId = ClusterId(1);
pub(super) const GROUP: GroupId = GroupId(1);

#[derive(Default)]
pub(super) struct Member {
    pub(super) state: State,
    pub(super) now_ms: u64,
    /// The brokers whose new process has been refused since the last pass.
    pub(super) restarted: Mutex<BTreeSet<BrokerKey>>,
}

impl Host for Member {
    fn read<T>(&self, read: impl FnOnce(&State) -> T) -> T {
        read(&self.state)
    }

    fn now_ms(&self) -> u64 {
        self.now_ms
    }

    fn log_time_ms(&self) -> Millis {
        self.now_ms
    }

    fn take_restarted(&self) -> BTreeSet<BrokerKey> {
        std::mem::take(&mut self.restarted.lock())
    }
}

pub(super) struct Center(pub(super) Controller<Member>);

pub(super) fn node_key(node: u32) -> BrokerKey {
    BrokerKey {
        cluster: CLUSTER,
        node: BrokerId(node),
    }
}

pub(super) fn session(member: IsrMember) -> Session {
    Session {
        node: node_key(member.node),
        epoch: member.epoch,
    }
}

pub(super) fn shard_id(number: u32) -> ShardId {
    ShardId {
        group: GROUP,
        number,
    }
}

impl Center {
    pub(super) fn new() -> Center {
        let mut center = Center(Controller::new(Member::default(), Settings::default()));
        center.apply(Command::CreateCluster {
            name: "main".to_owned(),
            kind: "log".to_owned(),
        });
        center.elect();
        center
    }

    pub(super) fn state(&self) -> &State {
        &self.0.host.state
    }

    pub(super) fn elect(&self) {
        self.0.promote(self.0.term().unwrap_or(0) + 1);
    }

    pub(super) fn apply(&mut self, command: Command) -> Reply {
        let Member { state, now_ms, .. } = &mut self.0.host;
        let reply = state.apply(state.revision() + 1, *now_ms, command).reply;
        super::elastic::assert_covered(state);
        reply
    }

    /// Runs a pass of the controller, and returns it without its commands.
    pub(super) fn pass(&mut self) -> Pass {
        let mut pass = self
            .0
            .term()
            .and_then(|term| self.0.pass(term))
            .expect("it leads");
        for command in pass.commands.drain(..) {
            self.apply(match command {
                Command::RequestShutdown(old) if mutant!(FencesRestarted) => {
                    Command::FenceBroker(old)
                }
                command => command,
            });
        }
        pass
    }

    pub(super) fn register(
        &mut self,
        node: u32,
        is_intact: bool,
        labels: Labels,
    ) -> Option<IsrMember> {
        let last = self.state().broker(node_key(node));
        let registration = Registration {
            node: node_key(node),
            incarnation: last.map_or(1, |last| last.incarnation + 1),
            weight: 100,
            labels,
            compares_logs: true,
            seals_shards: true,
            clean_shutdown_of: last.filter(|_| is_intact).map(|last| last.epoch),
            ..Registration::default()
        };
        match self.apply(Command::RegisterBroker(registration)) {
            Reply::Registered { epoch, .. } => Some(IsrMember { node, epoch }),
            _ => None,
        }
    }

    /// Handles a broker's heartbeat, and returns the length of its lease; `None` if the registration has ended.
    pub(super) fn heartbeat(&self, member: IsrMember, applied_revision: u64) -> Option<u64> {
        let heartbeat = Heartbeat {
            session: session(member),
            applied_revision,
            config_version: 0,
            load: Default::default(),
        };
        self.0
            .record_heartbeats(&[heartbeat])
            .expect("it leads")
            .acks[0]
            .map(|ack| ack.lease_ms)
    }

    pub(super) fn report_status(&self, member: IsrMember, revision: u64, status: Status) {
        let shards = status.shards.into_iter().map(|status| {
            let state = match status.state() {
                view::ShardState::Ready => ShardState::Ready,
                view::ShardState::Starting => ShardState::Starting,
                _ => ShardState::Failing,
            };
            (
                shard_id(status.shard.unwrap().number),
                ShardStatus {
                    leader_epoch: status.leader_epoch,
                    state,
                    detail: conventions::detail::Detail::parse(&status.detail),
                    needs_administrator: false,
                    stopping_ms: status.stopping_ms,
                    restarts: 0,
                },
            )
        });
        let copies = status.copies.iter().map(|copy| {
            (
                shard_id(copy.shard.number),
                placement_model::unlogged::health::CopyProgress {
                    copied_bytes: copy.copied_bytes,
                    total_bytes: copy.total_bytes,
                    write_rate: copy.write_bytes_per_second,
                },
            )
        });
        let report = ShardReport {
            sequence: self.0.host.now_ms,
            revision,
            shards: Some(shards.collect()),
            copies: Some(copies.collect()),
        };
        let _ = self.0.record_shards(session(member), report);
    }

    /// Takes the logs of a broker's leaderless shards and of its strays, and has it delete the removed replicas.
    pub(super) fn report_logs(&mut self, member: IsrMember, core: &mut crate::core::Core) {
        let ends = core.leaderless().into_iter().map(|log| LogEnd {
            shard: shard_id(log.shard.unwrap().number),
            leader_epoch: log.leader_epoch,
            last_epoch: log.last_epoch,
            end: log.end,
        });
        self.0
            .record_log_ends(session(member), &Vec::from_iter(ends))
            .expect("it leads");
        for stray in core.strays() {
            let id = stray.shard.unwrap();
            let (session, shard) = (session(member), shard_id(id.number));
            match scheduler::classify_stray(
                self.state(),
                session.node,
                shard,
                stray.leader_epoch.max(stray.last_epoch),
            ) {
                StrayAction::Removed => _ = core.delete(id),
                StrayAction::Candidate if stray.end > 0 => {
                    drop(self.apply(Command::ClaimReplicas {
                        session,
                        shards: vec![shard],
                    }))
                }
                StrayAction::Candidate | StrayAction::Keep => {}
            }
        }
    }

    pub(super) fn report(&mut self, member: IsrMember, report: &Report) -> Verdict {
        let leader = session(member);
        let shard = shard_id(report.shard.number);
        let Report {
            leader_epoch,
            shard_epoch,
            ..
        } = *report;
        let command = match &report.subject {
            Subject::Isr(isr) => Command::ReplaceIsr(IsrReport {
                leader,
                shard,
                leader_epoch,
                shard_epoch,
                isr: isr
                    .iter()
                    .map(|member| (BrokerId(member.node), member.epoch))
                    .collect(),
            }),
            Subject::CaughtUp(learner) => Command::ReportReplica(ReplicaReport {
                leader,
                shard,
                leader_epoch,
                replica: BrokerId(learner.node),
                replica_epoch: learner.epoch,
            }),
            &Subject::Sealed(end) => Command::Seal(placement_model::SealReport {
                leader,
                shard,
                leader_epoch,
                shard_epoch,
                end,
            }),
            Subject::Expired(_) => Command::DeleteShard(shard, Some((leader, leader_epoch))),
            Subject::Recovered => Command::Recovered {
                leader,
                shard,
                leader_epoch,
            },
        };
        match self.apply(command) {
            Reply::Shard { shard_epoch, .. } => Verdict::Accepted(shard_epoch),
            _ => Verdict::NotApplied,
        }
    }

    /// The layout that the watch of broker `own` shows.
    pub(super) fn layout(&self, own: u32) -> Layout {
        let state = self.state();
        let mut layout = Layout::default();
        layout.revision = state.revision();
        for node in state.brokers(CLUSTER) {
            let shown = if node.liveness == Liveness::Serving {
                view::NodeState::Serving
            } else {
                view::NodeState::Fenced
            };
            layout.nodes.insert(
                node.id.0,
                view::Node {
                    id: node.id.0,
                    epoch: node.epoch,
                    state: shown.into(),
                    stopping: node.stopping,
                    labels: Some(view::Labels {
                        others: node.labels.others.clone().into_iter().collect(),
                        ..Default::default()
                    }),
                    ..Default::default()
                },
            );
        }
        for node in [0, own] {
            let config = state.config(ConfigScope {
                cluster: CLUSTER,
                node: (node > 0).then_some(BrokerId(node)),
            });
            layout.configs.extend(config.map(|config| {
                (
                    node,
                    view::Config {
                        node,
                        version: config.version,
                        values: config.values.clone().into_iter().collect(),
                    },
                )
            }));
        }
        if let Some(group) = state.group(GROUP) {
            let policy = view::Policy {
                min_isr: group.policy.min_isr.into(),
                replicas: group.policy.replicas.into(),
                ..Default::default()
            };
            layout.groups.insert(
                GROUP.0,
                view::Group {
                    policy: Some(policy),
                    ..Default::default()
                },
            );
            let settings = layout.settings.entry(GROUP.0).or_default();
            settings.version = group.settings.version;
            settings.values = group.settings.values.clone();
        }
        for (number, shard) in state
            .numbered(GROUP)
            .filter(|(_, shard)| shard.slot(BrokerId(own)).is_some())
        {
            let ids =
                |nodes: &mut dyn Iterator<Item = BrokerId>| nodes.map(|node| node.0).collect();
            let (leader, leader_node_epoch) = shard
                .acting_leader()
                .map_or((0, 0), |leader| (leader.node.0, leader.epoch));
            if let Some(lineage) = &shard.lineage {
                let shown = layout
                    .lineages
                    .entry(view::ShardId {
                        group: GROUP.0,
                        number,
                    })
                    .or_default();
                shown.end = lineage.end;
                shown.phase = match lineage.phase {
                    Phase::Open => view::Phase::Open,
                    Phase::Sealing(..) => view::Phase::Sealing,
                    Phase::Sealed(_) => view::Phase::Sealed,
                };
            }
            layout.shards.insert(
                view::ShardId {
                    group: GROUP.0,
                    number,
                },
                view::Shard {
                    replicas: ids(&mut shard.replicas()),
                    learners: ids(&mut shard.learners()),
                    isr: ids(&mut shard.isr()),
                    elr: ids(&mut shard.elr()),
                    leader,
                    leader_node_epoch,
                    leader_epoch: shard.leader_epoch,
                    shard_epoch: shard.shard_epoch,
                    recovering: shard.recovering,
                    ..Default::default()
                },
            );
        }
        layout
    }
}
