//! Segment files. Each record is `checksum: u32, length: u32, epoch: u64, time: u64, value`, in big-endian. The
//! checksum begins from the offset, so a record in the wrong place is corrupt too. The highest bit of the length
//! marks a batch.

use std::collections::{BTreeMap, HashSet};
use std::fs::File;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use crc32c::crc32c_append;
use parking_lot::Mutex;

use super::index;
use super::sectors::{is_corruption, is_denial, salvage};
use super::window::Window;
use crate::batch::Header;
use crate::storage::{HEADER_BYTES, corrupt};
use crate::{Record, ShardId};

/// The extension of the corrupt files that are kept after a loss.
pub(super) const CORRUPT_EXTENSION: &str = "damaged";

pub(super) const EXTENSION: &str = "log";
const CHECKSUM_BYTES: usize = size_of::<u32>();
const BATCH_BIT: u32 = 1 << 31;
/// The distance in bytes between two positions that a [`Reader`] remembers.
const STRIDE_BYTES: usize = index::STRIDE_BYTES as usize;
/// About this many bytes of small records are read or written at a time.
pub(super) const BUFFER_BYTES_MAX: usize = 256 << 10;
/// A value of this size is written from its own buffer.
pub(super) const UNBUFFERED_BYTES_MIN: usize = 32 << 10;
/// The scrubber leaves a segment that is younger than this in the page cache, for the consumers.
const HOT_MS: u64 = 3_600_000;
/// The most positions that a [`Reader`] remembers, which take about 6 MiB. Beyond that, it drops them all.
const POSITIONS_MAX: usize = 100_000;

/// The manifest's entry for a segment file. The file may be longer, but only the offsets and bytes given here are
/// valid.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Segment {
    /// The number in the file's name, which is unique among all shards.
    #[prost(uint64, tag = "1")]
    pub(super) number: u64,
    #[prost(uint64, tag = "2")]
    pub(super) start: u64,
    #[prost(uint64, tag = "3")]
    pub(super) end: u64,
    #[prost(uint64, tag = "4")]
    pub(super) bytes: u64,
    #[prost(uint64, tag = "5")]
    pub(super) first_ms: u64,
    /// The greatest time of the segment's records.
    #[prost(uint64, tag = "6")]
    pub(super) last_ms: u64,
    /// Whether the segment takes no more records.
    #[prost(bool, tag = "7")]
    pub(super) is_closed: bool,
    /// The checksum of the segment's first record, which distinguishes its file from another shard's. Version 0.5.0
    /// ignores and drops this field.
    #[prost(fixed32, optional, tag = "8")]
    pub(super) first_checksum: Option<u32>,
    /// The greatest [`Record::lookup_ms`] of the segment's records. `None` until the segment has a batch.
    #[prost(uint64, optional, tag = "9")]
    pub(super) batches_ms: Option<u64>,
}

impl Segment {
    pub(super) fn highest_ms(&self) -> u64 {
        self.batches_ms.unwrap_or(self.last_ms)
    }

    pub(super) fn note_times(&mut self, record: &Record) {
        if record.is_batch || self.batches_ms.is_some() {
            self.batches_ms = Some(self.highest_ms().max(record.lookup_ms()));
        }
        self.last_ms = self.last_ms.max(record.time_ms);
    }

    pub(super) fn file(&self, shard: ShardId) -> SegmentFile {
        SegmentFile {
            shard,
            number: self.number,
        }
    }

    pub(super) fn path(&self, directory: &Path, shard: ShardId) -> PathBuf {
        self.file(shard).path(directory)
    }

    /// Whether the file at `path` is missing, or too short for this segment.
    pub(super) fn is_cut_short(&self, path: &Path) -> bool {
        !path.metadata().is_ok_and(|file| file.len() >= self.bytes)
    }

    /// Whether a file begins with an intact record that is not this segment's.
    pub(super) fn is_foreign(&self, file: &File, path: &Path) -> bool {
        let mut found = [0; CHECKSUM_BYTES];
        self.first_checksum.is_some_and(|expected| {
            file.read_exact_at(&mut found, 0).is_ok() && found != expected.to_be_bytes()
        }) && find_corrupt_ranges(path, self.start..self.start + 1, 0)
            .is_ok_and(|(ranges, _)| ranges.is_empty())
    }
}

/// The name of a segment's file.
#[derive(Clone, Copy)]
pub(super) struct SegmentFile {
    pub(super) shard: ShardId,
    pub(super) number: u64,
}

impl SegmentFile {
    pub(super) fn path(self, directory: &Path) -> PathBuf {
        let ShardId { group, number } = self.shard;
        directory.join(format!("{group}-{number}-{}.{EXTENSION}", self.number))
    }

    /// The inverse of [`SegmentFile::path`].
    pub(super) fn at(path: &Path) -> Option<SegmentFile> {
        let mut parts = path.file_stem()?.to_str()?.split('-');
        let file = SegmentFile {
            shard: ShardId {
                group: parts.next()?.parse().ok()?,
                number: parts.next()?.parse().ok()?,
            },
            number: parts.next()?.parse().ok()?,
        };
        (file.path(path.parent()?) == path).then_some(file)
    }
}

/// The header that precedes the value of a record in a segment.
pub(super) type RecordHeader = [u8; HEADER_BYTES];

/// The header of the record at `offset`.
pub(super) fn header(offset: u64, record: &Record) -> RecordHeader {
    let mut header = [0; HEADER_BYTES];
    let mut fields = &mut header[CHECKSUM_BYTES..];
    fields.put_u32(record.value.len() as u32 | (u32::from(record.is_batch) * BATCH_BIT));
    fields.put_u64(record.epoch);
    fields.put_u64(record.time_ms);
    let checksum = crc32c_append(offset as u32, &header[CHECKSUM_BYTES..]);
    (&mut header[..]).put_u32(crc32c_append(checksum, &record.value));
    header
}

/// The [`Segment::first_checksum`] of a segment that begins with `record` at `offset`.
pub(super) fn first_checksum(offset: u64, record: &Record) -> u32 {
    (&header(offset, record)[..]).get_u32()
}

pub(super) fn list(directory: &Path) -> io::Result<Vec<PathBuf>> {
    list_where(directory, |path| {
        path.extension().is_some_and(|own| own == EXTENSION)
    })
}

/// The files of a directory that are wanted. The paths of the others are not kept, because they may be many.
pub(super) fn list_where(
    directory: &Path,
    is_wanted: impl Fn(&Path) -> bool,
) -> io::Result<Vec<PathBuf>> {
    let paths = directory.read_dir()?.map(|entry| Ok(entry?.path()));
    paths
        .filter(|path: &io::Result<PathBuf>| path.as_deref().map_or(true, &is_wanted))
        .collect()
}

/// The length field of the record with which `bytes` begin, including the bit that marks a batch.
fn length_field(bytes: &[u8]) -> Option<u32> {
    bytes.get(CHECKSUM_BYTES..)?.try_get_u32().ok()
}

/// Splits off the record with which `bytes` begin, unless they end within it.
pub(super) fn split_record(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    bytes.split_at_checked(HEADER_BYTES + (length_field(bytes)? & !BATCH_BIT) as usize)
}

/// Consecutive records of one segment that cannot be read.
#[derive(Clone)]
pub(super) struct CorruptRange {
    pub(super) offsets: Range<u64>,
    /// The position in the segment's file at which the first of the records belongs.
    pub(super) position: u64,
}

/// One step of a walk over a segment: what the walk takes to be one record, by the lengths and spans that it finds.
pub(super) struct Step {
    pub(super) offsets: Range<u64>,
    pub(super) positions: Range<u64>,
    /// The record, if it is intact.
    pub(super) record: Option<Record>,
}

impl Step {
    pub(super) fn is_intact(&self) -> bool {
        self.record.is_some()
    }
}

/// Walks over the `offsets` of a segment, whose first record is at `position`. A wrong length hides all later records
/// until it is repaired.
pub(super) fn walk(
    path: &Path,
    mut offsets: Range<u64>,
    position: u64,
) -> io::Result<impl Iterator<Item = Step>> {
    let bytes = Bytes::from(salvage(path, position)?.bytes);
    let mut passed = 0;
    Ok(std::iter::from_fn(move || {
        let offset = (!offsets.is_empty()).then_some(offsets.start)?;
        let rest = &bytes[passed..];
        let (record, _) = split_record(rest).unwrap_or_default();
        let is_intact = record
            .split_first_chunk()
            .is_some_and(|(checksum, covered)| {
                crc32c_append(offset as u32, covered) == u32::from_be_bytes(*checksum)
            });
        offsets.start = record.get(HEADER_BYTES..).map_or(offsets.end, |value| {
            let batch = Header::decode(value).filter(|_| length_field(rest) >= Some(BATCH_BIT));
            offsets
                .end
                .min(offset + batch.map_or(1, |batch| batch.span.into()))
        });
        let start = position + passed as u64;
        passed += record.len();
        Some(Step {
            offsets: offset..offsets.start,
            positions: start..start + record.len() as u64,
            record: is_intact.then(|| {
                let mut fields = &record[CHECKSUM_BYTES..];
                let is_batch = fields.get_u32() >= BATCH_BIT;
                let (epoch, time_ms) = (fields.get_u64(), fields.get_u64());
                Record::new(epoch, time_ms, bytes.slice_ref(fields)).batch(is_batch)
            }),
        })
    }))
}

/// Finds the corrupt ranges on a [`walk`]. Also returns the position at which the last intact record ends.
pub(super) fn find_corrupt_ranges(
    path: &Path,
    offsets: Range<u64>,
    position: u64,
) -> io::Result<(Vec<CorruptRange>, u64)> {
    let mut ranges: Vec<CorruptRange> = Vec::new();
    let mut intact_bytes = 0;
    for step in walk(path, offsets, position)? {
        match ranges.last_mut() {
            _ if step.is_intact() => intact_bytes = step.positions.end,
            Some(last) if last.offsets.end == step.offsets.start => {
                last.offsets.end = step.offsets.end;
            }
            _ => ranges.push(CorruptRange {
                offsets: step.offsets,
                position: step.positions.start,
            }),
        }
    }
    Ok((ranges, intact_bytes))
}

/// Reads segments. The reader remembers the positions of the records that it has seen, or has found in an [`index`].
#[derive(Clone, Default)]
pub(super) struct Reader(Arc<Mutex<Positions>>);

#[derive(Default)]
struct Positions {
    /// The positions by segment number and offset.
    marks: BTreeMap<(u64, u64), Mark>,
    /// The numbers of the segments whose index has been taken, or is of no use.
    indexed: HashSet<u64>,
}

impl Positions {
    fn make_room(&mut self) {
        if self.marks.len() + self.indexed.len() >= POSITIONS_MAX {
            *self = Positions::default();
        }
    }
}

/// The position of a record in its segment's file.
#[derive(Clone, Copy, Default)]
pub(super) struct Mark {
    pub(super) position: u64,
    /// The greatest [`Record::lookup_ms`] among the segment's earlier records.
    pub(super) highest_ms: u64,
}

/// Whether a read may come from the page cache.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Cache {
    Use,
    Bypass,
}

impl Reader {
    /// Remembers where the next record of a segment begins.
    pub(super) fn remember_end(&self, segment: &Segment) {
        let mark = Mark {
            position: segment.bytes,
            highest_ms: segment.highest_ms(),
        };
        self.remember(segment.number, segment.end, mark);
    }

    fn remember(&self, segment: u64, offset: u64, mark: Mark) {
        let mut positions = self.0.lock();
        positions.make_room();
        positions.marks.insert((segment, offset), mark);
    }

    /// Takes the positions from the index of a segment, unless that has been tried. `file` is the segment's own.
    fn load_index(&self, file: &File, path: &Path, segment: &Segment) {
        if segment.bytes <= index::STRIDE_BYTES || self.0.lock().indexed.contains(&segment.number) {
            return;
        }
        let mut marks = index::read(path, segment).unwrap_or_default();
        if let Some((offset, mut last)) = marks.last().copied()
            && last
                .pass(&mut Window::new(file, 0), segment, offset, |_| true)
                .is_err()
        {
            marks.clear();
        }
        let mut positions = self.0.lock();
        positions.make_room();
        if positions.indexed.insert(segment.number) {
            for (offset, mark) in marks {
                positions.marks.insert((segment.number, offset), mark);
            }
        }
    }

    /// The last known offset before which all records of a segment are older than `time_ms`.
    pub(super) fn seek(&self, segment: &Segment, time_ms: u64) -> u64 {
        let positions = self.0.lock();
        let mut own = positions
            .marks
            .range((segment.number, 0)..=(segment.number, segment.end));
        own.rfind(|(_, mark)| mark.highest_ms < time_ms)
            .map_or(segment.start, |((_, offset), _)| *offset)
    }

    /// Drops the remembered positions in a segment, because those that were derived from a corrupt length are wrong.
    /// The segment's index is not taken again, since it may be what has led a read astray.
    pub(super) fn forget(&self, segment: u64) {
        let mut positions = self.0.lock();
        positions.marks.retain(|(number, _), _| *number != segment);
        positions.indexed.insert(segment);
    }

    /// Reads about `bytes` of records from the offset `start` on. An error is returned only if no record could be read,
    /// and lost data is reported as [`ErrorKind::InvalidData`].
    pub(super) fn read(
        &self,
        path: &Path,
        segment: &Segment,
        start: u64,
        bytes: u64,
        cache: Cache,
    ) -> io::Result<Vec<Record>> {
        let mut records = Vec::new();
        match self.scan(path, segment, start, bytes, cache, &mut records) {
            Err(error) if records.is_empty() => {
                let is_lost =
                    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::UnexpectedEof)
                        || is_corruption(&error)
                        || is_denial(&error);
                Err(io::Error::new(
                    if is_lost {
                        ErrorKind::InvalidData
                    } else {
                        error.kind()
                    },
                    format!("{}: {error}", path.display()),
                ))
            }
            _ => Ok(records),
        }
    }

    fn scan(
        &self,
        path: &Path,
        segment: &Segment,
        start: u64,
        mut bytes: u64,
        cache: Cache,
        records: &mut Vec<Record>,
    ) -> io::Result<()> {
        let file = File::open(path)?;
        let is_cold = segment.last_ms.abs_diff(crate::clock::unix_ms()) > HOT_MS;
        if cache == Cache::Bypass && start == segment.start && is_cold {
            #[cfg(target_os = "linux")]
            let _ = rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed);
        }
        if segment.is_foreign(&file, path) {
            return Err(corrupt("it has the records of another segment"));
        }
        self.load_index(&file, path, segment);
        let (mut offset, mut mark) = self
            .0
            .lock()
            .marks
            .range((segment.number, 0)..=(segment.number, start))
            .next_back()
            .map_or((segment.start, Mark::default()), |((_, offset), mark)| {
                (*offset, *mark)
            });
        let mut remembered = mark.position;
        let ahead_bytes = STRIDE_BYTES + bytes.min(BUFFER_BYTES_MAX as u64) as usize;
        let mut window = Window::new(&file, ahead_bytes);
        while offset < segment.end {
            if !records.is_empty() && mark.is_before_excess(&mut window, bytes)? {
                break;
            }
            let is_wanted = |span| offset + span > start;
            let (span, found) = mark.pass(&mut window, segment, offset, is_wanted)?;
            offset += span;
            if let Some(record) = found {
                bytes = bytes.saturating_sub(record.bytes());
                records.push(record);
            }
            if mark.position >= remembered + STRIDE_BYTES as u64 {
                remembered = mark.position;
                self.remember(segment.number, offset, mark);
            }
            if bytes == 0 && !records.is_empty() {
                break;
            }
        }
        Ok(())
    }
}

impl Mark {
    /// Whether the next record is large, and has more than the `bytes` that a read still wants. A caller with a hard
    /// limit would drop that record, and read and check it again.
    fn is_before_excess(&self, window: &mut Window<'_>, bytes: u64) -> io::Result<bool> {
        let length =
            length_field(window.peek(self.position, HEADER_BYTES)?).unwrap_or(0) & !BATCH_BIT;
        Ok(u64::from(length) > bytes.max(UNBUFFERED_BYTES_MIN as u64))
    }

    /// Advances the mark past the record at `offset`. Returns the record's span, and the record itself if that span
    /// `is_wanted`.
    fn pass(
        &mut self,
        window: &mut Window<'_>,
        segment: &Segment,
        offset: u64,
        is_wanted: impl Fn(u64) -> bool,
    ) -> io::Result<(u64, Option<Record>)> {
        let mut stored = [0; HEADER_BYTES];
        stored.copy_from_slice(window.peek(self.position, HEADER_BYTES)?);
        let mut fields = &stored[CHECKSUM_BYTES..];
        let (length, epoch, time_ms) = (fields.get_u32(), fields.get_u64(), fields.get_u64());
        let is_batch = length >= BATCH_BIT;
        let length = (length & !BATCH_BIT) as usize;
        let value_position = self.position + HEADER_BYTES as u64;
        self.position = value_position + length as u64;
        let known = usize::from(is_batch) * Header::BYTES;
        if self.position > segment.bytes || length < known {
            return Err(corrupt(format!("record {offset} has a wrong length")));
        }
        let batch = Header::decode(window.peek(value_position, known)?);
        let span = batch.map_or(1, |batch| batch.span.into());
        self.highest_ms = self
            .highest_ms
            .max(batch.map_or(time_ms, Header::lookup_ms));
        if !is_wanted(span) {
            return Ok((span, None));
        }
        let value = window.take(value_position, length)?;
        let record = Record::new(epoch, time_ms, value).batch(is_batch);
        if header(offset, &record) != stored {
            return Err(corrupt(format!("record {offset} has a wrong checksum")));
        }
        Ok((span, Some(record)))
    }
}
