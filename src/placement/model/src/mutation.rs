//! Mutants for mutation testing, each of which disables one guard of the model, the scheduler or the controller.
//! Compiled only with this crate's feature `mutants`; in production `mutant!` is `false`.
//! The mutants are listed in `mutants.rs`.

/// Whether the mutant is active.
#[cfg(feature = "mutants")]
#[macro_export]
macro_rules! mutant {
    ($name:ident) => {
        $crate::is_active_mutant($crate::Mutation::$name)
    };
}

/// Always `false` in production.
#[cfg(not(feature = "mutants"))]
#[macro_export]
macro_rules! mutant {
    ($name:ident) => {
        false
    };
}
