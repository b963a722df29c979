//! Backups: the whole state at one revision in a single file. Any member can write one, and a new cluster can be
//! bootstrapped from it. [`mod@file`] defines the format, [`mod@restore`] builds a data directory from it, and
//! [`Series`] keeps those of one directory.

mod check;
mod destination;
pub mod file;
mod partial;
mod renewal;
mod restore;
mod series;

pub use check::{Intact, check};
pub use file::fuzz_file;
pub use partial::{PARTIAL_PREFIX, Partial, is_out_of_space};
pub use restore::{FORMING, Plan, RestoreError, Restored, restore};
pub use series::Series;

#[cfg(test)]
mod tests;
