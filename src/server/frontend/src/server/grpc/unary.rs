//! Fast path for `Put` and `Range`. A small request arrives in one frame and its response leaves as one, so neither
//! needs the general codec's stream buffers. Anything else (a split, compressed or malformed message) is replayed frame
//! by frame to the general path.

use super::connection::own_task;
use super::streaming::{self, PREFIX_BYTES};
use bytes::{Buf, Bytes};
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, header};
use http_body_util::BodyExt;
use hyper::body::{Body as _, Frame};
use prost::Message;
use protocol::etcdserverpb::RangeRequest;
use protocol::etcdserverpb::kv_server::{Kv, KvServer};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::Status;
use tonic::body::Body;
use tonic::metadata::MetadataMap;
use tower::Service;

/// Larger messages take the general path, which enforces the size limit.
const FAST_BYTES_MAX: usize = 64 * 1024;
const PUT_PATH: &str = "/etcdserverpb.KV/Put";
const RANGE_PATH: &str = "/etcdserverpb.KV/Range";
const GRPC_STATUS: HeaderName = HeaderName::from_static("grpc-status");
const GRPC_CONTENT: HeaderValue = HeaderValue::from_static("application/grpc");
const STATUS_OK: HeaderValue = HeaderValue::from_static("0");

pub type BoxedResponse = Pin<Box<dyn Future<Output = Result<Response<Body>, !>> + Send>>;
type Received = Option<Result<Frame<Bytes>, Status>>;

/// `etcdserverpb.KV` with the fast path for `Put` and `Range`.
pub struct FastKv<K> {
    service: Arc<K>,
    general: KvServer<K>,
}

impl<K> FastKv<K> {
    /// `general` must serve `service`.
    pub fn new(service: Arc<K>, general: KvServer<K>) -> FastKv<K> {
        FastKv { service, general }
    }
}

impl<K> Clone for FastKv<K> {
    fn clone(&self) -> Self {
        FastKv::new(Arc::clone(&self.service), self.general.clone())
    }
}

/// Whether a method is usually cheap. An expensive call moves to its own task by itself.
pub(crate) fn has_fast_path(path: &str) -> bool {
    matches!(path, PUT_PATH | RANGE_PATH)
}

impl<K: Kv> Service<Request<Body>> for FastKv<K> {
    type Response = Response<Body>;
    type Error = !;
    type Future = BoxedResponse;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), !>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> BoxedResponse {
        let (service, general) = (self.service.clone(), self.general.clone());
        match request.uri().path() {
            PUT_PATH => Box::pin(call_unary(general, request, async move |request| {
                service.put(request).await
            })),
            RANGE_PATH => Box::pin(call_unary(general, request, async move |request| {
                if is_multi_key(&request) {
                    own_task().await;
                }
                service.range(request).await
            })),
            _ => self.general.call(request),
        }
    }
}

fn is_multi_key(request: &tonic::Request<RangeRequest>) -> bool {
    !request.get_ref().range_end.is_empty()
}

async fn call_unary<K: Kv, Q, A, F>(
    mut general: KvServer<K>,
    request: Request<Body>,
    call: F,
) -> Result<Response<Body>, !>
where
    Q: Message + Default,
    A: Message,
    F: AsyncFnOnce(tonic::Request<Q>) -> Result<tonic::Response<A>, Status>,
{
    let (parts, mut body) = request.into_parts();
    let first = body.frame().await;
    let message = whole_message(&first);
    // The end of the request often arrives in a separate frame.
    let second = if message.is_some() && !body.is_end_stream() {
        body.frame().await
    } else {
        None
    };
    let Some(message) = message.filter(|_| is_end(&second)) else {
        own_task().await;
        let body = Body::new(Replayed {
            received: [first, second].into_iter().flatten(),
            rest: body,
        });
        return general.call(Request::from_parts(parts, body)).await;
    };
    let metadata = MetadataMap::from_headers(parts.headers);
    let request = tonic::Request::from_parts(metadata, parts.extensions, message);
    Ok(match call(request).await {
        Ok(response) => encode(response),
        Err(status) => status.into_http(),
    })
}

/// Decodes the frame if it holds exactly one uncompressed message.
fn whole_message<M: Message + Default>(received: &Received) -> Option<M> {
    let mut data = received.as_ref()?.as_ref().ok()?.data_ref()?.clone();
    if !(PREFIX_BYTES..=FAST_BYTES_MAX).contains(&data.len()) || data.get_u8() != 0 {
        return None;
    }
    let length = usize::try_from(data.get_u32()).ok()?;
    (length == data.len()).then(|| M::decode(data).ok())?
}

/// Whether `received` carries no further data.
fn is_end(received: &Received) -> bool {
    match received {
        None => true,
        Some(Ok(frame)) => frame.data_ref().is_none_or(Bytes::is_empty),
        Some(Err(_)) => false,
    }
}

fn encode<M: Message>(response: tonic::Response<M>) -> Response<Body> {
    let (metadata, message, extensions) = response.into_parts();
    let mut out = Vec::new();
    if let Err(status) = streaming::encode(&message, &mut out) {
        return status.into_http();
    }
    let mut response = Response::new(Body::new(UnaryBody {
        message: Some(out.into()),
        is_over: false,
    }));
    *response.headers_mut() = metadata.into_headers();
    *response.extensions_mut() = extensions;
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, GRPC_CONTENT);
    response
}

/// A response body of one message and OK trailers.
struct UnaryBody {
    message: Option<Bytes>,
    is_over: bool,
}

impl hyper::body::Body for UnaryBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if let Some(message) = self.message.take() {
            return Poll::Ready(Some(Ok(Frame::data(message))));
        }
        if std::mem::replace(&mut self.is_over, true) {
            return Poll::Ready(None);
        }
        let mut trailers = HeaderMap::with_capacity(1);
        trailers.insert(GRPC_STATUS, STATUS_OK);
        Poll::Ready(Some(Ok(Frame::trailers(trailers))))
    }

    fn is_end_stream(&self) -> bool {
        self.is_over
    }
}

/// A body that replays the frames already read before the rest.
pub(super) struct Replayed<I> {
    pub(super) received: I,
    pub(super) rest: Body,
}

impl<I> hyper::body::Body for Replayed<I>
where
    I: Iterator<Item = Result<Frame<Bytes>, Status>> + Unpin,
{
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        task: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        match self.received.next() {
            Some(frame) => Poll::Ready(Some(frame)),
            None => Pin::new(&mut self.rest).poll_frame(task),
        }
    }
}
