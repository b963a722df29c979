//! Frame format: length and CRC-32C of the rest (each u32, little-endian), kind, body. The length is checked before
//! allocating. The CRC catches corruption that TCP's checksum misses, which would otherwise be applied as a log entry.

use crate::peer::batch::malformed;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use std::io;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};

/// The most that is allocated for a frame ahead of its data.
const RESERVE_BYTES_MAX: usize = 64 << 10;
/// Read buffer size: a busy batch takes one or two reads.
const READ_BYTES: usize = 64 << 10;

pub(super) const CHALLENGE: u8 = 1;
pub(super) const HELLO: u8 = 2;
pub(super) const WELCOME: u8 = 3;
pub(super) const REFUSED: u8 = 4;
/// Raft messages, each with a length prefix (u32, little-endian).
pub(super) const MESSAGES: u8 = 5;
/// A request number (u64, little-endian) and the request.
pub(super) const REQUEST: u8 = 6;
/// A request number and the response.
pub(super) const RESPONSE: u8 = 7;
pub(super) const JOIN: u8 = 8;
pub(super) const JOINED: u8 = 9;
/// The Raft message that a snapshot belongs to.
pub(super) const SNAPSHOT: u8 = 10;
/// A snapshot chunk in the format of `storage`.
pub(super) const CHUNK: u8 = 11;
pub(super) const TAKEN: u8 = 12;

/// Length and checksum.
const HEAD_BYTES: usize = 8;
const NUMBER_BYTES: usize = 8;

/// One frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Frame {
    pub(super) kind: u8,
    pub(super) body: Bytes,
}

/// Buffers a long-lived stream. Unbuffered, each frame takes two system calls.
pub(super) fn buffered<R: AsyncRead>(stream: R) -> BufReader<R> {
    BufReader::with_capacity(READ_BYTES, stream)
}

/// Reads a frame; `None` if the stream ends between frames. Not cancel-safe.
pub(super) async fn read<R>(stream: &mut R, bytes_max: usize) -> io::Result<Option<Frame>>
where
    R: AsyncRead + Unpin,
{
    let (mut head, mut body) = (BytesMut::new(), BytesMut::new());
    if !fill(stream, &mut head, HEAD_BYTES).await? {
        return if head.is_empty() {
            Ok(None)
        } else {
            Err(io::ErrorKind::UnexpectedEof.into())
        };
    }
    let (length, sum) = split_head(&head);
    if length == 0 || length > bytes_max {
        return Err(malformed("invalid frame length"));
    }
    if !fill(stream, &mut body, length).await? {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    let body = body.freeze();
    if crc32c::crc32c(&body) != sum {
        return Err(malformed("frame checksum mismatch"));
    }
    Ok(Some(Frame {
        kind: body[0],
        body: body.slice(1..),
    }))
}

/// Parses length and checksum from a complete header.
fn split_head(mut head: &[u8]) -> (usize, u32) {
    (head.get_u32_le() as usize, head.get_u32_le())
}

/// Reads until `buffer` holds `length` bytes; false if the stream ends first. The buffer grows as data arrives, so a
/// claimed length alone costs little memory.
async fn fill<R>(stream: &mut R, buffer: &mut BytesMut, length: usize) -> io::Result<bool>
where
    R: AsyncRead + Unpin,
{
    while buffer.len() < length {
        let left = length - buffer.len();
        if buffer.capacity() == buffer.len() {
            buffer.reserve(left.min(RESERVE_BYTES_MAX));
        }
        if stream.read_buf(&mut buffer.limit(left)).await? == 0 {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Appends a frame to a buffer that is written later.
pub(super) fn put(buffer: &mut BytesMut, kind: u8, body: &[u8]) {
    put_with(buffer, kind, |buffer| buffer.put_slice(body));
}

/// Appends a frame that starts with a number.
pub(super) fn put_numbered(buffer: &mut BytesMut, kind: u8, number: u64, body: &[u8]) {
    put_with(buffer, kind, |buffer| {
        buffer.reserve(NUMBER_BYTES + body.len());
        buffer.put_u64_le(number);
        buffer.put_slice(body);
    });
}

/// Appends a frame whose body is written in place.
pub(super) fn put_with(buffer: &mut BytesMut, kind: u8, put_body: impl FnOnce(&mut BytesMut)) {
    let start = buffer.len();
    buffer.put_bytes(0, HEAD_BYTES);
    buffer.put_u8(kind);
    put_body(buffer);
    let (mut head, content) = buffer[start..].split_at_mut(HEAD_BYTES);
    head.put_u32_le(u32::try_from(content.len()).expect("a frame is far below 4 GiB"));
    head.put_u32_le(crc32c::crc32c(content));
}

/// Writes one frame at once.
pub(super) async fn write<W>(
    stream: &mut W,
    kind: u8,
    message: &impl prost::Message,
) -> io::Result<()>
where
    W: AsyncWrite + Unpin,
{
    let mut buffer = BytesMut::new();
    put(&mut buffer, kind, &message.encode_to_vec());
    send(stream, &buffer).await
}

/// Writes and flushes frames. TLS buffers whatever is not flushed.
pub(super) async fn send<W>(stream: &mut W, frames: &[u8]) -> io::Result<()>
where
    W: AsyncWrite + Unpin,
{
    stream.write_all(frames).await?;
    stream.flush().await
}

/// The number and the rest of a numbered body.
pub(super) fn numbered(mut body: Bytes) -> io::Result<(u64, Bytes)> {
    let Some(number) = body.first_chunk::<NUMBER_BYTES>() else {
        return Err(malformed("missing request number"));
    };
    let number = u64::from_le_bytes(*number);
    let rest = body.split_off(NUMBER_BYTES);
    Ok((number, rest))
}
