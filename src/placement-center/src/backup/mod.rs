//! Backups: the whole state as of one revision, in one file that any node can make and any new cluster can begin
//! with. The form of the file is [`mod@file`]'s business, a new data directory made of one that of [`mod@restore`]; how a
//! client gets the file from a running node belongs to `service`.

mod bump;
mod destination;
pub mod file;
mod renewal;
mod restore;

pub use bump::Bump;
pub(crate) use bump::raise_epochs;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) use file::fuzz_file;
pub use restore::{Plan, RestoreError, Restored, restore};

#[cfg(test)]
mod tests;
