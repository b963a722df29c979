//! Moves the file `journal`, in which this broker kept its logs up to version 0.4.0, into the library's log.

use std::fs::{self, File};
use std::io::{ErrorKind, Result};
use std::time::UNIX_EPOCH;

use bytes::Buf;
use placement_broker::{Directory, FileLog, Log, Record, ShardId};
use prost::Message;

use crate::wire;

const ENTRIES_PER_SYNC: u64 = 1_000;

/// Without a record or a truncation, it deletes the replica.
#[derive(Message)]
struct Entry {
    #[prost(message, required, tag = "1")]
    shard: ShardId,
    #[prost(message, optional, tag = "2")]
    append: Option<wire::Record>,
    #[prost(uint64, optional, tag = "3")]
    truncate: Option<u64>,
}

/// Opens the log. The journal counts until it is deleted, so a migration that is cut short begins again.
pub fn open(
    directory: &Directory,
    open_log: impl Fn(&Directory) -> Result<FileLog>,
) -> Result<FileLog> {
    let path = |name| directory.path().join(name);
    let journal = match fs::read(path("journal")) {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            return open_log(directory);
        }
        read => read?,
    };
    for leftover in [path("migration"), path("logs")]
        .iter()
        .filter(|path| path.exists())
    {
        fs::remove_dir_all(leftover)?;
    }
    let rest = replay(
        &journal,
        FileLog::open(&Directory::open(path("migration"))?)?,
    )?;
    // A crash leaves a partial entry only at the end.
    if (0..rest.len()).any(|start| entry(&rest[start..]).is_some()) {
        directory.report_loss()?;
    }
    fs::rename(path("migration/logs"), path("logs"))?;
    File::open(directory.path())?.sync_all()?;
    fs::remove_dir_all(path("migration"))?;
    fs::remove_file(path("journal"))?;
    open_log(directory)
}

/// Returns what follows the last intact entry.
fn replay(mut journal: &[u8], mut log: FileLog) -> Result<&[u8]> {
    let time_ms = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64;
    for count in 1_u64.. {
        let Some((entry, rest)) = entry(journal) else {
            break;
        };
        journal = rest;
        match (entry.append, entry.truncate) {
            (Some(record), _) => log.append(
                entry.shard,
                &[Record::new(record.epoch, time_ms, record.value)],
            )?,
            (_, Some(end)) => log.truncate(entry.shard, end)?,
            _ => log.reset(entry.shard, 0)?,
        }
        if count.is_multiple_of(ENTRIES_PER_SYNC) {
            log.sync()?;
        }
    }
    log.sync().map(|()| journal)
}

fn entry(mut bytes: &[u8]) -> Option<(Entry, &[u8])> {
    let length = bytes.try_get_u32().ok().filter(|length| *length > 0)?;
    let checksum = bytes.try_get_u32().ok()?;
    let (body, rest) = bytes
        .split_at_checked(length as usize)
        .filter(|(body, _)| crc32c::crc32c(body) == checksum)?;
    Some((Entry::decode(body).ok()?, rest))
}
