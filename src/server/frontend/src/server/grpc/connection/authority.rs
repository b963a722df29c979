//! Serves HTTP/2 clients whose `:authority` is not a URI authority, such as `a:1,b:2` or `#initially=[host:port]`.
//!
//! gRPC libraries put their dial target there and etcd ignores it, but h2 resets every such stream. The first request
//! of a connection decides: if its authority is valid, the filter is dropped and h2 reads the socket directly.
//! Otherwise every header block is decoded here and passed on as literals, with a valid authority.

mod block;

use block::{Block, FRAME_HEADER_BYTES, Frame, Malformed};
use bytes::{Buf, BytesMut};
use http::uri::Authority;
use loona_hpack::Decoder;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, ReadBuf};

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// Replaces an invalid authority. The name is reserved, so origin checks never take it for this server.
const PLACEHOLDER: &[u8] = b"authority.invalid";
/// The default size of the HPACK dynamic table, which the server does not change.
const TABLE_BYTES_MAX: usize = 4096;
/// The decoder builds a table for each Huffman-coded string, which takes tens of microseconds. A block may have this
/// many, and the connection yields to other tasks after as many.
const HUFFMAN_STRINGS_MAX: usize = 128;
const READ_BYTES: usize = 8 * 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Preface,
    FirstRequest,
    Rewriting,
    /// The connection needs no rewriting.
    Transparent,
}

/// Sits between the socket and the HTTP server, on the receiving side.
pub(super) struct AuthorityFilter {
    state: State,
    input: BytesMut,
    output: BytesMut,
    decoder: Decoder<'static>,
    /// Decoded since the last yield.
    huffman_strings: usize,
}

impl AuthorityFilter {
    pub(super) fn new() -> AuthorityFilter {
        let mut decoder = Decoder::new();
        decoder.set_max_allowed_table_size(TABLE_BYTES_MAX);
        AuthorityFilter {
            state: State::Preface,
            input: BytesMut::new(),
            output: BytesMut::new(),
            decoder,
            huffman_strings: 0,
        }
    }

    /// Whether the socket can be read directly from now on.
    pub(super) fn is_finished(&self) -> bool {
        self.state == State::Transparent && self.output.is_empty()
    }

    /// Reads from `socket` through the filter. Not to be called once it [is finished](Self::is_finished).
    pub(super) fn poll_read(
        &mut self,
        mut socket: Pin<&mut impl AsyncRead>,
        task: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        while self.output.is_empty() {
            if self.huffman_strings >= HUFFMAN_STRINGS_MAX {
                self.huffman_strings = 0;
                task.waker().wake_by_ref();
                return Poll::Pending;
            }
            match self.advance() {
                Ok(true) => continue,
                Ok(false) => {}
                Err(error) if self.state == State::Rewriting => {
                    return Poll::Ready(Err(io::Error::new(io::ErrorKind::InvalidData, error)));
                }
                // h2 has seen no altered byte, so it reports the fault as on any other connection.
                Err(_) => {
                    self.become_transparent();
                    continue;
                }
            }
            let mut bytes = [0; READ_BYTES];
            let mut read = ReadBuf::new(&mut bytes);
            ready!(socket.as_mut().poll_read(task, &mut read))?;
            if read.filled().is_empty() {
                return Poll::Ready(Ok(()));
            }
            self.input.extend_from_slice(read.filled());
        }
        let length = self.output.len().min(buffer.remaining());
        buffer.put_slice(&self.output[..length]);
        self.output.advance(length);
        Poll::Ready(Ok(()))
    }

    /// Moves the preface, one frame or one header block to the output; false if more input is needed.
    fn advance(&mut self) -> Result<bool, Malformed> {
        if self.state == State::Preface {
            if self.input.starts_with(PREFACE) {
                self.state = State::FirstRequest;
                self.forward(PREFACE.len());
            } else if PREFACE.starts_with(&self.input) {
                return Ok(false);
            } else {
                self.become_transparent();
            }
            return Ok(true);
        }
        let Some(frame) = Frame::parse(&self.input)? else {
            return Ok(false);
        };
        if !frame.is_headers() {
            self.forward(FRAME_HEADER_BYTES + frame.payload.len());
            return Ok(true);
        }
        let Some(mut block) = Block::parse(&self.input)? else {
            return Ok(false);
        };
        if self.rewrite(&mut block)? || self.state == State::Rewriting {
            self.state = State::Rewriting;
            self.input.advance(block.wire_bytes);
            block.write(&mut self.output);
        } else {
            self.become_transparent();
        }
        Ok(true)
    }

    /// Replaces the fields of `block` with literals; returns whether its authority was invalid.
    fn rewrite(&mut self, block: &mut Block) -> Result<bool, Malformed> {
        let encoded = std::mem::take(&mut block.fields);
        let strings = block::huffman_strings(&encoded).ok_or(Malformed::Hpack)?;
        if strings > HUFFMAN_STRINGS_MAX {
            return Err(Malformed::TooLarge);
        }
        self.huffman_strings += strings;
        let (mut was_invalid, mut added) = (false, Ok(()));
        let decoded = self.decoder.decode_with_cb(&encoded, |name, value| {
            if added.is_ok() {
                let is_invalid = &*name == b":authority" && Authority::try_from(&*value).is_err();
                was_invalid |= is_invalid;
                added = block.add_literal(&name, if is_invalid { PLACEHOLDER } else { &value });
            }
        });
        decoded.map_err(|_| Malformed::Hpack)?;
        added.map(|()| was_invalid)
    }

    fn forward(&mut self, bytes: usize) {
        self.output = self.input.split_to(bytes);
    }

    fn become_transparent(&mut self) {
        self.state = State::Transparent;
        self.forward(self.input.len());
    }
}

#[cfg(test)]
mod tests;
