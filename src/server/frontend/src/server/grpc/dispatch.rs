//! Routes requests to the gRPC services or the JSON gateway. Also turns a handler panic into an error of that request
//! alone, and reports oversized messages with etcd's status.

mod caller_body;
mod elements;
mod gzip;
pub mod panics;
mod reflection;
mod status_text;

use super::connection::{Slot, Slots, Streams, own_task};
use super::health::HealthService;
use super::metrics::Metrics;
use super::rpc::Rpc;
use super::rpc::{self, Kind};
use super::standby::{Standby, Treatment};
use super::streaming;
use super::unary::has_fast_path;
use crate::error::ServiceError;
use crate::memory::{Account, Delivery, RequestBody, Responding, ResponseBody, TrackedBody};
use crate::raft::Client;
use crate::raft::Deadline;
use crate::raft::Raft;
use crate::raft::fence;
use crate::raft::session;
use crate::server::Frontend;
use crate::server::gateway::Gateway;
use axum::Router;
use caller_body::CallerBody;
use futures::FutureExt;
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, StatusCode, Version, header};
use hyper::body::Incoming;
use panics::{PanicGuardBody, catch_panic};
use state_machine::auth::{Rejection, Rule};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context as TaskContext, Poll, ready};
use tokio::time::Instant;
use tonic::body::Body;
use tonic::service::Routes;
use tonic_health::pb::health_server::HealthServer;
use tower::Service;

const GRPC_STATUS: HeaderName = HeaderName::from_static("grpc-status");
const AUDIT_HEADER: HeaderName = HeaderName::from_static(crate::audit::AUDIT_METADATA);
const GRPC_MESSAGE: HeaderName = HeaderName::from_static("grpc-message");

/// Prefix of the codec's error message for an oversized message.
const CODEC_TOO_LARGE: &[u8] = b"Error, decoded message length too large";

/// Path prefixes of the two high-traffic services.
const KV_PATH: &str = "/etcdserverpb.KV/";
const NATIVE_PATH: &str = "/placement.v1.KvService/";

/// The features' gRPC services.
pub struct GrpcServices {
    /// All services.
    pub routes: Routes,
    /// The two high-traffic services again. They bypass the router, which costs as much as all other work between the
    /// frame and the handler.
    pub kv: Box<dyn DirectRoute>,
    pub native: Box<dyn DirectRoute>,
    pub(crate) refused_watch: RefusedWatch,
}

/// Builds the service for a Watch call whose user was refused, if the client expects the error inside the stream.
type RefusedWatch = fn(&Arc<Raft>, Rejection, &HeaderMap) -> Option<Routes>;

/// A service that is called without the router.
pub trait DirectRoute: Send + Sync {
    fn call(&self, dispatch: &Dispatch, request: Request<Body>) -> BoxedResponse;
}

impl<S> DirectRoute for S
where
    S: Service<Request<Body>, Response = Response<Body>, Error = !, Future: Send>,
    S: Clone + Send + Sync + 'static,
{
    fn call(&self, dispatch: &Dispatch, request: Request<Body>) -> BoxedResponse {
        let headers = request.headers();
        let needs_caller = fence::is_requested(headers) || headers.contains_key(AUDIT_HEADER);
        if needs_caller || dispatch.frontend.raft.auth().is_enforced() {
            return dispatch.authenticated(self.clone(), request);
        }
        Box::pin(call_service(
            Arc::clone(&dispatch.frontend),
            self.clone(),
            request,
        ))
    }
}

/// All services of the listener; cheap to clone.
#[derive(Clone)]
pub struct Dispatch {
    frontend: Arc<Frontend>,
    services: Arc<GrpcServices>,
    gateway: Gateway,
    /// The client of the connection that this clone serves.
    client: Arc<Client>,
    /// The activity of the connection that this clone serves.
    streams: Arc<Streams>,
    /// Set if that connection is beyond the limits.
    standby: Option<Arc<Standby>>,
}

type BoxedResponse = Pin<Box<dyn Future<Output = Response<Body>> + Send>>;

impl Dispatch {
    pub(super) fn new(
        frontend: Arc<Frontend>,
        mut services: GrpcServices,
        pages: Router,
    ) -> Dispatch {
        let health = HealthServer::new(HealthService::new(Arc::clone(&frontend.raft)));
        services.routes = reflection::add_to(services.routes)
            .add_service(health)
            .prepare();
        let gateway = Gateway::new(Arc::clone(&frontend), pages);
        Dispatch {
            streams: Arc::new(Streams::new(&frontend.raft.limits, &frontend.raft.memory)),
            frontend,
            services: Arc::new(services),
            gateway,
            client: Arc::default(),
            standby: None,
        }
    }

    /// Specializes the services for one client connection.
    pub(super) fn for_client(
        mut self,
        client: Client,
        streams: Arc<Streams>,
        standby: Option<Arc<Standby>>,
    ) -> Dispatch {
        self.standby = standby;
        self.client = Arc::new(client);
        self.streams = streams;
        self
    }

    /// The client of this connection.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Handles a gRPC request from the socket or from the gateway.
    pub fn rpc(&self, mut request: Request<Body>) -> BoxedResponse {
        // Those with a fast path have no lists.
        if !has_fast_path(request.uri().path()) {
            request = elements::limited(request, &self.frontend.raft.limits);
        }
        let path = request.uri().path();
        if path.starts_with(KV_PATH) {
            self.services.kv.call(self, request)
        } else if path.starts_with(NATIVE_PATH) {
            self.services.native.call(self, request)
        } else {
            // Always track the caller here: the audit log covers these services.
            self.authenticated(self.services.routes.clone(), request)
        }
    }

    fn authenticated<S>(&self, service: S, request: Request<Body>) -> BoxedResponse
    where
        S: Service<Request<Body>, Response = Response<Body>, Error = !, Future: Send>,
        S: Send + 'static,
    {
        let (frontend, client) = (Arc::clone(&self.frontend), Arc::clone(&self.client));
        Box::pin(call_authenticated(
            frontend,
            client,
            self.services.refused_watch,
            service,
            request,
        ))
    }

    /// Handles a gRPC request from the socket.
    fn grpc(&self, request: Request<Body>) -> BoxedResponse {
        if gzip::is_used(&request) {
            let bytes_max = self.frontend.raft.limits.message_bytes_max();
            in_own_task(self.rpc(gzip::decompressed(request, bytes_max)))
        } else if has_fast_path(request.uri().path()) {
            self.rpc(request)
        } else {
            in_own_task(self.rpc(request))
        }
    }

    /// Waits for a free slot on the connection, then handles the gRPC request.
    async fn queued(self, request: Request<Body>) -> Response<Body> {
        let (_slot, request) = self.streams.slots.wait(request).await;
        self.grpc(request).await
    }

    /// Handles a request once its connection is within the limits, or refuses it.
    async fn held(self, standby: Arc<Standby>, request: Request<Body>) -> Response<Body> {
        let started = Instant::now();
        let admission = standby.hold(request.headers()).await;
        let path = request.uri().path();
        match (admission, is_grpc(&request)) {
            (Ok(()), false) => self.plain(request).await,
            (Ok(()), true) if Slots::are_needed_by(rpc::kind(path)) => self.queued(request).await,
            (Ok(()), true) => self.grpc(request).await,
            (Err(failure), true) => reject(&self.frontend, path, started, failure),
            (Err(_), false) => {
                let mut refusal = Response::new(Body::empty());
                *refusal.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
                refusal
            }
        }
    }

    /// Handles a non-gRPC request. The services catch their own panics; this catches those of the gateway.
    fn plain(&self, request: Request<Body>) -> BoxedResponse {
        let (frontend, gateway) = (Arc::clone(&self.frontend), self.gateway.clone());
        let handler = gateway.handle(self.clone(), request);
        Box::pin(async move {
            let response = catch_panic(&frontend.metrics, handler).await;
            response.unwrap_or_else(|| {
                let mut broken = Response::new(Body::empty());
                *broken.status_mut() = StatusCode::INTERNAL_SERVER_ERROR;
                broken
            })
        })
    }
}

/// Whether a request is gRPC. That requires HTTP/2, whatever the content type.
fn is_grpc<B>(request: &Request<B>) -> bool {
    let content = request.headers().get(header::CONTENT_TYPE);
    request.version() == Version::HTTP_2
        && content.is_some_and(|content| content.as_bytes().starts_with(b"application/grpc"))
}

impl hyper::service::Service<Request<Incoming>> for Dispatch {
    type Response = Response<ResponseBody>;
    type Error = !;
    type Future = ResponseFuture;

    fn call(&self, request: Request<Incoming>) -> Self::Future {
        self.streams.mark_used();
        let account = Account::open(&self.streams.memory);
        let kind = is_grpc(&request).then(|| rpc::kind(request.uri().path()));
        let connection =
            (request.version() == Version::HTTP_2).then(|| Arc::clone(&self.streams.memory));
        let request = request.map(|body| TrackedBody::new(body, connection));
        let mut request = request.map(|body| match kind {
            // Its messages are not held until the response begins.
            Some(Kind::BidiStream) => Body::new(body),
            _ => Body::new(RequestBody::new(body, &account)),
        });
        let standby = self.standby.as_ref().filter(|standby| {
            let treatment = standby.receive(request.uri().path());
            if treatment == Treatment::Examined {
                request.extensions_mut().insert(Arc::clone(standby));
            }
            treatment == Treatment::Held
        });
        let (handler, slot) = if let Some(standby) = standby {
            (
                in_own_task(Box::pin(self.clone().held(Arc::clone(standby), request))),
                None,
            )
        } else if kind.is_none() {
            (in_own_task(self.plain(request)), None)
        } else if !kind.is_some_and(Slots::are_needed_by) {
            (self.grpc(request), None)
        } else if let Some(slot) = self.streams.slots.try_take() {
            (self.grpc(request), Some(slot))
        } else {
            (in_own_task(Box::pin(self.clone().queued(request))), None)
        };
        let delivery = match kind {
            None => Delivery::Http,
            Some(Kind::ServerStream | Kind::BidiStream) => Delivery::GrpcStream,
            Some(Kind::Unary | Kind::Query | Kind::Waiting) => Delivery::GrpcUnary,
        };
        let handler = Responding::new(handler, account, delivery);
        ResponseFuture { handler, slot }
    }
}

/// A request until the head of its response is ready.
pub struct ResponseFuture {
    handler: Responding<BoxedResponse>,
    slot: Option<Slot>,
}

impl Future for ResponseFuture {
    type Output = Result<Response<ResponseBody>, !>;

    fn poll(mut self: Pin<&mut Self>, task: &mut TaskContext<'_>) -> Poll<Self::Output> {
        let mut response = ready!(Pin::new(&mut self.handler).poll(task));
        drop(self.slot.take());
        status_text::unescape(response.headers_mut());
        Poll::Ready(Ok(response))
    }
}

/// Moves the request to its own task, so that it does not delay the rest of the connection.
fn in_own_task(handler: BoxedResponse) -> BoxedResponse {
    Box::pin(own_task().then(|()| handler))
}

/// Authenticates the request, then calls `service` as that caller.
async fn call_authenticated<S>(
    frontend: Arc<Frontend>,
    client: Arc<Client>,
    refused_watch: RefusedWatch,
    service: S,
    request: Request<Body>,
) -> Response<Body>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = !>,
{
    let started = Instant::now();
    let path = request.uri().path();
    let rpc = Rpc::from_path(path);
    let what = rpc.is_none_or(Rpc::is_change).then_some(path);
    let rule = match rpc {
        Some(Rpc::Status) if frontend.anonymous_status => Rule::Public,
        _ => rpc::rule(path),
    };
    let admission = frontend
        .authenticator
        .authenticate(rule, what, request.headers(), &client);
    match admission.await {
        Ok(caller) => {
            if let Some(standby) = request.extensions().get::<Arc<Standby>>().cloned()
                && let Err(failure) = Box::pin(standby.examine(&caller, request.headers())).await
            {
                return reject(&frontend, path, started, failure);
            }
            let handler = Arc::clone(&caller).serve(call_service(frontend, service, request));
            CallerBody::wrap(caller, handler.await)
        }
        Err(ServiceError::Auth(refusal)) if rpc == Some(Rpc::Watch) => {
            // Counts as a rejected call, even if the error is delivered inside the stream.
            let failed = reject(&frontend, path, started, refusal.into());
            let Some(mut watch) = refused_watch(&frontend.raft, refusal, request.headers()) else {
                return failed;
            };
            let response = Box::pin(guarded(
                &frontend.metrics,
                Service::call(&mut watch, request),
            ))
            .await;
            PanicGuardBody::wrap(frontend, response)
        }
        Err(failure) => reject(&frontend, path, started, failure),
    }
}

async fn call_service<S>(
    frontend: Arc<Frontend>,
    mut service: S,
    request: Request<Body>,
) -> Response<Body>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = !>,
{
    let started = Instant::now();
    if let Err(failure) = wait_for_min_revision(&frontend, request.headers()).await {
        return reject(&frontend, request.uri().path(), started, failure);
    }
    let response = guarded(&frontend.metrics, service.call(request)).await;
    PanicGuardBody::wrap(frontend, response)
}

/// Rejects a call before it reaches its service, and records it in the RPC metrics.
fn reject(
    frontend: &Frontend,
    path: &str,
    started: Instant,
    failure: ServiceError,
) -> Response<Body> {
    let status = failure.into_etcd_status();
    if let Some(rpc) = Rpc::from_path(path) {
        let calls = frontend.metrics.rpc(rpc);
        calls.begin();
        calls.end(status.code(), started.elapsed());
    }
    status.into_http()
}

/// Waits until this member has applied the request's minimum revision.
async fn wait_for_min_revision(
    frontend: &Frontend,
    headers: &HeaderMap,
) -> Result<(), ServiceError> {
    let Some(revision) = session::min_revision(headers)? else {
        return Ok(());
    };
    let deadline = Deadline::of_headers(headers, frontend.raft.limits.request_timeout);
    frontend.raft.reached(revision, deadline).await
}

/// Awaits a handler and turns a panic into an error response.
async fn guarded<F>(metrics: &Metrics, handler: F) -> Response<Body>
where
    F: Future<Output = Result<Response<Body>, !>>,
{
    match catch_panic(metrics, handler).await {
        Some(Ok(mut response)) => {
            translate_size_error(response.headers_mut());
            streaming::complete(&mut response);
            response
        }
        Some(Err(never)) => never,
        None => ServiceError::internal("the handler panicked")
            .into_etcd_status()
            .into_http(),
    }
}

/// Rewrites the codec's OUT_OF_RANGE error for an oversized message to what etcd clients expect: RESOURCE_EXHAUSTED,
/// "received message larger than max".
fn translate_size_error(headers: &mut HeaderMap) {
    let Some(message) = headers.get(GRPC_MESSAGE) else {
        return;
    };
    let decoded: Vec<u8> = percent_decoded(message.as_bytes());
    if decoded.starts_with(CODEC_TOO_LARGE) {
        // The codec's text contains the message length, then the limit.
        let decoded = String::from_utf8_lossy(&decoded);
        let numbers = decoded
            .split(' ')
            .filter(|word| word.parse::<u64>().is_ok());
        let numbers = numbers.collect::<Vec<_>>().join(" vs. ");
        let text = format!("grpc: received message larger than max ({numbers})");
        if let Ok(text) = HeaderValue::try_from(text) {
            headers.insert(GRPC_MESSAGE, text);
            headers.insert(
                GRPC_STATUS,
                HeaderValue::from(tonic::Code::ResourceExhausted as i32),
            );
        }
    }
}

fn percent_decoded(text: &[u8]) -> Vec<u8> {
    percent_encoding::percent_decode(text).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::Ordering::Relaxed;

    #[tokio::test]
    async fn handler_panic_fails_only_its_request() {
        let metrics = Metrics::default();
        let response = guarded(&metrics, async { panic!("injected panic") }).await;
        assert_eq!(response.headers()[GRPC_STATUS], "13");
        assert_eq!(response.headers()["placement-outcome"], "unknown");
        assert_eq!(metrics.panics.load(Relaxed), 1);
    }
}
