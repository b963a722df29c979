//! The response of a server-streaming RPC: one JSON object per line, each sent immediately.

use super::error::{ErrorResponse, JSON};
use super::printed;
use super::replies::Replies;
use bytes::Bytes;
use futures::stream;
use http::{Response, header};
use http_body_util::StreamBody;
use hyper::body::Frame;
use prost_reflect::MessageDescriptor;
use tonic::body::Body;

/// The state of a stream between lines.
struct LineStream {
    replies: Replies,
    output: MessageDescriptor,
    /// A message that has been received but not sent.
    first: Option<Bytes>,
    is_over: bool,
}

/// Waits for the first message before responding, so that an early error still gets its proper HTTP status.
pub(super) async fn respond(mut replies: Replies, output: MessageDescriptor) -> Response<Body> {
    let first = match replies.next().await {
        Ok(first) => first,
        Err(status) => return ErrorResponse::from(status).into_stream_response(),
    };
    let state = LineStream {
        is_over: first.is_none(),
        replies,
        output,
        first,
    };
    let lines = stream::unfold(state, |mut state| async move {
        let line = state.line().await?;
        Some((Ok::<_, !>(Frame::data(line)), state))
    });
    let mut response = Response::new(Body::new(StreamBody::new(lines)));
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, JSON);
    // Otherwise nginx holds messages back until its buffer is full.
    headers.insert("x-accel-buffering", http::HeaderValue::from_static("no"));
    response
}

impl LineStream {
    /// The next line; `None` when all has been sent.
    async fn line(&mut self) -> Option<Bytes> {
        if self.is_over {
            return None;
        }
        let next = match self.first.take() {
            Some(first) => Ok(Some(first)),
            None => self.replies.next().await,
        };
        let line = match next {
            Ok(None) => return None,
            Ok(Some(message)) => result(message, self.output.clone()).await,
            Err(status) => Err(status.into()),
        };
        Some(line.unwrap_or_else(|error| {
            self.is_over = true;
            error.into_line()
        }))
    }
}

async fn result(message: Bytes, output: MessageDescriptor) -> Result<Bytes, ErrorResponse> {
    let mut json = printed(message, output).await?;
    json.splice(..0, *b"{\"result\":");
    json.extend_from_slice(b"}\n");
    Ok(json.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::BytesMut;
    use futures::StreamExt;
    use http_body_util::BodyExt;
    use prost::Message;
    use prost_reflect::DescriptorPool;
    use protocol::etcdserverpb::ResponseHeader;
    use tonic::Status;

    fn output() -> MessageDescriptor {
        let pool = DescriptorPool::decode(protocol::FILE_DESCRIPTOR_SET).expect("descriptors");
        let header = pool.get_message_by_name("etcdserverpb.ResponseHeader");
        header.expect("a message of the API")
    }

    fn replies(items: Vec<Result<Frame<Bytes>, Status>>) -> Replies {
        // The stream never ends, so each message must be sent without waiting for the next.
        let frames = stream::iter(items).chain(stream::pending());
        Replies::new(Response::new(Body::new(StreamBody::new(frames))))
    }

    fn message(revision: i64) -> Result<Frame<Bytes>, Status> {
        let header = ResponseHeader {
            revision,
            ..ResponseHeader::default()
        };
        let mut framed = BytesMut::new();
        crate::server::gateway::replies::frame(&header.encode_to_vec(), &mut framed);
        Ok(Frame::data(framed.freeze()))
    }

    #[tokio::test]
    async fn each_message_is_a_line_and_an_error_is_the_last() {
        let failed = Err(Status::cancelled("etcdserver: watch canceled"));
        let response = respond(replies(vec![message(1), message(2), failed]), output()).await;
        assert_eq!(response.status().as_u16(), 200);
        let mut body = response.into_body();
        let mut lines = Vec::new();
        while let Some(frame) = body.frame().await {
            let line = frame.expect("no error").into_data().expect("data");
            lines.push(String::from_utf8(line.to_vec()).expect("text"));
        }
        assert_eq!(
            lines[..2],
            [
                "{\"result\":{\"revision\":\"1\"}}\n",
                "{\"result\":{\"revision\":\"2\"}}\n"
            ]
        );
        assert_eq!(lines.len(), 3);
        assert!(lines[2].contains("\"grpc_code\":1") && lines[2].ends_with("}\n"));
    }

    #[tokio::test]
    async fn an_error_before_the_first_message_has_its_own_status() {
        let response = respond(replies(vec![Err(Status::not_found("no"))]), output()).await;
        assert_eq!(response.status().as_u16(), 404);
    }
}
