//! The code of `docs/guides/compaction.md`, which the tests of compaction run.

use std::collections::BTreeMap;
use std::io;

use placement_broker::{Anywhere, Bytes, Compactor, Error, RecordKey, ShardId, StoredBatch};

/// A record is `key=value`, and `key` alone deletes that key.
fn split(record: &Bytes) -> (Bytes, Option<Bytes>) {
    match record.iter().position(|byte| *byte == b'=') {
        Some(index) => (record.slice(..index), Some(record.slice(index + 1..))),
        None => (record.clone(), None),
    }
}

pub struct KeyValues;

impl Compactor for KeyValues {
    fn keys(&self, batch: &StoredBatch) -> io::Result<Vec<RecordKey>> {
        let keys = batch.entries().map(|(offset, record)| match split(record) {
            (key, Some(_)) => RecordKey::value(offset, key),
            (key, None) => RecordKey::tombstone(offset, key),
        });
        Ok(keys.collect())
    }
}

/// Reads a shard from its start to its end, and returns the value of each key.
pub async fn load(anywhere: &Anywhere, shard: ShardId) -> Result<BTreeMap<Bytes, Bytes>, Error> {
    let mut state = BTreeMap::new();
    let mut rest = anywhere.committed(shard).await?;
    let mut clean_end = u64::MAX;
    while !rest.is_empty() {
        let read = anywhere.read_batches(shard, rest.start, 1 << 20).await?;
        // This reader has taken longer than the tombstones' lifetime, so it starts over.
        if read.may_lack_tombstones(rest.start, clean_end) {
            (state, rest, clean_end) = (BTreeMap::new(), read.committed, u64::MAX);
            continue;
        }
        clean_end = clean_end.min(read.clean_end);
        for batch in read.records {
            // The first batch may begin earlier, and a gap has no entries.
            for (_, record) in batch.entries().filter(|(offset, _)| *offset >= rest.start) {
                match split(record) {
                    (key, Some(value)) => state.insert(key, value),
                    (key, None) => state.remove(&key),
                };
            }
            rest.start = batch.offsets.end;
        }
        // A value may have gone for one that was appended during the read, so the read goes on to the latest end.
        rest.end = read.committed.end;
    }
    Ok(state)
}
