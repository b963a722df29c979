//! Where a restored data directory goes. It is built aside and moved into place when it is complete and on disk.

use super::RestoreError;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use storage::DataDir;
use tempfile::TempDir;

/// A vacant place and the directory in which its contents are built. Dropping it leaves the place as it was.
pub(super) struct Destination {
    place: PathBuf,
    building: TempDir,
    /// A directory that exists is filled and not replaced: it may be a mount point, its parent may be read-only, and
    /// its owner and mode may be the platform's.
    exists: bool,
}

impl Destination {
    /// Refuses a place that holds anything but what a new volume does.
    pub(super) fn prepare(place: &Path) -> Result<Destination, RestoreError> {
        let exists = check_vacant(place, None)?;
        let within = if exists { place } else { parent(place) };
        let building = tempfile::Builder::new()
            .prefix(".restoring-")
            .tempdir_in(within)
            .map_err(place_error("make a directory in", within))?;
        Ok(Destination {
            place: place.to_owned(),
            building,
            exists,
        })
    }

    /// Where to build the data directory.
    pub(super) fn path(&self) -> &Path {
        self.building.path()
    }

    /// Puts the data directory, which must be closed, in its place.
    pub(super) fn finish(self) -> Result<(), RestoreError> {
        let place = &self.place;
        check_vacant(place, self.building.path().file_name())?;
        if self.exists {
            return Ok(DataDir::move_contents(self.building.path(), place)?);
        }
        fs::rename(self.building.path(), place)
            .map_err(place_error("put the directory in place at", place))?;
        // Moved away, so there is nothing left to remove.
        let _ = self.building.keep();
        let synced = File::open(parent(place)).and_then(|parent| parent.sync_all());
        synced.map_err(place_error("make durable what is in", parent(place)))
    }
}

/// Whether the directory exists. Refuses it if it holds anything but `own`.
fn check_vacant(path: &Path, own: Option<&OsStr>) -> Result<bool, RestoreError> {
    let entries = match fs::read_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        entries => entries.map_err(place_error("look into", path))?,
    };
    for entry in entries {
        let name = entry.map_err(place_error("look into", path))?.file_name();
        if !DataDir::ignores_entry(&name) && own != Some(&name) {
            return Err(RestoreError::Occupied(path.to_owned()));
        }
    }
    Ok(true)
}

fn parent(path: &Path) -> &Path {
    let parent = path.parent().unwrap_or(path);
    match parent.as_os_str().is_empty() {
        true => Path::new("."),
        false => parent,
    }
}

pub(super) fn place_error(
    operation: &'static str,
    path: &Path,
) -> impl FnOnce(io::Error) -> RestoreError {
    let path = path.to_owned();
    move |source| RestoreError::Place {
        operation,
        path,
        source,
    }
}
