//! Converts between batches and the frames of an authenticated connection.

use super::frame::{
    self, CHUNK, Frame, JOIN, JOINED, MESSAGES, REQUEST, RESPONSE, SNAPSHOT, TAKEN,
};
use crate::peer::batch::{self, Batch, FRAME_BYTES_MAX, Incoming, Item, Outgoing, malformed};
use crate::peer::handshake::HANDSHAKE_BYTES_MAX;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures::{StreamExt, stream};
use protocol::placement::internal::v1::peer_hello::Purpose;
use std::io;
use tokio::io::{AsyncRead, AsyncWrite};

/// One direction of a connection.
pub(super) struct Codec {
    /// The kind of the next frame; `None` if this direction carries nothing.
    kind: Option<u8>,
}

impl Codec {
    /// From the connecting side.
    pub(super) fn requests(purpose: Purpose) -> Codec {
        let kind = match purpose {
            Purpose::Messages | Purpose::Heartbeats => Some(MESSAGES),
            Purpose::Requests => Some(REQUEST),
            Purpose::Snapshot => Some(SNAPSHOT),
            Purpose::Join => Some(JOIN),
            Purpose::Unspecified => None,
        };
        Codec { kind }
    }

    /// From the accepting side.
    pub(super) fn responses(purpose: Purpose) -> Codec {
        let kind = match purpose {
            Purpose::Requests => Some(RESPONSE),
            Purpose::Snapshot => Some(TAKEN),
            Purpose::Join => Some(JOINED),
            Purpose::Messages | Purpose::Heartbeats | Purpose::Unspecified => None,
        };
        Codec { kind }
    }

    /// Reads batches until the stream ends.
    pub(super) fn read(self, reader: impl AsyncRead + Unpin + Send + 'static) -> Incoming {
        let bytes_max = match self.kind {
            Some(JOIN) => HANDSHAKE_BYTES_MAX,
            _ => FRAME_BYTES_MAX,
        };
        let start = (self, frame::buffered(reader));
        let batches = stream::try_unfold(start, move |(mut codec, mut reader)| async move {
            match frame::read(&mut reader, bytes_max).await? {
                Some(frame) => Ok(Some((codec.decode(frame)?, (codec, reader)))),
                None => Ok(None),
            }
        });
        batches.fuse().boxed()
    }

    /// Writes batches until there are no more.
    pub(super) async fn write(
        mut self,
        writer: &mut (impl AsyncWrite + Unpin),
        mut batches: Outgoing,
    ) -> io::Result<()> {
        let mut buffer = BytesMut::new();
        while let Some(batch) = batches.next().await {
            buffer.clear();
            self.encode(&batch, &mut buffer)?;
            frame::send(writer, &buffer).await?;
        }
        Ok(())
    }

    /// The kind of the next frame. Chunks follow a snapshot's first frame.
    fn advance(&mut self) -> io::Result<u8> {
        let kind = self.kind.ok_or_else(|| malformed("unexpected frame"))?;
        if kind == SNAPSHOT {
            self.kind = Some(CHUNK);
        }
        Ok(kind)
    }

    fn encode(&mut self, batch: &[Item], buffer: &mut BytesMut) -> io::Result<()> {
        if self.kind == Some(MESSAGES) {
            frame::put_with(buffer, MESSAGES, |buffer| {
                for Item { payload, .. } in batch {
                    let length = u32::try_from(payload.len());
                    buffer.put_u32_le(length.expect("a message is far below 4 GiB"));
                    buffer.put_slice(payload);
                }
            });
            return Ok(());
        }
        for Item { id, payload } in batch {
            match self.advance()? {
                kind @ (REQUEST | RESPONSE) => frame::put_numbered(buffer, kind, *id, payload),
                kind => frame::put(buffer, kind, payload),
            }
        }
        Ok(())
    }

    pub(super) fn decode(&mut self, frame: Frame) -> io::Result<Batch> {
        match self.advance()? {
            expected if frame.kind != expected => Err(malformed("unexpected frame")),
            MESSAGES => split_messages(frame.body),
            REQUEST | RESPONSE => {
                let (id, payload) = frame::numbered(frame.body)?;
                Ok(vec![Item { id, payload }])
            }
            _ => Ok(batch::single(frame.body)),
        }
    }
}

fn split_messages(mut body: Bytes) -> io::Result<Batch> {
    let mut batch = Vec::new();
    while !body.is_empty() {
        let length = body.try_get_u32_le();
        let length = length.map_err(|_| malformed("batch truncated in a length prefix"))? as usize;
        if length > body.len() {
            return Err(malformed("batch truncated in a message"));
        }
        let payload = body.split_to(length);
        batch.push(Item { id: 0, payload });
    }
    Ok(batch)
}
