//! gRPC framing for the gateway's in-process calls.

use crate::memory::Account;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use http::{HeaderMap, Response};
use http_body_util::BodyExt;
use tonic::body::Body;
use tonic::{Code, Status};

/// The prefix of each message: one byte for the compression flag and four for the length.
const HEAD_BYTES: usize = 5;

/// Appends a message to the body of a gRPC request.
pub(super) fn frame(message: &[u8], framed: &mut BytesMut) {
    framed.put_u8(0);
    let length = u32::try_from(message.len());
    framed.put_u32(length.expect("the body size limit keeps messages below 4 GiB"));
    framed.put_slice(message);
}

/// Reads a service's response message by message.
pub(super) struct Replies {
    body: Body,
    received: Bytes,
    status: Option<Status>,
}

impl Replies {
    /// Wraps `response`. An immediate error is in its headers.
    pub(super) fn new(response: Response<Body>) -> Replies {
        let (head, body) = response.into_parts();
        let mut replies = Replies {
            body,
            received: Bytes::new(),
            status: None,
        };
        if head.status.is_success() {
            replies.read_status(&head.headers);
        } else {
            let text = format!("the service responded with {}", head.status);
            replies.status = Some(Status::internal(text));
        }
        replies
    }

    fn read_status(&mut self, headers: &HeaderMap) {
        if let Some(status) = Status::from_header_map(headers) {
            self.status = Some(status);
        }
    }

    /// The next message; `None` after the last one.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        loop {
            if let Some(message) = self.take_message()? {
                return Ok(Some(message));
            }
            match self.body.frame().await {
                Some(Ok(frame)) => match frame.into_data() {
                    // Services send whole messages, so large ones need no copy.
                    Ok(data) if self.received.is_empty() => {
                        self.received = match Account::current() {
                            Some(account) => account.hold(data.len()).attach(data),
                            None => data,
                        };
                    }
                    Ok(data) => self.received = [&self.received[..], &data[..]].concat().into(),
                    Err(frame) => {
                        if let Ok(trailers) = frame.into_trailers() {
                            self.read_status(&trailers);
                        }
                    }
                },
                Some(Err(status)) => return Err(status),
                None => return self.end(),
            }
        }
    }

    /// Returns the message of a unary RPC, after its status has confirmed success.
    pub(super) async fn only(&mut self) -> Result<Option<Bytes>, Status> {
        let message = self.next().await?;
        if message.is_some() {
            self.next().await?;
        }
        Ok(message)
    }

    fn end(&mut self) -> Result<Option<Bytes>, Status> {
        match self.status.take() {
            Some(status) if status.code() == Code::Ok => Ok(None),
            Some(status) => Err(status),
            None => Err(Status::internal("the service sent no status")),
        }
    }

    /// Takes the next message if it has arrived completely.
    fn take_message(&mut self) -> Result<Option<Bytes>, Status> {
        let Some(head) = self.received.first_chunk::<HEAD_BYTES>() else {
            return Ok(None);
        };
        if head[0] != 0 {
            return Err(Status::internal("the service sent a compressed message"));
        }
        let length = u32::from_be_bytes([head[1], head[2], head[3], head[4]]);
        let length = usize::try_from(length).unwrap_or(usize::MAX);
        if self.received.len() - HEAD_BYTES < length {
            return Ok(None);
        }
        self.received.advance(HEAD_BYTES);
        Ok(Some(self.received.split_to(length)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::stream;
    use http::HeaderValue;
    use http_body_util::StreamBody;
    use hyper::body::Frame;

    fn sent(messages: &[&str]) -> Bytes {
        let mut framed = BytesMut::new();
        for message in messages {
            frame(message.as_bytes(), &mut framed);
        }
        framed.freeze()
    }

    fn replies(chunks: Vec<&[u8]>, trailers: Option<&'static str>) -> Replies {
        let data = chunks
            .into_iter()
            .map(|chunk| Frame::data(Bytes::copy_from_slice(chunk)));
        let trailers = trailers.map(|code| {
            let code = HeaderValue::from_static(code);
            Frame::trailers(HeaderMap::from_iter([(
                http::HeaderName::from_static("grpc-status"),
                code,
            )]))
        });
        let frames: Vec<Result<Frame<Bytes>, Status>> = data.chain(trailers).map(Ok).collect();
        Replies::new(Response::new(Body::new(StreamBody::new(stream::iter(
            frames,
        )))))
    }

    #[tokio::test]
    async fn messages_are_reassembled_from_any_chunk_size() {
        let sent = sent(&["one", "", "three"]);
        for size in 1..=sent.len() {
            let mut replies = replies(sent.chunks(size).collect(), Some("0"));
            for expected in ["one", "", "three"] {
                let message = replies.next().await.expect("no error");
                assert_eq!(message.expect("a message"), expected);
            }
            assert_eq!(replies.next().await.expect("no error"), None);
        }
    }

    #[tokio::test]
    async fn failed_or_missing_status_is_an_error() {
        let sent = sent(&["one"]);
        for (trailers, code) in [(Some("5"), Code::NotFound), (None, Code::Internal)] {
            let mut replies = replies(vec![&sent], trailers);
            assert!(replies.next().await.expect("no error").is_some());
            assert_eq!(replies.next().await.expect_err("an error").code(), code);
        }
    }
}
