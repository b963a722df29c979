//! Writes certificates and keys in batches. Nothing is written if any file of a batch exists.

use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use super::display_path;
use crate::Error;

const PUBLIC: u32 = 0o644;
const SECRET: u32 = 0o600;

/// Files to be written together.
#[derive(Default)]
pub struct Batch(Vec<(PathBuf, String, u32)>);

impl Batch {
    /// Adds a world-readable file.
    pub fn public(&mut self, path: PathBuf, content: String) {
        self.0.push((path, content, PUBLIC));
    }

    /// Adds a file that only the owner can read.
    pub fn secret(&mut self, path: PathBuf, content: String) {
        self.0.push((path, content, SECRET));
    }

    /// Writes the files and returns their paths.
    pub fn write(self) -> Result<Vec<PathBuf>, Error> {
        for (path, ..) in &self.0 {
            if fs::symlink_metadata(path).is_ok() {
                return Err(failed(path, &io::Error::from(io::ErrorKind::AlreadyExists)));
            }
        }
        let mut written = Vec::new();
        for (path, content, mode) in self.0 {
            write_new(&path, &content, mode).map_err(|error| failed(&path, &error))?;
            written.push(path);
        }
        Ok(written)
    }
}

fn write_new(path: &Path, content: &str, mode: u32) -> io::Result<()> {
    let mut file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(mode)
        .open(path)?;
    file.write_all(content.as_bytes())?;
    file.sync_all()
}

/// Replaces a file atomically.
pub fn replace(path: &Path, content: &str) -> Result<(), Error> {
    let replaced = host::files::replace(path, PUBLIC, |file| file.write_all(content.as_bytes()));
    replaced.map_err(|error| failed(path, &error))
}

/// Creates the directory with mode 0700 if it is missing.
pub fn make_directory(path: &Path) -> Result<(), Error> {
    let made = DirBuilder::new().recursive(true).mode(0o700).create(path);
    made.map_err(|error| failed(path, &error))
}

/// Reads a text file.
pub fn read(path: &Path) -> Result<String, Error> {
    host::encoding::read(path, crate::trust::PEM_BYTES_MAX).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => Error::Certificate(format!(
            "{} does not exist; `placement-ctl cert init` creates the CAs",
            display_path(path)
        )),
        _ => failed(path, &error),
    })
}

fn failed(path: &Path, error: &io::Error) -> Error {
    Error::Certificate(format!("{}: {error}", display_path(path)))
}
