//! Keeps the caller of a streaming RPC for as long as its response is produced.

use crate::raft::Caller;
use bytes::Bytes;
use http::Response;
use hyper::body::{Frame, SizeHint};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context as TaskContext, Poll};
use tonic::Status;
use tonic::body::Body;

/// A response body that is polled with its caller in scope, because a stream outlives its handler.
pub(super) struct CallerBody {
    caller: Arc<Caller>,
    body: Body,
}

impl CallerBody {
    /// Wraps the body of `response` so that it runs as `caller`.
    pub(super) fn wrap(caller: Arc<Caller>, response: Response<Body>) -> Response<Body> {
        response.map(|body| Body::new(CallerBody { caller, body }))
    }
}

impl hyper::body::Body for CallerBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        task: &mut TaskContext<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let CallerBody { caller, body } = self.get_mut();
        caller.serve_now(|| Pin::new(body).poll_frame(task))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
