//! Controls a server's wall clock through libfaketime. The monotonic clock is unaffected.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};

/// Install locations of the Debian package and of a source build.
const LIBRARY_DIRS: [&str; 5] = [
    "/usr/lib/x86_64-linux-gnu/faketime",
    "/usr/lib/aarch64-linux-gnu/faketime",
    "/usr/lib/faketime",
    "/usr/lib64/faketime",
    "/usr/local/lib/faketime",
];

/// A clock change takes effect within this time.
pub const SEEN_WITHIN: Duration = Duration::from_secs(1);

/// The wall clock of one server.
#[derive(Clone, Debug)]
pub struct Clock {
    file: PathBuf,
}

/// The library to preload.
pub fn library() -> Result<PathBuf> {
    let found = LIBRARY_DIRS.map(|dir| Path::new(dir).join("libfaketimeMT.so.1"));
    let found = found.into_iter().find(|library| library.is_file());
    found.context("libfaketime is not installed: `bin/setup.sh test` installs it")
}

impl Clock {
    /// The clock of the server in the given directory.
    pub fn of(dir: &Path) -> Self {
        Self {
            file: dir.join("clock"),
        }
    }

    /// Sets the offset from the real clock, in seconds.
    pub fn set(&self, seconds: i64) -> Result<()> {
        // Rename into place, because the server may read the file at any time.
        let written = self.file.with_extension("new");
        fs::write(&written, format!("{seconds:+}\n")).context("set a clock")?;
        fs::rename(&written, &self.file).context("set a clock")
    }

    /// Environment variables that make a process use this clock.
    pub fn environment(&self) -> Result<Vec<(String, String)>> {
        let library = library()?;
        let text = |path: &Path| path.display().to_string();
        let cached = SEEN_WITHIN.as_secs().to_string();
        let settings = [
            ("LD_PRELOAD", text(&library)),
            ("FAKETIME_TIMESTAMP_FILE", text(&self.file)),
            ("FAKETIME_CACHE_DURATION", cached),
            ("FAKETIME_DONT_FAKE_MONOTONIC", "1".to_owned()),
            ("NO_FAKE_STAT", "1".to_owned()),
        ];
        Ok(settings
            .map(|(name, value)| (name.to_owned(), value))
            .to_vec())
    }
}
