//! Dead and idle connections are closed.

use crate::testing::*;
use bytes::Bytes;
use config::LimitsConfig;
use http_body_util::{BodyExt, Empty};
use hyper_util::rt::TokioIo;
use protocol::WatchResponse;
use protocol::etcdserverpb::watch_client::WatchClient;
use protocol::etcdserverpb::watch_request::RequestUnion;
use protocol::etcdserverpb::{WatchCreateRequest, WatchRequest};
use std::net::SocketAddr;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::Streaming;
use tonic::transport::{Channel, Endpoint};

/// Short enough for a test, and long enough for a busy machine to respond.
const SILENCE: Duration = Duration::from_secs(1);

/// Proxies one connection until `cut` is cancelled. Both ends then stay open, but nothing passes.
async fn proxy(listener: TcpListener, to: SocketAddr, cut: CancellationToken) {
    let (mut client, _) = listener.accept().await.unwrap();
    let mut server = TcpStream::connect(to).await.unwrap();
    tokio::select! {
        _ = tokio::io::copy_bidirectional(&mut client, &mut server) => {}
        () = cut.cancelled() => std::future::pending().await,
    }
}

/// An established watch stream, and the channel that keeps it open.
type Watching = (Streaming<WatchResponse>, Channel);

async fn watching(address: SocketAddr) -> Watching {
    let endpoint = Endpoint::from_shared(format!("http://{address}")).unwrap();
    let channel = bounded(endpoint.connect()).await.unwrap();
    let create = WatchCreateRequest {
        key: "k".into(),
        ..WatchCreateRequest::default()
    };
    let request = WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(create)),
    };
    // The client closes its side after this; the stream continues.
    let mut client = WatchClient::new(channel.clone());
    let opened = client.watch(tokio_stream::once(request));
    let mut responses = bounded(opened).await.unwrap().into_inner();
    let created = bounded(responses.message()).await.unwrap().unwrap();
    assert!(created.created);
    (responses, channel)
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_connection_is_closed_and_a_watching_one_is_not() {
    let node = Fixture::with_limits(LimitsConfig {
        idle_timeout: SILENCE,
        request_timeout: TEST_TIMEOUT,
        ..LimitsConfig::default()
    })
    .await;
    let (mut responses, _channel) = watching(node.address).await;
    let mut kv = node.kv().await;
    bounded(kv.put(put("other", "v"))).await.unwrap();
    let metrics = &node.services.frontend.metrics;
    assert_eq!(metrics.connections.load(Relaxed), 2);
    until(|| metrics.connections.load(Relaxed) == 1).await;
    // The client reconnects transparently.
    bounded(kv.put(put("k", "v"))).await.unwrap();
    assert_eq!(metrics.connections_accepted.load(Relaxed), 3);
    let received = bounded(responses.message()).await.unwrap().unwrap();
    assert_eq!(received.events.len(), 1);
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn dead_client_is_disconnected_and_a_quiet_one_is_not() {
        let node = Fixture::with_limits(LimitsConfig {
            keepalive: SILENCE,
            request_timeout: TEST_TIMEOUT,
            ..LimitsConfig::default()
        })
        .await;
        let (mut responses, _channel) = watching(node.address).await;
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (carried, cut) = (listener.local_addr().unwrap(), CancellationToken::new());
        let mut network = JoinSet::new();
        network.spawn(proxy(listener, node.address, cut.clone()));
        let _vanished = watching(carried).await;
        let connections = &node.services.frontend.metrics.connections;
        assert_eq!(connections.load(Relaxed), 2);
        cut.cancel();
        until(|| connections.load(Relaxed) == 1).await;
        let mut kv = node.kv().await;
        bounded(kv.put(put("k", "v"))).await.unwrap();
        let received = bounded(responses.message()).await.unwrap().unwrap();
        assert_eq!(received.events.len(), 1, "the quiet client answers pings");
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn active_http1_connection_is_not_idle() {
        let node = Fixture::with_limits(LimitsConfig {
            idle_timeout: SILENCE,
            request_timeout: TEST_TIMEOUT,
            ..LimitsConfig::default()
        })
        .await;
        let stream = TcpStream::connect(node.address).await.unwrap();
        let handshake = hyper::client::conn::http1::handshake(TokioIo::new(stream));
        let (mut client, connection) = handshake.await.unwrap();
        let mut tasks = JoinSet::new();
        tasks.spawn(connection);
        let started = Instant::now();
        while started.elapsed() < 4 * SILENCE {
            let request = http::Request::get("/health").body(Empty::<Bytes>::new());
            client.ready().await.expect("the connection is open");
            let response = bounded(client.send_request(request.unwrap())).await;
            let body = bounded(response.unwrap().into_body().collect()).await;
            body.expect("all of the answer");
        }
    }
}
