//! Empty files in a data directory, whose presence records a fact about it across restarts.

use super::files::{create_durably, sync_dir};
use crate::Result;
use crate::error::file_error;
use std::fs;
use std::path::Path;

/// The name of such a file. It may be set only beside FORMAT, where every release ignores entries that it does not
/// know. The methods block on the disk.
#[derive(Clone, Copy, Debug)]
pub struct Marker(pub &'static str);

impl Marker {
    /// Whether the data directory has the file.
    pub fn is_set(self, directory: &Path) -> bool {
        directory.join(self.0).exists()
    }

    /// Creates the file durably.
    pub fn set(self, directory: &Path) -> Result<()> {
        create_durably(&directory.join(self.0), &[])
    }

    /// Deletes the file durably, if there is one.
    pub fn clear(self, directory: &Path) -> Result<()> {
        if !self.is_set(directory) {
            return Ok(());
        }
        let path = directory.join(self.0);
        fs::remove_file(&path).map_err(file_error("delete", &path))?;
        sync_dir(directory)
    }
}
