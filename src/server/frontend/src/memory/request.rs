//! Charges a request body as it arrives.

use super::TrackedBody;
use super::account::{Account, Pool};
use crate::error::ServiceError;
use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll};
use tonic::Status;

/// A request is held as it was received, and as a command.
const REQUEST_COPIES: usize = 2;
/// A body of up to this size is never refused.
const SMALL_BYTES_MAX: usize = 64 * 1024;

/// A request body that is charged until its response begins. A large one is refused when the budget is nearly used up:
/// it cannot wait, because the connection would buffer it meanwhile.
pub struct RequestBody {
    body: TrackedBody,
    account: Arc<Account>,
    received: usize,
}

impl RequestBody {
    pub fn new(body: TrackedBody, account: &Arc<Account>) -> RequestBody {
        RequestBody {
            body,
            account: Arc::clone(account),
            received: 0,
        }
    }

    /// The error of a body that was refused; `None` if `error` has another cause.
    pub fn refusal(error: &(dyn std::error::Error + 'static)) -> Option<ServiceError> {
        let mut causes = std::iter::successors(Some(error), |error| error.source());
        causes.find_map(|cause| cause.downcast_ref().cloned())
    }

    fn admit(&mut self, bytes: usize) -> Result<(), Status> {
        let (account, budget) = (&self.account, self.account.budget());
        self.received += bytes;
        if self.received > SMALL_BYTES_MAX && budget.used() >= budget.limit / 8 * 7 {
            budget.was_exhausted.store(true, Relaxed);
            budget.refusals.fetch_add(1, Relaxed);
            return Err(status(ServiceError::NoMemory));
        }
        account.add(Pool::Working, REQUEST_COPIES * bytes);
        (account.request_bytes).fetch_add(REQUEST_COPIES * bytes, Relaxed);
        account.transferred.fetch_add(bytes, Relaxed);
        Ok(())
    }
}

fn status(refusal: ServiceError) -> Status {
    let mut status = refusal.clone().into_etcd_status();
    status.set_source(Arc::new(refusal));
    status
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        task: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let polled = Pin::new(&mut self.body).poll_frame(task);
        *self.account.upload.lock() = polled.is_pending().then(|| task.waker().clone());
        if self.account.is_evicted.load(Relaxed) {
            return Poll::Ready(Some(Err(status(ServiceError::NoMemory))));
        }
        let polled = polled.map_err(|error| Status::from_error(error.into()));
        if let Poll::Ready(Some(Ok(frame))) = &polled {
            self.admit(frame.data_ref().map_or(0, Bytes::len))?;
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for RequestBody {
    fn drop(&mut self) {
        *self.account.upload.lock() = None;
    }
}
