//! Planted bugs, each the absence of one guard. Compiled for tests alone: in the product `planted!` is
//! `false`. What is planted holds for the thread that planted it.

#[cfg(any(test, feature = "mutants"))]
mod plant {
    use std::cell::Cell;

    /// A planted bug.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum Mutation {
        /// Whoever is in the in-sync set may be elected, alive or not.
        SuccessorUnchecked,
        /// Incomplete copies are compared by length first, then by the epoch of their last record.
        LongestLogWins,
        /// Reports are accepted from earlier runs of a node.
        NodeEpochUnchecked,
        /// A leader's report counts whatever it was based on: a copy that was removed comes back.
        ShardEpochUnchecked,
        /// Reports of earlier leaders are accepted.
        LeaderEpochUnchecked,
        /// A fenced node can be added to an in-sync set.
        FencedJoins,
        /// Whoever registers again is taken for intact, whatever happened to its logs.
        UncleanKeepsLogs,
        /// A node serves again before the leaderships of its last run were given away.
        ServesBeforeElections,
        /// The last complete copies are forgotten when a shard loses its leader.
        LastCopiesForgotten,
        /// Copies that left the in-sync set stay eligible when others commit without them.
        EligibleForEver,
        /// The epochs of a new shard begin at 1.
        EpochsBeginAgain,
        /// A change of leader leaves the leader epoch as it is.
        LeaderEpochKept,
        /// Replacing a copy does not wait until the new one is in sync.
        RemovesBeforeCaughtUp,
        /// Elections are asked for once, when the node is fenced.
        FailoverOnce,
        /// The limits of moves hold for each command alone.
        LimitsForgotten,
        /// The other process of a live node may take its place.
        SecondProcessAccepted,
        /// An ended operator can end again.
        EndsTwice,
        /// More copies are asked for a commit, and leaders need not have heard of it to go on with fewer.
        LeadersAskedUnheard,
        /// Leaders commit without waiting for members they have not heard of. Planted in the brokers of the tests.
        WatermarkSkipsSilent,
        /// Whoever takes over from a live leader does not wait until that one has heard of it.
        LeadsUnheard,
        /// A durable broker stays eligible whatever data directory it returns with.
        DirectoryUnchecked,
    }

    impl Mutation {
        /// All of them.
        pub const ALL: [Mutation; 21] = [
            Mutation::SuccessorUnchecked,
            Mutation::LongestLogWins,
            Mutation::NodeEpochUnchecked,
            Mutation::ShardEpochUnchecked,
            Mutation::LeaderEpochUnchecked,
            Mutation::FencedJoins,
            Mutation::UncleanKeepsLogs,
            Mutation::ServesBeforeElections,
            Mutation::LastCopiesForgotten,
            Mutation::EligibleForEver,
            Mutation::EpochsBeginAgain,
            Mutation::LeaderEpochKept,
            Mutation::RemovesBeforeCaughtUp,
            Mutation::FailoverOnce,
            Mutation::LimitsForgotten,
            Mutation::SecondProcessAccepted,
            Mutation::EndsTwice,
            Mutation::LeadersAskedUnheard,
            Mutation::WatermarkSkipsSilent,
            Mutation::LeadsUnheard,
            Mutation::DirectoryUnchecked,
        ];
    }

    thread_local! {
        static PLANTED: Cell<Option<Mutation>> = const { Cell::new(None) };
    }

    /// Plants a bug in every state of this thread, in place of the one planted before.
    pub fn plant(mutation: Option<Mutation>) {
        PLANTED.set(mutation);
    }

    pub(crate) fn is_planted(mutation: Mutation) -> bool {
        PLANTED.get() == Some(mutation)
    }
}

#[cfg(any(test, feature = "mutants"))]
pub use plant::{Mutation, plant};

#[cfg(any(test, feature = "mutants"))]
pub(crate) use plant::is_planted;

/// Whether a bug is planted; never in the product.
#[cfg(any(test, feature = "mutants"))]
macro_rules! planted {
    ($name:ident) => {
        $crate::mutation::is_planted($crate::mutation::Mutation::$name)
    };
}

/// Whether a bug is planted; never in the product.
#[cfg(not(any(test, feature = "mutants")))]
macro_rules! planted {
    ($name:ident) => {
        false
    };
}

pub(crate) use planted;
