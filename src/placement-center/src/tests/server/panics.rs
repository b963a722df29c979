//! A panic in a call or a stream is counted, and reported to the client.

use crate::testing::Fixture;
use bytes::Bytes;
use frontend::server::grpc::call::Call;
use frontend::server::grpc::dispatch::panics::{PanicGuardBody, catch_panic};
use frontend::server::grpc::rpc::Rpc;
use futures::stream;
use http::Response;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Poll;
use tonic::body::Body;
use tonic::{Code, Request, Status};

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
    let mut body = PanicGuardBody::wrap(Arc::clone(&node.services.frontend), response).into_body();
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
