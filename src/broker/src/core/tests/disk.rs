//! A log in memory that loses unsynced changes in a crash, fills up, and corrupts records.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::sync::Arc;

use broker_log::compaction::{clip_gaps, is_gap};
use parking_lot::Mutex;

use crate::core::key::{Key, key};
use crate::storage::{corrupt, end_of, numbered};
use crate::{
    CompactionMarks, Extent, Log, ProducerTable, ReadJob, Record, Retention, ShardId, StoredBatch,
    SyncJob,
};

/// How many of a shard's last records count as in memory, so that reading them needs no disk.
const MEMORY_RECORDS: u64 = 40;

/// The log of one shard.
#[derive(Clone, Default)]
pub(super) struct Stored {
    pub(super) start: u64,
    /// One entry for each offset, so a batch appears once for each of its offsets.
    pub(super) records: Vec<Record>,
    pub(super) producers: Option<Arc<ProducerTable>>,
    bytes: u64,
    committed: u64,
    /// The first offsets of the records that cannot be read.
    pub(super) flipped: BTreeSet<u64>,
    /// The offsets in `flipped` that a read has run into.
    noticed: BTreeSet<u64>,
    pub(super) marks: CompactionMarks,
    /// Counts the changes that can alter the state which the records replay to, other than appends of new records.
    pub(super) edits: u64,
    pub(super) resets: u64,
}

/// The size of some entries of a [`Stored`].
fn bytes_of(entries: &[Record]) -> u64 {
    let values = entries.iter().filter(|record| !is_gap(record));
    values.map(Record::bytes).sum()
}

impl Stored {
    pub(super) fn start_of(&self, offset: u64) -> u64 {
        self.get(offset)
            .and_then(Record::header)
            .map_or(offset, |header| header.offset)
    }

    pub(super) fn value(&self, offset: u64) -> Option<bytes::Bytes> {
        let batch = StoredBatch::of(offset, self.get(offset)?.clone());
        let entry = batch.entries().find(|(own, _)| *own == offset);
        entry.map(|(_, value)| value.clone())
    }

    pub(super) fn has_gap(&self) -> bool {
        self.records.iter().any(is_gap)
    }

    /// Makes `offset` the first of its record, if it lies within a gap.
    fn split_gap(&mut self, offset: u64) {
        let first = self.start_of(offset);
        let Some(gap) = self
            .get(offset)
            .filter(|record| is_gap(record) && first < offset)
        else {
            return;
        };
        let (end, gap) = (first + gap.span(), gap.clone());
        for part in [first..offset, offset..end] {
            let mut clipped = [gap.clone()];
            clip_gaps(&mut clipped, part.clone());
            let indexes = (part.start - self.start) as usize..(part.end - self.start) as usize;
            self.records[indexes].fill(clipped[0].clone());
        }
        for set in [&mut self.flipped, &mut self.noticed] {
            if set.contains(&first) {
                set.insert(offset);
            }
        }
    }

    fn rewrite(&mut self, offset: u64, records: &[Record]) {
        let offsets = offset.max(self.start)..end_of(offset, records);
        if offsets.is_empty() {
            return;
        }
        self.split_gap(offsets.end);
        assert_eq!(
            [offsets.start, offsets.end].map(|own| self.start_of(own)),
            [offsets.start, offsets.end]
        );
        for (own, record) in numbered(offset, records).filter(|(own, _)| own.end > offsets.start) {
            let mut clipped = [record.clone()];
            clip_gaps(&mut clipped, offsets.clone());
            let first = own.start.max(self.start) - self.start;
            let entries = &mut self.records[first as usize..(own.end - self.start) as usize];
            assert!(entries.iter().all(|old| old.epoch == record.epoch));
            entries.fill(clipped[0].clone());
        }
        self.flipped.retain(|own| !offsets.contains(own));
        self.bytes = bytes_of(&self.records);
        self.edits += 1;
    }

    pub(super) fn end(&self) -> u64 {
        self.start + self.records.len() as u64
    }

    pub(super) fn get(&self, offset: u64) -> Option<&Record> {
        self.records.get(offset.checked_sub(self.start)? as usize)
    }
}

type Change = Box<dyn Fn(&mut Stored) + Send>;

/// The content of a simulated disk: what reads see, what survives a crash, and the unsynced changes between the two.
#[derive(Default)]
pub(super) struct Platter {
    pub(super) visible: BTreeMap<Key, Stored>,
    pub(super) durable: BTreeMap<Key, Stored>,
    unsynced: Vec<(Key, Change)>,
    pub(super) is_full: bool,
    /// The most bytes of all logs together, if there is a limit.
    pub(super) capacity: Option<u64>,
    /// The size of the last append that did not fit. An append without records succeeds only once that much fits.
    refused_bytes: u64,
    /// Whether the log lacks stored commit offsets, repairs and batches, as an application's own log may.
    pub(super) is_basic: bool,
    /// Whether the log supports no compaction.
    pub(super) lacks_compaction: bool,
    /// The shard, the offset and the value of each newly committed record, if the run takes them.
    pub(super) commits: Option<Vec<(u32, u64, bytes::Bytes)>>,
    /// The shards whose records are not in their files yet, so that no rewrite can begin.
    pub(super) unwritten: BTreeSet<Key>,
    /// The offset up to which those shards can be rewritten all the same.
    pub(super) written_end: u64,
    /// The rewrite that each shard has started last.
    drafts: BTreeMap<Key, (u64, Arc<[Record]>)>,
    /// The number of reads of old records for which the core's thread has waited.
    pub(super) blocking_reads: u64,
}

impl Platter {
    pub(super) fn used_bytes(&self) -> u64 {
        self.visible.values().map(|stored| stored.bytes).sum()
    }

    /// Checks that the disk has room for `records`.
    fn admit(&mut self, records: &[Record]) -> io::Result<()> {
        let size = |record: &Record| bytes_of(std::slice::from_ref(record)) * record.span();
        let bytes = match records {
            [] => self.refused_bytes,
            _ => records.iter().map(size).sum(),
        };
        let exceeds = |capacity: u64| self.used_bytes() + bytes > capacity;
        if self.is_full || self.capacity.is_some_and(exceeds) {
            self.refused_bytes = bytes;
            return Err(io::ErrorKind::StorageFull.into());
        }
        Ok(())
    }

    fn persist(&mut self, count: usize) {
        for (key, change) in self.unsynced.drain(..count) {
            change(self.durable.entry(key).or_default());
        }
    }

    /// Changes the stored bytes of a shard at once, without a sync.
    pub(super) fn overwrite(&mut self, key: Key, change: impl Fn(&mut Stored)) {
        self.visible.entry(key).and_modify(&change);
        self.durable.entry(key).and_modify(&change);
    }

    pub(super) fn crash(&mut self, draw: u64) {
        self.persist(draw as usize % (self.unsynced.len() + 1));
        self.unsynced.clear();
        self.visible = self.durable.clone();
    }
}

#[derive(Clone, Default)]
pub(super) struct Disk(pub(super) Arc<Mutex<Platter>>);

impl Disk {
    /// A disk with what is durable on this one.
    pub(super) fn copy(&self) -> Disk {
        let platter = self.0.lock();
        Disk(Arc::new(Mutex::new(Platter {
            visible: platter.durable.clone(),
            durable: platter.durable.clone(),
            is_basic: platter.is_basic,
            lacks_compaction: platter.lacks_compaction,
            ..Platter::default()
        })))
    }

    fn is_old(&self, id: ShardId, offset: u64) -> bool {
        offset + MEMORY_RECORDS < self.extent(id).offsets.end
    }

    fn fetch(&self, id: ShardId, offset: u64, bytes: usize) -> io::Result<Vec<Record>> {
        let mut platter = self.0.lock();
        let stored = platter.visible.get_mut(&key(id)).expect("a shard");
        let offset = stored.start_of(offset);
        let readable = stored.flipped.range(offset..).next().unwrap_or(&u64::MAX) - offset;
        if readable == 0 {
            stored.noticed.insert(offset);
            return Err(corrupt("a wrong checksum"));
        }
        let records = &stored.records[(offset - stored.start) as usize..];
        let mut total = 0;
        let wanted = records
            .iter()
            .take(readable.min(30) as usize)
            .zip(offset..)
            .filter_map(|(record, own)| (stored.start_of(own) == own).then_some(record))
            .take_while(|record| {
                total += record.bytes();
                total - record.bytes() < bytes as u64
            });
        Ok(wanted.cloned().collect())
    }

    fn change(&self, id: ShardId, change: impl Fn(&mut Stored) + Send + 'static) -> io::Result<()> {
        let mut platter = self.0.lock();
        change(platter.visible.entry(key(id)).or_default());
        platter.unsynced.push((key(id), Box::new(change)));
        Ok(())
    }
}

impl Log for Disk {
    fn shards(&self) -> Vec<ShardId> {
        self.0
            .lock()
            .visible
            .keys()
            .map(|&(group, number)| ShardId { group, number })
            .collect()
    }

    fn extent(&self, id: ShardId) -> Extent {
        self.0
            .lock()
            .visible
            .get(&key(id))
            .map(|stored| Extent::new(stored.start..stored.end(), stored.bytes))
            .unwrap_or_default()
    }

    fn read(&mut self, id: ShardId, offset: u64, bytes: usize) -> io::Result<Vec<Record>> {
        self.0.lock().blocking_reads += u64::from(self.is_old(id, offset));
        self.fetch(id, offset, bytes)
    }

    fn start_read(&mut self, id: ShardId, offset: u64, bytes: usize) -> Option<ReadJob> {
        let found = self
            .is_old(id, offset)
            .then(|| self.fetch(id, offset, bytes))?;
        Some(Box::new(|| found))
    }

    fn start_scrub(&mut self, id: ShardId, offset: u64, bytes: usize) -> Option<ReadJob> {
        self.start_read(id, offset, bytes)
    }

    fn epoch_at(&mut self, id: ShardId, offset: u64) -> io::Result<u64> {
        Ok(self.0.lock().visible[&key(id)]
            .get(offset)
            .expect("an offset within the log")
            .epoch)
    }

    fn append(&mut self, id: ShardId, records: &[Record]) -> io::Result<()> {
        self.0.lock().admit(records)?;
        records.iter().cloned().try_for_each(|record| {
            self.change(id, move |stored| {
                if record.is_batch {
                    Arc::make_mut(stored.producers.get_or_insert_default())
                        .record(&record, stored.committed);
                }
                stored.bytes += bytes_of(std::slice::from_ref(&record)) * record.span();
                stored.edits += u64::from(stored.end() < stored.marks.basis || is_gap(&record));
                stored
                    .records
                    .extend(std::iter::repeat_n(record.clone(), record.span() as usize));
            })
        })
    }

    fn truncate(&mut self, id: ShardId, end: u64) -> io::Result<()> {
        self.0.lock().drafts.remove(&key(id));
        self.change(id, move |stored| {
            stored.committed = stored.committed.min(end);
            if let Some(table) = &mut stored.producers {
                Arc::make_mut(table).truncate(end);
            }
            stored.flipped.retain(|offset| *offset < end);
            stored.bytes -= bytes_of(&stored.records.split_off((end - stored.start) as usize))
        })
    }

    fn reset(&mut self, id: ShardId, start: u64) -> io::Result<()> {
        self.0.lock().drafts.remove(&key(id));
        self.change(id, move |stored| {
            *stored = Stored {
                start,
                edits: stored.edits + 1,
                resets: stored.resets + 1,
                ..Stored::default()
            }
        })
    }

    fn keeps_batches(&self) -> bool {
        !self.0.lock().is_basic
    }

    fn producers(&self, id: ShardId) -> Option<Arc<ProducerTable>> {
        self.0.lock().visible.get(&key(id))?.producers.clone()
    }

    fn reset_with(&mut self, id: ShardId, start: u64, producers: ProducerTable) -> io::Result<()> {
        self.change(id, move |stored| {
            *stored = Stored {
                start,
                producers: Some(producers.clone().into()),
                edits: stored.edits + 1,
                resets: stored.resets + 1,
                ..Stored::default()
            }
        })
    }

    fn compaction(&self, id: ShardId) -> Option<CompactionMarks> {
        let platter = self.0.lock();
        let marks = platter.visible.get(&key(id)).map(|stored| stored.marks);
        (!platter.is_basic && !platter.lacks_compaction).then(|| marks.unwrap_or_default())
    }

    fn set_compaction(
        &mut self,
        id: ShardId,
        marks: CompactionMarks,
        producers: Option<ProducerTable>,
    ) -> io::Result<()> {
        assert!(self.compaction(id).is_some());
        self.change(id, move |stored| {
            stored.marks = marks;
            stored.edits += 1;
            stored.producers = producers.clone().map(Arc::new).or(stored.producers.take());
        })
    }

    /// For one shard, the disk is like a log without this method.
    fn recent(&mut self, id: ShardId, oldest_ms: u64, bytes_max: u64) -> Option<Extent> {
        let platter = self.0.lock();
        let stored = platter.visible.get(&key(id)).filter(|_| id.number != 2)?;
        let mut recent = Extent::new(stored.end()..stored.end(), 0);
        while recent.offsets.start > stored.start {
            let start = stored.start_of(recent.offsets.start - 1).max(stored.start);
            let indexes =
                (start - stored.start) as usize..(recent.offsets.start - stored.start) as usize;
            let entries = &stored.records[indexes];
            if entries[0].time_ms < oldest_ms || recent.bytes + bytes_of(entries) > bytes_max {
                break;
            }
            recent.offsets.start = start;
            recent.bytes += bytes_of(entries);
        }
        Some(recent)
    }

    fn rewritable_end(&mut self, id: ShardId, _: u64) -> u64 {
        let platter = self.0.lock();
        if platter.unwritten.contains(&key(id)) {
            platter.written_end
        } else {
            u64::MAX
        }
    }

    fn start_rewrite(
        &mut self,
        id: ShardId,
        offset: u64,
        records: Arc<[Record]>,
    ) -> io::Result<SyncJob> {
        let mut platter = self.0.lock();
        platter.drafts.remove(&key(id));
        // A full disk has a reserve for small rewrites.
        if platter.is_full && records.len() > 40 {
            return Err(io::ErrorKind::StorageFull.into());
        }
        // Like a log whose records are not in their files yet.
        let is_written = crate::storage::end_of(offset, &records) <= platter.written_end;
        if platter.unsynced.len() % 5 == 4 || platter.unwritten.contains(&key(id)) && !is_written {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        platter.drafts.insert(key(id), (offset, records));
        Ok(Box::new(|| Ok(())))
    }

    fn finish_rewrite(&mut self, id: ShardId) -> io::Result<()> {
        let draft = self.0.lock().drafts.remove(&key(id));
        let (offset, records) = draft.expect("a rewrite that is not void");
        self.change(id, move |stored| stored.rewrite(offset, &records))
    }

    fn sync(&mut self) -> io::Result<()> {
        self.start_sync()()
    }

    fn start_sync(&mut self) -> SyncJob {
        let disk = self.clone();
        let count = self.0.lock().unsynced.len();
        Box::new(move || {
            disk.0.lock().persist(count);
            Ok(())
        })
    }

    fn commit(&mut self, id: ShardId, end: u64) {
        if let Platter {
            visible,
            commits: Some(commits),
            ..
        } = &mut *self.0.lock()
            && let Some(stored) = visible.get(&key(id))
        {
            let new = stored.committed.max(stored.start)..end;
            commits
                .extend(new.filter_map(|offset| Some((id.number, offset, stored.value(offset)?))));
        }
        if !self.0.lock().is_basic {
            self.change(id, move |stored| {
                stored.committed = end;
                if let Some(table) = &mut stored.producers {
                    Arc::make_mut(table).commit(end);
                }
            })
            .unwrap();
        }
    }

    fn stored_commit(&self, id: ShardId) -> u64 {
        self.0
            .lock()
            .visible
            .get(&key(id))
            .map_or(0, |stored| stored.committed)
    }

    fn damaged_ranges(&self, id: ShardId) -> Vec<Range<u64>> {
        let platter = self.0.lock();
        let Some(stored) = platter.visible.get(&key(id)).filter(|_| !platter.is_basic) else {
            return Vec::new();
        };
        let known = stored.noticed.intersection(&stored.flipped);
        known
            .filter(|offset| **offset >= stored.start)
            .map(|offset| *offset..offset + stored.get(*offset).map_or(1, Record::span))
            .collect()
    }

    fn repair(&mut self, id: ShardId, offset: u64, records: &[Record]) -> io::Result<()> {
        let mut platter = self.0.lock();
        assert_eq!(platter.visible[&key(id)].get(offset), records.first());
        platter.overwrite(key(id), |stored| _ = stored.flipped.remove(&offset));
        Ok(())
    }

    fn expire(&mut self, id: ShardId, retention: Retention) -> io::Result<()> {
        self.change(id, move |stored| {
            let count = stored
                .records
                .iter()
                .take_while(|record| record.time_ms < retention.oldest_ms)
                .count()
                .min(retention.keep_from.saturating_sub(stored.start) as usize);
            stored.split_gap(stored.start + count as u64);
            stored.start += count as u64;
            stored.bytes -= bytes_of(stored.records.drain(..count).as_slice());
        })
    }
}
