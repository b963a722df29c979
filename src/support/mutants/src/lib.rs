//! Deliberate bugs with which the simulations verify their checkers.
//!
//! A crate lists its mutants with [`mutations!`] in its module `mutation`, and guards each bug with [`mutant!`]. A test
//! plants one on its own thread. Without the feature `plantable`, the list is dropped and each guard is `false`.

/// Whether this build lets a test plant mutants.
pub const ARE_PLANTABLE: bool = cfg!(feature = "plantable");

/// Defines the given items, among them `enum Mutation`, and the functions `plant` and `is_planted`.
#[cfg(feature = "plantable")]
#[macro_export]
macro_rules! mutations {
    ($($item:item)*) => {
        $($item)*

        thread_local! {
            static PLANTED: std::cell::Cell<Option<Mutation>> = const { std::cell::Cell::new(None) };
        }

        /// Activates a mutant of this crate on this thread, in place of the previous one.
        pub fn plant(mutation: Option<Mutation>) {
            PLANTED.set(mutation);
        }

        /// Whether the mutant is active on this thread.
        pub fn is_planted(mutation: Mutation) -> bool {
            PLANTED.get() == Some(mutation)
        }
    };
}

/// Drops the given items.
#[cfg(not(feature = "plantable"))]
#[macro_export]
macro_rules! mutations {
    ($($item:item)*) => {};
}

/// Whether a test has planted the mutant of this name on this thread.
#[cfg(feature = "plantable")]
#[macro_export]
#[expect(clippy::crate_in_macro_def, reason = "each crate has its own mutants")]
macro_rules! mutant {
    ($name:ident) => {
        crate::mutation::is_planted(crate::mutation::Mutation::$name)
    };
}

/// Always `false`, as no mutant can be planted.
#[cfg(not(feature = "plantable"))]
#[macro_export]
macro_rules! mutant {
    ($name:ident) => {
        false
    };
}
