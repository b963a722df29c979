//! Mistakes that a test can switch on, to show that the simulation's checks find them.

/// Whether a test has switched on the mistake of this name. Always false outside of tests.
macro_rules! mistake {
    ($name:ident) => {{
        #[cfg(test)]
        let is_made =
            $crate::core::tests::MISTAKE.get() == Some($crate::core::tests::Mistake::$name);
        #[cfg(not(test))]
        let is_made = false;
        is_made
    }};
}
pub(crate) use mistake;
