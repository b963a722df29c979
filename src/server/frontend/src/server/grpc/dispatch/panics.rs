//! Catches handler panics. A panic is counted, logged, and fails only its own call.

use super::super::metrics::Metrics;
use super::{status_text, translate_size_error};
use crate::error::ServiceError;
use crate::server::Frontend;
use crate::server::grpc::LOG_TARGET;
use crate::server::http::panic_text;
use bytes::Bytes;
use futures::FutureExt;
use http::{HeaderMap, Response};
use hyper::body::{Frame, SizeHint};
use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context as TaskContext, Poll};
use tonic::Status;
use tonic::body::Body;

/// Awaits a future; `None` if it panics.
pub async fn catch_panic<F: Future>(metrics: &Metrics, handler: F) -> Option<F::Output> {
    let result = AssertUnwindSafe(handler).catch_unwind().await;
    result
        .inspect_err(|panic| record_panic(metrics, panic.as_ref()))
        .ok()
}

fn record_panic(metrics: &Metrics, panic: &(dyn Any + Send)) {
    metrics.panics.fetch_add(1, Relaxed);
    log::error!(target: LOG_TARGET, "a handler panicked: {}", panic_text(panic));
}

/// A gRPC response body that catches panics, since a stream runs long after its handler returned. It also gives
/// trailers the same status texts as the headers of a call that fails immediately.
pub struct PanicGuardBody {
    /// `None` once it has panicked.
    body: Option<Body>,
    frontend: Arc<Frontend>,
}

impl PanicGuardBody {
    pub fn wrap(frontend: Arc<Frontend>, response: Response<Body>) -> Response<Body> {
        response.map(|body| {
            let body = Some(body);
            Body::new(PanicGuardBody { body, frontend })
        })
    }
}

impl hyper::body::Body for PanicGuardBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        task: &mut TaskContext<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let Some(mut body) = self.body.take() else {
            return Poll::Ready(None);
        };
        // Move the body into the closure, so that it is dropped during unwinding and its call is counted as failed.
        let polled = catch_unwind(AssertUnwindSafe(move || {
            let polled = Pin::new(&mut body).poll_frame(task);
            (body, polled)
        }));
        let mut polled = match polled {
            Ok((body, polled)) => {
                self.body = Some(body);
                polled
            }
            Err(panic) => {
                record_panic(&self.frontend.metrics, panic.as_ref());
                Poll::Ready(Some(internal_error_trailers()))
            }
        };
        // The trailers of a success are `grpc-status` alone.
        if let Poll::Ready(Some(Ok(frame))) = &mut polled
            && let Some(trailers) = frame.trailers_mut()
            && trailers.len() > 1
        {
            translate_size_error(trailers);
            status_text::unescape(trailers);
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_ref().map(Body::size_hint).unwrap_or_default()
    }
}

/// The trailers that end a response after a panic.
fn internal_error_trailers() -> Result<Frame<Bytes>, Status> {
    let mut trailers = HeaderMap::new();
    let status = ServiceError::internal("the response stream panicked").into_etcd_status();
    status.add_header(&mut trailers)?;
    Ok(Frame::trailers(trailers))
}
