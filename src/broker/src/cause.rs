//! The causes of [`Error::Unavailable`] and [`Error::OutcomeUnknown`], and the faults of a replica behind them.
//!
//! Both errors were released with a text, so a cause becomes text when it becomes an [`Error`]. Each text is
//! defined here, once, and programs may match it: do not reword one.

use std::time::Duration;

use conventions::detail::LostGroup;

use crate::Error;

/// The text by which [`Error::is_overloaded`] recognizes its cause.
pub(crate) const OVERLOADED: &str = "the broker is overloaded, or a replica is not storing records";
/// The text by which [`Error::is_below_min_isr`] recognizes its cause.
pub(crate) const BELOW_MIN_ISR: &str = "too few in-sync replicas";
/// The start of the texts of [`Error::Invalid`] that a later version of the application may not return.
pub(crate) const NO_MACHINE: &str = "the broker's options have no state machine for this group";
pub(crate) const NO_ANSWER: &str = "the state machine has no answer to this question";
const BROKER_STOPPED: &str = "the broker has stopped";

/// Why a request was not applied now, although it may succeed later.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Unavailable {
    #[error("{OVERLOADED}")]
    Overloaded,
    #[error("{BELOW_MIN_ISR}")]
    BelowMinIsr,
    #[error("the broker's lease has expired")]
    LeaseExpired,
    #[error(
        "the broker's lease has expired, and broker {node} does not let it serve without the center"
    )]
    Declined { node: u32 },
    #[error("the center is away, and broker {node} does not confirm this leader")]
    Unconfirmed { node: u32 },
    #[error("broker {node} is in sync, but does not confirm this leader")]
    UnconfirmedByIsr { node: u32 },
    #[error("the center is away, and broker {node} does not keep up with this leader")]
    ReplicaBehind { node: u32 },
    #[error("the leader is recovering")]
    Recovering,
    #[error("the new leader has yet to learn from enough in-sync replicas what is committed")]
    CommitOffsetUnknown,
    #[error("the shard is sealing")]
    Sealing,
    #[error("an earlier batch of this appender has failed")]
    EarlierBatchFailed,
    #[error("{0}")]
    LacksBatches(LacksBatches),
    #[error("broker {node} has yet to say whether it can keep batches")]
    BatchSupportUnknown { node: u32 },
    #[error("cannot reach broker {node}: {cause}")]
    Unreachable { node: u32, cause: String },
    #[error("no broker serves as the shard's leader")]
    NoLeader,
    #[error("the shard has accepted no producer id of this broker")]
    NoProducer,
    /// A call of the replica's log has failed with the given error.
    #[error("the replica is failing: {0}")]
    LogFailed(String),
    #[error("the replica is being repaired")]
    Repairing,
    #[error("{0}")]
    MachineFailing(MachineFault),
    #[error("the state machine is behind its log")]
    MachineBehind,
    #[error("the state machine has not caught up")]
    QueryTimedOut,
    #[error("the state machine has started over, or its broker no longer serves the shard")]
    WaitInterrupted,
    #[error("the read has panicked, or the broker has stopped")]
    ReadAborted,
    #[error("the disk has not returned these records")]
    ReadDelayed,
    #[error("{0}")]
    GroupLost(HiddenData),
    #[error("{BROKER_STOPPED}")]
    BrokerStopped,
    #[error("the center has not sent its state in time")]
    LayoutTimedOut,
    /// A view that may be stale lacks the given group, shard or broker.
    #[error("no {0} is known here, and the center cannot be asked whether there is one")]
    MayExist(String),
    #[error("the shard has no leader with an address")]
    NoLeaderAddress,
    #[error("the record's time has passed behind a batch that failed")]
    ExpiredBehindFailure,
}

/// Why the outcome of a write is unknown: its records may be committed, now or later.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Unknown {
    #[error("timed out waiting for the in-sync replicas")]
    CommitTimedOut,
    #[error("the next leader lacks the records")]
    Truncated,
    #[error("the leader has changed")]
    LogDiscarded,
    #[error("the leader has changed, and this replica is failing")]
    DeposedAndFailing,
    #[error("the leader has changed, and this replica does not hear its successor")]
    DeposedAndCutOff,
    #[error("the replica has left this broker")]
    Unassigned,
    #[error("the command is committed, but the state machine has not returned its result")]
    NoResult,
    #[error("{BROKER_STOPPED}")]
    BrokerStopped,
    #[error("the leader has not responded")]
    NoResponse,
    #[error("the connection has failed")]
    ConnectionLost,
    #[error("the delivery has panicked")]
    DeliveryPanicked,
}

/// A broker whose release of the library is too old to run beside this one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "broker {node} has a version of placement-broker before 0.8.0, which cannot run beside version {current}: upgrade \
     every broker to 0.8.0 first, or stop all brokers and start them on {current}",
    current = env!("CARGO_PKG_VERSION")
)]
pub(crate) struct OutdatedPeer {
    pub(crate) node: u32,
}

/// A broker whose log would mistake a batch for a single record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", conventions::detail::Warning::new(&self.finding(), LacksBatches::REMEDY))]
pub(crate) struct LacksBatches {
    pub(crate) node: u32,
}

impl LacksBatches {
    pub(crate) const REMEDY: &str = "give it a log with `keeps_batches`";

    pub(crate) fn finding(self) -> String {
        format!("broker {} cannot keep batches", self.node)
    }
}

/// A lost group whose name is not served, because that would hide the group's data.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{lost}: {}", lost.remedy(*namesake))]
pub(crate) struct HiddenData {
    lost: LostGroup,
    /// The id of the center's group with that name.
    namesake: Option<u32>,
}

impl HiddenData {
    /// Decides whether a name may be served although a group of that name is `lost`. `has_state` says whether the
    /// group has state machines, which would look for keys in the wrong shards if some were missing.
    pub(crate) fn of(
        lost: &LostGroup,
        namesake: Option<u32>,
        has_state: bool,
    ) -> Option<HiddenData> {
        // A lower id is that of an earlier group from the backup. A higher one was created on purpose.
        let is_hidden = namesake.is_none_or(|id| id < lost.id || id == lost.id && has_state);
        is_hidden.then(|| HiddenData {
            lost: lost.clone(),
            namesake,
        })
    }

    /// Decides like `of` for a shard of the `lost` group that the center lacks. No group can serve such a shard.
    pub(crate) fn of_missing_shard(lost: &LostGroup, namesake: Option<u32>) -> Option<HiddenData> {
        let needs_all_shards = true;
        HiddenData::of(lost, namesake, needs_all_shards)
    }
}

/// Why a replica's log is not compacted, although its group asks for that.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CompactionFault {
    #[error("nothing is compacted, because it cannot read the setting compaction={0:?}")]
    Malformed(String),
    #[error("nothing is compacted, because it cannot read the setting {0}={1:?}")]
    MalformedLag(&'static str, String),
    #[error("nothing is compacted, because the group is elastic or has a state machine")]
    UnfitGroup,
    #[error("nothing is compacted, because broker {0} cannot compact")]
    Unsupported(u32),
    #[error("nothing is compacted, because broker {0} has yet to say whether it can compact")]
    Unheard(u32),
    #[error(
        "a follower gets no records, because the log is compacted and broker {0} cannot compact"
    )]
    Excluded(u32),
    #[error("compaction is stuck, because its compactor has failed: {0}")]
    Compactor(String),
    #[error("compaction is stuck, because its compactor or its log has panicked")]
    Panic,
    #[error("compaction is stuck, because a step has taken over a minute")]
    Hangs,
    #[error("compaction is stuck, because the disk has no room for a new segment")]
    DiskFull,
    #[error("compaction is stuck, because its log has failed: {0}")]
    Log(String),
    #[error("compaction is behind: a pass has been due for over ten minutes")]
    Behind,
    #[error("compaction is behind: the log grows faster than it is cleaned")]
    Outgrown,
    #[error("compaction is behind: a pass has been due for longer than compaction.max_lag")]
    Overdue,
}

impl CompactionFault {
    pub(crate) fn remedy(&self) -> &'static str {
        match self {
            CompactionFault::Malformed(_) => conventions::compaction::SUGGESTION,
            CompactionFault::MalformedLag(..) => conventions::compaction::LAG_SUGGESTION,
            CompactionFault::UnfitGroup => "remove the setting with `placement-ctl group settings`",
            CompactionFault::Unsupported(_) | CompactionFault::Excluded(_) => {
                "give it version 0.8.0, a compactor, and a log that supports compaction"
            }
            CompactionFault::Compactor(_) | CompactionFault::Panic => {
                "correct the compactor, or delete the records that it fails on"
            }
            CompactionFault::Unheard(_) => "start that broker, or replace its replicas",
            CompactionFault::Hangs => "check its compactor and its disk",
            CompactionFault::DiskFull => "free 64 MiB on its disk",
            CompactionFault::Log(_) => "check its disk",
            CompactionFault::Behind | CompactionFault::Outgrown | CompactionFault::Overdue => {
                "slow the producers, or add brokers or faster disks"
            }
        }
    }
}

/// Why a replica's state machine cannot serve. The replica is reported to the center as failing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum MachineFault {
    /// The state machine has panicked, or has returned the given error.
    #[error("the state machine has failed: {0}")]
    Failed(String),
    #[error("a call of the state machine takes more than {0:?}")]
    Stuck(Duration),
    #[error("the state machine needs records that are corrupt")]
    LostRecords,
    #[error("the log has neither its first records nor a snapshot of the state machine")]
    NoSnapshot,
    #[error(
        "the log is empty after an unclean election, and broker {node} may have the state: once it runs, stop this \
         leader and recover the shard again, or else remove that broker"
    )]
    EmptyLog { node: u32 },
    #[error(
        "the shard's commands need version {needed} of the program, and this broker has version {own}: upgrade it"
    )]
    Outdated { needed: u32, own: u32 },
}

/// Why the log cannot make records durable. The fault applies to all replicas with unsynced changes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum SyncFault {
    /// The last sync has failed with the given error.
    #[error("cannot sync: {0}")]
    Failed(String),
    #[error("a sync takes more than {limit_ms} ms")]
    Overdue { limit_ms: u64 },
}

/// Why one replica cannot write.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum LogFault {
    /// A call of the log has failed with the given error.
    #[error("{0}")]
    Call(String),
    #[error("{0}")]
    Sync(SyncFault),
}

/// Why a replica counts as corrupt.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Corruption {
    /// The log cannot read some records, for the given reason.
    #[error("the replica is corrupt: {0}")]
    Unreadable(String),
    #[error("its table of producers lacks lost records")]
    IncompleteProducerTable,
}

// Neither conversion is a `From`: with a second such impl for `Error`, the compiler could no longer infer the error
// type of an application's closure or async block that ends in `Ok(..)`.
impl Unavailable {
    pub(crate) fn error(self) -> Error {
        Error::Unavailable(self.to_string())
    }
}

impl Unknown {
    pub(crate) fn error(self) -> Error {
        Error::OutcomeUnknown(self.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn predicates_tell_the_released_causes_apart() {
        let overloaded = "the broker is overloaded, or a replica is not storing records";
        let below_min_isr = "too few in-sync replicas";
        assert_eq!(
            Unavailable::Overloaded.error(),
            Error::Unavailable(overloaded.to_owned())
        );
        assert_eq!(
            Unavailable::BelowMinIsr.error(),
            Error::Unavailable(below_min_isr.to_owned())
        );
        for (error, is_overloaded, is_below_min_isr) in [
            (Unavailable::Overloaded.error(), true, false),
            (Unavailable::BelowMinIsr.error(), false, true),
            (Unavailable::LeaseExpired.error(), false, false),
            (Error::OutcomeUnknown(overloaded.to_owned()), false, false),
            (Error::Invalid(below_min_isr.to_owned()), false, false),
        ] {
            assert_eq!(error.is_overloaded(), is_overloaded, "{error}");
            assert_eq!(error.is_below_min_isr(), is_below_min_isr, "{error}");
        }
    }
}
