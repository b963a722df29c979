//! Reads request bodies, with limits on the size of each, on their total size and on time.

use super::SHORT_BYTES_MAX;
use super::error::ErrorResponse;
use crate::config::LimitsConfig;
use crate::raft::Deadline;
use bytes::BytesMut;
use http::StatusCode;
use http_body_util::BodyExt;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;
use tonic::Code;
use tonic::body::Body;

/// Size of each of the two pools in [`BodyBudget`]. Converting a body takes a few times its size, so total memory stays
/// below a gigabyte.
const BODIES_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The memory budget for the bodies of all connections. The first 64 KiB of each body come from a separate pool, so
/// that large or stalled bodies cannot lock out a small lease renewal.
#[derive(Clone, Debug)]
pub(super) struct BodyBudget {
    heads: Arc<Semaphore>,
    tails: Arc<Semaphore>,
    /// Maximum body size: the largest message in base64, plus room for field names and whitespace.
    body_bytes_max: usize,
}

/// A body, with its share of the budget.
#[derive(Debug, Default)]
pub(super) struct BufferedBody {
    pub(super) bytes: BytesMut,
    head_permit: Option<OwnedSemaphorePermit>,
    tail_permit: Option<OwnedSemaphorePermit>,
}

impl BodyBudget {
    pub(super) fn new(limits: &LimitsConfig) -> BodyBudget {
        BodyBudget {
            body_bytes_max: 2 * limits.message_bytes_max(),
            heads: Arc::new(Semaphore::new(BODIES_BYTES_MAX)),
            tails: Arc::new(Semaphore::new(BODIES_BYTES_MAX)),
        }
    }

    /// Reads all of `body`.
    pub(super) async fn take(
        &self,
        body: Body,
        deadline: Deadline,
        abort: &CancellationToken,
    ) -> Result<BufferedBody, ErrorResponse> {
        match deadline.within(abort, self.read(body)).await {
            Ok(read) => read,
            Err(_) => Err(ErrorResponse::new(
                StatusCode::REQUEST_TIMEOUT,
                Code::DeadlineExceeded,
                "the body did not arrive in time",
            )),
        }
    }

    async fn read(&self, mut body: Body) -> Result<BufferedBody, ErrorResponse> {
        let mut buffered = BufferedBody::default();
        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(|_| ErrorResponse::malformed("the body is truncated"))?;
            // Ignore request trailers.
            let Ok(data) = frame.into_data() else {
                continue;
            };
            if buffered.bytes.len() + data.len() > self.body_bytes_max {
                return Err(ErrorResponse::new(
                    StatusCode::PAYLOAD_TOO_LARGE,
                    Code::ResourceExhausted,
                    format!("the body is longer than {} bytes", self.body_bytes_max),
                ));
            }
            let short = SHORT_BYTES_MAX.saturating_sub(buffered.bytes.len());
            let short = short.min(data.len());
            reserve(&mut buffered.head_permit, &self.heads, short)?;
            reserve(&mut buffered.tail_permit, &self.tails, data.len() - short)?;
            buffered.bytes.extend_from_slice(&data);
        }
        Ok(buffered)
    }
}

/// Reserves `bytes` more from `pool`.
fn reserve(
    held: &mut Option<OwnedSemaphorePermit>,
    pool: &Arc<Semaphore>,
    bytes: usize,
) -> Result<(), ErrorResponse> {
    let bytes = u32::try_from(bytes).ok();
    let more = bytes.and_then(|bytes| Arc::clone(pool).try_acquire_many_owned(bytes).ok());
    let Some(more) = more else {
        return Err(ErrorResponse::new(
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

    /// The maximum body size with the default limits.
    const BODY_BYTES_MAX: usize = 4 * 1024 * 1024;

    fn full(length: usize) -> Body {
        Body::new(Full::new(Bytes::from(vec![b' '; length])))
    }

    async fn take(budget: &BodyBudget, body: Body) -> Result<BufferedBody, ErrorResponse> {
        let deadline = Deadline::after(Duration::from_secs(30));
        budget.take(body, deadline, &CancellationToken::new()).await
    }

    async fn status(budget: &BodyBudget, body: Body) -> u16 {
        let error = take(budget, body).await.expect_err("must be refused");
        error.into_response().status().as_u16()
    }

    #[tokio::test]
    async fn oversized_body_is_rejected() {
        let budget = BodyBudget::new(&LimitsConfig::default());
        let longest = take(&budget, full(BODY_BYTES_MAX)).await.expect("allowed");
        assert_eq!(longest.bytes.len(), BODY_BYTES_MAX);
        assert_eq!(status(&budget, full(BODY_BYTES_MAX + 1)).await, 413);
    }

    #[tokio::test]
    async fn total_body_size_is_bounded_and_released() {
        let budget = BodyBudget::new(&LimitsConfig::default());
        let mut held = Vec::new();
        for length in [BODY_BYTES_MAX, SHORT_BYTES_MAX] {
            while let Ok(buffered) = take(&budget, full(length)).await {
                held.push(buffered);
            }
            assert_eq!(status(&budget, full(length)).await, 429);
        }
        let bytes: usize = held.iter().map(|buffered| buffered.bytes.len()).sum();
        assert!(bytes <= 2 * BODIES_BYTES_MAX, "{bytes}");
        held.clear();
        assert!(take(&budget, full(BODY_BYTES_MAX)).await.is_ok());
    }

    #[tokio::test]
    async fn stalled_bodies_do_not_block_a_small_one() {
        let budget = BodyBudget::new(&LimitsConfig::default());
        let mut waiting = Vec::new();
        for _ in 0..BODIES_BYTES_MAX / BODY_BYTES_MAX {
            let most = Bytes::from(vec![b' '; BODY_BYTES_MAX - 1]);
            let most = stream::iter([Ok::<_, std::io::Error>(Frame::data(most))]);
            let body = Body::new(StreamBody::new(most.chain(stream::pending())));
            let mut taking = Box::pin(take(&budget, body));
            assert!(futures::poll!(&mut taking).is_pending());
            waiting.push(taking);
        }
        assert!(take(&budget, full(40)).await.is_ok());
    }

    #[tokio::test]
    async fn stalled_body_times_out() {
        let budget = BodyBudget::new(&LimitsConfig::default());
        let first = Ok::<_, std::io::Error>(Frame::data(Bytes::from_static(b"{")));
        let endless = stream::iter([first]).chain(stream::pending());
        let deadline = Deadline::after(Duration::from_millis(1));
        let body = Body::new(StreamBody::new(endless));
        let buffered = budget.take(body, deadline, &CancellationToken::new()).await;
        let response = buffered.expect_err("must be refused").into_response();
        assert_eq!(response.status().as_u16(), 408);
    }
}
