//! The syncs of the file log. All go through here, so that the tests' model of power loss sees each.

use std::fs::File;
use std::io;
use std::path::Path;

/// Applications filter the lines by this target, which has the name of the crate that they depend on.
pub(super) const LOG_TARGET: &str = "placement_broker::file_log";

/// Logs the error of a segment's file that the log works around.
pub(super) fn warn_of_file(path: &Path, error: &io::Error) {
    log::warn!(target: LOG_TARGET, "cannot write {}: {error}", path.display());
}

/// Makes the data and the length of `file`, which is at `path`, durable.
pub(super) fn sync_data(file: &File, path: &Path) -> io::Result<()> {
    simulated(path).unwrap_or_else(|| file.sync_data())
}

/// Makes a file with all its metadata durable, or the entries of a directory.
pub(super) fn sync_path(path: &Path) -> io::Result<()> {
    simulated(path).unwrap_or_else(|| crate::storage::sync_path(path))
}

#[cfg(test)]
use super::tests::disk::sync as simulated;

/// The result of the sync, if the path is on a simulated disk.
#[cfg(not(test))]
fn simulated(_path: &Path) -> Option<io::Result<()>> {
    None
}
