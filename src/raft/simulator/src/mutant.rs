//! Driver mutants: each breaks one rule that the real driver follows. The simulator must detect all of them, or it
//! would miss the equivalent real bug.

/// A deliberately injected driver bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutant {
    /// A write that changes only term and vote is not synced.
    VoteNotSynced,
    /// Writes are reported durable at once and synced with a later one.
    LazySync,
    /// Writes are reported durable when they begin.
    AckBeforePersist,
    /// A failed write is reported durable, and the node continues.
    WriteErrorIgnored,
    /// The applied position is committed before the data it covers.
    AppliedAheadOfData,
    /// On startup the applied position is read one too low, so an entry is applied twice.
    AppliedTwice,
    /// The log is truncated up to the applied state instead of the flushed state.
    TruncatedPastFlushed,
    /// The watermark is saved at the durable index instead of the committed one.
    WatermarkUncommitted,
    /// Proposals are matched to committed entries by index, ignoring the term.
    ReplyByIndex,
    /// A write is acknowledged once it is durable on the leader.
    ReplyBeforeCommit,
    /// A node that believes it is the leader serves linearizable reads without confirming that.
    ReadWithoutRound,
    /// A read is served when its read index is confirmed, before that index is applied.
    ReadBeforeApplied,
    /// A session read is served at once, regardless of the session's revision.
    SessionNotWaited,
    /// Proposals use the raw wall clock even if the log has later timestamps.
    StampNotRaised,
    /// Log truncation loses the latest timestamp.
    StampNotKept,
    /// A membership change is not stored with the state.
    MembershipNotStored,
    /// A node whose disk was replaced rejoins under its old id.
    WipedAdmitted,
    /// The outcome of a snapshot transfer is never reported, and it never times out.
    SnapshotNotReported,
    /// The state machine keeps its in-memory state after a snapshot install.
    MachineNotRestored,
    /// A snapshot is reported installed before it is.
    InstallReportedEarly,
    /// A lease is renewed without confirming leadership.
    RenewalUnproven,
    /// A renewal is acknowledged before the lease's checkpoint is cleared.
    RenewalUncleared,
    /// A renewal does not wait for a revocation that the leader has proposed, and not applied.
    RenewalPassesRevocation,
    /// A leader accepts no writes while any member is unresponsive.
    AllMembersRequired,
}

impl Mutant {
    pub const ALL: [Mutant; 24] = [
        Mutant::VoteNotSynced,
        Mutant::LazySync,
        Mutant::AckBeforePersist,
        Mutant::WriteErrorIgnored,
        Mutant::AppliedAheadOfData,
        Mutant::AppliedTwice,
        Mutant::TruncatedPastFlushed,
        Mutant::WatermarkUncommitted,
        Mutant::ReplyByIndex,
        Mutant::ReplyBeforeCommit,
        Mutant::ReadWithoutRound,
        Mutant::ReadBeforeApplied,
        Mutant::SessionNotWaited,
        Mutant::StampNotRaised,
        Mutant::StampNotKept,
        Mutant::MembershipNotStored,
        Mutant::WipedAdmitted,
        Mutant::SnapshotNotReported,
        Mutant::MachineNotRestored,
        Mutant::InstallReportedEarly,
        Mutant::RenewalUnproven,
        Mutant::RenewalUncleared,
        Mutant::RenewalPassesRevocation,
        Mutant::AllMembersRequired,
    ];
}
