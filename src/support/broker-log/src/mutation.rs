//! The mutants that the simulation of `placement-broker` can plant in the table of producers, on its own thread.

/// Whether a test has planted the mutant of this name. Always false without the feature `mutants`.
macro_rules! mutant {
    ($name:ident) => {{
        #[cfg(feature = "mutants")]
        let is_planted = $crate::mutation::MUTANT.get() == Some($crate::mutation::Mutation::$name);
        #[cfg(not(feature = "mutants"))]
        let is_planted = false;
        is_planted
    }};
}
pub(crate) use mutant;

/// A deliberate bug that the simulation must find.
#[cfg(feature = "mutants")]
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

#[cfg(feature = "mutants")]
thread_local! {
    /// The mutant that is planted on this thread.
    pub static MUTANT: std::cell::Cell<Option<Mutation>> = const { std::cell::Cell::new(None) };
    /// Whether the tables of producers on this thread have small limits, which a short run reaches.
    pub static HAS_SMALL_TABLES: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}

/// Whether the tables of producers have small limits. The feature alone does not decide that, because Cargo also turns
/// it on for the programs that are built together with the simulation.
pub(crate) fn has_small_tables() -> bool {
    #[cfg(feature = "mutants")]
    if HAS_SMALL_TABLES.get() {
        return true;
    }
    cfg!(test)
}
