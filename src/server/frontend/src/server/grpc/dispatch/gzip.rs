//! Decompresses gzip request messages before the codec sees them, for every service and for the fast path.
//! Responses are never compressed, which gRPC allows whatever the request used.
//!
//! tonic's own decompression would come after the checks of a message's size and elements, and lack etcd's error texts.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use flate2::read::MultiGzDecoder;
use http::{HeaderName, Request};
use hyper::body::Frame;
use std::io::Read;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tonic::Status;
use tonic::body::Body;

const GRPC_ENCODING: HeaderName = HeaderName::from_static("grpc-encoding");
/// Before each message: the compression flag and the length in four bytes.
const PREFIX_BYTES: usize = 5;
const COMPRESSED: u8 = 1;

/// Whether the messages of `request` may be compressed with gzip.
pub(super) fn is_used<B>(request: &Request<B>) -> bool {
    let encoding = request.headers().get(GRPC_ENCODING);
    encoding.is_some_and(|encoding| encoding == "gzip")
}

/// Decompresses a request. `bytes_max` bounds each message before and after decompression.
pub(super) fn decompressed(mut request: Request<Body>, bytes_max: usize) -> Request<Body> {
    request.headers_mut().remove(GRPC_ENCODING);
    request.map(|body| {
        Body::new(Decompressed {
            body,
            received: BytesMut::new(),
            bytes_max,
        })
    })
}

struct Decompressed {
    body: Body,
    received: BytesMut,
    bytes_max: usize,
}

impl Decompressed {
    /// The next message with its prefix; `None` while it is incomplete.
    fn next_message(&mut self) -> Result<Option<Bytes>, Status> {
        let Some(mut prefix) = self.received.get(..PREFIX_BYTES) else {
            return Ok(None);
        };
        let (flag, length) = (prefix.get_u8(), prefix.get_u32() as usize);
        let bytes_max = self.bytes_max;
        if length > bytes_max {
            let text = format!("grpc: received message larger than max ({length} vs. {bytes_max})");
            return Err(Status::resource_exhausted(text));
        }
        if self.received.len() < PREFIX_BYTES + length {
            return Ok(None);
        }
        let message = self.received.split_to(PREFIX_BYTES + length).freeze();
        if flag != COMPRESSED {
            return Ok(Some(message));
        }
        let mut plain = vec![0; PREFIX_BYTES];
        let length = MultiGzDecoder::new(&message[PREFIX_BYTES..])
            .take(bytes_max as u64 + 1)
            .read_to_end(&mut plain)
            .map_err(|error| {
                let text = format!("grpc: failed to decompress the received message: {error}");
                Status::internal(text)
            })?;
        if length > bytes_max {
            return Err(Status::resource_exhausted(format!(
                "grpc: received message after decompression larger than max ({bytes_max})"
            )));
        }
        (&mut plain[1..PREFIX_BYTES]).put_u32(length as u32);
        Ok(Some(plain.into()))
    }
}

impl hyper::body::Body for Decompressed {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        task: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        loop {
            // One frame can hold many messages that are each costly to decompress.
            let budget = ready!(tokio::task::coop::poll_proceed(task));
            if let Some(message) = self.next_message()? {
                budget.made_progress();
                return Poll::Ready(Some(Ok(Frame::data(message))));
            }
            drop(budget);
            let frame = ready!(Pin::new(&mut self.body).poll_frame(task)).transpose()?;
            match frame.as_ref().and_then(Frame::data_ref) {
                Some(data) => self.received.extend_from_slice(data),
                None if self.received.is_empty() => return Poll::Ready(frame.map(Ok)),
                None => {
                    let text = "grpc: the request ended in the middle of a message";
                    return Poll::Ready(Some(Err(Status::internal(text))));
                }
            }
        }
    }
}
