//! Tests that run the simulator, and tests of its checkers.

mod determinism;
mod linear;
mod mutants;
mod seeds;
mod watches;

/// The system allocator took a third of each seed's run time.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
