//! The FORMAT file, which names the newest data format that the directory may hold. A binary must not touch data that
//! it cannot read, so an unknown format is an error that names both.
//!
//! A directory starts at the first format, and is raised just before it receives a record of a later one. Until then an
//! older release can open it.

use super::files::{create_durably, may_precede_format, sync_dir};
use crate::error::file_error;
use crate::{Error, Result};
use parking_lot::Mutex;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};

/// The oldest data format, which a directory has until its log raises it.
pub const FORMAT_MIN: u8 = 1;
/// The data format that every cluster takes when a member of this version has started.
pub const FORMAT_BASE: u8 = 5;
/// The newest data format that this binary reads.
pub const FORMAT_MAX: u8 = 6;

const NAME: &str = "FORMAT";
/// An empty file that exists until a new member has the format of its cluster.
const NEW_NAME: &str = "NEW";
const PREFIX: &str = "placement-center data format ";
/// Read limit for the file. No valid one is longer.
const FILE_BYTES_MAX: u64 = 128;

/// The FORMAT file of a locked directory, shared by its log and its state.
pub(crate) struct FormatFile {
    /// `None` for a directory in memory.
    directory: Option<PathBuf>,
    format: AtomicU8,
    is_new: AtomicBool,
    /// Held while the file is replaced. Readers of `format` do not wait for that sync.
    raising: Mutex<()>,
}

impl FormatFile {
    /// Like [`check_contents`], but also writes the FORMAT file into a new directory.
    pub(super) fn open(path: &Path) -> Result<Arc<FormatFile>> {
        let format = match read(path)? {
            Some(contents) => parse(path, &contents)?,
            None => {
                check_empty(path)?;
                write(path, FORMAT_MIN)?;
                FORMAT_MIN
            }
        };
        Ok(FormatFile::new(Some(path.to_path_buf()), format))
    }

    pub(crate) fn in_memory() -> Arc<FormatFile> {
        FormatFile::new(None, FORMAT_MIN)
    }

    fn new(directory: Option<PathBuf>, format: u8) -> Arc<FormatFile> {
        Arc::new(FormatFile {
            is_new: directory
                .as_ref()
                .is_some_and(|path| path.join(NEW_NAME).exists())
                .into(),
            directory,
            format: AtomicU8::new(format),
            raising: Mutex::new(()),
        })
    }

    pub(crate) fn format(&self) -> u8 {
        self.format.load(Ordering::Acquire)
    }

    pub(crate) fn is_new(&self) -> bool {
        self.is_new.load(Ordering::Acquire)
    }

    pub(crate) fn set_new(&self, is_new: bool) -> Result<()> {
        if let Some(directory) = &self.directory {
            let path = directory.join(NEW_NAME);
            if is_new {
                create_durably(&path, &[])?;
            } else if path.exists() {
                std::fs::remove_file(&path).map_err(file_error("remove", &path))?;
                sync_dir(directory)?;
            }
        }
        self.is_new.store(is_new, Ordering::Release);
        Ok(())
    }

    /// Raises the format durably, unless it is `format` or later already.
    pub(crate) fn raise(&self, format: u8) -> Result<()> {
        if format <= self.format() {
            return Ok(());
        }
        if format > FORMAT_MAX {
            let path = self.directory.as_deref().unwrap_or(Path::new("in memory"));
            return Err(unknown(path, format.to_string()));
        }
        let _raising = self.raising.lock();
        if let Some(path) = self.directory.as_ref().filter(|_| format > self.format()) {
            write(path, format)?;
            if !self.is_new() {
                log::warn!(
                    "raised the data directory {} to format {format}: a version that reads only older formats cannot \
                     open it any more",
                    path.display()
                );
            }
        }
        self.format.fetch_max(format, Ordering::AcqRel);
        Ok(())
    }
}

/// Refuses a directory of an unknown format, and one with foreign contents. Changes nothing.
pub(super) fn check_contents(path: &Path) -> Result<()> {
    match read(path)? {
        Some(contents) => parse(path, &contents).map(drop),
        None => check_empty(path),
    }
}

fn write(path: &Path, format: u8) -> Result<()> {
    create_durably(&path.join(NAME), format!("{PREFIX}{format}\n").as_bytes())
}

fn read(path: &Path) -> Result<Option<String>> {
    use std::io::Read;
    let file_path = path.join(NAME);
    let file = match std::fs::File::open(&file_path) {
        Ok(file) => file,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(file_error("open", &file_path)(error)),
    };
    let mut bytes = Vec::new();
    file.take(FILE_BYTES_MAX)
        .read_to_end(&mut bytes)
        .map_err(file_error("read", &file_path))?;
    Ok(Some(String::from_utf8_lossy(&bytes).into_owned()))
}

fn parse(path: &Path, contents: &str) -> Result<u8> {
    let found = contents
        .strip_suffix('\n')
        .and_then(|line| line.strip_prefix(PREFIX))
        .filter(|number| number.parse::<u32>().is_ok());
    let Some(found) = found else {
        return Err(unknown(path, format!("{contents:?}")));
    };
    let known = (FORMAT_MIN..=FORMAT_MAX).find(|format| format.to_string() == found);
    known.ok_or_else(|| unknown(path, found.to_owned()))
}

fn unknown(path: &Path, found: String) -> Error {
    Error::FormatUnknown {
        path: path.to_path_buf(),
        found,
        supported: FORMAT_MAX.into(),
    }
}

fn check_empty(path: &Path) -> Result<()> {
    let entries = std::fs::read_dir(path).map_err(file_error("list", path))?;
    for entry in entries {
        let name = entry.map_err(file_error("list", path))?.file_name();
        if !name.to_str().is_some_and(may_precede_format) {
            return Err(Error::PathRefused {
                path: path.to_path_buf(),
                problem: format!(
                    "it holds {} and no {NAME} file, so it is not a data directory",
                    name.to_string_lossy()
                ),
            });
        }
    }
    Ok(())
}
