//! The target of a restore. The data directory is built in a temporary directory and moved into place once it is
//! complete and synced.

use super::RestoreError;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use storage::DataDir;
use tempfile::TempDir;

/// An empty target and the temporary directory in which its contents are built. Dropping it leaves the target
/// unchanged.
pub(super) struct Destination {
    target: PathBuf,
    building: TempDir,
    /// An existing directory is filled, not replaced: it may be a mount point, its parent may be read-only, and the
    /// platform may have set its owner and mode.
    exists: bool,
}

impl Destination {
    /// Rejects a target that contains more than a fresh volume would.
    pub(super) fn prepare(target: &Path) -> Result<Destination, RestoreError> {
        let exists = check_vacant(target, None)?;
        let within = if exists { target } else { parent(target) };
        let building = tempfile::Builder::new()
            .prefix(".restoring-")
            .tempdir_in(within)
            .map_err(io_error("create a directory in", within))?;
        Ok(Destination {
            target: target.to_owned(),
            building,
            exists,
        })
    }

    /// Where to build the data directory.
    pub(super) fn path(&self) -> &Path {
        self.building.path()
    }

    /// Moves the data directory, which must be closed, to the target.
    pub(super) fn finish(self) -> Result<(), RestoreError> {
        let target = &self.target;
        check_vacant(target, self.building.path().file_name())?;
        if self.exists {
            return Ok(DataDir::move_contents(self.building.path(), target)?);
        }
        fs::rename(self.building.path(), target)
            .map_err(io_error("move the directory to", target))?;
        // Already moved, so there is nothing to clean up.
        let _ = self.building.keep();
        let synced = File::open(parent(target)).and_then(|parent| parent.sync_all());
        synced.map_err(io_error("sync", parent(target)))
    }
}

/// Returns whether the directory exists. Fails if it contains anything but `own`.
fn check_vacant(path: &Path, own: Option<&OsStr>) -> Result<bool, RestoreError> {
    let entries = match fs::read_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        entries => entries.map_err(io_error("list", path))?,
    };
    for entry in entries {
        let name = entry.map_err(io_error("list", path))?.file_name();
        if !DataDir::ignores_entry(&name) && own != Some(&name) {
            return Err(RestoreError::Occupied(path.to_owned()));
        }
    }
    Ok(true)
}

fn parent(path: &Path) -> &Path {
    let parent = path.parent().unwrap_or(path);
    if parent.as_os_str().is_empty() {
        Path::new(".")
    } else {
        parent
    }
}

pub(super) fn io_error(
    operation: &'static str,
    path: &Path,
) -> impl FnOnce(io::Error) -> RestoreError {
    let path = path.to_owned();
    move |source| RestoreError::Io {
        operation,
        path,
        source,
    }
}
