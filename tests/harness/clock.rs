//! The wall clock of one server, which a test can set: libfaketime. What only ever goes
//! forward stays the machine's.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};

/// Where Debian puts the library, and where it puts itself.
const FOLDERS: [&str; 4] = [
    "/usr/lib/x86_64-linux-gnu/faketime",
    "/usr/lib/aarch64-linux-gnu/faketime",
    "/usr/lib/faketime",
    "/usr/local/lib/faketime",
];

/// A setting is seen within this time.
pub const SEEN_WITHIN: Duration = Duration::from_secs(1);

/// The clock of a server whose files are in one folder.
#[derive(Clone, Debug)]
pub struct Clock {
    file: PathBuf,
}

/// The library to preload.
pub fn library() -> Result<PathBuf> {
    let found = FOLDERS.map(|folder| Path::new(folder).join("libfaketimeMT.so.1"));
    let found = found.into_iter().find(|library| library.is_file());
    found.context("libfaketime is not installed: `bin/setup.sh test` installs it")
}

impl Clock {
    /// The clock of the server in `folder`.
    pub fn of(folder: &Path) -> Self {
        Self {
            file: folder.join("clock"),
        }
    }

    /// Puts it so many seconds ahead of the machine's, or behind.
    pub fn set(&self, seconds: i64) -> Result<()> {
        // Renamed into place: the server reads it at any time.
        let written = self.file.with_extension("new");
        fs::write(&written, format!("{seconds:+}\n")).context("set a clock")?;
        fs::rename(&written, &self.file).context("set a clock")
    }

    /// What has a program go by this clock.
    pub(crate) fn environment(&self) -> Result<Vec<(String, String)>> {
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
