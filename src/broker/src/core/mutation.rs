//! The mutants that a test can plant, to show that the simulation's checks find them.

/// Whether a test has planted the mutant of this name. Always false outside of tests.
macro_rules! mutant {
    ($name:ident) => {{
        #[cfg(test)]
        let is_planted =
            $crate::core::tests::MUTANT.get() == Some($crate::core::tests::Mutation::$name);
        #[cfg(not(test))]
        let is_planted = false;
        is_planted
    }};
}
pub(crate) use mutant;
