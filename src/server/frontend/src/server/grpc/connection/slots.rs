//! Limits the unary requests that one connection executes at the same time; the others wait their turn.
//!
//! HTTP/2's own stream limit cannot do this: it also counts watches and lock waiters, which never make room. A waiting
//! request is read completely first. Unread, it would use up the flow-control window that running requests need.

use crate::server::grpc::rpc::Kind;
use crate::server::grpc::unary::Replayed;
use bytes::BytesMut;
use http::Request;
use http_body_util::BodyExt;
use hyper::body::Frame;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::body::Body;

/// Held while a request executes.
pub type Slot = OwnedSemaphorePermit;

/// The slots of one connection.
#[derive(Debug)]
pub struct Slots {
    free: Arc<Semaphore>,
}

impl Slots {
    pub fn new(count: u32) -> Slots {
        Slots {
            free: Arc::new(Semaphore::new(count as usize)),
        }
    }

    /// Whether an RPC takes a slot: it is unary and does not wait for other clients.
    pub(crate) fn are_needed_by(kind: Kind) -> bool {
        matches!(kind, Kind::Unary | Kind::Query)
    }

    /// A slot, if one is free and no request is waiting for it.
    pub(crate) fn try_take(&self) -> Option<Slot> {
        Arc::clone(&self.free).try_acquire_owned().ok()
    }

    /// Reads the message of `request`, within the memory budget, then waits for a slot. A request whose body failed
    /// needs none to report that.
    pub async fn wait(&self, request: Request<Body>) -> (Option<Slot>, Request<Body>) {
        let (parts, mut body) = request.into_parts();
        let (mut data, mut failure) = (BytesMut::new(), None);
        while failure.is_none()
            && let Some(frame) = body.frame().await
        {
            match frame {
                Ok(frame) => data.extend_from_slice(&frame.into_data().unwrap_or_default()),
                Err(status) => failure = Some(status),
            }
        }
        let (slot, received) = match failure {
            Some(status) => (None, Err(status)),
            None => {
                let slot = Arc::clone(&self.free).acquire_owned().await;
                (slot.ok(), Ok(Frame::data(data.freeze())))
            }
        };
        let body = Body::new(Replayed {
            received: std::iter::once(received),
            rest: body,
        });
        (slot, Request::from_parts(parts, body))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[tokio::test]
    async fn requests_wait_in_order() {
        let slots = Slots::new(1);
        let running = slots.try_take().unwrap();
        let mut waiting = Box::pin(slots.wait(Request::new(Body::new("second".to_owned()))));
        assert!(waiting.as_mut().now_or_never().is_none());
        drop(running);
        assert!(slots.try_take().is_none(), "the waiting request goes first");
        let (slot, second) = waiting.await;
        assert!(slot.is_some());
        let body = second.into_body().collect().await.unwrap();
        assert_eq!(body.to_bytes(), "second");
    }
}
