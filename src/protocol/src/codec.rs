//! Codec of the native services. Wire-compatible with tonic's, but encodes and decodes in one contiguous buffer.
//!
//! prost writes a varint byte by byte, and each byte costs several calls on tonic's buffers. A message with a thousand
//! shards consists almost entirely of varints.

use bytes::{Buf, BufMut};
use prost::Message;
use std::marker::PhantomData;
use tonic::Status;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};

/// Larger messages are mostly byte values, for which the extra copy does not pay.
const COPIED_BYTES_MAX: usize = 256 << 10;

/// Sends `T` and receives `U`.
pub struct Contiguous<T, U>(PhantomData<(T, U)>);

impl<T, U> Default for Contiguous<T, U> {
    fn default() -> Self {
        Contiguous(PhantomData)
    }
}

impl<T: Message + 'static, U: Message + Default + 'static> Codec for Contiguous<T, U> {
    type Encode = T;
    type Decode = U;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self::default()
    }

    fn decoder(&mut self) -> Self {
        Self::default()
    }
}

impl<T: Message, U> Encoder for Contiguous<T, U> {
    type Item = T;
    type Error = Status;

    fn encode(&mut self, message: T, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        let length = message.encoded_len();
        if length > COPIED_BYTES_MAX {
            message.encode_raw(buffer);
        } else {
            let mut bytes = Vec::with_capacity(length);
            message.encode_raw(&mut bytes);
            buffer.put_slice(&bytes);
        }
        Ok(())
    }
}

impl<T, U: Message + Default> Decoder for Contiguous<T, U> {
    type Item = U;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<U>, Status> {
        let bytes = buffer.copy_to_bytes(buffer.remaining());
        // gRPC specifies INTERNAL for a message that cannot be parsed.
        let message = U::decode(bytes).map_err(|error| Status::internal(error.to_string()))?;
        Ok(Some(message))
    }
}
