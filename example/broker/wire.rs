//! The example's TCP protocol: length-prefixed requests and responses. A real broker has its own protocol.

use std::io::{Error, ErrorKind, Result};

use bytes::Bytes;
use placement_client::cluster::ShardId;
use prost::Message;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// Maximum message size. Responses stay far below it.
const MESSAGE_BYTES_MAX: u32 = 16 << 20;
/// Maximum record bytes per response.
pub const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// Sends one message.
pub async fn send(stream: &mut (impl AsyncWrite + Unpin), message: &impl Message) -> Result<()> {
    let mut frame = vec![0; 4];
    message
        .encode(&mut frame)
        .expect("a vector grows as far as needed");
    let length = u32::try_from(frame.len() - 4).map_err(Error::other)?;
    frame[..4].copy_from_slice(&length.to_be_bytes());
    stream.write_all(&frame).await
}

/// Reads one message.
pub async fn receive<M: Message + Default>(stream: &mut (impl AsyncRead + Unpin)) -> Result<M> {
    let length = stream.read_u32().await?;
    if length > MESSAGE_BYTES_MAX {
        let text = format!("message of {length} bytes exceeds the limit of {MESSAGE_BYTES_MAX}");
        return Err(Error::new(ErrorKind::InvalidData, text));
    }
    let mut message = vec![0; length as usize];
    stream.read_exact(&mut message).await?;
    M::decode(Bytes::from(message)).map_err(|error| Error::new(ErrorKind::InvalidData, error))
}

/// A request to a broker.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Request {
    /// `None` for a request from a later protocol version.
    #[prost(oneof = "Operation", tags = "1, 2")]
    pub operation: Option<Operation>,
}

/// See [`Request`].
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Operation {
    /// Append a record.
    #[prost(message, tag = "1")]
    Produce(Produce),
    /// Read records.
    #[prost(message, tag = "2")]
    Consume(Consume),
}

/// Appends a record. The response is [`Produced`], sent once the whole ISR has the record on disk.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Produce {
    /// Target shard.
    #[prost(message, required, tag = "1")]
    pub shard: ShardId,
    /// The payload.
    #[prost(bytes = "bytes", tag = "2")]
    pub value: Bytes,
}

/// The response to [`Produce`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct Produced {
    /// Offset of the record.
    #[prost(uint64, tag = "1")]
    pub offset: u64,
    /// Why the record was not acknowledged; empty on success.
    #[prost(string, tag = "2")]
    pub rejection: String,
    /// On failure: the record may have been committed anyway, or may still be.
    #[prost(bool, tag = "3")]
    pub unknown: bool,
}

/// Reads committed records.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Consume {
    /// The shard to read.
    #[prost(message, required, tag = "1")]
    pub shard: ShardId,
    /// The first offset.
    #[prost(uint64, tag = "2")]
    pub offset: u64,
}

/// The response to [`Consume`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct Consumed {
    /// Records from the requested offset on.
    #[prost(message, repeated, tag = "1")]
    pub records: Vec<Record>,
    /// Why the read failed; empty on success.
    #[prost(string, tag = "2")]
    pub rejection: String,
    /// The first offset that retention has left.
    #[prost(uint64, tag = "3")]
    pub start: u64,
}

/// A committed record.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Record {
    /// Leader epoch in which it was appended.
    #[prost(uint64, tag = "1")]
    pub epoch: u64,
    /// The payload.
    #[prost(bytes = "bytes", tag = "2")]
    pub value: Bytes,
}
