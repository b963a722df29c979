//! A broker's data directory, as its registration presents it to the center.

use crate::Error;
use host::identity::{self, IdentityFile};
use protocol::placement::v1 as wire;
use std::path::Path;
use std::sync::Arc;

/// A broker's data directory. Pass it to [`Registration::directory`](super::Registration::directory): the center then
/// refuses the broker, instead of showing it an empty cluster, when the data belongs elsewhere.
///
/// The directory is locked against other processes while this, a clone, or the registered broker exists.
#[derive(Clone, Debug)]
pub struct DataDirectory(Arc<IdentityFile>);

impl DataDirectory {
    /// Opens an existing directory, and gives it an id if it has none. Blocks on the disk.
    ///
    /// # Errors
    /// [`Error::Invalid`] when another process has the directory, or its identity file is corrupt or cannot be written.
    pub fn open(path: impl AsRef<Path>) -> Result<DataDirectory, Error> {
        Ok(DataDirectory(Arc::new(
            IdentityFile::open(path).map_err(invalid)?,
        )))
    }

    /// The directory whose identity file the broker library has opened.
    #[doc(hidden)]
    pub fn of(file: Arc<IdentityFile>) -> DataDirectory {
        DataDirectory(file)
    }

    /// The id of the directory.
    pub fn id(&self) -> String {
        self.0.read().id
    }

    /// Records that acknowledged data may be missing, such as after a checksum error or the loss of a file. The
    /// broker's replicas then have to catch up before they lead. Call it before repairing anything. Blocks on the disk.
    ///
    /// # Errors
    /// [`Error::Invalid`] when the file cannot be written.
    pub fn mark_incomplete(&self) -> Result<(), Error> {
        self.0.mark_incomplete().map_err(invalid)
    }

    /// `flags` combined with the stored identity. Adoption by another cluster resets the last epoch, so no record
    /// counts as complete.
    pub(super) fn present(&self, flags: wire::DataDirectory) -> wire::DataDirectory {
        let stored = self.0.read();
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

    /// The identity of this directory's lock.
    pub(super) fn place(&self) -> Option<String> {
        self.0.place()
    }

    /// The epoch of the last run if that held the lock at `place` too, and so has ended; otherwise 0.
    pub(super) fn ended_epoch(&self, place: &str) -> u64 {
        let stored = self.0.read();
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
            directory.0.update(|stored| {
                (stored.cluster_uuid, stored.last_epoch, stored.place) =
                    (cluster_uuid, epoch, place)
            })
        });
        writing
            .await
            .map_err(|error| {
                Error::Invalid(format!(
                    "data directory {}: {error}",
                    self.0.path().display()
                ))
            })?
            .map_err(invalid)
    }
}

fn invalid(error: identity::Error) -> Error {
    Error::Invalid(error.to_string())
}
