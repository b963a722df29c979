//! Gives the log of a stopped broker many segments, without the terabytes that would fill them.

use std::path::Path;
use std::time::UNIX_EPOCH;

use anyhow::Result;
use placement_broker::{Directory, FileLog, Log, Record, ShardId};

/// Adds `count` segments of one record of this leader `epoch` to each of the first `shards` of a group.
pub fn add_segments(data: &Path, group: u32, shards: u32, epoch: u64, count: u64) -> Result<()> {
    let directory = Directory::open(data)?;
    let open = || FileLog::open(&directory);
    let record = Record::new(epoch, UNIX_EPOCH.elapsed()?.as_millis() as u64, "stored");
    let ids = || (0..shards).map(|number| ShardId { group, number });
    let mut log = open()?;
    for _ in 0..count {
        // A start writes both records to a new segment, which the truncation of the second one closes.
        for id in ids() {
            log.append(id, &[record.clone(), record.clone()])?;
        }
        log.sync()?;
        drop(log);
        log = open()?;
        ids().try_for_each(|id| log.truncate(id, log.extent(id).offsets.end - 1))?;
    }
    Ok(log.sync()?)
}
