//! The identity file in a broker's data directory, which ties the data to one cluster and one broker.

use crate::{Error, random};
use protocol::placement::v1 as wire;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

const FILE: &str = "placement-identity";
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

/// A broker's data directory. Pass it to [`Registration::directory`](super::Registration::directory): the center then
/// refuses the broker, instead of showing it an empty cluster, when the data belongs elsewhere.
///
/// The directory is locked against other processes while this, a clone, or the registered broker exists.
#[derive(Clone, Debug)]
pub struct DataDirectory(Arc<Opened>);

#[derive(Debug)]
struct Opened {
    path: PathBuf,
    /// The directory itself, for the lock and to sync renames.
    handle: File,
    stored: Mutex<Stored>,
}

/// The content of the file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Stored {
    id: String,
    cluster_uuid: String,
    last_epoch: u64,
    /// The [place](DataDirectory::place) at which the run with `last_epoch` held the lock; empty if it is unknown.
    place: String,
}

impl DataDirectory {
    /// Opens an existing directory, and gives it an id if it has none. Blocks on the disk.
    ///
    /// # Errors
    /// [`Error::Invalid`] when another process has the directory, or its identity file is corrupt or cannot be written.
    pub fn open(path: impl AsRef<Path>) -> Result<DataDirectory, Error> {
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
        random::fill(&mut random)?;
        let directory = DataDirectory(Arc::new(Opened {
            path: path.to_owned(),
            handle,
            stored: Mutex::new(stored),
        }));
        directory.update(|stored| {
            if stored.id.is_empty() {
                stored.id = format!("{:032x}", u128::from_be_bytes(random));
            }
        })?;
        Ok(directory)
    }

    /// The id of the directory.
    pub fn id(&self) -> String {
        self.stored().id.clone()
    }

    /// Records that acknowledged data may be missing, such as after a checksum error or the loss of a file. The
    /// broker's replicas then have to catch up before they lead. Call it before repairing anything. Blocks on the disk.
    ///
    /// # Errors
    /// [`Error::Invalid`] when the file cannot be written.
    pub fn mark_incomplete(&self) -> Result<(), Error> {
        self.update(|stored| stored.last_epoch = 0)
    }

    /// `flags` combined with the stored identity. Adoption by another cluster resets the last epoch, so no record
    /// counts as complete.
    pub(super) fn present(&self, flags: wire::DataDirectory) -> wire::DataDirectory {
        let stored = self.stored().clone();
        let is_foreign = flags.adopt && flags.cluster_uuid != stored.cluster_uuid;
        let (cluster_uuid, last_epoch) = if is_foreign {
            (flags.cluster_uuid, 0)
        } else {
            (stored.cluster_uuid, stored.last_epoch)
        };
        wire::DataDirectory {
            id: stored.id,
            cluster_uuid,
            last_epoch,
            ..flags
        }
    }

    /// What identifies the lock of this directory: the machine's boot, the device and the inode. Two processes cannot
    /// hold it at once, unless the machine was cloned with its memory.
    pub(super) fn place(&self) -> Option<String> {
        let (boot, metadata) = (
            fs::read_to_string(BOOT_ID).ok()?,
            self.0.handle.metadata().ok()?,
        );
        Some(format!(
            "{}:{}:{}",
            boot.trim(),
            metadata.dev(),
            metadata.ino()
        ))
    }

    /// The epoch of the last run if that held the lock at `place` too, and so has ended; otherwise 0.
    pub(super) fn ended_epoch(&self, place: &str) -> u64 {
        let stored = self.stored();
        if stored.place == place {
            stored.last_epoch
        } else {
            0
        }
    }

    /// Stores the result of a registration.
    pub(super) async fn registered(
        &self,
        cluster_uuid: String,
        epoch: u64,
        place: String,
    ) -> Result<(), Error> {
        let directory = self.clone();
        let writing = tokio::task::spawn_blocking(move || {
            directory.update(|stored| {
                (stored.cluster_uuid, stored.last_epoch, stored.place) =
                    (cluster_uuid, epoch, place)
            })
        });
        writing
            .await
            .map_err(|error| failure(&self.0.path, &error))?
    }

    fn update(&self, change: impl FnOnce(&mut Stored)) -> Result<(), Error> {
        let mut stored = self.stored();
        let mut changed = stored.clone();
        change(&mut changed);
        if changed != *stored {
            let written = self.write(&changed);
            written.map_err(|error| failure(&self.0.path, &error))?;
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
        let mut file = File::options().write(true).open(self.0.path.join(FILE))?;
        let length = file.metadata()?.len() as usize;
        let padding = "\n".repeat(length.saturating_sub(text.len()));
        file.write_all([text, &padding].concat().as_bytes())?;
        file.sync_all()
    }

    fn replace(&self, text: &str) -> io::Result<()> {
        let temporary = self.0.path.join(format!("{FILE}.new"));
        let mut file = File::options()
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o660)
            .open(&temporary)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(temporary, self.0.path.join(FILE))?;
        self.0.handle.sync_all()
    }

    fn stored(&self) -> MutexGuard<'_, Stored> {
        self.0.stored.lock().unwrap_or_else(PoisonError::into_inner)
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
    Error::Invalid(format!("data directory {}: {cause}", path.display()))
}
