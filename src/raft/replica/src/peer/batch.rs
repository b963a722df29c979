//! Batches: the unit in which members exchange Raft messages, requests, responses and snapshot chunks.

use bytes::{Bytes, BytesMut};
use consensus::Message;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt, stream};
use std::io;
use std::task::Poll;
use tokio::sync::mpsc;

pub(super) use protocol::placement::peer::v1::Item;

/// Maximum size of a Raft message, request or response from a member, including overhead.
pub const FRAME_BYTES_MAX: usize = 64 << 20;
/// Maximum response size. The overhead is a kind and a request ID.
pub(super) const RESPONSE_BYTES_MAX: usize = FRAME_BYTES_MAX - 9;
/// A batch is closed at this size. It always holds at least one item.
pub(super) const BATCH_BYTES: usize = 2 << 20;
/// Maximum requests or responses in a batch.
pub(super) const BATCH_REQUESTS_MAX: usize = 1024;

/// Items that are sent together; never empty.
pub(super) type Batch = Vec<Item>;
/// The batches to send on a connection.
pub(super) type Outgoing = BoxStream<'static, Batch>;
/// The batches received on a connection. The first error ends it.
pub(super) type Incoming = BoxStream<'static, io::Result<Batch>>;

/// A batch of one item.
pub(super) fn single(payload: impl Into<Bytes>) -> Batch {
    let payload = payload.into();
    vec![Item { id: 0, payload }]
}

/// Receives a batch that must have one item. Cancel-safe.
pub(super) async fn next_single(incoming: &mut Incoming) -> io::Result<Bytes> {
    let batch = incoming.next().await.ok_or_else(closed)??;
    let [item] = <[Item; 1]>::try_from(batch).map_err(|_| malformed("expected a single item"))?;
    Ok(item.payload)
}

/// A queue of one batch, which passes the connection's backpressure on to the sender.
pub(super) fn channel() -> (mpsc::Sender<Batch>, Outgoing) {
    let (batches_tx, mut batches_rx) = mpsc::channel(1);
    let outgoing = stream::poll_fn(move |task| batches_rx.poll_recv(task));
    (batches_tx, outgoing.boxed())
}

/// Ends `batches` with an error when `failure` resolves.
pub(super) fn until(
    batches: impl Stream<Item = io::Result<Batch>> + Send + 'static,
    failure: impl Future<Output = io::Error> + Send + 'static,
) -> Incoming {
    let (mut batches, mut failure) = (Box::pin(batches), Some(Box::pin(failure)));
    let merged = stream::poll_fn(move |task| {
        let Some(pending) = &mut failure else {
            return Poll::Ready(None);
        };
        match pending.as_mut().poll(task) {
            Poll::Ready(error) => {
                failure = None;
                Poll::Ready(Some(Err(error)))
            }
            Poll::Pending => batches.as_mut().poll_next(task),
        }
    });
    merged.boxed()
}

/// Encodes Raft messages, each given with its encoded size, into one allocation.
pub(super) fn encode_messages(messages: &[(Message, usize)]) -> Batch {
    let mut buffer = BytesMut::with_capacity(messages.iter().map(|(_, bytes)| bytes).sum());
    let items = messages.iter().map(|(message, _)| {
        message.encode_to(&mut buffer);
        let payload = buffer.split().freeze();
        Item { id: 0, payload }
    });
    items.collect()
}

/// Decodes Raft messages, all of which must be from member `from`.
pub(super) fn decode_messages(batch: &[Item], from: u64) -> io::Result<Vec<Message>> {
    let mut messages = Vec::with_capacity(batch.len());
    for item in batch {
        let message = Message::decode(&item.payload).map_err(io::Error::other)?;
        if message.from() != from {
            return Err(malformed("message claims to be from another member"));
        }
        messages.push(message);
    }
    Ok(messages)
}

/// Decodes a protobuf message.
pub(super) fn decode<M: prost::Message + Default>(bytes: Bytes) -> io::Result<M> {
    M::decode(bytes).map_err(|_| malformed("undecodable message"))
}

pub(super) fn malformed(what: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}

pub(super) fn closed() -> io::Error {
    let reason = "the member closed the connection";
    io::Error::new(io::ErrorKind::UnexpectedEof, reason)
}
