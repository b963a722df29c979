//! The mutants of the state machine, leases and watches, each of which disables one safeguard.

mutants::mutations! {
    /// A mutant.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum Mutation {
        /// A watcher also receives the event types that it filtered out, if a batch contains them.
        KindForgotten,
        /// A stream's queued responses are sent newest first.
        NewestFirst,
        /// Catch-up after a gap starts one revision too early.
        LastAgain,
        /// Each change of a revision is sent separately.
        RevisionInParts,
        /// A watcher that starts in the past counts as synced.
        PastForgotten,
        /// A full stream drops new events and later continues.
        FullMisses,
        /// Lagging watchers also receive progress notifications.
        ProgressAhead,
        /// The last of a key's watchers decides whether the previous version is read.
        PreviousOfLast,
        /// Every put is reported as creating its key.
        AlwaysNew,
        /// A lease expiry applies in whatever term it is committed.
        ExpiryOfAnyTerm,
        /// A lease checkpoint applies in whatever term it is committed.
        CheckpointOfAnyTerm,
        /// A new leader ignores checkpoints and gives every lease its full TTL.
        RemainingForgotten,
        /// A new leader uses checkpoints of leases that were renewed since.
        CheckpointKept,
        /// Deadlines pass a second early.
        EarlyExpiry,
        /// A key that was rewritten expires at the deadline of its earlier version.
        RewrittenKeyExpires,
        /// The index keeps a label that its key has lost.
        StaleLabelRow,
        /// The registry is not notified of expired leases.
        DeathUntold,
        /// The registry history is kept when a snapshot replaces the state.
        HistoryKept,
        /// A follower that received part of a change counts as having received all of it.
        PartCounts,
    }
}
