//! The contract between the apply thread and a replicated state machine: command bytes in, a reply and a batch of
//! changes out.

use bytes::Bytes;
use storage::{Applied, ApplyBatch, StateStore};

/// A replicated state machine. `apply` must be deterministic: no clock, no randomness, no hash-map
/// order. Two machines that applied the same log hold the same bytes.
pub trait StateMachine: Send + 'static {
    /// The reply to the client that submitted a command.
    type Reply: Send + 'static;

    /// Applies one command.
    ///
    /// # Errors
    /// An `Err` is fatal for the node (disk, corruption, unknown command version); a refused
    /// command is an ordinary reply.
    fn apply(
        &mut self,
        context: ApplyContext,
        command: Bytes,
        batch: &mut ApplyBatch<'_>,
    ) -> Result<Self::Reply, MachineError>;

    /// The data format that a binary must support to apply `command` and to read the rows that it writes, at most
    /// [`storage::FORMAT_MAX`]. A member raises its directory to that format before the command enters its log, and its
    /// state before it applies the command; older releases then refuse the directory and its snapshots by name. Called
    /// for every command, so it must be cheap. Propose such a command only once every member supports the format.
    fn data_format(_command: &[u8]) -> u8
    where
        Self: Sized,
    {
        storage::FORMAT_MIN
    }

    /// Whether `command` takes only microseconds, such as a write of one key, and no housekeeping is due. A few such
    /// commands may be applied by the task that drives Raft while the apply thread is idle, which saves two wake-ups.
    /// Heartbeats wait meanwhile, so neither `apply` nor `committed` may block. No housekeeping step follows.
    fn is_quick(&self, _command: &Bytes) -> bool {
        false
    }

    /// Called when a membership change takes effect. Must be deterministic, like `apply`. Only needed by a machine that
    /// keeps its own member list.
    ///
    /// # Errors
    /// An `Err` is fatal for the node.
    fn membership(
        &mut self,
        _context: ApplyContext,
        _membership: &Membership,
        _batch: &mut ApplyBatch<'_>,
    ) -> Result<(), MachineError> {
        Ok(())
    }

    /// Whether the batch must be committed before the next entry. Called after every entry. A machine that needs the
    /// stored state at an exact index returns true there and reads it in [`StateMachine::committed`].
    fn ends_batch(&self) -> bool {
        false
    }

    /// Called when the state store holds everything up to `applied`, so that the machine can publish it to readers.
    /// Runs before any reply of the batch is sent, and again (with the same position) after a housekeeping batch that
    /// wrote something. Not needed if readers only use the store.
    fn committed(&mut self, _applied: Applied) {}

    /// Called before another member's snapshot replaces the whole state. In-memory data is stale from the moment
    /// readers see the new state until [`StateMachine::restored`] returns.
    fn replacing(&mut self) {}

    /// Called after another member's snapshot has replaced the whole state. A machine that keeps data in memory must
    /// reload and publish it here, or it continues with stale data.
    ///
    /// # Errors
    /// An `Err` is fatal for the node.
    fn restored(&mut self, _state: &StateStore) -> Result<(), MachineError> {
        Ok(())
    }

    /// Runs one small, bounded housekeeping step when the apply thread is idle, and periodically under load. Returns
    /// whether more work remains. Must not change the logical state.
    ///
    /// # Errors
    /// An `Err` is fatal for the node.
    fn housekeep(&mut self, _batch: &mut ApplyBatch<'_>) -> Result<bool, MachineError> {
        Ok(false)
    }

    /// Whether commands create work for [`StateMachine::housekeep`] faster than it is done. Further steps then run
    /// before the next batch.
    fn is_housekeeping_behind(&self) -> bool {
        false
    }
}

/// The membership after a change, with the proposer's context.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Membership {
    /// Voters.
    pub voters: Vec<u64>,
    /// Voters of the old membership; empty except during a joint change.
    pub outgoing: Vec<u64>,
    /// Learners, including members that become learners when the change completes.
    pub learners: Vec<u64>,
    /// The context passed to `Handle::change_members`; empty for the entry that leaves a joint membership.
    pub context: Bytes,
}

/// The log position and time of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ApplyContext {
    /// Index of the log entry that carries the command; commands of one entry share it.
    pub index: u64,
    /// Term of that entry.
    pub term: u64,
    /// Proposal time in ms since the Unix epoch; never decreases along the log. A leader starts from its wall clock and
    /// then advances smoothly even if that clock is set. 0 for membership changes, which have no timestamp.
    pub time_ms: u64,
}

/// A fatal state machine error.
#[derive(Debug, thiserror::Error)]
pub enum MachineError {
    /// The state store failed.
    #[error("read or write the state")]
    Storage(#[from] storage::Error),
    /// This version cannot decode a command in the log.
    #[error("decode a command of the log: {0}")]
    Command(String),
}
