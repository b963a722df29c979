//! The agent's HTTP server, and `GET /v1/assignments`: the assignments and the lease as JSON, on loopback.

use crate::config::Config;
use crate::core::Shard;
use crate::session::Session;
use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{CONTENT_TYPE, HOST, HeaderMap, ORIGIN};
use hyper::http::request::Parts;
use hyper::http::uri::Authority;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::time::timeout;

const PATH: &str = "/v1/assignments";
/// Connections that are served at once, which leaves file descriptors for the hooks.
const CONNECTIONS_MAX: usize = 64;
/// Time for a connection's one request.
const CONNECTION_TIME_MAX: Duration = Duration::from_secs(2);
const REQUEST_BYTES_MAX: usize = 32 << 10;

/// What the endpoint shows.
#[derive(Debug)]
pub struct Published {
    cluster: String,
    node: u32,
    session: RefCell<Weak<Session>>,
    /// Why the broker is not registered.
    error: RefCell<Option<String>>,
    pub registrations: Cell<u64>,
}

impl Published {
    pub fn new(config: &Config) -> Published {
        Published {
            cluster: config.cluster.clone(),
            node: config.node,
            session: RefCell::default(),
            error: RefCell::default(),
            registrations: Cell::default(),
        }
    }

    /// Shows a session for as long as it exists.
    pub fn set_session(&self, session: &Rc<Session>) {
        self.session.replace(Rc::downgrade(session));
        self.error.take();
        self.registrations.update(|count| count + 1);
    }

    pub fn session(&self) -> Option<Rc<Session>> {
        self.session.borrow().upgrade()
    }

    /// Returns whether the error is new.
    pub fn set_error(&self, error: impl ToString) -> bool {
        let error = Some(error.to_string());
        self.error.replace(error.clone()) != error
    }

    pub fn allows_leading(&self) -> bool {
        self.session().is_some_and(|session| {
            session.lease.state().allows_leading && session.core().allows_leading()
        })
    }

    /// Zero unless the center stands behind the lease.
    pub fn lease_remaining(&self) -> Duration {
        let session = self
            .session()
            .filter(|session| self.allows_leading() && session.lease.state().is_exclusive);
        session
            .map(|session| session.lease.remaining())
            .unwrap_or_default()
    }

    fn json(&self) -> Value {
        let session = self.session();
        let remaining = self.lease_remaining();
        let shards: Vec<Value> = match &session {
            Some(session) => session
                .core()
                .shards()
                .map(|held| shard(session, held))
                .collect(),
            None => Vec::new(),
        };
        json!({
            "cluster": self.cluster,
            "node": session.as_ref().map_or(self.node, |session| session.broker.member().node),
            "registered": session.is_some(),
            "lease": {"valid": !remaining.is_zero(), "remaining_ms": remaining.as_millis()},
            "keeping_roles": self.allows_leading() && remaining.is_zero(),
            "shards": shards,
            "error": *self.error.borrow(),
        })
    }
}

fn shard(session: &Session, shard: &Shard) -> Value {
    let ((state, detail), _) = session.describe(shard);
    let leader = shard
        .assignment
        .as_ref()
        .map(|assignment| assignment.shard.leader);
    json!({
        "shard": shard.name.to_string(),
        "assigned": leader.is_some(),
        "leader": leader.filter(|leader| *leader != 0),
        "role": shard.role,
        "state": state,
        "detail": Some(detail).filter(|detail| !detail.is_empty()),
        "epoch": shard.epoch,
        "error": shard.error,
    })
}

/// A status, a content type and a body.
pub type Answer = (StatusCode, &'static str, String);

/// Answers one request per connection, forever.
pub async fn serve(listener: Option<TcpListener>, respond: impl Fn(&Parts) -> Answer) -> ! {
    let Some(listener) = listener else {
        std::future::pending().await
    };
    let service = service_fn(|request: Request<_>| {
        let (status, content_type, body) = respond(&request.into_parts().0);
        let response = Response::builder()
            .status(status)
            .header(CONTENT_TYPE, content_type);
        std::future::ready(response.body(Full::<Bytes>::from(body)))
    });
    network::serve(&listener, CONNECTIONS_MAX, |stream| async move {
        let connection = http1::Builder::new()
            .keep_alive(false)
            .max_buf_size(REQUEST_BYTES_MAX)
            .serve_connection(TokioIo::new(stream), service);
        let _ = timeout(CONNECTION_TIME_MAX, connection).await;
    })
    .await
}

/// Answers a request to `listen`.
pub fn respond(request: &Parts, published: &Published) -> Answer {
    let usage = json!({"error": format!("the only request is GET {PATH}")});
    let (status, body) = match (&request.method, request.uri.path()) {
        _ if is_foreign(&request.headers) => (
            StatusCode::FORBIDDEN,
            json!({"error": "foreign Host or Origin: use localhost or the IP address"}),
        ),
        (&Method::GET, PATH) => (StatusCode::OK, published.json()),
        (_, PATH) => (StatusCode::METHOD_NOT_ALLOWED, usage),
        _ => (StatusCode::NOT_FOUND, usage),
    };
    (status, "application/json", format!("{body}\n"))
}

/// Whether a browser has sent the request for a website.
fn is_foreign(headers: &HeaderMap) -> bool {
    let host = headers.get(HOST).map(|it| it.as_bytes());
    let is_local =
        |host| Authority::try_from(host).is_ok_and(|it| network::cannot_be_rebound(it.host()));
    let own = [b"http://", host.unwrap_or_default()].concat();
    !host.is_none_or(is_local) || headers.get(ORIGIN).is_some_and(|it| it.as_bytes() != own)
}
