//! Checks a backup of any data format, so that a backup job goes on working after the cluster has been upgraded.

use super::file::{
    AnyHeader, BLOCK_BYTES, DIGEST_BYTES, FileError, HEADER_BYTES, Reader, read_part,
};
use sha2::{Digest, Sha256};
use std::io::Read;

const READ_BYTES: usize = 1 << 20;

/// A backup that has passed [`check`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Intact {
    pub header: AnyHeader,
    /// SHA-256 of the contents.
    pub digest: [u8; DIGEST_BYTES],
    /// File size in bytes.
    pub length: u64,
}

/// Reads a backup of `length` bytes, and passes the bytes read so far to `progress`. It verifies the hash, and the
/// chunks too unless the format is [newer](AnyHeader::is_newer).
///
/// # Errors
/// If the input is not a backup, or is truncated, corrupt or unreadable.
pub fn check(
    mut input: impl Read,
    length: u64,
    mut progress: impl FnMut(u64),
) -> Result<Intact, FileError> {
    let mut head = [0; HEADER_BYTES];
    read_part(&mut input, &mut head, "its header")?;
    let header = AnyHeader::decode(&head)?;
    let whole = head.as_slice().chain(input);
    if header.is_newer() {
        return Ok(Intact {
            header,
            digest: check_hash(whole, length, progress)?,
            length,
        });
    }
    let mut reader = Reader::open(whole)?;
    while reader.next_chunk()?.is_some() {
        progress(reader.length());
    }
    let verified = reader.finish()?;
    Ok(Intact {
        header,
        digest: verified.digest,
        length: verified.length,
    })
}

fn check_hash(
    mut input: impl Read,
    length: u64,
    mut progress: impl FnMut(u64),
) -> Result<[u8; DIGEST_BYTES], FileError> {
    if length % BLOCK_BYTES != DIGEST_BYTES as u64 {
        return Err(FileError::Truncated("a block"));
    }
    let hashed = length - DIGEST_BYTES as u64;
    let mut hash = Sha256::new();
    let mut buffer = vec![0; READ_BYTES];
    for start in (0..hashed).step_by(READ_BYTES) {
        let part = &mut buffer[..(hashed - start).min(READ_BYTES as u64) as usize];
        read_part(&mut input, part, "a block")?;
        hash.update(&*part);
        progress(start + part.len() as u64);
    }
    let mut stored = [0; DIGEST_BYTES];
    read_part(&mut input, &mut stored, "its hash")?;
    if stored != <[u8; DIGEST_BYTES]>::from(hash.finalize()) {
        return Err(FileError::Corrupt("hash mismatch"));
    }
    Ok(stored)
}
