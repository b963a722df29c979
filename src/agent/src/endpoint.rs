//! Serves the assignments and the lease as JSON on loopback: `GET /v1/assignments`.

use crate::config::Config;
use crate::readiness;
use crate::session::Session;
use crate::slot::Slot;
use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use std::cell::RefCell;
use std::convert::Infallible;
use std::rc::{Rc, Weak};
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

const PATH: &str = "/v1/assignments";
/// Connections that are served at once, which leaves file descriptors for the hooks.
const CONNECTIONS_MAX: usize = 64;
/// Time for a connection's one request.
const CONNECTION_TIME_MAX: Duration = Duration::from_secs(2);
/// Pause after `accept` has failed, as it does without free file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// What the endpoint shows.
#[derive(Debug)]
pub struct Published {
    cluster: String,
    node: u32,
    session: RefCell<Weak<Session>>,
    /// Why the broker is not registered.
    error: RefCell<Option<String>>,
}

impl Published {
    pub fn new(config: &Config) -> Published {
        Published {
            cluster: config.cluster.clone(),
            node: config.node,
            session: RefCell::default(),
            error: RefCell::default(),
        }
    }

    /// Shows a session for as long as it exists.
    pub fn set_session(&self, session: &Rc<Session>) {
        self.session.replace(Rc::downgrade(session));
        self.error.take();
    }

    /// Returns whether the error is new.
    pub fn set_error(&self, error: impl ToString) -> bool {
        let error = Some(error.to_string());
        self.error.replace(error.clone()) != error
    }

    fn json(&self) -> Value {
        let session = self.session.borrow().upgrade();
        let remaining = session
            .as_ref()
            .filter(|it| it.lease.is_exclusive())
            .map(|it| it.lease.remaining());
        let remaining = remaining.unwrap_or_default();
        let shards: Vec<Value> = match &session {
            Some(session) => session
                .slots
                .borrow()
                .values()
                .map(|it| shard(session, it))
                .collect(),
            None => Vec::new(),
        };
        json!({
            "cluster": self.cluster,
            "node": self.node,
            "registered": session.is_some(),
            "lease": {"valid": !remaining.is_zero(), "remaining_ms": remaining.as_millis()},
            "keeping_roles": session.as_ref().is_some_and(|it| it.lease.allows_leading() && remaining.is_zero()),
            "shards": shards,
            "error": *self.error.borrow(),
        })
    }
}

fn shard(session: &Session, slot: &Slot) -> Value {
    let (state, detail) = readiness::of(session, slot);
    let assignment = slot.assignment.borrow();
    let shard = assignment.as_ref().map(|it| &it.shard);
    json!({
        "shard": slot.name.to_string(),
        "assigned": shard.is_some(),
        "leader": shard.map(|it| it.leader).filter(|leader| *leader != 0),
        "role": slot.role.get(),
        "state": state,
        "detail": Some(detail).filter(|it| !it.is_empty()),
        "epoch": slot.epoch.get(),
        "error": *slot.error.borrow(),
    })
}

/// Accepts connections forever.
pub async fn serve(listener: TcpListener, published: Rc<Published>) -> Infallible {
    let mut connections = JoinSet::new();
    loop {
        while connections.try_join_next().is_some() {}
        if connections.len() >= CONNECTIONS_MAX {
            connections.join_next().await;
        }
        match listener.accept().await {
            Ok((stream, _)) => drop(connections.spawn_local(answer(stream, published.clone()))),
            Err(_) => sleep(ACCEPT_PAUSE).await,
        }
    }
}

async fn answer(stream: TcpStream, published: Rc<Published>) {
    let service = service_fn(|request| {
        std::future::ready(Ok::<_, Infallible>(respond(&request, &published)))
    });
    let connection = http1::Builder::new()
        .keep_alive(false)
        .serve_connection(TokioIo::new(stream), service);
    let _ = timeout(CONNECTION_TIME_MAX, connection).await;
}

fn respond<B>(request: &Request<B>, published: &Published) -> Response<Full<Bytes>> {
    let usage = json!({"error": format!("the only request is GET {PATH}")});
    let (status, body) = match (request.method(), request.uri().path()) {
        (&Method::GET, PATH) => (StatusCode::OK, published.json()),
        (_, PATH) => (StatusCode::METHOD_NOT_ALLOWED, usage),
        _ => (StatusCode::NOT_FOUND, usage),
    };
    let mut response = Response::new(Full::from(format!("{body}\n")));
    *response.status_mut() = status;
    let json = HeaderValue::from_static("application/json");
    response.headers_mut().insert(CONTENT_TYPE, json);
    response
}
