//! Notices that containers exchange outside the peer port, for those that cannot use inquiries: probes, the chart's
//! prune Job and a restore have no cluster token. No notice can make a server bootstrap a cluster.

use super::SetMember;
use bytes::Bytes;
use config::host_of;
use http::{Request, Response, StatusCode};
use http_body_util::Full;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use pods::notices::{EXCHANGE_TIME, METRICS_PORT, NOTICE_PORT, stop_notice};
use std::future::{pending, ready};
use std::io;
use std::net::IpAddr;
use tokio::net::TcpListener;
use tokio::time::timeout;

/// On the metrics port of a waiting server, this path succeeds if a backup may be restored.
pub(super) const RESTORABLE: &str = "/restorable";
const CONNECTIONS_MAX: usize = 16;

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
