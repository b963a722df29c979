//! The index beside a segment's file, with which a read finds its record after a restart. An index is only a hint: it
//! is never synced, a failure to write it is ignored, and a segment can be read without it.
//!
//! Entry `N` is `offset: u64, position: u64, highest time: u64, checksum: u32`, in big-endian. It names the record that
//! has the byte at `N + 1` strides, so a small segment has no index. No entry can lead to a wrong record:
//!
//! * Entries are written only for durable records, whose place no other record takes.
//! * The checksum also covers which segment the entry is for.
//! * The [reader](super::segment::Reader) takes an index only if the segment has the record of its last entry.
//! * Each record that a read returns has a checksum that covers its offset.

use std::collections::HashSet;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use bytes::{Buf, BufMut};
use crc32c::{crc32c, crc32c_append};

use super::chunk::Chunk;
use super::segment::{self, Mark, Segment};
use crate::storage::numbered;

const EXTENSION: &str = "index";
/// The bytes of a segment for each entry. A first read passes over at most about this much.
pub(super) const STRIDE_BYTES: u64 = 64 << 10;
const FIELDS_BYTES: usize = 3 * size_of::<u64>();
const ENTRY_BYTES: usize = FIELDS_BYTES + size_of::<u32>();

/// The index of the segment's file at `segment_path`.
pub(super) fn path(segment_path: &Path) -> PathBuf {
    segment_path.with_extension(EXTENSION)
}

fn checksum(segment: &Segment, fields: &[u8]) -> u32 {
    let first_checksum = segment.first_checksum.map_or(u64::MAX, u64::from);
    let identity = [segment.number, segment.start, first_checksum].map(u64::to_be_bytes);
    crc32c_append(crc32c(identity.as_flattened()), fields)
}

/// Adds the entries for a chunk whose records are durable.
pub(super) fn extend(directory: &Path, chunk: &Chunk) {
    let segment = &chunk.segment;
    let (mut position, mut highest_ms) = (segment.bytes, segment.highest_ms());
    let first = position.div_ceil(STRIDE_BYTES).max(1);
    let mut indexed = first * STRIDE_BYTES;
    let mut entries: Vec<u8> = Vec::new();
    for (offsets, record) in numbered(segment.end, &chunk.records) {
        let end = position + record.bytes();
        while indexed < end {
            let fields = [offsets.start, position, highest_ms].map(u64::to_be_bytes);
            entries.put_slice(fields.as_flattened());
            entries.put_u32(checksum(segment, fields.as_flattened()));
            indexed += STRIDE_BYTES;
        }
        (position, highest_ms) = (end, highest_ms.max(record.lookup_ms()));
    }
    if !entries.is_empty()
        && let Ok(file) = crate::private::options().open(path(&chunk.path(directory)))
    {
        let _ = file.write_all_at(&entries, (first - 1) * ENTRY_BYTES as u64);
    }
}

/// The intact entries for the records of `segment`, whose file is at `segment_path`, each with its offset.
pub(super) fn read(segment_path: &Path, segment: &Segment) -> io::Result<Vec<(u64, Mark)>> {
    let length = (segment.bytes / STRIDE_BYTES) * ENTRY_BYTES as u64;
    let mut bytes = Vec::with_capacity(length as usize);
    let file = File::open(path(segment_path))?;
    file.take(length).read_to_end(&mut bytes)?;
    let (entries, _) = bytes.as_chunks::<ENTRY_BYTES>();
    let mut marks = Vec::new();
    for entry in entries {
        let mut rest = &entry[..];
        let (offset, position, highest_ms) = (rest.get_u64(), rest.get_u64(), rest.get_u64());
        let is_intact = rest.get_u32() == checksum(segment, &entry[..FIELDS_BYTES]);
        if is_intact && (segment.start..segment.end).contains(&offset) {
            let mark = Mark {
                position,
                highest_ms,
            };
            marks.push((offset, mark));
        }
    }
    Ok(marks)
}

/// The indexes in `directory` that belong to none of its `segments`. Version 0.8.0 deletes a segment without its index.
pub(super) fn orphans(directory: &Path, segments: &HashSet<PathBuf>) -> io::Result<Vec<PathBuf>> {
    segment::list_where(directory, |path| {
        path.extension().is_some_and(|own| own == EXTENSION)
            && !segments.contains(&path.with_extension(segment::EXTENSION))
    })
}
