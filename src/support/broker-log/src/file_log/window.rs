//! Reads the parts of a segment with few system calls and few copies.

use std::fs::File;
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};

/// A part of this size is read straight into its own buffer.
const LARGE_BYTES: usize = 32 << 10;
/// This much is read at first, and behind a large part, since the next part is probably large too.
const PROBE_BYTES: usize = 4 << 10;

/// A file, and the bytes that were read ahead.
pub(super) struct Window<'a> {
    file: &'a File,
    /// How much is read at a time among small parts.
    ahead_bytes: usize,
    /// The position of `bytes` in the file.
    start: u64,
    bytes: Vec<u8>,
}

fn too_short() -> io::Error {
    io::Error::new(ErrorKind::UnexpectedEof, "the file is too short")
}

impl Window<'_> {
    pub(super) fn new(file: &File, ahead_bytes: usize) -> Window<'_> {
        Window {
            file,
            ahead_bytes,
            start: 0,
            bytes: Vec::new(),
        }
    }

    fn get(&self, position: u64, length: usize) -> Option<&[u8]> {
        let skipped = position.checked_sub(self.start)? as usize;
        self.bytes.get(skipped..skipped + length)
    }

    /// The `length` bytes at `position`, from the window. A bad block further ahead does not fail the call.
    pub(super) fn peek(&mut self, position: u64, length: usize) -> io::Result<&[u8]> {
        if self.get(position, length).is_none() {
            let end = self.start + self.bytes.len() as u64;
            let is_near = !self.bytes.is_empty() && position < end + PROBE_BYTES as u64;
            let mut bytes = vec![
                0;
                length.max(if is_near {
                    self.ahead_bytes
                } else {
                    PROBE_BYTES
                })
            ];
            self.file.seek(SeekFrom::Start(position))?;
            let mut filled = 0;
            while filled < length {
                match self.file.read(&mut bytes[filled..]) {
                    Ok(0) => return Err(too_short()),
                    Ok(count) => filled += count,
                    Err(error) if error.kind() == ErrorKind::Interrupted => {}
                    Err(error) => return Err(error),
                }
            }
            bytes.truncate(filled);
            (self.start, self.bytes) = (position, bytes);
        }
        self.get(position, length).ok_or_else(too_short)
    }

    /// The `length` bytes at `position`, in a buffer of their own.
    pub(super) fn take(&mut self, position: u64, length: usize) -> io::Result<Vec<u8>> {
        if length < LARGE_BYTES || self.get(position, length).is_some() {
            return self.peek(position, length).map(<[u8]>::to_vec);
        }
        // Unlike `read_exact`, `read_to_end` needs no zeroed memory.
        let mut bytes = Vec::with_capacity(length);
        self.file.seek(SeekFrom::Start(position))?;
        self.file.take(length as u64).read_to_end(&mut bytes)?;
        (bytes.len() == length)
            .then_some(bytes)
            .ok_or_else(too_short)
    }
}
