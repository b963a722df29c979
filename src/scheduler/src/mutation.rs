//! Mutants for mutation testing, each of which disables one guard. Compiled only for tests; in production `mutant!` is
//! `false`. The mutants are listed in `tests/mutants.rs`.

/// Whether the mutant is active.
#[cfg(test)]
macro_rules! mutant {
    ($name:ident) => {
        $crate::tests::mutants::is_active_mutant($crate::Mutation::$name)
    };
}

/// Always `false` in production.
#[cfg(not(test))]
macro_rules! mutant {
    ($name:ident) => {
        false
    };
}

pub(crate) use mutant;
