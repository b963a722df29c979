//! Encodes the messages of a response stream. tonic's encoder would keep a buffer as large as the largest message for
//! as long as the stream is open, which for a watch is days.

use bytes::{BufMut, Bytes};
use futures::stream::{self, Stream};
use http::{HeaderMap, Response};
use hyper::body::Frame;
use parking_lot::Mutex;
use prost::Message;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::Status;
use tonic::body::Body;

/// The prefix of each message: one byte for the compression flag and four for the length.
pub const PREFIX_BYTES: usize = 5;
/// Messages that are ready are sent together, up to about this size.
const BATCH_BYTES: usize = 32 * 1024;

/// The stream that tonic is given in place of the real one.
pub type Streamed<T> = stream::Empty<Result<T, Status>>;

/// Carries the real body past tonic.
#[derive(Clone)]
struct Replacement(Arc<Mutex<Body>>);

/// A response that streams `messages`.
pub(crate) fn streamed<T, S>(messages: S) -> tonic::Response<Streamed<T>>
where
    T: Message,
    S: Stream<Item = Result<T, Status>> + Send + Unpin + 'static,
{
    let body = Body::new(Encoder {
        messages: Some(messages),
        status: None,
    });
    let mut response = tonic::Response::new(stream::empty());
    let replacement = Replacement(Arc::new(Mutex::new(body)));
    response.extensions_mut().insert(replacement);
    response
}

/// Gives a response of [`streamed`] its body.
pub(super) fn complete(response: &mut Response<Body>) {
    if let Some(Replacement(body)) = response.extensions_mut().remove() {
        std::mem::swap(response.body_mut(), &mut body.lock());
    }
}

/// Appends `message` with its prefix.
pub(super) fn encode(message: &impl Message, out: &mut Vec<u8>) -> Result<(), Status> {
    let length = message.encoded_len();
    let prefix = u32::try_from(length).map_err(|_| {
        let text = format!("a response of {length} bytes is too large for gRPC: request less");
        Status::resource_exhausted(text)
    })?;
    // `Vec` is faster than `BytesMut` for the many single-byte writes of the encoder.
    out.reserve(PREFIX_BYTES + length);
    out.put_u8(0);
    out.put_u32(prefix);
    message.encode_raw(out);
    Ok(())
}

struct Encoder<S> {
    /// `None` once they have ended.
    messages: Option<S>,
    /// How they ended, until that is sent.
    status: Option<Status>,
}

impl<T: Message, S: Stream<Item = Result<T, Status>> + Unpin> hyper::body::Body for Encoder<S> {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        task: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let mut out = Vec::new();
        while out.len() < BATCH_BYTES
            && let Some(messages) = &mut self.messages
        {
            let encoded = match Pin::new(messages).poll_next(task) {
                Poll::Ready(Some(message)) => message.and_then(|it| encode(&it, &mut out)),
                Poll::Ready(None) => Err(Status::ok("")),
                Poll::Pending if out.is_empty() => return Poll::Pending,
                Poll::Pending => break,
            };
            if let Err(status) = encoded {
                (self.messages, self.status) = (None, Some(status));
            }
        }
        if !out.is_empty() {
            // Only the length is charged.
            out.shrink_to_fit();
            return Poll::Ready(Some(Ok(Frame::data(out.into()))));
        }
        Poll::Ready(self.status.take().map(|status| {
            let mut trailers = HeaderMap::new();
            status.add_header(&mut trailers)?;
            Ok(Frame::trailers(trailers))
        }))
    }
}
