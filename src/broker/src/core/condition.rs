//! The condition of a replica as it is reported to the center, and the warnings about a whole broker.
//!
//! The texts here are released: administrators read them in `placement-ctl health`, and their scripts may match them.

use conventions::detail::{self, Detail};
use placement_client::cluster::ShardState;

use crate::cause::{
    CompactionFault, Corruption, HiddenData, LacksBatches, LogFault, MachineFault, Unavailable,
};
use crate::clock::Skew;

const READ_STUCK: &str = "a read from its disk hangs";

/// What a broker reports of one replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Condition {
    /// The replica cannot serve, so the center moves its leadership and may replace it.
    Failing(Fault),
    /// The replica is a learner that receives records.
    Copying,
    /// The state machine has yet to catch up with the log, so the center prefers other replicas as the leader.
    Rebuilding,
    /// The replica leads and has yet to read its whole log, so the center keeps the shard's surplus replicas.
    Verifying,
    /// The replica works, but an administrator should act.
    Warning(Warning),
    Ready,
}

/// Why a replica is reported as failing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Fault {
    #[error("{0}")]
    Log(LogFault),
    #[error("{0}")]
    Corrupt(Corruption),
    #[error("{0}")]
    Machine(MachineFault),
    #[error("no follower reaches this broker")]
    Isolated,
    #[error("{READ_STUCK}")]
    ReadStuck,
    /// Another leader would refuse the group too.
    #[error("{0}")]
    GroupLost(HiddenData),
}

/// A fault that stops no shard, or that a failover would not cure.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Warning {
    /// The log refuses records with this error.
    CannotStore(String),
    BrokenLink {
        follower: u32,
    },
    SlowFollower {
        follower: u32,
    },
    Overloaded,
    SlowSyncs,
    ReadStuck,
    /// A restore of the center has brought back an older retention, which would delete more than the one in effect.
    OutdatedRetention {
        group: String,
        outdated: String,
        /// Empty if the group keeps all records.
        in_effect: String,
    },
    WrongClock(Skew),
    /// No replica can read some records of the shard.
    LostRecords(Corruption),
    /// The same in a compacted shard, with the command that gives those records up.
    LostKeys {
        cause: Corruption,
        command: String,
    },
    /// No replica supplies some records of a compacted shard, but that on broker `node` may have them.
    UnsuppliedKeys {
        cause: Corruption,
        node: u32,
    },
    ExcludedFollower(LacksBatches),
    /// A broker that this one replicates with is of a release before 0.8.0.
    OutdatedPeer {
        node: u32,
    },
    SnapshotOverdue,
    MachineBehind,
    Compaction {
        /// The shard, as `GROUP/NUMBER`.
        shard: String,
        fault: CompactionFault,
    },
    /// A restore of the center has brought back an older value of `compaction`, which would remove more.
    OutdatedCompaction {
        group: String,
        outdated: String,
    },
    /// A restore of the center has brought back a shorter least lag, or none.
    OutdatedLag {
        group: String,
        in_effect: String,
    },
}

impl Condition {
    pub(crate) fn state(&self) -> ShardState {
        match self {
            Condition::Failing(_) => ShardState::Failing,
            Condition::Copying | Condition::Rebuilding => ShardState::Starting,
            Condition::Verifying | Condition::Warning(_) | Condition::Ready => ShardState::Ready,
        }
    }

    /// The text for the `detail` of a status.
    pub(crate) fn detail(&self) -> String {
        match self {
            Condition::Failing(fault) => fault.to_string(),
            Condition::Copying => "copying".to_owned(),
            Condition::Rebuilding => "rebuilding its state".to_owned(),
            Condition::Verifying => Detail::Verifying.to_string(),
            Condition::Warning(warning) => {
                let warning = detail::Warning::new(&warning.finding(), &warning.remedy());
                Detail::Warning(Box::new(warning)).to_string()
            }
            Condition::Ready => String::new(),
        }
    }
}

impl Warning {
    /// Completes the sentence "broker 1 reports that ...".
    fn finding(&self) -> String {
        match self {
            Warning::CannotStore(error) => format!("it cannot store records: {error}"),
            Warning::BrokenLink { follower } => {
                format!("it hears nothing from its follower, broker {follower}")
            }
            Warning::SlowFollower { follower } => {
                format!("its follower, broker {follower}, is much slower than the other replicas")
            }
            Warning::Overloaded => {
                "it refuses appends, because its replicas cannot store them fast enough".to_owned()
            }
            Warning::ReadStuck => READ_STUCK.to_owned(),
            Warning::SlowSyncs => "its syncs are slow, at more than a second each".to_owned(),
            Warning::OutdatedRetention {
                group,
                outdated,
                in_effect,
            } => {
                let kept = if in_effect.is_empty() {
                    "all records"
                } else {
                    in_effect
                };
                format!(
                    "group {group} has its older retention={outdated} again, so it still keeps {kept}"
                )
            }
            Warning::WrongClock(skew) => format!("its {skew}"),
            Warning::LostRecords(cause) | Warning::LostKeys { cause, .. } => {
                format!("{cause}, and no other supplies the records")
            }
            Warning::UnsuppliedKeys { cause, node } => {
                format!(
                    "{cause}, and no other supplies the records, although broker {node} may have them"
                )
            }
            Warning::ExcludedFollower(cause) => {
                format!("a follower gets no records, because {}", cause.finding())
            }
            Warning::OutdatedPeer { node } => {
                format!("it cannot replicate with broker {node}, whose version is older than 0.8.0")
            }
            Warning::SnapshotOverdue => {
                "a log grows, because its state machine finishes no snapshot".to_owned()
            }
            Warning::MachineBehind => Unavailable::MachineBehind.to_string(),
            Warning::Compaction { shard, fault } => format!("in {shard}, {fault}"),
            Warning::OutdatedCompaction { group, outdated } => {
                format!("group {group} has its older compaction={outdated} again, which it ignores")
            }
            Warning::OutdatedLag { group, in_effect } => {
                format!(
                    "group {group} has lost its compaction.min_lag={in_effect}, to which it still keeps"
                )
            }
        }
    }

    fn remedy(&self) -> String {
        let remedy = match self {
            Warning::CannotStore(_) => "free space or inodes, or repair the disk",
            Warning::BrokenLink { .. } => {
                "check that broker's disk, and that it can reach the leader's replication address"
            }
            Warning::SlowFollower { .. } => "check that broker's disk and network",
            Warning::Overloaded => "slow the producers, or add brokers or faster disks",
            Warning::SlowSyncs | Warning::ReadStuck => "check its disk",
            Warning::Compaction { fault, .. } => fault.remedy(),
            Warning::OutdatedRetention { .. } | Warning::OutdatedCompaction { .. } => {
                "change or remove that value with `placement-ctl group settings`"
            }
            Warning::OutdatedLag { .. } => "set that lag again with `placement-ctl group settings`",
            Warning::WrongClock(_) => "synchronize the clocks of both machines",
            Warning::LostRecords(_) => {
                "restore that file, or let them expire; never restore a shorter copy"
            }
            Warning::LostKeys { command, .. } => {
                return format!(
                    "give them up with {command}, after which their keys may have older values, or none"
                );
            }
            Warning::UnsuppliedKeys { .. } => {
                "start that broker, or remove it if it is gone for good"
            }
            Warning::ExcludedFollower(_) => LacksBatches::REMEDY,
            Warning::OutdatedPeer { .. } => {
                "upgrade every broker to 0.8.0 first, or stop all brokers and start them on the new version"
            }
            Warning::SnapshotOverdue => "check its `snapshot`, and that all replicas keep batches",
            Warning::MachineBehind => "if that lasts, slow the clients or speed up `apply`",
        };
        remedy.to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The simulation's hash does not cover these warnings in every run.
    #[test]
    fn rare_warnings_have_their_released_texts() {
        let outdated = |in_effect: &str| Warning::OutdatedRetention {
            group: "orders".to_owned(),
            outdated: "1h".to_owned(),
            in_effect: in_effect.to_owned(),
        };
        for (warning, text) in [
            (
                Warning::CannotStore("no space".to_owned()),
                "warning: it cannot store records: no space; remedy: free space or inodes, or repair the disk",
            ),
            (
                outdated(""),
                "warning: group orders has its older retention=1h again, so it still keeps all records; remedy: \
                 change or remove that value with `placement-ctl group settings`",
            ),
            (
                Warning::LostRecords(Corruption::Unreadable("bad checksum".to_owned())),
                "warning: the replica is corrupt: bad checksum, and no other supplies the records; remedy: \
                 restore that file, or let them expire; never restore a shorter copy",
            ),
            (
                Warning::ExcludedFollower(LacksBatches { node: 3 }),
                "warning: a follower gets no records, because broker 3 cannot keep batches; remedy: give it \
                 a log with `keeps_batches`",
            ),
            (
                Warning::SnapshotOverdue,
                "warning: a log grows, because its state machine finishes no snapshot; remedy: check its \
                 `snapshot`, and that all replicas keep batches",
            ),
            (
                Warning::MachineBehind,
                "warning: the state machine is behind its log; remedy: if that lasts, slow the clients or \
                 speed up `apply`",
            ),
        ] {
            assert_eq!(Condition::Warning(warning).detail(), text);
        }
    }
}
