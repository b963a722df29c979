//! The mutants that the simulation of `placement-broker` can plant in the table of producers.

mutants::mutations! {
    /// A deliberate bug that the simulation must find.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum Mutation {
        /// A truncation leaves its batches in the table.
        KeepsTruncatedBatches,
        /// A producer whose remembered batches were all truncated counts as evicted.
        ForgetsCopiedProducers,
        /// An evicted producer may begin anew.
        TakesForgottenForNew,
        /// A batch is accepted although an earlier one is missing.
        AllowsGaps,
    }
}

thread_local! {
    /// Gives the tables of producers on this thread small limits, which a short simulation reaches.
    pub static HAS_SMALL_TABLES: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}

pub(crate) fn has_small_tables() -> bool {
    cfg!(test) || mutants::ARE_PLANTABLE && HAS_SMALL_TABLES.get()
}
