//! The broker's on-disk state: one file with the changes of all logs, in order, so that one sync covers many shards.
//! The file only grows; a real broker would compact it.

use std::collections::HashMap;
use std::fs::{File, OpenOptions};
use std::io::{Error, Read, Result, Seek, SeekFrom, Write};
use std::path::Path;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{Builder, JoinHandle};

use bytes::Bytes;
use placement_client::cluster::ShardId;
use prost::Message;
use tokio::sync::watch;

use crate::log::{Log, Record};

/// A change to one log.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Entry {
    /// The shard whose log changed.
    #[prost(message, required, tag = "1")]
    pub shard: ShardId,
    /// The change.
    #[prost(oneof = "Change", tags = "2, 3, 4")]
    pub change: Option<Change>,
}

/// See [`Entry`].
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Change {
    /// A record was added.
    #[prost(message, tag = "2")]
    Append(Record),
    /// Records from this offset on were removed.
    #[prost(uint64, tag = "3")]
    Truncate(u64),
    /// The replica was deleted.
    #[prost(bool, tag = "4")]
    Drop(bool),
}

/// The file, and the thread that writes it.
pub struct Journal {
    queue: Arc<Queue>,
    synced: watch::Receiver<u64>,
    writer: Mutex<Option<JoinHandle<Result<()>>>>,
}

#[derive(Default)]
struct Queue {
    waiting: Mutex<Waiting>,
    more: Condvar,
}

#[derive(Default)]
struct Waiting {
    bytes: Vec<u8>,
    /// Total entries appended, including unwritten ones.
    count: u64,
    closed: bool,
}

impl Queue {
    fn lock(&self) -> MutexGuard<'_, Waiting> {
        // No lock holder can leave the state inconsistent.
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Journal {
    /// Opens or creates the file, locks it against other processes, and returns the replayed logs.
    ///
    /// `incomplete` is called before anything is changed if synced entries may be missing: there is no file, or it is
    /// corrupt before its end.
    pub fn open(
        path: &Path,
        incomplete: impl Fn() -> Result<()>,
    ) -> Result<(Journal, HashMap<ShardId, Log>)> {
        if !path.try_exists()? {
            incomplete()?;
        }
        let mut file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(path)?;
        file.try_lock().map_err(Error::from)?;
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        let bytes = Bytes::from(bytes);
        let (logs, whole) = replay(&bytes);
        let is_entry = |at| entry(&bytes, at).is_some_and(|(entry, _)| entry.change.is_some());
        if (whole as usize..bytes.len()).any(is_entry) {
            incomplete()?;
        }
        // A crash during a write leaves a partial entry, which was never acknowledged.
        file.set_len(whole)?;
        file.seek(SeekFrom::Start(whole))?;
        file.sync_all()?;
        if let Some(dir) = path.parent() {
            File::open(dir)?.sync_all()?;
        }
        let queue = Arc::new(Queue::default());
        let (synced_tx, synced) = watch::channel(0);
        let source = queue.clone();
        let writer = Builder::new()
            .name("journal".to_owned())
            .spawn(move || write(file, &source, &synced_tx))?;
        let writer = Mutex::new(Some(writer));
        let journal = Journal {
            queue,
            synced,
            writer,
        };
        Ok((journal, logs))
    }

    /// Queues an entry. Entries are written in call order.
    pub fn append(&self, shard: ShardId, change: Change) {
        let entry = Entry {
            shard,
            change: Some(change),
        };
        let entry = entry.encode_to_vec();
        let mut waiting = self.queue.lock();
        let length = u32::try_from(entry.len()).expect("records are bounded by the message size");
        waiting.bytes.extend(length.to_be_bytes());
        waiting.bytes.extend(crc32c::crc32c(&entry).to_be_bytes());
        waiting.bytes.extend(entry);
        waiting.count += 1;
        self.queue.more.notify_one();
    }

    /// Waits until all earlier entries are on disk. An error is fatal: the state of the file is unknown.
    pub async fn sync(&self) -> Result<()> {
        let count = self.queue.lock().count;
        let mut synced = self.synced.clone();
        let reached = synced.wait_for(|synced| *synced >= count).await;
        reached.map_err(|_| Error::other("the journal is closed"))?;
        Ok(())
    }

    /// Returns when the writer thread has exited.
    pub async fn ended(&self) {
        let mut synced = self.synced.clone();
        while synced.changed().await.is_ok() {}
    }

    /// Flushes queued entries and stops the writer. Returns the writer's error if it failed.
    pub fn close(&self) -> Result<()> {
        self.queue.lock().closed = true;
        self.queue.more.notify_one();
        let mut writer = self.writer.lock().unwrap_or_else(PoisonError::into_inner);
        let ended = writer.take().map(JoinHandle::join);
        ended
            .unwrap_or(Ok(Ok(())))
            .unwrap_or_else(|_| Err(Error::other("the writer panicked")))
    }
}

/// Writer loop: writes all queued entries, syncs once and publishes the synced count.
fn write(mut file: File, queue: &Queue, synced: &watch::Sender<u64>) -> Result<()> {
    loop {
        let (bytes, count) = {
            let idle = |waiting: &mut Waiting| waiting.bytes.is_empty() && !waiting.closed;
            let mut waiting = queue
                .more
                .wait_while(queue.lock(), idle)
                .unwrap_or_else(PoisonError::into_inner);
            if waiting.bytes.is_empty() {
                return Ok(());
            }
            (std::mem::take(&mut waiting.bytes), waiting.count)
        };
        file.write_all(&bytes)?;
        file.sync_data()?;
        synced.send_replace(count);
    }
}

/// Replays the entries. Returns the logs and the end offset of the last intact entry.
fn replay(bytes: &Bytes) -> (HashMap<ShardId, Log>, u64) {
    let mut logs: HashMap<ShardId, Log> = HashMap::new();
    let mut at = 0;
    while let Some((entry, end)) = entry(bytes, at) {
        at = end;
        match entry.change {
            Some(Change::Append(record)) => logs.entry(entry.shard).or_default().append(record),
            Some(Change::Truncate(end)) => logs.entry(entry.shard).or_default().truncate(end),
            Some(Change::Drop(_)) | None => drop(logs.remove(&entry.shard)),
        }
    }
    (logs, at as u64)
}

/// Decodes the entry at `at` and returns it with its end offset, if it is intact.
fn entry(bytes: &Bytes, at: usize) -> Option<(Entry, usize)> {
    let number = |at: usize| {
        let bytes = bytes.get(at..at + 4)?.try_into().ok()?;
        Some(u32::from_be_bytes(bytes))
    };
    let (length, checksum) = (number(at)? as usize, number(at + 4)?);
    let end = (at + 8)
        .checked_add(length)
        .filter(|end| *end <= bytes.len())?;
    let body = bytes.slice(at + 8..end);
    let intact = crc32c::crc32c(&body) == checksum;
    let entry = intact.then(|| Entry::decode(body).ok())??;
    Some((entry, end))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shard(number: u32) -> ShardId {
        ShardId { group: 1, number }
    }

    fn append(journal: &Journal, number: u32, epoch: u64) {
        let value = Bytes::from_static(b"value");
        journal.append(shard(number), Change::Append(Record { epoch, value }));
    }

    fn ends(logs: &HashMap<ShardId, Log>) -> Vec<(u32, u64, u64)> {
        let mut ends: Vec<_> = logs
            .iter()
            .map(|(shard, log)| (shard.number, log.last_epoch(), log.end()))
            .collect();
        ends.sort_unstable();
        ends
    }

    #[tokio::test]
    async fn reopen_restores_logs_and_drops_torn_tail() -> Result<()> {
        let dir = tempfile::tempdir()?;
        let path = dir.path().join("journal");
        let (journal, logs) = Journal::open(&path, || Ok(()))?;
        assert!(logs.is_empty());
        assert!(
            Journal::open(&path, || Ok(())).is_err(),
            "the file is locked"
        );
        for epoch in [3, 3, 5] {
            append(&journal, 1, epoch);
            append(&journal, 2, epoch);
        }
        journal.append(shard(1), Change::Truncate(2));
        journal.append(shard(2), Change::Drop(true));
        append(&journal, 3, 7);
        journal.sync().await?;
        journal.close()?;
        assert!(journal.sync().await.is_ok(), "all of it is on disk");
        drop(journal);

        let whole = std::fs::read(&path)?;
        let expected = [(1, 3, 2), (3, 7, 1)];
        for lost in 0..=1 {
            std::fs::write(&path, &whole[..whole.len() - lost])?;
            let (journal, logs) = Journal::open(&path, || Ok(()))?;
            assert_eq!(ends(&logs), expected[..expected.len() - lost]);
            journal.close()?;
        }
        Ok(())
    }

    #[tokio::test]
    async fn a_missing_file_and_corruption_before_the_end_are_reported() -> Result<()> {
        let dir = tempfile::tempdir()?;
        let path = dir.path().join("journal");
        let is_reported = || Journal::open(&path, || Err(Error::other("incomplete"))).is_err();
        assert!(is_reported());
        let (journal, _) = Journal::open(&path, || Ok(()))?;
        (1..=3).for_each(|number| append(&journal, number, 1));
        journal.close()?;
        let mut bytes = std::fs::read(&path)?;
        bytes[1] ^= 1;
        std::fs::write(&path, &bytes)?;
        assert!(is_reported());
        bytes[1] ^= 1;
        std::fs::write(&path, &bytes[..bytes.len() - 1])?;
        assert!(!is_reported(), "a torn end was never acknowledged");
        Ok(())
    }
}
