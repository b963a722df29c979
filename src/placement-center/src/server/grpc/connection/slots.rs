//! Limits the unary requests that one connection executes at the same time; the others wait their turn.
//!
//! HTTP/2's own stream limit cannot do this: it also counts watches and lock waiters, which never make room. A waiting
//! request is read completely first. Unread, it would use up the flow-control window that running requests need.

use crate::error::ServiceError;
use crate::server::grpc::rpc::{Kind, Rpc};
use crate::server::grpc::unary::{Replayed, has_fast_path};
use consensus::ProposeError;
use http::Request;
use http_body_util::BodyExt;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::body::Body;

/// Message bytes of all waiting requests of a connection. Beyond that, requests are refused as too many.
const WAITING_BYTES_MAX: usize = 256 * 1024 * 1024;
/// The least that a frame is charged, for its bookkeeping.
const FRAME_BYTES_MIN: usize = 256;

/// Held while a request executes.
pub(crate) type Slot = OwnedSemaphorePermit;

/// The slots of one connection.
#[derive(Debug)]
pub(crate) struct Slots {
    free: Arc<Semaphore>,
    waiting_bytes: Semaphore,
}

impl Slots {
    pub(crate) fn new(count: u32) -> Slots {
        Slots {
            free: Arc::new(Semaphore::new(count as usize)),
            waiting_bytes: Semaphore::new(WAITING_BYTES_MAX),
        }
    }

    /// Whether the RPC at `path` takes a slot: it is unary and does not wait for other clients.
    pub(crate) fn are_needed_by(path: &str) -> bool {
        has_fast_path(path)
            || Rpc::from_path(path)
                .is_some_and(|rpc| matches!(rpc.kind(), Kind::Unary | Kind::Query))
    }

    /// A slot, if one is free and no request is waiting for it.
    pub(crate) fn try_take(&self) -> Option<Slot> {
        Arc::clone(&self.free).try_acquire_owned().ok()
    }

    /// Reads the message of `request`, then waits for a slot.
    ///
    /// # Errors
    /// [`ProposeError::Overloaded`], when too much is waiting already.
    pub(crate) async fn wait(
        &self,
        request: Request<Body>,
    ) -> Result<(Slot, Request<Body>), ServiceError> {
        let (parts, mut body) = request.into_parts();
        let (mut frames, mut charges) = (Vec::new(), Vec::new());
        while let Some(frame) = body.frame().await {
            let is_error = frame.is_err();
            let data = frame.as_ref().ok().and_then(|frame| frame.data_ref());
            let bytes = data.map_or(0, |data| data.len()).max(FRAME_BYTES_MIN);
            let charge = self.waiting_bytes.try_acquire_many(bytes as u32);
            charges.push(charge.map_err(|_| ProposeError::Overloaded)?);
            frames.push(frame);
            if is_error {
                break;
            }
        }
        let slot = Arc::clone(&self.free).acquire_owned().await;
        let slot = slot.expect("the semaphore is never closed");
        let body = Body::new(Replayed {
            received: frames.into_iter(),
            rest: body,
        });
        Ok((slot, Request::from_parts(parts, body)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    fn request(text: &str) -> Request<Body> {
        Request::new(Body::new(text.to_owned()))
    }

    #[tokio::test]
    async fn requests_wait_in_order_within_a_bound() {
        let slots = Slots {
            waiting_bytes: Semaphore::new(FRAME_BYTES_MIN),
            ..Slots::new(1)
        };
        let running = slots.try_take().unwrap();
        let mut waiting = Box::pin(slots.wait(request("second")));
        assert!(waiting.as_mut().now_or_never().is_none());
        let refused = slots.wait(request("third")).await.unwrap_err();
        let text = "etcdserver: too many requests";
        assert_eq!(refused.into_etcd_status().message(), text);
        drop(running);
        assert!(slots.try_take().is_none(), "the waiting request goes first");
        let (_slot, second) = waiting.await.unwrap();
        let body = second.into_body().collect().await.unwrap();
        assert_eq!(body.to_bytes(), "second");
        assert_eq!(slots.waiting_bytes.available_permits(), FRAME_BYTES_MIN);
    }
}
