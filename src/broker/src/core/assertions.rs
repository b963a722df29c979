//! Which builds assert the core's invariants. No assertion may fire on what a peer, a disk or an application can cause.
//!
//! The simulation is compiled without debug assertions, so `debug_assert!` would not run in it.

/// Whether the core asserts the invariants of its own bookkeeping, which hold for any input.
pub(crate) const CHECKS_BOOKKEEPING: bool = cfg!(any(test, debug_assertions));

/// Whether the core also asserts how its offsets relate to those of the log. A storage that breaks its contract or a
/// malformed message can upset them, so only the simulation does, which has neither.
pub(crate) const CHECKS_OFFSETS: bool = cfg!(test);

/// Whether the core also visits the sleeping replicas, to assert that passing over them changes nothing. That costs
/// what their sleep saves, so only the simulation does.
pub(crate) const CHECKS_SLEEP: bool = cfg!(test);
