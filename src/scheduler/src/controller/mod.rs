//! The decisions of the placement controller on the Raft leader, without I/O. Heartbeats, reports, time and the applied
//! state go in, and commands come out. The server drives it with tasks and proposals, and so can a simulation.
//!
//! Every pass starts from the current state, so a new leader continues where the old one stopped. The parts have
//! separate locks, so that a heartbeat waits neither for a pass nor for a plan.

mod churn;
mod consumers;
mod copies;
mod elastic;
mod extents;
mod failover;
mod failsafe;
pub mod health;
pub mod liveness;
mod load;
mod log_ends;
mod pass;
mod restart;
mod succession;
mod surplus;

pub use consumers::ConsumerActivity;
pub use extents::{
    Extent, Extents, FollowerLags, LAG_INTERVAL_MS, LATEST, Lookups, Offsets, TimeQuery, is_growing,
};
pub use failsafe::{FAILSAFE_LABEL, check_cancellation};
pub use load::Sample;
pub use log_ends::LogEnd;
pub use pass::Pass;
pub use restart::{Phase, RestartFailure, Turn};

use crate::command::{MOVES_MAX, NewPlan};
use crate::constraints::{Obstacle, Targets};
use crate::entity::GroupId;
use crate::entity::{ClusterId, GroupMode, Millis, Move, Node, NodeId, NodeKey, Resource, ShardId};
use crate::stability::OWNERS_WAIT_MAX;
use crate::{
    Command, DownNodes, Freeze, Intent, LoadFingerprint, LogReport, Missing, Rejection, Session,
    State,
};
use liveness::{ExpiredLease, Heartbeat, HeartbeatAck, LastHeartbeat, LivenessConfig, Sessions};
use log_ends::LogEnds;
use parking_lot::{Mutex, MutexGuard};
use restart::Restart;
use std::collections::{BTreeMap, BTreeSet};

/// Most attempts at a plan by counts, each with fewer copies to the brokers that could not take those of the one
/// before. The later attempts leave these brokers out.
const REPLANS_MAX: usize = 6;

/// The state and the clocks of the member on which the controller runs.
pub trait Host {
    /// Runs `read` on the applied state. No command is applied meanwhile.
    fn read<T>(&self, read: impl FnOnce(&State) -> T) -> T;
    /// Monotonic time, in milliseconds.
    fn now_ms(&self) -> u64;
    /// The time that a command would get in the log.
    fn log_time_ms(&self) -> Millis;
    /// The brokers of which a new process was refused since the last call.
    fn take_restarted(&self) -> BTreeSet<NodeKey>;
    /// The brokers that were uncordoned since the last call, whether or not they were cordoned.
    fn take_uncordoned(&self) -> BTreeSet<NodeKey> {
        BTreeSet::new()
    }
    /// The running turns of rolling restarts.
    fn turns(&self) -> Vec<Turn> {
        Vec::new()
    }
}

/// This member is not the Raft leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NotLeader;

/// The result of [`Core::record_heartbeats`].
#[derive(Debug)]
pub struct Renewal {
    /// The term in which the leases were granted.
    pub term: u64,
    /// One per heartbeat; `None` for an unknown broker or epoch.
    pub acks: Vec<Option<HeartbeatAck>>,
    /// A deposed shard leader has stepped down, so a pass would start its successor.
    pub completes_handover: bool,
}

/// The controller's timeouts and limits. The default is what the server ships with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// Of failure detection.
    pub liveness: LivenessConfig,
    /// Of repairs after many brokers have failed.
    pub freeze: Freeze,
    /// How long an unclean election waits for missing log ends.
    pub unclean_wait_ms: Millis,
    /// How long a change of leader waits for asynchronous replicas to report or catch up.
    pub position_wait_ms: Millis,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            liveness: LivenessConfig {
                lease_ms: 4_000,
                drift_ms: 200,
                probe_ms: 500,
            },
            freeze: Freeze {
                percent: 40,
                window_ms: 60_000,
            },
            unclean_wait_ms: 30_000,
            position_wait_ms: 3_000,
        }
    }
}

/// What the Raft leader knows about the brokers of all clusters. None of it outlives its term.
pub struct Core<H> {
    /// The member.
    pub host: H,
    sessions: Mutex<Sessions>,
    log_ends: Mutex<LogEnds>,
    /// Locked after the state, and before `log_ends` and `restarts`.
    health: Mutex<health::Health>,
    restarts: Mutex<BTreeMap<ClusterId, Restart>>,
    extents: Mutex<extents::ExtentReports>,
    consumers: Mutex<consumers::Consumers>,
    copies: Mutex<copies::Copies>,
    scalers: Mutex<BTreeMap<GroupId, crate::scaling::Scaler>>,
    loads: Mutex<BTreeMap<ClusterId, load::ClusterReports>>,
    /// Each cluster's fingerprint when its counts were last planned. It is planned again only when that changes.
    fingerprints: Mutex<BTreeMap<ClusterId, LoadFingerprint>>,
    churn: Mutex<BTreeMap<ClusterId, churn::Churn>>,
    /// Since when each cluster has had an unstable broker.
    unstable_since: Mutex<BTreeMap<ClusterId, u64>>,
    successions: Mutex<succession::Successions>,
    failsafe: Mutex<failsafe::Failsafe>,
    removals: Mutex<surplus::Removals>,
    /// Its timeouts and limits.
    pub settings: Settings,
}

impl<H: Host> Core<H> {
    /// Creates a controller that is inactive until it is promoted.
    pub fn new(host: H, settings: Settings) -> Core<H> {
        Core {
            host,
            sessions: Mutex::new(Sessions::new(settings.liveness.clone())),
            log_ends: Mutex::default(),
            health: Mutex::default(),
            consumers: Mutex::default(),
            copies: Mutex::default(),
            scalers: Mutex::default(),
            extents: Mutex::default(),
            restarts: Mutex::default(),
            loads: Mutex::default(),
            fingerprints: Mutex::default(),
            churn: Mutex::default(),
            unstable_since: Mutex::default(),
            successions: Mutex::default(),
            failsafe: Mutex::default(),
            removals: Mutex::default(),
            settings,
        }
    }

    /// The term in which this member leads.
    pub fn term(&self) -> Option<u64> {
        self.sessions.lock().term()
    }

    /// Like [`Core::term`], but `None` while there are no brokers.
    pub fn tracking_term(&self) -> Option<u64> {
        let sessions = self.sessions.lock();
        sessions.term().filter(|_| !sessions.is_empty())
    }

    /// Starts tracking the brokers. The entries of earlier terms must be applied.
    pub fn promote(&self, term: u64) {
        self.demote();
        // Registrations rejected before this term say nothing about the processes that run now.
        self.host.take_restarted();
        self.host.read(|state| {
            let mut sessions = self.sessions.lock();
            sessions.promote(term, state, self.host.now_ms(), self.host.log_time_ms());
        });
    }

    /// Forgets everything, after this member has lost the leadership.
    pub fn demote(&self) {
        self.sessions.lock().demote();
        *self.log_ends.lock() = LogEnds::default();
        let mut health = health::Health::default();
        health.reports.since = self.host.now_ms();
        *self.health.lock() = health;
        *self.successions.lock() = succession::Successions::default();
        *self.failsafe.lock() = failsafe::Failsafe::default();
        *self.copies.lock() = copies::Copies::default();
        self.restarts.lock().clear();
        self.loads.lock().clear();
        self.scalers.lock().clear();
        *self.extents.lock() = extents::ExtentReports::default();
        *self.consumers.lock() = consumers::Consumers::default();
        self.fingerprints.lock().clear();
        self.churn.lock().clear();
        self.unstable_since.lock().clear();
    }

    /// See [`Sessions::tick`].
    pub fn tick(&self) {
        self.sessions.lock().tick(self.host.now_ms());
    }

    fn leading(&self) -> Result<MutexGuard<'_, Sessions>, NotLeader> {
        let sessions = self.sessions.lock();
        sessions.term().map(|_| sessions).ok_or(NotLeader)
    }

    /// Rejects a report that is not from a broker's current registration.
    fn check_session(&self, Session { node: key, epoch }: Session) -> Result<(), Rejection> {
        let node = key.node;
        match self.host.read(|state| Some(state.node(key)?.epoch)) {
            None => Err(Rejection::Unknown(Missing::Node(node))),
            Some(current) if current != epoch => Err(Rejection::StaleNodeEpoch { node, current }),
            Some(_) => Ok(()),
        }
    }

    /// Renews the leases of the brokers that sent `heartbeats`. Known brokers need no access to the state.
    pub fn record_heartbeats(&self, heartbeats: &[Heartbeat]) -> Result<Renewal, NotLeader> {
        let mut sessions = self.sessions.lock();
        let (term, now) = (sessions.term().ok_or(NotLeader)?, self.host.now_ms());
        let completes_handover = (heartbeats.iter()).any(|beat| sessions.completes_handover(beat));
        let record = |heartbeat: &Heartbeat| sessions.record_heartbeat(*heartbeat, now);
        let mut acks: Vec<_> = heartbeats.iter().map(record).collect();
        drop(sessions);
        if acks.contains(&None) {
            // The broker may have registered since the last pass.
            self.host.read(|state| {
                let mut sessions = self.sessions.lock();
                let now = self.host.now_ms();
                for (ack, heartbeat) in acks.iter_mut().zip(heartbeats) {
                    if ack.is_none() && sessions.term() == Some(term) {
                        sessions.update_broker(state, heartbeat.session.node, now);
                        *ack = sessions.record_heartbeat(*heartbeat, now);
                    }
                }
            });
        }
        Ok(Renewal {
            term,
            acks,
            completes_handover,
        })
    }

    /// See [`Sessions::probed`].
    pub fn probed(&self, session: Session, accepts: bool) {
        self.sessions.lock().probed(session, accepts);
        let NodeKey { cluster, node } = session.node;
        if let Some(health) = self.health.lock().clusters.get_mut(&cluster)
            && let Some(broker) = health.brokers.records.get_mut(&node)
        {
            broker.probe = Some(health::ProbeResult {
                ended_at: self.host.now_ms(),
                accepts,
            });
        }
    }

    /// See [`Sessions::contacts`].
    pub fn contacts(&self, cluster: ClusterId) -> Result<Vec<LastHeartbeat>, NotLeader> {
        Ok(self.leading()?.contacts(cluster, self.host.now_ms()))
    }

    /// See [`Sessions::expired_leases`].
    pub fn expired_leases(&self, cluster: ClusterId) -> Result<Vec<ExpiredLease>, NotLeader> {
        Ok(self.leading()?.expired_leases(cluster, self.host.now_ms()))
    }

    /// Records the log ends that a broker reports for its replicas of leaderless shards.
    pub fn record_log_ends(&self, session: Session, logs: &[LogEnd]) -> Result<(), NotLeader> {
        self.term().ok_or(NotLeader)?;
        let now = self.host.now_ms();
        (self.host).read(|state| self.log_ends.lock().record(state, session, logs, now));
        Ok(())
    }

    /// The log ends reported for a leaderless shard.
    pub fn log_ends(&self, shard: ShardId) -> Result<Vec<LogReport>, NotLeader> {
        self.term().ok_or(NotLeader)?;
        Ok((self.host).read(|state| self.log_ends.lock().of(state, shard)))
    }

    /// The status of the work in a cluster, with what this member knows about the load.
    pub fn intents(&self, cluster: ClusterId) -> Result<Vec<Intent>, NotLeader> {
        let expired = self.expired_leases(cluster)?;
        let is_expired = |broker: &Node| {
            let mut sessions = expired.iter().map(|lease| lease.session);
            sessions.any(|it| (it.node.node, it.epoch) == (broker.id, broker.epoch))
        };
        let (now, figures) = (self.host.log_time_ms(), self.figures(cluster));
        let failed = self.with_health(cluster, |health, _| health.replicas.failed.clone());
        Ok(self.host.read(|state| {
            let down = DownNodes::of(state, cluster, is_expired).frozen_by(
                self.settings.freeze,
                state,
                cluster,
            );
            let mut intents = state.intents(cluster, &down, &figures, &failed, now);
            self.copies
                .lock()
                .annotate(state, cluster, &figures, &mut intents);
            intents
        }))
    }

    /// The unstable brokers of a cluster; `None` while balancing waits for them.
    fn unstable_for_long(&self, cluster: ClusterId) -> Option<BTreeSet<NodeId>> {
        let unstable = self
            .host
            .read(|state| state.unstable(cluster, self.host.log_time_ms()));
        let now = self.host.now_ms();
        let mut since = self.unstable_since.lock();
        if unstable.is_empty() {
            since.remove(&cluster);
        } else if now < *since.entry(cluster).or_insert(now) + OWNERS_WAIT_MAX {
            return None;
        }
        Some(unstable)
    }

    /// Plans for a cluster that is stable but whose counts are unbalanced. Takes seconds for a million shards.
    pub fn rebalance(&self, cluster: ClusterId) -> Option<Command> {
        let known = self.fingerprints.lock().get(&cluster).cloned();
        let (now, figures) = (self.host.log_time_ms(), self.figures(cluster));
        let unstable = self.unstable_for_long(cluster)?;
        let (avoided, chronic) = self.unplannable(cluster);
        let left_out = &unstable | &avoided;
        let (fingerprint, inputs) = self.host.read(|state| {
            let has_unstable_replicas = unstable.iter().any(|node| {
                state
                    .node(NodeKey {
                        cluster,
                        node: *node,
                    })
                    .is_some_and(|broker| !broker.is_ephemeral)
            });
            let only = has_unstable_replicas.then_some(GroupMode::Assignment);
            let mut fingerprint = state.stable_fingerprint(cluster, &figures, &left_out, now)?;
            fingerprint.omitted = chronic.len();
            let has_changed = known.as_ref() != Some(&fingerprint);
            has_changed.then(|| (fingerprint, state.planner_inputs_of(cluster, only, now)))
        })?;
        let mut churn = self.churn.lock().remove(&cluster).unwrap_or_default();
        self.host.read(|state| churn.observe(state, cluster, now));
        // With an avoided broker among the unstable ones, the fingerprint does not show when it has become stable.
        let mut is_restricted = !unstable.is_disjoint(&avoided);
        let plans = inputs.into_iter().filter_map(|mut input| {
            input.omit(&chronic);
            input.leave_out(&left_out);
            for attempt in 0..REPLANS_MAX {
                let mut plan = input.rebalance()?;
                if self
                    .host
                    .read(|state| churn.holds_back(state, cluster, plan.moves.len(), now))
                {
                    is_restricted = true;
                    return None;
                }
                let restrict = |state: &State| {
                    Targets::new(state, cluster, &figures).restrict(&mut plan, false)
                };
                let obstacles = self.host.read(restrict);
                if obstacles.is_empty() {
                    is_restricted |= self.restrict(&mut plan);
                    return (!plan.moves.is_empty()).then_some(plan);
                }
                is_restricted = true;
                if obstacles.iter().any(|(_, obstacle)| obstacle.passes()) {
                    return None;
                }
                // What is left of the plan may be half of an exchange, which the next plan would undo.
                let fitting = if attempt < REPLANS_MAX / 2 {
                    &plan.moves[..]
                } else {
                    &[]
                };
                let stopped: BTreeSet<_> = obstacles.iter().map(|(broker, _)| *broker).collect();
                for broker in stopped {
                    let lacks_memory =
                        obstacles.contains(&(broker, Obstacle::NoRoom(Resource::Memory)));
                    input.limit_gains(broker, fitting, lacks_memory);
                }
            }
            None
        });
        let plan = self.merged(plans);
        self.churn.lock().insert(cluster, churn);
        // Room and reports change without a change of the state.
        if !is_restricted {
            self.fingerprints.lock().insert(cluster, fingerprint);
        }
        plan.map(Command::Rebalance)
    }

    /// The brokers that plans give nothing, and the shards that they ignore because those keep moving by themselves.
    /// A broker that a failing shard has left is not really idler, nor is the one that it visits busier.
    fn unplannable(&self, cluster: ClusterId) -> (BTreeSet<NodeId>, BTreeSet<ShardId>) {
        self.with_health(cluster, |health, evidence| {
            let (shards, now) = (&health.shards, evidence.now);
            let brokers = health
                .broker_states(now)
                .select(health::BrokerState::is_avoided_by_plans);
            let mut chronic = shards.select(|shard| shard.is_chronic(now));
            chronic.retain(|id| evidence.is_job(*id));
            (brokers, chronic)
        })
    }

    /// Drops the moves of a plan that failures or a rolling restart rule out. Returns whether there were any.
    fn restrict(&self, plan: &mut NewPlan) -> bool {
        let before = plan.moves.len();
        let holds_jobs = (self.restarts.lock().get(&plan.cluster)).is_some_and(Restart::holds_jobs);
        let (avoided, _) = self.unplannable(plan.cluster);
        self.with_health(plan.cluster, |health, evidence| {
            let failing = health
                .shards
                .select(|shard| shard.first_failed_on.is_some());
            plan.moves.retain(|step| match *step {
                _ if holds_jobs && evidence.is_job(step.shard()) => false,
                Move::Leader { shard, to } => !failing.contains(&shard) && !avoided.contains(&to),
                Move::Replica { .. } => true,
            });
        });
        plan.moves.len() < before
    }

    /// The first plan, with those of the others that only move leaders, among brokers that no earlier one involves.
    fn merged(&self, mut plans: impl Iterator<Item = NewPlan>) -> Option<NewPlan> {
        let involved = |plan: &NewPlan| {
            self.host.read(|state| {
                let mut brokers = BTreeSet::new();
                for step in &plan.moves {
                    let Move::Leader { shard, to } = *step else {
                        return None;
                    };
                    brokers.extend([state.shard(shard)?.leader?.node, to]);
                }
                Some(brokers)
            })
        };
        let mut first = plans.next()?;
        let Some(mut busy) = involved(&first) else {
            return Some(first);
        };
        for plan in plans {
            if let Some(brokers) = involved(&plan)
                && brokers.is_disjoint(&busy)
                && first.moves.len() + plan.moves.len() <= MOVES_MAX
            {
                busy.extend(brokers);
                first.moves.extend(plan.moves);
            }
        }
        Some(first)
    }
}
