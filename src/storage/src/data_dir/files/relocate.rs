//! Moves a closed data directory into a directory that cannot be replaced, such as a mount point.

use super::{VOLUME_ENTRIES, sync_dir};
use crate::Result;
use crate::data_dir::DataDir;
use crate::error::file_error;
use std::ffi::{OsStr, OsString};
use std::fs;
use std::path::Path;

/// Moved last: a directory that has other contents and lacks this file does not open.
const FORMAT_NAME: &str = "FORMAT";

impl DataDir {
    /// Whether a directory with an entry of this name still counts as empty, as a new volume with `lost+found` does.
    pub fn ignores_entry(name: &OsStr) -> bool {
        VOLUME_ENTRIES.iter().any(|ignored| name == *ignored)
    }

    /// Moves the contents of the closed data directory `from` into the empty directory `to` on the same file system.
    /// After a crash `to` is complete or refuses to open; after an error the entries are moved back.
    pub fn move_contents(from: &Path, to: &Path) -> Result<()> {
        let entries = fs::read_dir(from).and_then(|entries| {
            let names = entries.map(|entry| Ok(entry?.file_name()));
            names.collect::<std::io::Result<Vec<OsString>>>()
        });
        let mut names = entries.map_err(file_error("list", from))?;
        names.sort_by_key(|name| name == FORMAT_NAME);
        let mut moved = Vec::new();
        let result = names.iter().try_for_each(|name| {
            let target = to.join(name);
            fs::rename(from.join(name), &target).map_err(file_error("move into place", &target))?;
            moved.push(name);
            sync_dir(to)
        });
        if result.is_err() {
            for name in moved.into_iter().rev() {
                // The first error is the one to report.
                let _ = fs::rename(to.join(name), from.join(name));
            }
        }
        result
    }
}
