//! Charges a response until it is sent, and hands it to the connection in parts.

use super::account::{Account, Pool, UNIT_BYTES};
use crate::error::ServiceError;
use bytes::{Buf, Bytes};
use http::{HeaderMap, Response};
use hyper::body::{Body as _, Frame, SizeHint};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, Waker, ready};
use tonic::Status;
use tonic::body::Body;

/// What a frame costs in the connection's queue, beyond its data.
const FRAME_BYTES: usize = 256;
/// The parts of a response that are copied for the connection. It holds two for a stream that is not read.
const COPY_BYTES: usize = UNIT_BYTES - 2 * FRAME_BYTES;
/// The parts of a response that is shared with the connection; they only show its progress.
const SLICE_BYTES: usize = 1024 * 1024;
/// Responses are shared instead of copied while less than this fraction of the budget is used. The connection then
/// keeps the whole response alive, and ending the stream does not free it.
const SHARED_FRACTION: usize = 16;

type Polled = Option<Result<Frame<Bytes>, Status>>;

/// How a response reaches its client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delivery {
    GrpcUnary,
    GrpcStream,
    Http,
}

/// A request until the head of its response is ready.
pub struct Responding<F> {
    handler: F,
    account: Arc<Account>,
    delivery: Delivery,
}

impl<F> Responding<F> {
    pub fn new(handler: F, account: Arc<Account>, delivery: Delivery) -> Responding<F> {
        Responding {
            handler,
            account,
            delivery,
        }
    }
}

impl<F: Future<Output = Response<Body>> + Unpin> Future for Responding<F> {
    type Output = Response<ResponseBody>;

    fn poll(self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<Self::Output> {
        let Responding {
            handler,
            account,
            delivery,
        } = self.get_mut();
        account.enter(|| {
            let response = ready!(Pin::new(handler).poll(task));
            account.remove(Pool::Working, account.request_bytes.swap(0, Relaxed));
            Poll::Ready(response.map(|body| ResponseBody::new(body, account, *delivery, task)))
        })
    }
}

/// What is left to send of a response.
pub(super) struct Outgoing {
    body: Body,
    /// The unsent rest of the last data frame.
    data: Bytes,
    is_shared: bool,
    /// Anything else that the body has returned, and the connection has not taken.
    other: Option<Polled>,
    /// The task that last waited for the body.
    pub(super) waker: Option<Waker>,
}

impl Outgoing {
    fn is_empty(&self) -> bool {
        self.data.is_empty() && self.other.is_none()
    }

    /// Takes the next frame from the body, and charges it.
    fn poll_fill(
        &mut self,
        account: &Arc<Account>,
        delivery: Delivery,
        task: &mut Context<'_>,
    ) -> Poll<()> {
        match ready!(Pin::new(&mut self.body).poll_frame(task)) {
            Some(Ok(frame)) if frame.data_ref().is_some_and(|data| !data.is_empty()) => {
                self.data = frame.into_data().unwrap_or_default();
            }
            other => self.other = Some(other),
        }
        // The small frames of a stream add up, while a unary response has only one.
        if self.data.len() > COPY_BYTES
            || (!self.data.is_empty() && delivery != Delivery::GrpcUnary)
        {
            let charge = account.charge(Pool::Sending, self.data.len() + FRAME_BYTES);
            self.data = charge.attach(std::mem::take(&mut self.data));
        }
        let budget = account.budget();
        self.is_shared =
            self.data.len() <= COPY_BYTES || budget.used() <= budget.limit / SHARED_FRACTION;
        Poll::Ready(())
    }

    fn next_part(&mut self, account: &Arc<Account>) -> Bytes {
        if self.is_shared {
            return self.data.split_to(self.data.len().min(SLICE_BYTES));
        }
        let part = Bytes::copy_from_slice(&self.data[..self.data.len().min(COPY_BYTES)]);
        self.data.advance(part.len());
        if self.data.is_empty() {
            self.data = Bytes::new();
        }
        let charge = account.charge(Pool::Sending, part.len() + FRAME_BYTES);
        charge.attach(part)
    }
}

/// A response body whose memory is charged, and can be taken back from a client that does not read.
pub struct ResponseBody {
    account: Arc<Account>,
    delivery: Delivery,
    /// The error for an eviction has been returned.
    is_over: bool,
}

impl ResponseBody {
    fn new(
        body: Body,
        account: &Arc<Account>,
        delivery: Delivery,
        task: &mut Context<'_>,
    ) -> ResponseBody {
        let mut outgoing = Outgoing {
            body,
            data: Bytes::new(),
            is_shared: false,
            other: None,
            waker: None,
        };
        // A finished response holds its memory already. A stream produces nothing before it is polled.
        let is_finished = delivery == Delivery::GrpcUnary || outgoing.body.size_hint().lower() > 0;
        if is_finished && !outgoing.body.is_end_stream() {
            let _ = outgoing.poll_fill(account, delivery, task);
        }
        *account.response.lock() = Some(outgoing);
        ResponseBody {
            account: Arc::clone(account),
            delivery,
            is_over: false,
        }
    }
}

/// The last frame of a response that was evicted.
fn eviction(delivery: Delivery) -> Result<Frame<Bytes>, Status> {
    let status = match delivery {
        Delivery::Http => return Err(ServiceError::SlowClient.into_etcd_status()),
        Delivery::GrpcUnary => ServiceError::SlowClient.into_etcd_status(),
        // On any other code, etcd's client gives up its watches instead of resuming them.
        Delivery::GrpcStream => Status::unavailable(ServiceError::SlowClient.to_string()),
    };
    let mut trailers = HeaderMap::new();
    status.add_header(&mut trailers)?;
    Ok(Frame::trailers(trailers))
}

impl hyper::body::Body for ResponseBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<Polled> {
        let this = self.get_mut();
        let (account, delivery) = (&this.account, this.delivery);
        let mut response = account.response.lock();
        let Some(outgoing) = &mut *response else {
            let was_over = std::mem::replace(&mut this.is_over, true);
            return Poll::Ready((!was_over).then(|| eviction(delivery)));
        };
        if outgoing.is_empty() {
            let polled = match delivery {
                Delivery::GrpcUnary => outgoing.poll_fill(account, delivery, task),
                _ if account.poll_turn(delivery, task).is_pending() => Poll::Pending,
                _ => account.enter(|| outgoing.poll_fill(account, delivery, task)),
            };
            if polled.is_pending() {
                let waker = outgoing.waker.get_or_insert_with(|| task.waker().clone());
                waker.clone_from(task.waker());
                return Poll::Pending;
            }
        }
        Poll::Ready(outgoing.other.take().unwrap_or_else(|| {
            let part = outgoing.next_part(account);
            account.transferred.fetch_add(part.len(), Relaxed);
            Some(Ok(Frame::data(part)))
        }))
    }

    fn is_end_stream(&self) -> bool {
        match &*self.account.response.lock() {
            Some(outgoing) => outgoing.is_empty() && outgoing.body.is_end_stream(),
            None => self.is_over,
        }
    }

    fn size_hint(&self) -> SizeHint {
        let response = self.account.response.lock();
        let exact = response.as_ref().and_then(|outgoing| {
            Some(outgoing.body.size_hint().exact()? + outgoing.data.len() as u64)
        });
        exact.map_or_else(SizeHint::default, SizeHint::with_exact)
    }
}

impl Drop for ResponseBody {
    /// The response refers to its account, so neither would be dropped otherwise.
    fn drop(&mut self) {
        let response = self.account.response.lock().take();
        drop(response);
    }
}
