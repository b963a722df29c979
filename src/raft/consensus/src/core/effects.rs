//! Side effects that the core requests and the driver performs. `persist` and `apply` must each be performed and
//! reported in order.

use super::message::Message;
use super::reads::{ReadOutcome, ReadRound};
use super::snapshots::SnapshotMark;
use bytes::Bytes;
use storage::Record;

/// The effects produced since the last `Core::take_effects`.
///
/// Messages that promise durability (votes, follower acknowledgements) only appear after the corresponding write was
/// reported durable, so a driver cannot send them too early.
#[derive(Debug, Default)]
pub struct Effects {
    /// Messages to send now. Losing one is safe.
    pub send: Vec<Message>,
    /// Messages to send together with the snapshot taken for their receiver. The outcome must always be reported with
    /// `Core::snapshot_sent`.
    pub send_snapshots: Vec<Message>,
    /// Members that need a snapshot. Report with `Core::snapshot_taken` or `Core::snapshot_not_taken`.
    pub snapshots: Vec<u64>,
    /// Writes of the log, in order; each is reported with `Core::persisted`.
    pub persist: Vec<Persist>,
    /// Committed entries in log order, each exactly once; reported with `Core::applied`.
    pub apply: Vec<Committed>,
    /// Completed read rounds.
    pub reads: Vec<(ReadRound, ReadOutcome)>,
}

impl Effects {
    /// Nothing to do.
    pub fn is_empty(&self) -> bool {
        self.send.is_empty()
            && self.send_snapshots.is_empty()
            && self.snapshots.is_empty()
            && self.persist.is_empty()
            && self.apply.is_empty()
            && self.reads.is_empty()
    }
}

/// One write of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Persist {
    /// Number to report once the write is durable; a report covers all smaller numbers. `None`: no report needed.
    pub number: Option<u64>,
    /// Entries to append; may replace a suffix of the log.
    pub records: Vec<Record>,
    /// New hard state, encoded.
    pub hard_state: Option<Bytes>,
    /// Term and vote, if this write changes them.
    pub ballot: Option<Ballot>,
    /// Whether the write must be synced before it is reported. False only for a commit index update.
    pub must_sync: bool,
    /// If set, this write replaces the whole log, and the staged snapshot then replaces the state. Report it with
    /// `Core::installed`, instead of `Core::persisted`, once both are durable.
    pub snapshot: Option<SnapshotMark>,
}

/// Term and vote. Must be durable, or the member could vote twice in a term.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Ballot {
    /// Current term.
    pub term: u64,
    /// Member voted for in this term; 0 for none.
    pub vote: u64,
}

/// One committed entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    /// Position in the log.
    pub position: Position,
    /// Payload as stored in the log; an input of the chain hash.
    pub payload: Bytes,
    /// How to interpret the payload.
    pub kind: CommittedKind,
}

/// The kind of a committed entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CommittedKind {
    /// Commands, or an empty entry at the start of a term.
    Commands,
    /// A membership change that the core has already applied. `conf_state` must be stored in the same batch as the
    /// applied position; it is `None` if the change was rejected and has no effect.
    Membership {
        /// Encoded membership.
        conf_state: Option<Bytes>,
        /// The decoded membership, with the proposer's context.
        membership: crate::machine::Membership,
    },
}

/// A position in the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// Index of the entry.
    pub index: u64,
    /// Term of the entry.
    pub term: u64,
}
