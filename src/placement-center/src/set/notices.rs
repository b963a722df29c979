//! What containers exchange outside the peer port, with those that cannot use inquiries: probes, the chart's prune Job
//! and a restore have no cluster token. No notice can make a server bootstrap a cluster.

use super::SetMember;
use super::decide::Presence;
use super::pod::METRICS_PORT;
use bytes::Bytes;
use config::host_of;
use futures::future::join_all;
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt, Empty, Full, Limited};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::client::legacy::Client;
use hyper_util::rt::{TokioExecutor, TokioIo};
use parking_lot::Mutex;
use std::future::{pending, ready};
use std::io;
use std::net::IpAddr;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::time::timeout;

/// This port is open while a member waits until it may stop.
const NOTICE_PORT: u16 = 8974;
/// On the metrics port of a waiting server, this path succeeds if a backup may be restored.
pub(super) const RESTORABLE: &str = "/restorable";
const EXCHANGE_TIME: Duration = Duration::from_secs(3);
const CONNECTIONS_MAX: usize = 16;
const BODY_BYTES_MAX: usize = 16 << 10;

/// Serves the metrics port of a container that has no cluster yet. It returns only if the port cannot be bound.
pub(super) async fn serve_waiting(
    member: &SetMember,
    restore_blocker: &Mutex<Option<String>>,
) -> io::Error {
    if member.pod.is_none() {
        return pending().await;
    }
    let host = host_of(&member.address);
    let failure = |path: &str| match path {
        RESTORABLE => restore_blocker.lock().clone(),
        _ if member.volume.is_empty() => Some(format!("{host} has an empty volume")),
        _ => Some(format!("{host} waits for a cluster")),
    };
    serve(member.config.metrics_addr, METRICS_PORT, failure).await
}

/// Announces that the member in a container has been sent SIGTERM.
pub(super) async fn serve_stopping(member: &SetMember) -> ! {
    if member.pod.is_some() {
        let error = serve(member.config.addr, NOTICE_PORT, |_| {
            Some(stop_notice(&member.address))
        })
        .await;
        log::warn!("listen on port {NOTICE_PORT}: {error}");
    }
    pending().await
}

/// The notice names the member, because a cached DNS record may lead to another one.
fn stop_notice(address: &str) -> String {
    format!("{} is stopping", host_of(address))
}

async fn is_stopping(address: &str) -> bool {
    get(address, NOTICE_PORT, "/")
        .await
        .is_some_and(|(_, text)| text == stop_notice(address))
}

/// Finds out what the containers with these peer addresses are doing.
pub async fn presences<'a>(addresses: &[&'a str]) -> Vec<(&'a str, Presence)> {
    let found = join_all(addresses.iter().copied().map(presence)).await;
    addresses.iter().copied().zip(found).collect()
}

async fn presence(address: &str) -> Presence {
    match get(address, METRICS_PORT, "/livez").await {
        None => Presence::Gone,
        Some(_) if is_stopping(address).await => Presence::Stopping,
        Some(_) => Presence::Running,
    }
}

/// Responds with 503 and the text that `failure` returns for the path, or with 200 if it returns none.
async fn serve(ip: IpAddr, port: u16, failure: impl Fn(&str) -> Option<String>) -> io::Error {
    let listener = match TcpListener::bind((ip, port)).await {
        Ok(listener) => listener,
        Err(error) => return error,
    };
    let service = service_fn(|request: Request<_>| {
        let (status, text) = match failure(request.uri().path()) {
            Some(text) => (StatusCode::SERVICE_UNAVAILABLE, text),
            None => (StatusCode::OK, "ok".to_owned()),
        };
        ready(
            Response::builder()
                .status(status)
                .body(Full::<Bytes>::from(text + "\n")),
        )
    });
    let serving = network::serve(&listener, CONNECTIONS_MAX, |stream| async move {
        let connection = http1::Builder::new()
            .keep_alive(false)
            .serve_connection(TokioIo::new(stream), service);
        let _ = timeout(EXCHANGE_TIME, connection).await;
    });
    serving.await
}

/// The response from another port of the host in `address`, if there is one in time.
pub(super) async fn get(address: &str, port: u16, path: &str) -> Option<(StatusCode, String)> {
    let url = format!("http://{}:{port}{path}", host_of(address))
        .parse()
        .ok()?;
    let client = Client::builder(TokioExecutor::new()).build_http::<Empty<Bytes>>();
    let exchange = async {
        let (head, body) = client.get(url).await.ok()?.into_parts();
        let body = Limited::new(body, BODY_BYTES_MAX)
            .collect()
            .await
            .ok()?
            .to_bytes();
        Some((
            head.status,
            String::from_utf8_lossy(&body).trim_end().to_owned(),
        ))
    };
    timeout(EXCHANGE_TIME, exchange).await.ok()?
}
