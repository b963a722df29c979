//! The framing of HTTP/2 header blocks (RFC 9113, sections 4.1, 6.2 and 6.10): as much as rewriting one needs.

use crate::server::grpc::connection::FRAME_BYTES_MAX;
use bytes::{Buf, BufMut, BytesMut};
use loona_hpack::encoder::encode_integer;

pub(super) const FRAME_HEADER_BYTES: usize = 9;
const PAYLOAD_BYTES_MAX: usize = FRAME_BYTES_MAX as usize;
const PRIORITY_BYTES: usize = 5;
/// Frames of one block. Clients split only what exceeds 16 KiB.
const BLOCK_FRAMES_MAX: usize = 16;

const HEADERS: u8 = 0x1;
const CONTINUATION: u8 = 0x9;

const END_STREAM: u8 = 0x1;
const END_HEADERS: u8 = 0x4;
const PADDED: u8 = 0x8;
const PRIORITY: u8 = 0x20;

/// Why a header block cannot be rewritten.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Malformed {
    #[error("an HTTP/2 frame or header block is too large")]
    TooLarge,
    #[error("the frames of an HTTP/2 header block are malformed")]
    Framing,
    #[error("an HTTP/2 header block is not valid HPACK")]
    Hpack,
}

/// A complete frame.
pub(super) struct Frame<'a> {
    kind: u8,
    flags: u8,
    stream: u32,
    pub(super) payload: &'a [u8],
}

impl Frame<'_> {
    /// The frame at the start of `input`; `None` if it is incomplete.
    pub(super) fn parse(mut input: &[u8]) -> Result<Option<Frame<'_>>, Malformed> {
        if input.len() < FRAME_HEADER_BYTES {
            return Ok(None);
        }
        let length = input.get_uint(3) as usize;
        if length > PAYLOAD_BYTES_MAX {
            return Err(Malformed::TooLarge);
        }
        let (kind, flags, stream) = (input.get_u8(), input.get_u8(), input.get_u32());
        Ok(input.get(..length).map(|payload| Frame {
            kind,
            flags,
            stream,
            payload,
        }))
    }

    pub(super) fn is_headers(&self) -> bool {
        self.kind == HEADERS
    }

    /// The payload of a HEADERS frame without its padding and its priority, which h2 ignores.
    fn fragment(&self) -> Option<&[u8]> {
        let mut payload = self.payload;
        if self.flags & PADDED != 0 {
            let padding = usize::from(payload.try_get_u8().ok()?);
            payload = &payload[..payload.len().checked_sub(padding)?];
        }
        match self.flags & PRIORITY {
            0 => Some(payload),
            _ => payload.get(PRIORITY_BYTES..),
        }
    }
}

/// A HEADERS frame joined with its CONTINUATION frames.
pub(super) struct Block {
    stream: u32,
    flags: u8,
    /// HPACK-encoded.
    pub(super) fields: Vec<u8>,
    /// The length of the frames that it was parsed from.
    pub(super) wire_bytes: usize,
}

impl Block {
    /// The block whose HEADERS frame is at the start of `input`; `None` if it is incomplete.
    pub(super) fn parse(input: &[u8]) -> Result<Option<Block>, Malformed> {
        let Some(mut frame) = Frame::parse(input)? else {
            return Ok(None);
        };
        let mut block = Block {
            stream: frame.stream,
            flags: frame.flags & END_STREAM | END_HEADERS,
            fields: frame.fragment().ok_or(Malformed::Framing)?.to_vec(),
            wire_bytes: 0,
        };
        for _ in 0..BLOCK_FRAMES_MAX {
            block.wire_bytes += FRAME_HEADER_BYTES + frame.payload.len();
            if frame.flags & END_HEADERS != 0 {
                return Ok(Some(block));
            }
            let Some(next) = Frame::parse(&input[block.wire_bytes..])? else {
                return Ok(None);
            };
            frame = next;
            if frame.kind != CONTINUATION || frame.stream != block.stream {
                return Err(Malformed::Framing);
            }
            block.fields.extend_from_slice(frame.payload);
            if block.fields.len() > PAYLOAD_BYTES_MAX {
                break;
            }
        }
        Err(Malformed::TooLarge)
    }

    /// Appends a field as a literal without indexing, which leaves the receiver's dynamic table alone.
    pub(super) fn add_literal(&mut self, name: &[u8], value: &[u8]) -> Result<(), Malformed> {
        self.fields.push(0);
        for string in [name, value] {
            self.fields.extend(encode_integer(string.len(), 7));
            self.fields.extend_from_slice(string);
        }
        let fits = self.fields.len() <= PAYLOAD_BYTES_MAX;
        fits.then_some(()).ok_or(Malformed::TooLarge)
    }

    /// Writes the block as one frame.
    pub(super) fn write(&self, output: &mut BytesMut) {
        output.put_uint(self.fields.len() as u64, 3);
        output.put_slice(&[HEADERS, self.flags]);
        output.put_u32(self.stream);
        output.put_slice(&self.fields);
    }
}

/// Counts the Huffman-coded strings among `fields` (RFC 7541, section 6) without decoding them; `None` if truncated.
pub(super) fn huffman_strings(mut fields: &[u8]) -> Option<usize> {
    let mut count = 0;
    while let Some(first) = fields.first() {
        let (index_mask, is_literal) = match first {
            0x80.. => (0x7f, false),
            0x40.. => (0x3f, true),
            0x20.. => (0x1f, false),
            _ => (0x0f, true),
        };
        let has_name = integer(&mut fields, index_mask)? == 0;
        if is_literal {
            for _ in 0..=usize::from(has_name) {
                count += usize::from(fields.first()? >> 7);
                let length = integer(&mut fields, 0x7f)?;
                fields = fields.get(length..)?;
            }
        }
    }
    Some(count)
}

/// Takes an HPACK integer whose prefix is the `mask` bits of the first byte.
fn integer(bytes: &mut &[u8], mask: u8) -> Option<usize> {
    let mut value = usize::from(bytes.try_get_u8().ok()? & mask);
    if value < usize::from(mask) {
        return Some(value);
    }
    for shift in [0, 7, 14, 21] {
        let byte = bytes.try_get_u8().ok()?;
        value += usize::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}
