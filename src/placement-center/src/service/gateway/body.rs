//! Takes the body of a request, within bounds: of each body, of all together, and of time.

use super::SHORT_BYTES_MAX;
use super::refusal::Refusal;
use crate::config::LimitsConfig;
use crate::service::Deadline;
use bytes::BytesMut;
use http::StatusCode;
use http_body_util::BodyExt;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;
use tonic::Code;
use tonic::body::Body;

/// Bytes of all bodies that this node reads at the same time, less their beginnings, which may have as many. What is
/// made of a body takes a few times its length, so this keeps all of them below a gigabyte.
const BODIES_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Space for the bodies of all connections. Their beginnings have one of their own: long bodies, and those that never
/// come to an end, must not keep out a renewal of some bytes.
#[derive(Clone, Debug)]
pub(super) struct Space {
    beginnings: Arc<Semaphore>,
    rests: Arc<Semaphore>,
    /// Longest body: the longest message in base64, with room for long names and spaces.
    body_bytes_max: usize,
}

/// A body, and the space it takes while it is held.
#[derive(Debug, Default)]
pub(super) struct Taken {
    pub(super) bytes: BytesMut,
    beginning: Option<OwnedSemaphorePermit>,
    rest: Option<OwnedSemaphorePermit>,
}

impl Space {
    pub(super) fn new(limits: &LimitsConfig) -> Space {
        Space {
            body_bytes_max: 2 * limits.message_bytes_max(),
            beginnings: Arc::new(Semaphore::new(BODIES_BYTES_MAX)),
            rests: Arc::new(Semaphore::new(BODIES_BYTES_MAX)),
        }
    }

    /// Reads all of `body`.
    pub(super) async fn take(
        &self,
        body: Body,
        deadline: Deadline,
        cut: &CancellationToken,
    ) -> Result<Taken, Refusal> {
        match deadline.within(cut, self.read(body)).await {
            Ok(read) => read,
            Err(_) => Err(Refusal::new(
                StatusCode::REQUEST_TIMEOUT,
                Code::DeadlineExceeded,
                "the body did not arrive in time",
            )),
        }
    }

    async fn read(&self, mut body: Body) -> Result<Taken, Refusal> {
        let mut taken = Taken::default();
        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(|_| Refusal::malformed("the body broke off"))?;
            // Trailers of a request say nothing that anybody needs.
            let Ok(data) = frame.into_data() else {
                continue;
            };
            if taken.bytes.len() + data.len() > self.body_bytes_max {
                return Err(Refusal::new(
                    StatusCode::PAYLOAD_TOO_LARGE,
                    Code::ResourceExhausted,
                    format!("the body is longer than {} bytes", self.body_bytes_max),
                ));
            }
            let short = SHORT_BYTES_MAX.saturating_sub(taken.bytes.len());
            let short = short.min(data.len());
            hold(&mut taken.beginning, &self.beginnings, short)?;
            hold(&mut taken.rest, &self.rests, data.len() - short)?;
            taken.bytes.extend_from_slice(&data);
        }
        Ok(taken)
    }
}

/// Takes `bytes` more of `space`.
fn hold(
    held: &mut Option<OwnedSemaphorePermit>,
    space: &Arc<Semaphore>,
    bytes: usize,
) -> Result<(), Refusal> {
    let bytes = u32::try_from(bytes).ok();
    let more = bytes.and_then(|bytes| Arc::clone(space).try_acquire_many_owned(bytes).ok());
    let Some(more) = more else {
        return Err(Refusal::new(
            StatusCode::TOO_MANY_REQUESTS,
            Code::ResourceExhausted,
            "etcdserver: too many requests",
        ));
    };
    match held {
        Some(held) => held.merge(more),
        none => *none = Some(more),
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use futures::{StreamExt, stream};
    use http_body_util::{Full, StreamBody};
    use hyper::body::Frame;
    use std::time::Duration;

    /// The longest body with the default limits.
    const BODY_BYTES_MAX: usize = 4 * 1024 * 1024;

    fn full(length: usize) -> Body {
        Body::new(Full::new(Bytes::from(vec![b' '; length])))
    }

    async fn take(space: &Space, body: Body) -> Result<Taken, Refusal> {
        let deadline = Deadline::after(Duration::from_secs(30));
        space.take(body, deadline, &CancellationToken::new()).await
    }

    async fn status(space: &Space, body: Body) -> u16 {
        let refusal = take(space, body).await.expect_err("must be refused");
        refusal.into_response().status().as_u16()
    }

    #[tokio::test]
    async fn a_body_has_a_longest_length() {
        let space = Space::new(&LimitsConfig::default());
        let longest = take(&space, full(BODY_BYTES_MAX)).await.expect("allowed");
        assert_eq!(longest.bytes.len(), BODY_BYTES_MAX);
        assert_eq!(status(&space, full(BODY_BYTES_MAX + 1)).await, 413);
    }

    #[tokio::test]
    async fn bodies_together_have_a_bound_and_give_their_space_back() {
        let space = Space::new(&LimitsConfig::default());
        let mut held = Vec::new();
        for length in [BODY_BYTES_MAX, SHORT_BYTES_MAX] {
            while let Ok(taken) = take(&space, full(length)).await {
                held.push(taken);
            }
            assert_eq!(status(&space, full(length)).await, 429);
        }
        let bytes: usize = held.iter().map(|taken| taken.bytes.len()).sum();
        assert!(bytes <= 2 * BODIES_BYTES_MAX, "{bytes}");
        held.clear();
        assert!(take(&space, full(BODY_BYTES_MAX)).await.is_ok());
    }

    #[tokio::test]
    async fn bodies_that_do_not_come_keep_no_short_one_out() {
        let space = Space::new(&LimitsConfig::default());
        let mut waiting = Vec::new();
        for _ in 0..BODIES_BYTES_MAX / BODY_BYTES_MAX {
            let most = Bytes::from(vec![b' '; BODY_BYTES_MAX - 1]);
            let most = stream::iter([Ok::<_, std::io::Error>(Frame::data(most))]);
            let body = Body::new(StreamBody::new(most.chain(stream::pending())));
            let mut taking = Box::pin(take(&space, body));
            assert!(futures::poll!(&mut taking).is_pending());
            waiting.push(taking);
        }
        assert!(take(&space, full(40)).await.is_ok());
    }

    #[tokio::test]
    async fn a_body_that_does_not_come_is_not_waited_for() {
        let space = Space::new(&LimitsConfig::default());
        let first = Ok::<_, std::io::Error>(Frame::data(Bytes::from_static(b"{")));
        let endless = stream::iter([first]).chain(stream::pending());
        let deadline = Deadline::after(Duration::from_millis(1));
        let body = Body::new(StreamBody::new(endless));
        let taken = space.take(body, deadline, &CancellationToken::new()).await;
        let response = taken.expect_err("must be refused").into_response();
        assert_eq!(response.status().as_u16(), 408);
    }
}
