//! From a request to the service that answers it, gRPC or JSON, and what must hold for every answer: a handler
//! that panics is an error of its one request, and a message that is too long is refused in etcd's words.

mod gzip;
mod panics;
mod status_text;

use super::access::{self, OnBehalf};
use super::connection::{Slot, Slots, Streams, own_task};
use super::coordination::CoordinationService;
use super::etcd::auth::AuthService;
use super::etcd::cluster::ClusterService;
use super::etcd::election::ElectionService;
use super::etcd::kv::KvService;
use super::etcd::lease::LeaseService;
use super::etcd::lock::LockService;
use super::etcd::maintenance::MaintenanceService;
use super::etcd::watch::{UnauthenticatedWatch, WatchService};
use super::gateway::{Gateway, GatewayError};
use super::health::HealthService;
use super::metrics::{Metrics, Rpc};
use super::placement::PlacementService;
use super::unary::ShortKv;
use super::{Context, Deadline, Failure, native, session};
use crate::auth::Client;
use axum::Router;
use futures::FutureExt;
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, StatusCode, Version, header};
use hyper::body::Incoming;
use panics::{Caught, caught};
use protocol::etcdserverpb::auth_server::AuthServer;
use protocol::etcdserverpb::cluster_server::ClusterServer;
use protocol::etcdserverpb::kv_server::KvServer;
use protocol::etcdserverpb::lease_server::LeaseServer;
use protocol::etcdserverpb::maintenance_server::MaintenanceServer;
use protocol::etcdserverpb::watch_server::WatchServer;
use protocol::placement::v1::coordination_service_server::CoordinationServiceServer;
use protocol::placement::v1::kv_service_server::KvServiceServer;
use protocol::placement::v1::placement_service_server::PlacementServiceServer;
use protocol::v3electionpb::election_server::ElectionServer;
use protocol::v3lockpb::lock_server::LockServer;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context as TaskContext, Poll, ready};
use tokio::time::Instant;
use tonic::body::Body;
use tonic::service::Routes;
use tonic_health::pb::health_server::HealthServer;
use tower::Service;

const GRPC_STATUS: HeaderName = HeaderName::from_static("grpc-status");
const GRPC_MESSAGE: HeaderName = HeaderName::from_static("grpc-message");

/// Start of the message with which the codec refuses a long message, as it stands in the header.
const CODEC_TOO_LARGE: &[u8] = b"Error, decoded message length too large";

/// Where the methods of the two services that carry the load are found.
const KV_PATH: &str = "/etcdserverpb.KV/";
const NATIVE_PATH: &str = "/placement.v1.KvService/";
const WATCH_PATH: &str = "/etcdserverpb.Watch/Watch";

/// All services of the listener; cheap to clone. Requests to the two busy services go there directly: the
/// router in front of the others costs as much as everything else between the frame and the handler.
#[derive(Clone)]
pub(super) struct Dispatch {
    context: Arc<Context>,
    kv: ShortKv,
    native: KvServiceServer<native::kv::KvService>,
    routes: Routes,
    gateway: Gateway,
    /// Who is at the other end of the connection that this copy serves.
    client: Arc<Client>,
    /// What is under way on it.
    streams: Arc<Streams>,
}

/// Why the services cannot be put together: the descriptors compiled into the program are damaged.
#[derive(Debug, thiserror::Error)]
pub enum ServicesError {
    /// Those that reflection tells clients.
    #[error("build the reflection service")]
    Reflection(#[source] tonic_reflection::server::Error),
    /// Those that say what JSON becomes.
    #[error("build the JSON gateway")]
    Gateway(#[source] GatewayError),
}

type Answering = Pin<Box<dyn Future<Output = Response<Body>> + Send>>;

impl Dispatch {
    pub(super) fn new(context: Arc<Context>, pages: Router) -> Result<Dispatch, ServicesError> {
        let bytes_max = context.limits.message_bytes_max();
        let service = KvService::new(Arc::clone(&context));
        let kv = KvServer::new(service.clone()).max_decoding_message_size(bytes_max);
        let auth = AuthServer::new(AuthService::new(Arc::clone(&context)));
        let cluster = ClusterServer::new(ClusterService::new(Arc::clone(&context)));
        let lease = LeaseServer::new(LeaseService::new(Arc::clone(&context)));
        let maintenance = MaintenanceServer::new(MaintenanceService::new(Arc::clone(&context)));
        let native = KvServiceServer::new(native::kv::KvService::new(Arc::clone(&context)))
            .max_decoding_message_size(bytes_max);
        let watch = WatchServer::new(WatchService::new(Arc::clone(&context)))
            .max_decoding_message_size(bytes_max);
        let lock = LockServer::new(LockService::new(Arc::clone(&context)))
            .max_decoding_message_size(bytes_max);
        let election = ElectionServer::new(ElectionService::new(Arc::clone(&context)))
            .max_decoding_message_size(bytes_max);
        let placement = PlacementServiceServer::new(PlacementService::new(Arc::clone(&context)))
            .max_decoding_message_size(bytes_max);
        let coordination = CoordinationService::new(Arc::clone(&context));
        let coordination =
            CoordinationServiceServer::new(coordination).max_decoding_message_size(bytes_max);
        let health = HealthServer::new(HealthService::new(Arc::clone(&context)));
        // The busy services too: the router knows what to say to a method that does not exist.
        let routes = Routes::new(kv.clone())
            .add_service(native.clone())
            .add_service(watch)
            .add_service(lease)
            .add_service(auth)
            .add_service(cluster)
            .add_service(maintenance)
            .add_service(lock)
            .add_service(election)
            .add_service(placement)
            .add_service(coordination)
            .add_service(health)
            .add_service(reflection().build_v1().map_err(ServicesError::Reflection)?)
            .add_service(
                reflection()
                    .build_v1alpha()
                    .map_err(ServicesError::Reflection)?,
            )
            .prepare();
        let gateway = Gateway::new(Arc::clone(&context), pages).map_err(ServicesError::Gateway)?;
        Ok(Dispatch {
            streams: Arc::new(Streams::new(&context.limits)),
            context,
            kv: ShortKv::new(service, kv),
            native,
            routes,
            gateway,
            client: Arc::default(),
        })
    }

    /// The same services for the connection of one client.
    pub(super) fn for_client(mut self, client: Client, streams: Arc<Streams>) -> Dispatch {
        self.client = Arc::new(client);
        self.streams = streams;
        self
    }

    /// Who is at the other end.
    pub(super) fn client(&self) -> &Client {
        &self.client
    }

    /// Answers a gRPC request, from the socket or from the gateway.
    pub(super) fn rpc(&self, request: Request<Body>) -> Answering {
        let path = request.uri().path();
        let context = Arc::clone(&self.context);
        let client = || Arc::clone(&self.client);
        let is_restricted = context.auth().is_restricted();
        if path.starts_with(KV_PATH) {
            let kv = self.kv.clone();
            match is_restricted {
                false => Box::pin(answer(context, kv, request)),
                true => Box::pin(admitted(context, client(), kv, request)),
            }
        } else if path.starts_with(NATIVE_PATH) {
            let native = self.native.clone();
            match is_restricted {
                false => Box::pin(answer(context, native, request)),
                true => Box::pin(admitted(context, client(), native, request)),
            }
        } else {
            // Always on behalf of somebody: these are what the audit log is about.
            Box::pin(admitted(context, client(), self.routes.clone(), request))
        }
    }

    /// Answers a gRPC request from the socket.
    fn grpc(&self, request: Request<Body>) -> Answering {
        if gzip::is_used(&request) {
            let bytes_max = self.context.limits.message_bytes_max();
            apart(self.rpc(gzip::decompressed(request, bytes_max)))
        } else if ShortKv::has_short_way(request.uri().path()) {
            self.rpc(request)
        } else {
            apart(self.rpc(request))
        }
    }

    /// The same, once the connection has a free slot.
    async fn queued(self, request: Request<Body>) -> Response<Body> {
        let (began, uri) = (Instant::now(), request.uri().clone());
        match self.streams.slots.wait(request).await {
            Ok((_slot, request)) => self.grpc(request).await,
            Err(failure) => refused(&self.context, uri.path(), began, failure),
        }
    }

    /// Answers anything else. The services catch their own panics; this net is below the gateway itself.
    fn plain(&self, request: Request<Body>) -> Answering {
        let (context, gateway) = (Arc::clone(&self.context), self.gateway.clone());
        let answering = gateway.answer(self.clone(), request);
        Box::pin(async move {
            let answered = caught(&context.metrics, answering).await;
            answered.unwrap_or_else(|| {
                let mut broken = Response::new(Body::empty());
                *broken.status_mut() = StatusCode::INTERNAL_SERVER_ERROR;
                broken
            })
        })
    }
}

/// Whether a request is gRPC. HTTP/1 cannot carry it, whatever it says.
fn is_grpc<B>(request: &Request<B>) -> bool {
    let content = request.headers().get(header::CONTENT_TYPE);
    request.version() == Version::HTTP_2
        && content.is_some_and(|content| content.as_bytes().starts_with(b"application/grpc"))
}

fn reflection<'a>() -> tonic_reflection::server::Builder<'a> {
    tonic_reflection::server::Builder::configure()
        .register_encoded_file_descriptor_set(protocol::FILE_DESCRIPTOR_SET)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
}

impl hyper::service::Service<Request<Incoming>> for Dispatch {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Responding;

    fn call(&self, request: Request<Incoming>) -> Self::Future {
        self.streams.use_now();
        let request = request.map(Body::new);
        let (answering, slot) = if !is_grpc(&request) {
            (apart(self.plain(request)), None)
        } else if !Slots::are_needed_by(request.uri().path()) {
            (self.grpc(request), None)
        } else if let Some(slot) = self.streams.slots.try_take() {
            (self.grpc(request), Some(slot))
        } else {
            (apart(Box::pin(self.clone().queued(request))), None)
        };
        Responding { answering, slot }
    }
}

/// A request until the head of its response is ready.
pub(super) struct Responding {
    answering: Answering,
    slot: Option<Slot>,
}

impl Future for Responding {
    type Output = Result<Response<Body>, Infallible>;

    fn poll(mut self: Pin<&mut Self>, task: &mut TaskContext<'_>) -> Poll<Self::Output> {
        let mut response = ready!(self.answering.as_mut().poll(task));
        drop(self.slot.take());
        status_text::unescape(response.headers_mut());
        Poll::Ready(Ok(response))
    }
}

/// Answers where the other requests of the connection do not wait for it.
fn apart(answering: Answering) -> Answering {
    Box::pin(own_task().then(|()| answering))
}

/// Answers on behalf of the user that the request is from, if it may come in.
async fn admitted<S>(
    context: Arc<Context>,
    client: Arc<Client>,
    service: S,
    request: Request<Body>,
) -> Response<Body>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
{
    let began = Instant::now();
    let path = request.uri().path();
    let what = Some(path).filter(|path| !access::looks(path));
    let admitted = context.admit((context.rule(path), what), request.headers(), &client);
    match admitted.await {
        Ok(caller) => {
            let answering = Arc::clone(&caller).serve(answer(context, service, request));
            OnBehalf::of(caller, answering.await)
        }
        Err(Failure::Auth(refusal)) if path == WATCH_PATH => {
            // Counted as a refused call, wherever the client reads the refusal.
            let failed = refused(&context, path, began, refusal.into());
            let Some(watch) = UnauthenticatedWatch::new(&context, refusal, request.headers())
            else {
                return failed;
            };
            let bytes_max = context.limits.message_bytes_max();
            let mut watch = WatchServer::new(watch).max_decoding_message_size(bytes_max);
            let response = Box::pin(guarded(&context.metrics, watch.call(request))).await;
            Caught::of(context, response)
        }
        Err(failure) => refused(&context, path, began, failure),
    }
}

async fn answer<S>(context: Arc<Context>, mut service: S, request: Request<Body>) -> Response<Body>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
{
    let began = Instant::now();
    if let Err(failure) = caught_up(&context, request.headers()).await {
        return refused(&context, request.uri().path(), began, failure);
    }
    let answered = guarded(&context.metrics, service.call(request)).await;
    Caught::of(context, answered)
}

/// Answers a call that its service never sees, and counts it as the service would have.
fn refused(context: &Context, path: &str, began: Instant, failure: Failure) -> Response<Body> {
    let status = failure.into_etcd_status();
    if let Some(rpc) = Rpc::at(path) {
        let calls = context.metrics.rpc(rpc);
        calls.begin();
        calls.end(status.code(), began.elapsed());
    }
    status.into_http()
}

/// Waits until this node has the revision that the request demands.
async fn caught_up(context: &Context, headers: &HeaderMap) -> Result<(), Failure> {
    let Some(revision) = session::min_revision(headers)? else {
        return Ok(());
    };
    let deadline = Deadline::of_headers(headers, context.limits.request_timeout);
    context.reached(revision, deadline).await
}

/// What `answering` answers, or an error if it panics.
async fn guarded<F>(metrics: &Metrics, answering: F) -> Response<Body>
where
    F: Future<Output = Result<Response<Body>, Infallible>>,
{
    match caught(metrics, answering).await {
        Some(Ok(mut response)) => {
            in_etcds_words(response.headers_mut());
            response
        }
        Some(Err(never)) => match never {},
        None => Failure::Broken.into_etcd_status().into_http(),
    }
}

/// The codec refuses a message over the limit with OUT_OF_RANGE and words of its own; clients of etcd know
/// RESOURCE_EXHAUSTED and "received message larger than max".
fn in_etcds_words(headers: &mut HeaderMap) {
    let Some(message) = headers.get(GRPC_MESSAGE) else {
        return;
    };
    let decoded: Vec<u8> = percent_decoded(message.as_bytes());
    if decoded.starts_with(CODEC_TOO_LARGE) {
        // The codec names the length of the message, then the limit.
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
    async fn a_panic_is_an_error_of_its_request() {
        let metrics = Metrics::default();
        let response = guarded(&metrics, async { panic!("a planted bug") }).await;
        assert_eq!(response.headers()[GRPC_STATUS], "13");
        assert_eq!(response.headers()["placement-outcome"], "unknown");
        assert_eq!(metrics.panics.load(Relaxed), 1);
    }
}
