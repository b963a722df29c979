//! What becomes of a call whose handler panics: it is counted, logged, and an error of this one call.

use super::super::metrics::Metrics;
use super::super::server::LOG_TARGET;
use super::super::{Context, Failure};
use super::{in_etcds_words, status_text};
use crate::http::panic_text;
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

/// What `answering` gives, or nothing if it panics.
pub(super) async fn caught<F: Future>(metrics: &Metrics, answering: F) -> Option<F::Output> {
    let answered = AssertUnwindSafe(answering).catch_unwind().await;
    answered
        .inspect_err(|panic| note(metrics, panic.as_ref()))
        .ok()
}

fn note(metrics: &Metrics, panic: &(dyn Any + Send)) {
    metrics.panics.fetch_add(1, Relaxed);
    log::error!(target: LOG_TARGET, "a handler panicked: {}", panic_text(panic));
}

/// The body of a gRPC answer. A stream works long after its call returned, and may panic then, too.
/// Its trailers get the same status texts as the headers of a call that fails at once.
pub(super) struct Caught {
    /// `None` once it has panicked.
    body: Option<Body>,
    context: Arc<Context>,
}

impl Caught {
    /// Sends the rest of `response`, and an error if that panics.
    pub(super) fn of(context: Arc<Context>, response: Response<Body>) -> Response<Body> {
        response.map(|body| {
            let body = Some(body);
            Body::new(Caught { body, context })
        })
    }
}

impl hyper::body::Body for Caught {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        task: &mut TaskContext<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let Some(mut body) = self.body.take() else {
            return Poll::Ready(None);
        };
        // The body is dropped by the panic itself, so that its call knows how it ended.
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
                note(self.context.metrics(), panic.as_ref());
                Poll::Ready(Some(broken()))
            }
        };
        if let Poll::Ready(Some(Ok(frame))) = &mut polled
            && let Some(trailers) = frame.trailers_mut()
            // Success is `grpc-status` alone.
            && trailers.len() > 1
        {
            in_etcds_words(trailers);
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

/// The end of an answer that cannot go on.
fn broken() -> Result<Frame<Bytes>, Status> {
    let mut trailers = HeaderMap::new();
    let status = Failure::Broken.into_etcd_status();
    status.add_header(&mut trailers)?;
    Ok(Frame::trailers(trailers))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::service::call::Call;
    use crate::service::metrics::Rpc;
    use crate::service::testing::Fixture;
    use futures::stream;
    use http_body_util::{BodyExt, StreamBody};
    use tonic::{Code, Request};

    type Polled = Poll<Option<Result<Frame<Bytes>, Status>>>;

    #[tokio::test]
    async fn a_call_that_panics_is_counted_as_one_that_failed() {
        let node = Fixture::start().await;
        let context = Arc::clone(&node.context);
        let answering = async move {
            let _call = Call::native(&context, Rpc::Set, Request::new(()));
            panic!("a planted bug")
        };
        let answered: Option<()> = caught(node.context.metrics(), answering).await;
        assert_eq!(answered, None);
        let set = node.context.metrics().rpc(Rpc::Set);
        assert_eq!((set.handled(Code::Internal), set.handled_total()), (1, 1));
    }

    #[tokio::test]
    async fn a_stream_that_panics_is_counted_and_ends_with_an_error() {
        let node = Fixture::start().await;
        let (call, ()) = Call::native(&node.context, Rpc::Watch, Request::new(())).expect("a call");
        let broken = stream::poll_fn(move |_| -> Polled {
            let _call = &call;
            panic!("a planted bug")
        });
        let response = Response::new(Body::new(StreamBody::new(broken)));
        let mut body = Caught::of(Arc::clone(&node.context), response).into_body();
        let end = body.frame().await.expect("an end").expect("no reset");
        let trailers = end.into_trailers().expect("trailers");
        assert_eq!(trailers["grpc-status"], "13");
        assert_eq!(trailers["placement-outcome"], "unknown");
        assert!(body.frame().await.is_none());
        let metrics = node.context.metrics();
        assert_eq!(metrics.panics.load(Relaxed), 1);
        let watch = metrics.rpc(Rpc::Watch);
        assert_eq!(
            (watch.handled(Code::Internal), watch.handled_total()),
            (1, 1)
        );
    }
}
