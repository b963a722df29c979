//! The shards that the program was told about, one file each in the data directory. After a restart they say which
//! shards to stop, and which replicas may have to be dropped.

use crate::model::assignment::Record;
use crate::model::error::Error;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use tokio::sync::Semaphore;

/// Below the data directory.
pub const DIRECTORY: &str = "placement-shards";

/// Writes in progress. Each takes a blocking thread, which are also needed to start processes.
static WRITES: Semaphore = Semaphore::const_new(16);

/// The directory of the records.
#[derive(Clone, Debug)]
pub struct Records(PathBuf);

impl Records {
    /// Creates the directory, and the data directory, if needed. An empty data directory is given to `user`.
    pub fn open(data: &Path, user: Option<&str>) -> Result<Records, Error> {
        let path = data.join(DIRECTORY);
        let create = || {
            fs::create_dir_all(data)?;
            if let Some(user) = user.map(crate::system::process::find_user).transpose()?
                && fs::read_dir(data)?.next().is_none()
            {
                std::os::unix::fs::chown(data, Some(user.uid.as_raw()), Some(user.gid.as_raw()))?;
            }
            fs::create_dir_all(&path)
        };
        create().map_err(|error| Error::file(data, error))?;
        Ok(Records(path))
    }

    /// Reads all records.
    pub fn list(&self) -> Result<Vec<Record>, Error> {
        let mut records = Vec::new();
        for entry in fs::read_dir(&self.0).map_err(|error| Error::file(&self.0, error))? {
            let path = entry.map_err(|error| Error::file(&self.0, error))?.path();
            if path.extension().is_some_and(|it| it == "json") {
                let bytes = fs::read(&path).map_err(|error| Error::file(&path, error))?;
                let record = serde_json::from_slice(&bytes);
                records.push(record.map_err(|it| Error::file(&path, format!("corrupt: {it}")))?);
            }
        }
        Ok(records)
    }

    /// Stores a record atomically and durably.
    pub async fn add(&self, record: &Record) -> Result<(), String> {
        let content = record.clone();
        self.change(record.file_name(), move |path| {
            replace(path, |file| file.write_all(&serde_json::to_vec(&content)?))
        })
        .await
    }

    /// Removes a record durably, and marks the `position` that the program reports after the drop as empty.
    pub async fn remove(&self, record: &Record, position: Option<u64>) -> Result<(), String> {
        let mark = position.map(|position| self.empty_mark(position));
        self.change(record.file_name(), |path| {
            mark.map(File::create).transpose()?;
            if path.exists() {
                fs::remove_file(path)
            } else {
                Ok(())
            }
        })
        .await
    }

    /// The file that says that the program is empty at this position. An operator may create it too.
    pub fn empty_mark(&self, position: u64) -> PathBuf {
        self.0.join(format!("{position}.empty"))
    }

    async fn change(
        &self,
        name: String,
        change: impl FnOnce(&Path) -> io::Result<()> + Send + 'static,
    ) -> Result<(), String> {
        let directory = self.0.clone();
        let path = directory.join(name);
        let _permit = WRITES.acquire().await;
        let writing = tokio::task::spawn_blocking(move || {
            change(&path)?;
            File::open(directory)?.sync_all()
        });
        let result = writing.await.unwrap_or_else(|error| Err(error.into()));
        result.map_err(|error| format!("cannot write to {}: {error}", self.0.display()))
    }
}

/// Replaces a file atomically. The directory may belong to the program's user, so no link in it is followed.
pub fn replace(path: &Path, write: impl FnOnce(&mut File) -> io::Result<()>) -> io::Result<()> {
    host::files::replace(path, 0o600, write)
}

/// Opens a file in such a directory for reading, unless it is a link.
pub fn open_plain(path: &Path) -> io::Result<File> {
    File::options()
        .read(true)
        .custom_flags(nix::libc::O_NOFOLLOW)
        .open(path)
}
