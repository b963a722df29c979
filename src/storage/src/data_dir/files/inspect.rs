//! Finds out whether a data directory would open, without locking or changing it.

use super::{LOCK_NAME, check_existing};
use crate::Result;
use crate::data_dir::identity::IdentityFile;
use crate::data_dir::{DataDir, Identity};
use crate::error::file_error;
use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind};
use std::path::Path;

impl DataDir {
    /// Checks the format of the directory at `path` and this user's access to its files, and returns its identity;
    /// `None` for a new directory. Another process may be using it. The contents of the databases are not read.
    ///
    /// Do not call this from a process that has the directory open: closing a file releases RocksDB's lock on it.
    pub fn inspect(path: &Path) -> Result<Option<Identity>> {
        if !check_existing(path)? {
            return Ok(None);
        }
        let lock = path.join(LOCK_NAME);
        check_opened(&lock, OpenOptions::new().write(true).open(&lock))?;
        for entry in fs::read_dir(path).map_err(file_error("list", path))? {
            let entry = entry.map_err(file_error("list", path))?;
            let name = entry.file_name();
            if name == "raft" || name.as_encoded_bytes().starts_with(b"state") {
                check_readable(&entry.path())?;
            }
        }
        Ok(IdentityFile::open(path)?.current().cloned())
    }
}

fn check_readable(database: &Path) -> Result<()> {
    check_opened(database, File::open(database))?;
    for entry in fs::read_dir(database).into_iter().flatten().flatten() {
        let file = entry.path();
        check_opened(&file, File::open(&file))?;
    }
    Ok(())
}

/// A missing file passes: a running server deletes files at any time.
fn check_opened(path: &Path, opened: io::Result<File>) -> Result<()> {
    match opened {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(file_error("open", path)(error)),
        _ => Ok(()),
    }
}
