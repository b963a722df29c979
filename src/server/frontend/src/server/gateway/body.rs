//! Reads a request body, with limits on its size and on time.

use super::error::ErrorResponse;
use crate::memory::RequestBody;
use crate::raft::Deadline;
use bytes::Bytes;
use http::StatusCode;
use http_body_util::{BodyExt, LengthLimitError, Limited};
use tokio_util::sync::CancellationToken;
use tonic::Code;
use tonic::body::Body;

/// Reads all of `body`.
pub(super) async fn read(
    body: Body,
    bytes_max: usize,
    deadline: Deadline,
    abort: &CancellationToken,
) -> Result<Bytes, ErrorResponse> {
    let reading = Limited::new(body, bytes_max).collect();
    match deadline.within(abort, reading).await {
        Ok(Ok(read)) => Ok(read.to_bytes()),
        Ok(Err(error)) if error.is::<LengthLimitError>() => Err(ErrorResponse::new(
            StatusCode::PAYLOAD_TOO_LARGE,
            Code::ResourceExhausted,
            format!("the body is longer than {bytes_max} bytes"),
        )),
        Ok(Err(error)) => Err(match RequestBody::refusal(&*error) {
            Some(refusal) => refusal.into_etcd_status().into(),
            None => ErrorResponse::malformed("the body is truncated"),
        }),
        Err(_) => Err(ErrorResponse::new(
            StatusCode::REQUEST_TIMEOUT,
            Code::DeadlineExceeded,
            "the body did not arrive in time",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::{StreamExt, stream};
    use http_body_util::StreamBody;
    use hyper::body::Frame;
    use std::time::Duration;

    async fn status(body: Body, time: Duration) -> u16 {
        let abort = CancellationToken::new();
        match read(body, 3, Deadline::after(time), &abort).await {
            Ok(_) => 200,
            Err(error) => error.into_response().status().as_u16(),
        }
    }

    #[tokio::test]
    async fn oversized_body_is_rejected() {
        let time = Duration::from_secs(30);
        assert_eq!(status(Body::new("{ }".to_owned()), time).await, 200);
        assert_eq!(status(Body::new("{  }".to_owned()), time).await, 413);
    }

    #[tokio::test]
    async fn stalled_body_times_out() {
        let first = Ok::<_, std::io::Error>(Frame::data(Bytes::from_static(b"{")));
        let endless = stream::iter([first]).chain(stream::pending());
        let body = Body::new(StreamBody::new(endless));
        assert_eq!(status(body, Duration::from_millis(1)).await, 408);
    }
}
