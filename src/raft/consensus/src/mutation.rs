//! The mutants of the Raft core, each of which disables one safeguard.

mutants::mutations! {
    /// A deliberately injected bug.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum Mutation {
        /// Every read request uses the same context.
        ReadContextReused,
        /// Any read response completes the oldest round.
        ReadAnswerUnchecked,
        /// The leader serves reads with raft-rs's `LeaseBased` option.
        ReadByLease,
        /// The leader treats itself and any requester of a read index as a majority.
        ReadConfirmedByAny,
        /// The random election timeouts of raft-rs are kept.
        ElectionTimeoutKept,
        /// On startup, all committed entries are assumed to be applied.
        AppliedIsCommit,
        /// On startup, the commit index is not raised to the applied index.
        CommitNotRaised,
        /// Votes and acknowledgements are sent before the corresponding write is durable.
        PromiseBeforePersist,
        /// A range read of the log skips its first entry.
        EntriesOffByOne,
        /// A truncated log loses the term of the entry before its first.
        BoundaryForgotten,
        /// A non-leader passes proposals to raft-rs, which forwards them.
        ProposalForwarded,
        /// A committed change of membership takes effect twice.
        MembershipTwice,
        /// A change of membership is proposed while another may be pending.
        PendingChangeAllowed,
        /// A leader does not step down when it stops being a voter.
        LeadsWithoutVote,
        /// A sole voter sends as leader before its own vote is durable.
        LeadsBeforeVote,
    }

    impl Mutation {
        /// All mutants.
        pub const ALL: [Mutation; 15] = [
            Mutation::ReadContextReused,
            Mutation::ReadAnswerUnchecked,
            Mutation::ReadByLease,
            Mutation::ReadConfirmedByAny,
            Mutation::ElectionTimeoutKept,
            Mutation::AppliedIsCommit,
            Mutation::CommitNotRaised,
            Mutation::PromiseBeforePersist,
            Mutation::EntriesOffByOne,
            Mutation::ProposalForwarded,
            Mutation::MembershipTwice,
            Mutation::PendingChangeAllowed,
            Mutation::LeadsWithoutVote,
            Mutation::LeadsBeforeVote,
            Mutation::BoundaryForgotten,
        ];
    }
}
