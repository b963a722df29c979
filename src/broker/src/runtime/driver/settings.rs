//! Keeps the core's [`Settings`] in a file: `checksum: u32, message`. A broker also works without the file.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use crc32c::crc32c;
use prost::Message;
use std::io::Write;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};

use super::calls::Calls;
use crate::Error;
use crate::core::Settings;
use crate::pool::blocking;
use crate::storage::sync_path;

/// The name of the settings file, which has the prefix that a [`Directory`](crate::Directory) reserves.
const FILE: &str = "placement-identity-retention";
const INTERVAL: Duration = Duration::from_millis(500);
/// The pause after a write is as long as that write, up to this time. Groups that are created together share a write.
const PAUSE_MAX: Duration = Duration::from_millis(50);

pub(crate) fn read(directory: &Path) -> Option<Settings> {
    let bytes = fs::read(directory.join(FILE)).ok()?;
    let (checksum, message) = bytes.split_first_chunk()?;
    Settings::decode(message)
        .ok()
        .filter(|_| crc32c(message).to_be_bytes() == *checksum)
}

fn write(directory: &Path, message: &[u8]) -> io::Result<()> {
    let content = [&crc32c(message).to_be_bytes()[..], message].concat();
    host::files::replace(&directory.join(FILE), 0o660, |file| {
        file.write_all(&content)
    })?;
    sync_path(directory)
}

/// The progress of [`store`], for a caller that needs the name of a new group on the disk.
#[derive(Clone)]
pub(crate) struct Progress {
    has_new_groups: Arc<Notify>,
    /// The revision of the last layout whose groups were written, or could not be.
    revision: watch::Sender<u64>,
}

impl Progress {
    pub(crate) fn new(has_new_groups: &Arc<Notify>) -> Progress {
        Progress {
            has_new_groups: Arc::clone(has_new_groups),
            revision: watch::Sender::new(0),
        }
    }

    /// Waits for the groups of a layout that the driver has applied.
    pub(crate) async fn reach(&self, revision: u64) {
        self.has_new_groups.notify_one();
        let mut stored = self.revision.subscribe();
        let _ = stored.wait_for(|stored| *stored >= revision).await;
    }
}

/// Writes the settings to the file whenever they have changed. A failed write is retried without a warning, because the
/// log reports the disk's faults.
pub(crate) async fn store(
    calls: Calls,
    directory: PathBuf,
    progress: Progress,
) -> Result<!, Error> {
    // The content of the file, and the last version of the settings that is known to have that content.
    let (mut stored, mut stored_version) = (Vec::<u8>::new(), None::<u64>);
    loop {
        // The name of a new group is stored at once, since it may get records at once.
        let _ = timeout(INTERVAL, progress.has_new_groups.notified()).await;
        let (revision, version, message) = calls
            .call(move |state| {
                let version = Some(state.core.settings_version);
                let encode = || state.core.settings.encode_to_vec();
                let message = (version != stored_version).then(encode);
                (state.revision, version, message)
            })
            .await?;
        let mut pause = None;
        match message {
            Some(message) if message != stored => {
                let (began, directory) = (Instant::now(), directory.clone());
                let writing = move || write(&directory, &message).map(|()| message);
                if let Ok(written) = blocking("store the retentions", writing).await {
                    (stored, stored_version) = (written, version);
                }
                pause = Some(PAUSE_MAX.min(began.elapsed()));
            }
            _ => stored_version = version,
        }
        progress.revision.send_replace(revision);
        if let Some(pause) = pause {
            sleep(pause).await;
        }
    }
}
