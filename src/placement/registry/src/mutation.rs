//! The mutants of the registry, each of which disables one guard.

mutants::mutations! {
    /// A deliberate bug that the invariant checks must detect.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum Mutation {
        /// A stale broker epoch can own entries.
        StaleOwnerAccepted,
        /// A fenced broker can own entries.
        FencedOwnerAccepted,
        /// A waiter stays queued after its owner ends.
        DeadWait,
        /// A claim is not released when its owner ends.
        DeadKeepClaims,
        /// The last waiter acquires the claim first.
        LastComesFirst,
        /// A claim that is passed on keeps its token.
        TokenKept,
        /// An instance can be taken from its owner.
        InstanceStolen,
        /// Services do not count the health of their instances.
        HealthUncounted,
        /// Acknowledgements are accepted after the deadline.
        LateAnswers,
        /// A rolling restart advances before the current broker is back.
        NextBeforeBack,
        /// A rolling restart continues after another broker fails.
        DeathIgnored,
        /// One failure less than the threshold makes an instance unhealthy.
        FailureTooFew,
        /// A process that supersedes the holder keeps the old token.
        SuccessorUnnoticed,
    }

    impl Mutation {
        /// The mutants that random histories detect.
        pub const ALL: [Mutation; 12] = [
            Mutation::StaleOwnerAccepted,
            Mutation::FencedOwnerAccepted,
            Mutation::DeadWait,
            Mutation::DeadKeepClaims,
            Mutation::LastComesFirst,
            Mutation::TokenKept,
            Mutation::InstanceStolen,
            Mutation::HealthUncounted,
            Mutation::LateAnswers,
            Mutation::NextBeforeBack,
            Mutation::DeathIgnored,
            Mutation::SuccessorUnnoticed,
        ];
    }
}
