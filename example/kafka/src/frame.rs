//! A response on its way to the socket. Large batches stay in the library's buffers.

use std::io::{self, ErrorKind, IoSlice};

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncWrite, AsyncWriteExt};

/// Less than this is cheaper to copy than to write as a part of its own.
const SHARED_BYTES_MIN: usize = 4 << 10;

/// The bytes of a response, without its length.
#[derive(Default)]
pub struct Frame {
    parts: Vec<Bytes>,
    /// What follows the parts.
    pub fields: BytesMut,
}

impl Frame {
    pub fn put_shared(&mut self, bytes: Bytes) {
        if bytes.len() < SHARED_BYTES_MIN {
            self.fields.extend_from_slice(&bytes);
        } else {
            self.parts.extend([self.fields.split().freeze(), bytes]);
        }
    }

    pub async fn write(mut self, output: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
        self.parts.push(self.fields.freeze());
        let length = (self.parts.iter().map(Bytes::len).sum::<usize>() as u32).to_be_bytes();
        let mut slices = vec![IoSlice::new(&length)];
        slices.extend(self.parts.iter().map(|part| IoSlice::new(part)));
        let mut rest = &mut slices[..];
        while !rest.is_empty() {
            match output.write_vectored(rest).await? {
                0 => return Err(ErrorKind::WriteZero.into()),
                written => IoSlice::advance_slices(&mut rest, written),
            }
        }
        Ok(())
    }
}
