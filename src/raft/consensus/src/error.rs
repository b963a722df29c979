//! Public errors of this crate. Request errors state whether the command was applied; group errors name the operation
//! that failed.

use crate::core::OpenError;
use crate::machine::MachineError;
use crate::payload::PayloadError;
use std::time::Duration;

/// Why a proposal failed. Each variant states whether the command was applied.
#[derive(Clone, Debug, thiserror::Error, PartialEq, Eq)]
pub enum ProposeError {
    /// The command was not applied; retry later on this member.
    #[error("too many requests in flight")]
    Overloaded,
    /// The command was not applied; retry on the leader.
    #[error("not the leader")]
    NotLeader {
        /// The current leader, if known.
        leader: Option<u64>,
    },
    /// The command was not applied, and never will be.
    #[error("command of {bytes} bytes exceeds {bytes_max}")]
    TooLarge {
        /// Size of the refused command.
        bytes: usize,
        /// Largest size admitted.
        bytes_max: usize,
    },
    /// The command was not applied: another entry overwrote it in the log.
    #[error("leadership lost before the command was committed")]
    Superseded {
        /// The current leader, if known.
        leader: Option<u64>,
    },
    /// The command may or may not have been applied.
    #[error("leadership lost while the command was in flight")]
    OutcomeUnknown {
        /// The current leader, if known.
        leader: Option<u64>,
    },
    /// The member is shutting down.
    #[error("the node is stopping")]
    Stopping {
        /// True if the command was in flight and may have been applied; false if it was rejected.
        outcome_unknown: bool,
    },
}

/// Why a read barrier failed. Always safe to retry.
#[derive(Clone, Debug, thiserror::Error, PartialEq, Eq)]
pub enum ReadError {
    /// No leader responded before the retries ran out.
    #[error("no leader")]
    NoLeader,
    /// Retry later on this member.
    #[error("too many requests in flight")]
    Overloaded,
    /// The member is shutting down.
    #[error("the node is stopping")]
    Stopping,
    /// The read round was lost (leadership change); retry is safe.
    #[error("leadership changed during the read")]
    LeaderChanged,
}

/// Why the group failed to start. Nothing was voted, proposed or applied.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A configuration value is invalid.
    #[error("invalid consensus configuration: {0}")]
    Config(String),
    /// `Group::start` was called outside a tokio runtime.
    #[error("no tokio runtime to run on")]
    NoRuntime(#[source] tokio::runtime::TryCurrentError),
    /// The directory belongs to another cluster.
    #[error(
        "the data directory belongs to cluster {found:#018x}, this node is configured for cluster {expected:#018x}"
    )]
    WrongCluster {
        /// The configured cluster ID.
        expected: u64,
        /// The cluster ID in the identity file.
        found: u64,
    },
    /// The directory belongs to another node.
    #[error(
        "the data directory belongs to node {found}, this node is configured as node {expected}"
    )]
    WrongNode {
        /// The configured node ID.
        expected: u64,
        /// The node ID in the identity file.
        found: u64,
    },
    /// A log or state exists without the identity file that names its owner.
    #[error(
        "the data directory holds a log or a state but no identity; it is not safe to guess whose it is"
    )]
    IdentityMissing,
    /// The log ends before the watermark, so acknowledged entries were lost.
    #[error(
        "the log ends at index {found}, but this node made index {expected} durable: refusing to vote with a log that lost entries"
    )]
    LogBehindWatermark {
        /// Index of the watermark.
        expected: u64,
        /// Last index of the log.
        found: u64,
    },
    /// The stored term is below the watermark, so this member could vote twice.
    #[error(
        "the log is at term {found}, but this node reached term {expected}: refusing to vote twice in one term"
    )]
    TermBehindWatermark {
        /// Term of the watermark.
        expected: u64,
        /// Term of the hard state.
        found: u64,
    },
    /// The stored vote differs from the watermark's vote in the same term.
    #[error(
        "the log holds a vote for node {found} in term {term}, but this node voted for node {expected}"
    )]
    VoteChanged {
        /// The term of both votes.
        term: u64,
        /// Vote of the watermark.
        expected: u64,
        /// Vote of the hard state.
        found: u64,
    },
    /// The directory is new, and the member is either not an initial voter and not joining, or both.
    #[error(
        "node {node_id} does not fit the founding voters {voters:?}: an initial member must be listed, and a joining node must not"
    )]
    NotAFounder {
        /// ID of this member.
        node_id: u64,
        /// The configured initial voters.
        voters: Vec<u64>,
    },
    /// The log and the state are inconsistent.
    #[error("open the consensus core")]
    Core(#[from] OpenError),
    /// The log store failed.
    #[error("read or write the log")]
    Log(#[source] storage::Error),
    /// The identity file could not be written.
    #[error("save the identity of the data directory")]
    Identity(#[source] storage::Error),
    /// A thread could not be spawned.
    #[error("spawn the {part} thread")]
    Spawn {
        /// Name of the thread.
        part: &'static str,
        /// The OS error.
        #[source]
        source: std::io::Error,
    },
}

/// Why the group died. The process must exit: the data on disk is safe, but the state in memory is no longer trusted.
#[derive(Debug, thiserror::Error)]
pub enum FatalError {
    /// A write or sync of the log failed. After a failed sync the kernel may have dropped the
    /// data, so a retry could report success for bytes that are gone.
    #[error("write the log")]
    WriteLog(#[source] storage::Error),
    /// The watermark could not be saved.
    #[error("save the watermark")]
    SaveWatermark(#[source] storage::Error),
    /// The state machine failed.
    #[error("apply entry {index}")]
    Apply {
        /// Index of the entry.
        index: u64,
        /// The state machine's error.
        #[source]
        source: MachineError,
    },
    /// This version cannot decode a log entry.
    #[error("decode entry {index}")]
    Payload {
        /// Index of the entry.
        index: u64,
        /// The decoding error.
        #[source]
        source: PayloadError,
    },
    /// Housekeeping of the state failed.
    #[error("housekeep the state")]
    Housekeep(#[source] MachineError),
    /// A batch of the state could not be committed.
    #[error("commit the state at entry {index}")]
    CommitState {
        /// Index of the last entry of the batch.
        index: u64,
        /// The storage error.
        #[source]
        source: storage::Error,
    },
    /// A snapshot could not be installed.
    #[error("install the snapshot at entry {index}")]
    Install {
        /// Index of the snapshot's last entry.
        index: u64,
        /// The storage error.
        #[source]
        source: storage::Error,
    },
    /// The state machine failed to load a snapshot's state.
    #[error("restore the state from the snapshot at entry {index}")]
    Restore {
        /// Index of the snapshot's last entry.
        index: u64,
        /// The state machine's error.
        #[source]
        source: MachineError,
    },
    /// The state could not be flushed.
    #[error("flush the state")]
    Flush(#[source] storage::Error),
    /// A part of the group panicked: a bug.
    #[error("the {part} panicked: {message}")]
    Panicked {
        /// Name of the task or thread.
        part: &'static str,
        /// The panic message.
        message: String,
    },
    /// A task or thread of the group exited unexpectedly.
    #[error("the {part} ended unexpectedly")]
    Ended {
        /// Name of the task or thread.
        part: &'static str,
    },
    /// The group did not stop in time.
    #[error("the group did not stop within {0:?}")]
    StopDeadline(Duration),
}

/// The text of a panic, for [`FatalError::Panicked`].
pub(crate) fn panic_message(payload: &(dyn std::any::Any + Send)) -> String {
    if let Some(text) = payload.downcast_ref::<&str>() {
        (*text).to_owned()
    } else if let Some(text) = payload.downcast_ref::<String>() {
        text.clone()
    } else {
        "no message".to_owned()
    }
}
