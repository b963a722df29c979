//! Writes records to a segment's file.

use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::BufMut;

use super::disk::sync_data;
use super::segment::{BUFFER_BYTES_MAX, RecordHeader, Segment, UNBUFFERED_BYTES_MIN, header};
use crate::storage::{bytes_of, numbered};
use crate::{Record, ShardId};

/// Records that a checkpoint or a sync appends to a segment, or with which a repair overwrites a part of it.
pub(super) struct Chunk {
    pub(super) shard: ShardId,
    /// The segment as it is before these records, so that its end is where they are written.
    pub(super) segment: Segment,
    pub(super) records: Vec<Record>,
    /// Whether the records are synced, and recovery would find them by the manifest or by a pointer.
    is_durable: AtomicBool,
}

impl Chunk {
    pub(super) fn new(shard: ShardId, segment: Segment, records: Vec<Record>) -> Chunk {
        Chunk {
            shard,
            segment,
            records,
            is_durable: AtomicBool::new(false),
        }
    }

    pub(super) fn is_durable(&self) -> bool {
        self.is_durable.load(Ordering::Acquire)
    }

    pub(super) fn set_durable(&self) {
        self.is_durable.store(true, Ordering::Release);
    }

    pub(super) fn path(&self, directory: &Path) -> PathBuf {
        self.segment.path(directory, self.shard)
    }

    pub(super) fn headers(&self) -> impl Iterator<Item = RecordHeader> {
        numbered(self.segment.end, &self.records)
            .map(|(offsets, record)| header(offsets.start, record))
    }

    /// Writes the records after the segment's earlier ones, and returns its file, which is not synced yet.
    pub(super) fn append(&self, directory: &Path) -> io::Result<File> {
        let file = self.open(directory, self.segment.bytes)?;
        self.write(&file, self.headers()).map(|()| file)
    }

    /// Opens the segment's file, which must still have its first `kept_bytes`. Behind a hole, no record could be found.
    pub(super) fn open(&self, directory: &Path, kept_bytes: u64) -> io::Result<File> {
        let path = self.path(directory);
        let file = crate::private::options()
            .create(kept_bytes == 0)
            .open(&path)?;
        if file.metadata()?.len() < kept_bytes {
            return Err(changed_by_others(&path));
        }
        Ok(file)
    }

    /// Makes the written records durable, and checks that their file has not been deleted or cut meanwhile.
    pub(super) fn sync(&self, file: &File, directory: &Path) -> io::Result<()> {
        let path = self.path(directory);
        sync_data(file, &path)?;
        let found = path.metadata()?;
        let end = self.segment.bytes + bytes_of(&self.records);
        if found.ino() != file.metadata()?.ino() || found.len() < end {
            return Err(changed_by_others(&path));
        }
        Ok(())
    }

    /// Writes the records with the result of [`Chunk::headers`].
    pub(super) fn write(
        &self,
        file: &File,
        headers: impl Iterator<Item = RecordHeader>,
    ) -> io::Result<()> {
        let mut position = self.segment.bytes;
        let mut write = |bytes: &[u8]| {
            file.write_all_at(bytes, position)?;
            position += bytes.len() as u64;
            io::Result::Ok(())
        };
        let mut buffer = Vec::new();
        for (header, record) in headers.zip(&self.records) {
            buffer.put_slice(&header);
            if record.value.len() < UNBUFFERED_BYTES_MIN {
                buffer.put_slice(&record.value);
                if buffer.len() < BUFFER_BYTES_MAX {
                    continue;
                }
                write(&buffer)?;
            } else {
                write(&buffer)?;
                write(&record.value)?;
            }
            buffer.clear();
        }
        write(&buffer)
    }
}

fn changed_by_others(path: &Path) -> io::Error {
    io::Error::other(format!("{} was cut short or replaced", path.display()))
}
