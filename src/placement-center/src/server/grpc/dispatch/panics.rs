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
pub(super) async fn catch_panic<F: Future>(metrics: &Metrics, handler: F) -> Option<F::Output> {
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
pub(super) struct PanicGuardBody {
    /// `None` once it has panicked.
    body: Option<Body>,
    frontend: Arc<Frontend>,
}

impl PanicGuardBody {
    /// Wraps the body of `response`.
    pub(super) fn wrap(frontend: Arc<Frontend>, response: Response<Body>) -> Response<Body> {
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
        if let Poll::Ready(Some(Ok(frame))) = &mut polled
            && let Some(trailers) = frame.trailers_mut()
            // Success is `grpc-status` alone.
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::grpc::call::Call;
    use crate::server::grpc::rpc::Rpc;
    use crate::testing::Fixture;
    use futures::stream;
    use http_body_util::{BodyExt, StreamBody};
    use tonic::{Code, Request};

    type Polled = Poll<Option<Result<Frame<Bytes>, Status>>>;

    #[tokio::test]
    async fn panicking_call_is_counted_as_failed() {
        let node = Fixture::start().await;
        let frontend = Arc::clone(&node.services.frontend);
        let handler = async move {
            let _call = Call::native(&frontend, Rpc::Set, Request::new(()));
            panic!("injected panic")
        };
        let result: Option<()> = catch_panic(&node.services.frontend.metrics, handler).await;
        assert_eq!(result, None);
        let set = node.services.frontend.metrics.rpc(Rpc::Set);
        assert_eq!((set.handled(Code::Internal), set.handled_total()), (1, 1));
    }

    #[tokio::test]
    async fn panicking_stream_is_counted_and_ends_with_an_error() {
        let node = Fixture::start().await;
        let (call, ()) =
            Call::native(&node.services.frontend, Rpc::Watch, Request::new(())).expect("a call");
        let panicking = stream::poll_fn(move |_| -> Polled {
            let _call = &call;
            panic!("injected panic")
        });
        let response = Response::new(Body::new(StreamBody::new(panicking)));
        let mut body =
            PanicGuardBody::wrap(Arc::clone(&node.services.frontend), response).into_body();
        let end = body.frame().await.expect("an end").expect("no reset");
        let trailers = end.into_trailers().expect("trailers");
        assert_eq!(trailers["grpc-status"], "13");
        assert_eq!(trailers["placement-outcome"], "unknown");
        assert!(body.frame().await.is_none());
        let metrics = &node.services.frontend.metrics;
        assert_eq!(metrics.panics.load(Relaxed), 1);
        let watch = metrics.rpc(Rpc::Watch);
        assert_eq!(
            (watch.handled(Code::Internal), watch.handled_total()),
            (1, 1)
        );
    }
}
