//! Blockers of work that the scheduler does not know: rolling restarts, and shards that the brokers report as failing.

use placement_model::entity::BrokerId;
use placement_model::unlogged::intents::{Blocks, Intent};
use std::fmt;

pub(super) enum Blocker {
    /// A shard that a broker has handed over has no leader.
    Leaderless { shard: String, waits_for_room: bool },
    /// The work waits for a replica on which `broker` has sent this `report`.
    Failing {
        report: String,
        broker: BrokerId,
        is_restart: bool,
    },
    /// Shards fail on a broker since its restart. The Raft leader has worded the `reason`.
    NewVersionFails { broker: BrokerId, reason: String },
    /// The broker whose turn it is has not begun to shut down.
    NotStopping(BrokerId),
    /// The broker whose turn it is has not returned.
    NotBack(BrokerId),
    /// A rolling restart waits for this blocked work, which would complete the replicas of some shards.
    NotReplicated(Box<Intent>),
    /// The next broker of a rolling restart must not stop.
    NextBroker(scheduler::Blocker),
}

impl fmt::Display for Blocker {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Blocker::Leaderless { shard, .. } => write!(formatter, "{shard} has no leader"),
            Blocker::Failing { report, .. } => formatter.write_str(report),
            Blocker::NewVersionFails { reason, .. } => formatter.write_str(reason),
            Blocker::NotStopping(broker) => {
                write!(formatter, "broker {broker} has not begun to shut down")
            }
            Blocker::NotBack(broker) => write!(formatter, "broker {broker} is not back"),
            Blocker::NotReplicated(other) => {
                let reason = other.reason.as_deref().unwrap_or_default();
                write!(formatter, "not every shard is fully replicated: {reason}")
            }
            Blocker::NextBroker(cause) => cause.fmt(formatter),
        }
    }
}

impl Blocks for Blocker {
    fn remedy(&self) -> String {
        match self {
            Blocker::Leaderless { waits_for_room, .. } => {
                let first_step = if *waits_for_room {
                    "add a worker, raise the workers' caps"
                } else {
                    "start the brokers that are down"
                };
                format!("{first_step}, or put this broker back into service")
            }
            Blocker::Failing {
                broker,
                is_restart: true,
                ..
            } => format!(
                "see the log of broker {broker}, or stop the restart and start it with --force, which checks nothing"
            ),
            Blocker::Failing { broker, .. } => format!("see the log of broker {broker}"),
            Blocker::NewVersionFails { broker, .. } => format!(
                "install the previous version, and restart broker {broker} or, if each job has its own process, run \
                 `placement-ctl broker uncordon {broker}`; the restart goes on once the shards have lasted. To roll \
                 out a fix instead, run `placement-ctl restart stop` and start again"
            ),
            Blocker::NotStopping(_) => {
                "see its log, or restart it by hand; a broker has to watch for its turn \
                 (docs/reference/coordination.md)"
                    .to_owned()
            }
            Blocker::NotBack(broker) => format!(
                "start broker {broker}, and have a supervisor restart brokers that exit; if it runs, see its log; if \
                 it has left for good, stop the restart and start another"
            ),
            Blocker::NotReplicated(other) => other.remedy.clone().unwrap_or_default(),
            Blocker::NextBroker(cause) => cause.remedy(),
        }
    }
}
