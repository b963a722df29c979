//! The manifest's file: its formats, and the two copies that it holds.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use crc32c::{crc32c, crc32c_append};
use prost::Message;

use super::disk::sync_path;
use super::sectors::salvage;
use super::segment;
use super::shard::StoredShard;
use crate::storage::corrupt;

pub(super) const FILE: &str = "manifest";
/// The format of the first release. It and format 2 are only read.
const OLDEST_FORMAT: u32 = 1;
/// The format of a whole manifest. Its log may have batches, also such that were written once.
pub(super) const WHOLE_FORMAT: u32 = 3;
/// The format of a manifest that is [split](super::split), and of its base.
pub(super) const SPLIT_FORMAT: u32 = 4;
/// The format for a log with a compacted shard.
pub(super) const COMPACTED_FORMAT: u32 = 5;
/// How many copies of the manifest its file has, each followed by a checksum. Every shard depends on the manifest.
pub(super) const COPIES: usize = 2;
/// Each copy of the manifest is padded to a multiple of this size. A disk loses whole blocks, so the copies share none.
const BLOCK_BYTES: usize = 4_096;
/// The least padding of the manifest. From this size on, and for more than a block, the padding's length is encoded in
/// two bytes, so that adding padding changes the size by exactly that much.
const PADDING_BYTES_MIN: usize = 128;

/// The state of the log when a generation of the write-ahead log began.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Manifest {
    #[prost(uint32, tag = "1")]
    pub(super) format: u32,
    /// A random number in the mark of each batch of the write-ahead log, so that no record's value can pass for a
    /// batch.
    #[prost(uint64, tag = "2")]
    pub(super) salt: u64,
    #[prost(uint64, tag = "3")]
    pub(super) generation: u64,
    /// The highest segment number that has been assigned.
    #[prost(uint64, tag = "4")]
    pub(super) last_segment: u64,
    #[prost(message, repeated, tag = "5")]
    pub(super) shards: Vec<StoredShard>,
    #[prost(bytes = "vec", tag = "6")]
    pub(super) padding: Vec<u8>,
    /// Whether the log writes large batches once.
    #[prost(bool, tag = "7")]
    pub(super) writes_once: bool,
    /// Whether the log splits its manifest once that is large.
    #[prost(bool, tag = "8")]
    pub(super) may_split: bool,
    /// The file with the older segments, if the manifest is split.
    #[prost(message, optional, tag = "9")]
    pub(super) base: Option<BaseName>,
    /// On disk, the format that a split manifest would have as a whole. In memory, `format` has that.
    #[prost(uint32, tag = "10")]
    pub(super) whole_format: u32,
}

/// The error for a manifest, or a base, without which the log cannot be opened.
pub(super) fn unusable(path: &Path) -> io::Error {
    corrupt(format!(
        "{} is missing or corrupt; move its directory away to copy the replicas from other brokers",
        path.display()
    ))
}

/// The bodies of the intact copies in a file. The first copy is found even if the file has a wrong length.
fn intact_copies(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    let halves = bytes.chunks((bytes.len() / COPIES).max(1));
    let halves = halves.filter_map(|copy| {
        let (body, checksum) = copy.split_last_chunk()?;
        (crc32c(body).to_be_bytes() == *checksum).then_some(body)
    });
    let (mut checked, mut sum) = (0, 0);
    let ends = (BLOCK_BYTES..=bytes.len()).step_by(BLOCK_BYTES);
    halves.chain(ends.filter_map(move |end| {
        let (body, checksum) = bytes[..end].split_last_chunk()?;
        sum = crc32c_append(sum, &body[checked..]);
        checked = body.len();
        (sum.to_be_bytes() == *checksum).then_some(body)
    }))
}

impl Manifest {
    pub(super) fn create() -> io::Result<Manifest> {
        Ok(Manifest {
            salt: getrandom::u64().map_err(|error| io::Error::other(error.to_string()))?,
            ..Manifest::default()
        })
    }

    /// Reads the manifest in `directory`, with the segments of its base. Returns `None` for a new log.
    pub(super) fn read(directory: &Path) -> io::Result<Option<Manifest>> {
        let path = directory.join(FILE);
        if !path.try_exists()? && (!directory.exists() || segment::list(directory)?.is_empty()) {
            return Ok(None);
        }
        let mut manifest = Manifest::read_file(&path)?;
        manifest.join_base(directory)?;
        Ok(Some(manifest))
    }

    /// Reads the first intact copy in a file.
    pub(super) fn read_file(path: &Path) -> io::Result<Manifest> {
        let bytes = salvage(path, 0)?.bytes;
        let intact = intact_copies(&bytes).find_map(|body| Manifest::decode(body).ok());
        match intact.ok_or_else(|| unusable(path))? {
            manifest if (OLDEST_FORMAT..=COMPACTED_FORMAT).contains(&manifest.format) => {
                Ok(manifest)
            }
            Manifest { format, .. } => Err(io::Error::other(format!(
                "{} has format {format}, but this version reads only up to {COMPACTED_FORMAT}",
                path.display()
            ))),
        }
    }

    /// Replaces the file `name` atomically, after making the directory's other entries durable. The replacement is
    /// durable only after another sync of the directory.
    pub(super) fn replace(mut self, directory: &Path, name: &str) -> io::Result<()> {
        self.padding = vec![0; PADDING_BYTES_MIN];
        let copy_bytes = self.encoded_len() + size_of::<u32>();
        let missing_bytes = copy_bytes.next_multiple_of(BLOCK_BYTES) - copy_bytes;
        self.padding.resize(PADDING_BYTES_MIN + missing_bytes, 0);
        let mut copy = self.encode_to_vec();
        copy.extend(crc32c(&copy).to_be_bytes());
        let temporary = directory.join(FILE).with_extension("new");
        crate::private::write(&temporary, &copy.repeat(COPIES))?;
        sync_path(&temporary)?;
        sync_path(directory)?;
        fs::rename(temporary, directory.join(name))
    }
}

/// The bases take these names in turn, so that a crash leaves the one that the manifest names.
pub(super) const FILES: [&str; 2] = ["manifest-0", "manifest-1"];

/// How a manifest names its base.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct BaseName {
    /// Which of the [`FILES`] it is.
    #[prost(bool, tag = "1")]
    pub(super) is_second: bool,
    /// The generation of the manifest with which it was written.
    #[prost(uint64, tag = "2")]
    pub(super) generation: u64,
}

impl BaseName {
    pub(super) fn file(self) -> &'static str {
        FILES[usize::from(self.is_second)]
    }

    pub(super) fn path(self, directory: &Path) -> PathBuf {
        directory.join(self.file())
    }
}
