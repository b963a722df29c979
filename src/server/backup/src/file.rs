//! The backup file format. Numbers are little-endian.
//!
//! ```text
//! "placement-center" | data format: u32 | cluster id: u64 | revision: u64 | live keys: u64
//! (length: u32 | chunk)*    the chunks of a snapshot, as members send them to each other, each with a checksum
//! zeros, up to a multiple of 512 bytes
//! sha256 over everything before: 32 bytes
//! ```
//!
//! The padding and hash are for etcd's tools, which use the file length to recognize a complete snapshot.
//!
//! Every later data format must keep the header, the padding and the hash: [`check`](super::check()) relies on them.

use bytes::{BufMut, Bytes, BytesMut};
use sha2::{Digest, Sha256};
use state_machine::kv;
use std::io::{self, Read};
use storage::{Applied, CHUNK_BYTES_MAX, FORMAT_MAX, FORMAT_MIN, Snapshot, SnapshotSequence};

const MAGIC: &[u8; 16] = b"placement-center";
pub(super) const HEADER_BYTES: usize = MAGIC.len() + 4 + 3 * 8;
const LENGTH_BYTES: usize = 4;
pub(super) const BLOCK_BYTES: u64 = 512;
/// Length of the hash at the end.
pub const DIGEST_BYTES: usize = 32;

/// Offset of the magic number in an etcd database file.
const ETCD_MAGIC_AT: usize = 16;
const ETCD_MAGIC: [u8; 4] = 0xED0C_DAED_u32.to_le_bytes();

/// A backup's header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    /// The data format that a binary must support to restore it.
    pub format: u8,
    /// The source cluster.
    pub cluster_id: u64,
    /// The revision of the backup.
    pub revision: i64,
    /// Live keys at that revision.
    pub keys: u64,
}

impl Header {
    /// The header of a backup of `snapshot`.
    ///
    /// # Errors
    /// When the snapshot cannot be read.
    pub fn of(cluster_id: u64, snapshot: &Snapshot) -> Result<Header, storage::Error> {
        let store = kv::Store::open(snapshot)?.published();
        Ok(Header {
            format: snapshot.format(),
            cluster_id,
            revision: store.revision(),
            keys: store.keys(),
        })
    }

    fn encode(self) -> Bytes {
        let mut out = BytesMut::with_capacity(HEADER_BYTES);
        out.put_slice(MAGIC);
        out.put_u32_le(self.format.into());
        out.put_u64_le(self.cluster_id);
        out.put_u64_le(self.revision.unsigned_abs());
        out.put_u64_le(self.keys);
        out.freeze()
    }

    fn decode(bytes: &[u8; HEADER_BYTES]) -> Result<Header, FileError> {
        let any = AnyHeader::decode(bytes)?;
        let format = (FORMAT_MIN..=FORMAT_MAX).find(|format| u32::from(*format) == any.format);
        Ok(Header {
            format: format.ok_or(FileError::Version(any.format))?,
            cluster_id: any.cluster_id,
            revision: any.revision,
            keys: any.keys,
        })
    }
}

/// A [`Header`] whose data format this binary may not know.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AnyHeader {
    /// The data format that a binary must support to restore the backup.
    pub format: u32,
    /// The source cluster.
    pub cluster_id: u64,
    /// The revision of the backup.
    pub revision: i64,
    /// Live keys at that revision.
    pub keys: u64,
}

impl AnyHeader {
    /// Whether only a newer binary can read the chunks.
    pub fn is_newer(&self) -> bool {
        self.format > FORMAT_MAX.into()
    }

    pub(super) fn decode(bytes: &[u8; HEADER_BYTES]) -> Result<AnyHeader, FileError> {
        if bytes[..MAGIC.len()] != *MAGIC {
            let is_etcds = bytes[ETCD_MAGIC_AT..].starts_with(&ETCD_MAGIC);
            return Err(if is_etcds {
                FileError::Etcd
            } else {
                FileError::Other
            });
        }
        let number = |index: usize| {
            let start = MAGIC.len() + 4 + 8 * index;
            let number = bytes[start..start + 8].try_into();
            u64::from_le_bytes(number.expect("the slice has eight bytes"))
        };
        let version = bytes[MAGIC.len()..MAGIC.len() + 4].try_into();
        Ok(AnyHeader {
            format: u32::from_le_bytes(version.expect("the slice has four bytes")),
            cluster_id: number(0),
            revision: i64::try_from(number(1)).map_err(|_| FileError::Corrupt("the revision"))?,
            keys: number(2),
        })
    }
}

/// The bytes of a backup up to its hash, in pieces. Iterating blocks on the disk and holds one chunk in memory.
pub fn pieces(
    header: Header,
    snapshot: &Snapshot,
) -> impl Iterator<Item = Result<Bytes, storage::Error>> {
    let mut chunks = snapshot.chunks();
    let mut length = 0;
    let mut is_over = false;
    std::iter::from_fn(move || {
        let piece = if length == 0 {
            Ok(header.encode())
        } else if is_over {
            return None;
        } else {
            match chunks.next() {
                Some(chunk) => chunk.map(|chunk| framed(&chunk)),
                None => {
                    is_over = true;
                    Ok(vec![0; padding(length)].into())
                }
            }
        };
        length += piece.as_ref().map_or(0, |piece| piece.len() as u64);
        Some(piece)
    })
}

fn framed(chunk: &[u8]) -> Bytes {
    let mut out = BytesMut::with_capacity(LENGTH_BYTES + chunk.len());
    out.put_u32_le(u32::try_from(chunk.len()).expect("a chunk is far below 4 GiB"));
    out.put_slice(chunk);
    out.freeze()
}

fn padding(length: u64) -> usize {
    ((BLOCK_BYTES - length % BLOCK_BYTES) % BLOCK_BYTES) as usize
}

/// Why a file is not a usable backup.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    /// An etcd snapshot.
    #[error(
        "this is an etcd snapshot, not a placement-center backup: start etcd on it (etcdctl snapshot restore) and \
         copy its keys with `placement-ctl import etcd`"
    )]
    Etcd,
    /// An unknown format.
    #[error("not a placement-center backup")]
    Other,
    /// Written by a newer version.
    #[error("the backup has format {0}, this binary reads formats {FORMAT_MIN} to {FORMAT_MAX}")]
    Version(u32),
    /// The file is truncated.
    #[error("the backup is incomplete: it ends within {0}")]
    Truncated(&'static str),
    /// The file is corrupt.
    #[error("the backup is corrupt: {0}")]
    Corrupt(&'static str),
    /// The chunks are corrupt or inconsistent.
    #[error("the backup is corrupt")]
    Contents(#[source] storage::Error),
    /// An I/O error.
    #[error("read the backup")]
    Read(#[source] io::Error),
}

/// Reads and verifies a backup sequentially, holding one chunk in memory.
pub struct Reader<R> {
    input: R,
    header: Header,
    hash: Sha256,
    length: u64,
    sequence: SnapshotSequence,
    is_over: bool,
}

/// A fully verified backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Verified {
    pub header: Header,
    /// The log position of its state.
    pub applied: Applied,
    /// SHA-256 of the contents.
    pub digest: [u8; DIGEST_BYTES],
    /// File size in bytes.
    pub length: u64,
}

impl<R: Read> Reader<R> {
    /// Reads the header.
    ///
    /// # Errors
    /// If the input is not a backup, or has an unsupported version.
    pub fn open(input: R) -> Result<Reader<R>, FileError> {
        let mut reader = Reader {
            input,
            header: Header {
                format: FORMAT_MIN,
                cluster_id: 0,
                revision: 0,
                keys: 0,
            },
            hash: Sha256::new(),
            length: 0,
            sequence: SnapshotSequence::default(),
            is_over: false,
        };
        let mut header = [0; HEADER_BYTES];
        reader.fill(&mut header, "its header")?;
        reader.header = Header::decode(&header)?;
        Ok(reader)
    }

    /// Bytes read so far.
    pub fn length(&self) -> u64 {
        self.length
    }

    /// The next verified chunk, or `None` after the last. Only [`Reader::finish`] proves the file complete.
    ///
    /// # Errors
    /// If the file is truncated, corrupt or unreadable. The reader is then unusable.
    pub fn next_chunk(&mut self) -> Result<Option<Bytes>, FileError> {
        if self.is_over {
            return Ok(None);
        }
        let mut length = [0; LENGTH_BYTES];
        self.fill(&mut length, "a chunk")?;
        let length = u32::from_le_bytes(length) as usize;
        if length > CHUNK_BYTES_MAX {
            return Err(FileError::Corrupt("a chunk is too long"));
        }
        let mut chunk = vec![0; length];
        self.fill(&mut chunk, "a chunk")?;
        self.sequence.check(&chunk).map_err(FileError::Contents)?;
        self.is_over = storage::is_last_chunk(&chunk);
        Ok(Some(chunk.into()))
    }

    /// Reads and verifies the rest of the file.
    ///
    /// # Errors
    /// As [`Reader::next_chunk`].
    pub fn finish(mut self) -> Result<Verified, FileError> {
        while self.next_chunk()?.is_some() {}
        let mut zeros = vec![0; padding(self.length)];
        self.fill(&mut zeros, "its end")?;
        if zeros.iter().any(|byte| *byte != 0) {
            return Err(FileError::Corrupt("nonzero padding after the last chunk"));
        }
        let digest: [u8; DIGEST_BYTES] = self.hash.finalize_reset().into();
        let mut stored = [0; DIGEST_BYTES];
        self.fill(&mut stored, "its hash")?;
        if stored != digest {
            return Err(FileError::Corrupt("hash mismatch"));
        }
        match self.input.read(&mut [0]) {
            Ok(0) => {}
            Ok(_) => return Err(FileError::Corrupt("trailing data after the hash")),
            Err(error) => return Err(FileError::Read(error)),
        }
        Ok(Verified {
            header: self.header,
            applied: self.sequence.finish().map_err(FileError::Contents)?,
            digest,
            length: self.length,
        })
    }

    fn fill(&mut self, bytes: &mut [u8], what: &'static str) -> Result<(), FileError> {
        read_part(&mut self.input, bytes, what)?;
        self.hash.update(&*bytes);
        self.length += bytes.len() as u64;
        Ok(())
    }
}

/// Fills `bytes` with the part of a backup that `what` names.
pub(super) fn read_part(
    input: &mut impl Read,
    bytes: &mut [u8],
    what: &'static str,
) -> Result<(), FileError> {
    input.read_exact(bytes).map_err(|error| {
        if error.kind() == io::ErrorKind::UnexpectedEof {
            FileError::Truncated(what)
        } else {
            FileError::Read(error)
        }
    })
}

/// Fuzz target: reads the input as a raw file, or as a header and chunks to which valid checksums and a trailer are
/// added.
pub fn fuzz_file(bytes: &[u8], split: fn(&[u8]) -> Vec<&[u8]>) {
    let Some((is_raw, rest)) = bytes.split_first() else {
        return;
    };
    let mut file = rest.to_vec();
    if *is_raw != 0 {
        let mut pieces = split(rest).into_iter();
        let head = pieces.next().unwrap_or_default();
        file = [MAGIC, &u32::from(FORMAT_MIN).to_le_bytes()[..], head].concat();
        file.resize(HEADER_BYTES, 0);
        for piece in pieces {
            let sealed = [&crc32c::crc32c(piece).to_le_bytes()[..], piece].concat();
            file.extend_from_slice(&framed(&sealed));
        }
        file.resize(file.len() + padding(file.len() as u64), 0);
        let digest: [u8; DIGEST_BYTES] = Sha256::digest(&file).into();
        file.extend_from_slice(&digest);
    }
    if let Ok(reader) = Reader::open(&file[..])
        && let Ok(verified) = reader.finish()
    {
        assert_eq!(verified.length, file.len() as u64);
    }
}
