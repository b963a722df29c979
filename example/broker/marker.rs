//! The clean shutdown marker, which shows that the logs were closed and are complete.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::Path;

use anyhow::{Context, Result};

/// Marker file. Holds the epoch of the last run if that run shut down cleanly.
const MARKER: &str = "stopped";

/// Reads and removes the marker; 0 if there is none. Call before touching a log, so that a crash of this run is not
/// mistaken for a clean shutdown.
pub fn take(dir: &Path) -> Result<u64> {
    let path = dir.join(MARKER);
    let text = match fs::read_to_string(&path) {
        Ok(text) => text,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(0),
        Err(error) => return Err(error).context("read the shutdown marker"),
    };
    fs::remove_file(&path).context("remove the shutdown marker")?;
    File::open(dir)?.sync_all()?;
    // A partially written marker counts as none.
    Ok(text.trim().parse().unwrap_or(0))
}

/// Writes the marker after the logs are closed.
pub fn write(dir: &Path, epoch: u64) -> Result<()> {
    let path = dir.join(MARKER);
    fs::write(&path, epoch.to_string()).context("write the shutdown marker")?;
    File::open(&path)?.sync_all()?;
    File::open(dir)?.sync_all()?;
    Ok(())
}
