//! The leader epoch of a server's last write, which Redis does not know. Offsets of different epochs cannot be
//! compared, so the first offset of each is kept in a file, like Kafka's leader epoch checkpoint.

use super::info::Info;
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

const FILE: &str = "placement-redis.epochs";
const STARTS_MAX: usize = 64;

#[derive(Clone, Debug, Default, Deserialize, Serialize)]
struct Stored {
    /// Each epoch with its first offset, ascending.
    starts: Vec<(u64, u64)>,
    was_primary: bool,
}

#[derive(Debug, Default)]
pub(super) struct Epochs {
    path: PathBuf,
    stored: Stored,
    /// `None` until this run of the server has led or replicated.
    current: Option<u64>,
    /// The epoch of the primary from which it has had nothing yet, and its offset at the `follow` hook.
    awaited: Option<(u64, u64)>,
    /// Counts the changes, and the newest of them that is on disk.
    version: u64,
    written: Arc<Mutex<u64>>,
}

impl Epochs {
    /// Without the file, the data has epoch 0 and loses every comparison with data of a known epoch.
    pub(super) fn load(data: &Path) -> Epochs {
        let path = data.join(FILE);
        let stored = fs::read(&path)
            .ok()
            .and_then(|bytes| serde_json::from_slice(&bytes).ok())
            .unwrap_or_default();
        Epochs {
            path,
            stored,
            ..Epochs::default()
        }
    }

    pub(super) fn restart(&mut self) {
        self.current = None;
        self.awaited = None;
    }

    pub(super) fn clear(&mut self) {
        self.stored = Stored::default();
        self.save();
    }

    pub(super) fn lead(&mut self, epoch: u64, info: &Info) {
        self.begin(epoch, info.offset(), true);
    }

    pub(super) fn follow(&mut self, epoch: u64, info: &Info) {
        self.awaited = Some((epoch, info.offset()));
        self.log_end(info);
    }

    /// The epoch and the position of the server's data.
    pub(super) fn log_end(&mut self, info: &Info) -> (u64, u64) {
        let offset = info.offset();
        if let Some((epoch, before)) = self
            .awaited
            .filter(|(_, before)| info.is_linked() || offset > *before)
        {
            self.begin(epoch, before.min(offset), false);
        }
        let mut starts = self.stored.starts.iter();
        match self.current {
            // Redis counts no offsets until its first replica connects.
            Some(epoch) => (epoch, offset.max(info.has_data().into())),
            // An append-only file has no offset. It reaches into the last epoch, and on a primary to the end of that.
            None if offset == 0 && info.has_data() && info.number("aof_enabled") > 0 => (
                starts
                    .next_back()
                    .map_or(0, |(epoch, _)| epoch + u64::from(self.stored.was_primary)),
                0,
            ),
            None if info.is_pristine() => (0, 0),
            None => (
                starts
                    .rfind(|(_, start)| *start <= offset)
                    .map_or(0, |(epoch, _)| *epoch),
                offset.max(1),
            ),
        }
    }

    fn begin(&mut self, epoch: u64, offset: u64, is_primary: bool) {
        self.awaited = None;
        if self.current.replace(epoch) == Some(epoch) {
            return;
        }
        let starts = &mut self.stored.starts;
        starts.retain(|(earlier, start)| *earlier < epoch && *start <= offset);
        starts.push((epoch, offset));
        starts.drain(..starts.len().saturating_sub(STARTS_MAX));
        self.stored.was_primary = is_primary;
        self.save();
    }

    /// In the background, so that a slow or full disk holds up no failover.
    fn save(&mut self) {
        self.version += 1;
        let version = self.version;
        let written = self.written.clone();
        let stored = self.stored.clone();
        let path = self.path.clone();
        tokio::task::spawn_blocking(move || {
            let mut written = written.lock().unwrap_or_else(PoisonError::into_inner);
            let write = |file: &mut File| file.write_all(&serde_json::to_vec(&stored)?);
            if version > *written
                && let Err(error) = crate::records::replace(&path, write)
            {
                log::warn!("cannot write {}: {error}", path.display());
            }
            *written = version.max(*written);
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(offset: u64, fields: &str) -> Info {
        Info::parse(&format!(
            "master_repl_offset:{offset}\ndb0:keys=1\n{fields}"
        ))
    }

    #[tokio::test]
    async fn data_keeps_its_epoch_through_a_restart() {
        let directory = tempfile::tempdir().unwrap();
        let mut epochs = Epochs::load(directory.path());
        epochs.lead(3, &at(100, ""));
        epochs.follow(5, &at(900, ""));
        assert_eq!(
            epochs.log_end(&at(900, "")),
            (3, 900),
            "it has had nothing from the new primary"
        );
        epochs.restart();
        assert_eq!(epochs.log_end(&at(0, "aof_enabled:1")), (4, 0));

        epochs.follow(5, &at(900, ""));
        assert_eq!(epochs.log_end(&at(700, "master_link_status:up")), (5, 700));
        epochs.restart();
        assert_eq!(epochs.log_end(&at(0, "aof_enabled:1")), (5, 0));
        assert_eq!(epochs.log_end(&at(200, "")), (3, 200), "an old snapshot");
        assert_eq!(epochs.log_end(&at(800, "")), (5, 800));
        assert_eq!(epochs.log_end(&Info::parse("aof_enabled:1")), (0, 0));
    }
}
