//! The identity file in a broker's data directory, which ties the data to one cluster and one broker.

use parking_lot::{Mutex, MutexGuard};
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

const FILE: &str = "placement-identity";
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

/// The identity file of a directory, which is locked against other processes while this value exists.
#[derive(Debug)]
pub struct IdentityFile {
    path: PathBuf,
    /// The directory itself, for the lock and to sync renames.
    handle: File,
    stored: Mutex<Stored>,
}

/// The content of the file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stored {
    /// The random id of the directory.
    pub id: String,
    /// The cluster of the last registration.
    pub cluster_uuid: String,
    /// The broker epoch of the last registration; 0 if acknowledged data may be missing.
    pub last_epoch: u64,
    /// The [place](IdentityFile::place) at which the run with `last_epoch` held the lock; empty if it is unknown.
    pub place: String,
}

/// A data directory that cannot be locked, or whose identity file cannot be read or written.
#[derive(Debug, thiserror::Error)]
#[error("data directory {}: {cause}", path.display())]
pub struct Error {
    path: PathBuf,
    cause: String,
}

impl IdentityFile {
    /// Opens an existing directory, and gives it an id if it has none. Blocks on the disk.
    pub fn open(path: impl AsRef<Path>) -> Result<IdentityFile, Error> {
        let path = path.as_ref();
        let failed = |error| failure(path, &error);
        let handle = File::open(path).map_err(failed)?;
        handle
            .try_lock()
            .map_err(|error| match io::Error::from(error) {
                error if error.kind() == ErrorKind::WouldBlock => {
                    failure(path, &"another process uses it")
                }
                error => failed(error),
            })?;
        let stored = match fs::read_to_string(path.join(FILE)) {
            Ok(text) => parse(&text).ok_or_else(|| failure(path, &format!("{FILE} is corrupt")))?,
            Err(error) if error.kind() == ErrorKind::NotFound => Stored::default(),
            Err(error) => return Err(failed(error)),
        };
        let mut random = [0; 16];
        getrandom::fill(&mut random).map_err(|error| failure(path, &error))?;
        let file = IdentityFile {
            path: path.to_owned(),
            handle,
            stored: Mutex::new(stored),
        };
        file.update(|stored| {
            if stored.id.is_empty() {
                stored.id = format!("{:032x}", u128::from_be_bytes(random));
            }
        })?;
        Ok(file)
    }

    /// The path of the directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// A copy of the file's content.
    pub fn read(&self) -> Stored {
        self.stored().clone()
    }

    /// Records that acknowledged data may be missing. Blocks on the disk.
    pub fn mark_incomplete(&self) -> Result<(), Error> {
        self.update(|stored| stored.last_epoch = 0)
    }

    /// The identity of this directory's lock: the machine's boot, the device and the inode. Two processes cannot hold
    /// the lock at once, unless the machine was cloned with its memory.
    pub fn place(&self) -> Option<String> {
        let (boot, metadata) = (
            fs::read_to_string(BOOT_ID).ok()?,
            self.handle.metadata().ok()?,
        );
        Some(format!(
            "{}:{}:{}",
            boot.trim(),
            metadata.dev(),
            metadata.ino()
        ))
    }

    /// Writes the file if `change` changes its content. Blocks on the disk.
    pub fn update(&self, change: impl FnOnce(&mut Stored)) -> Result<(), Error> {
        let mut stored = self.stored();
        let mut changed = stored.clone();
        change(&mut changed);
        if changed != *stored {
            let written = self.write(&changed);
            written.map_err(|error| failure(&self.path, &error))?;
            *stored = changed;
        }
        Ok(())
    }

    /// Replaces the file atomically.
    fn write(&self, stored: &Stored) -> io::Result<()> {
        let Stored {
            id,
            cluster_uuid,
            last_epoch,
            place,
        } = stored;
        let mut text = format!("directory={id}\ncluster={cluster_uuid}\nepoch={last_epoch}\n");
        if !place.is_empty() {
            text += &format!("place={place}\n");
        }
        match self.replace(&text) {
            Err(error)
                if matches!(
                    error.kind(),
                    ErrorKind::StorageFull | ErrorKind::QuotaExceeded
                ) =>
            {
                self.overwrite(&text).map_err(|_| error)
            }
            result => result,
        }
    }

    /// Needs no free block, so that a broker can start on a full disk and make room. The text fits into one sector,
    /// which a disk writes whole.
    fn overwrite(&self, text: &str) -> io::Result<()> {
        let mut file = File::options().write(true).open(self.path.join(FILE))?;
        let length = file.metadata()?.len() as usize;
        let padding = "\n".repeat(length.saturating_sub(text.len()));
        file.write_all([text, &padding].concat().as_bytes())?;
        file.sync_all()
    }

    fn replace(&self, text: &str) -> io::Result<()> {
        crate::files::replace(&self.path.join(FILE), 0o660, |file| {
            file.write_all(text.as_bytes())
        })?;
        self.handle.sync_all()
    }

    fn stored(&self) -> MutexGuard<'_, Stored> {
        self.stored.lock()
    }
}

fn parse(text: &str) -> Option<Stored> {
    let value = |name: &str| {
        let mut pairs = text.lines().filter_map(|line| line.split_once('='));
        pairs.find_map(|(key, value)| (key.trim() == name).then(|| value.trim()))
    };
    Some(Stored {
        id: value("directory").filter(|id| !id.is_empty())?.to_owned(),
        cluster_uuid: value("cluster")?.to_owned(),
        last_epoch: value("epoch")?.parse().ok()?,
        place: value("place").unwrap_or_default().to_owned(),
    })
}

fn failure(path: &Path, cause: &dyn std::fmt::Display) -> Error {
    Error {
        path: path.to_owned(),
        cause: cause.to_string(),
    }
}
