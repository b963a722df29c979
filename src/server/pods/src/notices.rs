//! Asks a container what it is doing, over plain HTTP and without the cluster token.

use std::time::Duration;

use bytes::Bytes;
use config::host_of;
use futures::future::join_all;
use http::StatusCode;
use http_body_util::{BodyExt, Empty, Limited};
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use tokio::time::timeout;

use crate::surplus::Presence;

/// The port of a container's probes and metrics.
pub const METRICS_PORT: u16 = 8973;
/// This port is open while a member waits until it may stop.
pub const NOTICE_PORT: u16 = 8974;

/// The time for one request and its response.
pub const EXCHANGE_TIME: Duration = Duration::from_secs(3);

const BODY_BYTES_MAX: usize = 16 << 10;

/// The text with which a stopping member answers. It names the member, because
/// a cached DNS record may lead to another one.
pub fn stop_notice(address: &str) -> String {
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

/// The response from another port of the host in `address`, if there is one in time.
pub async fn get(address: &str, port: u16, path: &str) -> Option<(StatusCode, String)> {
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
