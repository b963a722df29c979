//! The listener: limits, health, reflection and shutdown.

use crate::testing::*;
use config::LimitsConfig;
use frontend::raft::LONG_READS_MAX;
use frontend::server::grpc::rpc::Rpc;
use prost_reflect::DescriptorPool;
use protocol::etcdserverpb::RangeRequest;
use protocol::etcdserverpb::kv_client::KvClient;
use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tonic::transport::Endpoint;
use tonic::{Code, Request};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;
use tonic_reflection::pb::v1::ServerReflectionRequest;
use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
use tonic_reflection::pb::v1::server_reflection_response::MessageResponse;

fn health(service: &str) -> HealthCheckRequest {
    HealthCheckRequest {
        service: service.to_owned(),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_a_leader_is_healthy() {
    let node = Fixture::start().await;
    let mut client = HealthClient::new(node.channel().await);
    for service in ["", "etcdserverpb.KV", "placement.v1.KvService"] {
        let response = client.check(health(service)).await.unwrap().into_inner();
        assert_eq!(response.status(), ServingStatus::Serving, "{service}");
    }
    assert_eq!(
        client.check(health("nobody")).await.unwrap_err().code(),
        Code::NotFound
    );
    let mut watch = client.watch(health("nobody")).await.unwrap().into_inner();
    assert_eq!(
        bounded(watch.message()).await.unwrap().unwrap().status(),
        ServingStatus::ServiceUnknown
    );
    let mut watch = client.watch(health("")).await.unwrap().into_inner();
    assert_eq!(
        bounded(watch.message()).await.unwrap().unwrap().status(),
        ServingStatus::Serving
    );
    node.stop.cancel();
    assert!(
        bounded(watch.message()).await.unwrap().is_none(),
        "a watch does not keep the listener from stopping"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn health_check_knows_every_service() {
    let node = Fixture::start().await;
    let mut client = HealthClient::new(node.channel().await);
    let api = DescriptorPool::decode(protocol::FILE_DESCRIPTOR_SET).unwrap();
    assert!(api.services().len() > 10);
    for service in api.services() {
        let response = client.check(health(service.full_name())).await;
        let status = response.map(|response| response.into_inner().status());
        assert_eq!(status.unwrap(), ServingStatus::Serving, "{service:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn client_rejected_mid_upload_can_read_the_error() {
    let node = Fixture::start().await;
    let body = vec![b' '; 4 * LimitsConfig::default().message_bytes_max()];
    let length = body.len();
    let head = format!("POST /v3/kv/put HTTP/1.1\r\nhost: t\r\ncontent-length: {length}\r\n\r\n");
    let mut stream = TcpStream::connect(node.address).await.unwrap();
    // A reset would fail these calls and discard the response.
    bounded(stream.write_all(head.as_bytes())).await.unwrap();
    bounded(stream.write_all(&body)).await.unwrap();
    let mut response = Vec::new();
    bounded(stream.read_to_end(&mut response)).await.unwrap();
    let response = String::from_utf8_lossy(&response);
    assert!(response.starts_with("HTTP/1.1 413 "), "{response}");
}

#[tokio::test(flavor = "multi_thread")]
async fn min_revision_timeout_is_counted() {
    let limits = LimitsConfig {
        request_timeout: Duration::from_millis(50),
        ..LimitsConfig::default()
    };
    let node = Fixture::with_limits(limits).await;
    let mut request = Request::new(range("a", ""));
    let metadata = request.metadata_mut();
    metadata.insert("min-revision", "99".parse().unwrap());
    let (code, _, _) = error_of(bounded(node.kv().await.range(request)).await);
    let calls = node.services.frontend.metrics.rpc(Rpc::Range);
    assert_eq!((calls.started(), calls.handled(code)), (1, 1), "{code:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn reflection_lists_the_services() {
    let node = Fixture::start().await;
    let mut client = ServerReflectionClient::new(node.channel().await);
    let list = ServerReflectionRequest {
        host: String::new(),
        message_request: Some(MessageRequest::ListServices(String::new())),
    };
    let mut responses = client
        .server_reflection_info(tokio_stream::once(list))
        .await
        .unwrap()
        .into_inner();
    let response = bounded(responses.message()).await.unwrap().unwrap();
    let Some(MessageResponse::ListServicesResponse(list)) = response.message_response else {
        panic!("{response:?}");
    };
    let names: Vec<&str> = list
        .service
        .iter()
        .map(|service| service.name.as_str())
        .collect();
    for name in [
        "etcdserverpb.KV",
        "etcdserverpb.Cluster",
        "etcdserverpb.Maintenance",
        "placement.v1.KvService",
        "grpc.health.v1.Health",
    ] {
        assert!(names.contains(&name), "{name} is not among {names:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unknown_service_is_unimplemented() {
    let node = Fixture::start().await;
    let mut client = tonic::client::Grpc::new(node.channel().await);
    client.ready().await.unwrap();
    let path = http::uri::PathAndQuery::from_static("/etcdserverpb.Nothing/Nothing");
    let codec = tonic_prost::ProstCodec::<RangeRequest, RangeRequest>::default();
    let status = client
        .unary(Request::new(range("a", "")), path, codec)
        .await
        .unwrap_err();
    assert_eq!(status.code(), Code::Unimplemented);
}

#[tokio::test(flavor = "multi_thread")]
async fn connections_beyond_the_limit_wait() {
    let limits = LimitsConfig {
        connections_max: 1,
        request_timeout: TEST_TIMEOUT,
        ..LimitsConfig::default()
    };
    let node = Fixture::with_limits(limits).await;
    let mut first = node.kv().await;
    first.range(range("a", "")).await.unwrap();
    let mut second = node.kv().await;
    let waiting = second.range(range("a", ""));
    let mut waiting = std::pin::pin!(waiting);
    assert!(
        tokio::time::timeout(Duration::from_millis(300), waiting.as_mut())
            .await
            .is_err(),
        "the limit is reached"
    );
    assert_eq!(node.services.frontend.metrics.connections.load(Relaxed), 1);
    drop(first);
    bounded(waiting).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_beyond_the_limit_of_a_connection_wait_for_the_others() {
    let limits = LimitsConfig {
        concurrent_streams_max: 1,
        watchers_max: 1,
        request_timeout: TEST_TIMEOUT,
        ..LimitsConfig::default()
    };
    let node = Fixture::with_limits(limits).await;
    let channel = node.channel().await;
    let mut health_client = HealthClient::new(channel.clone());
    // Two endless streams use up the limit.
    let _other = health_client.watch(health("")).await.unwrap().into_inner();
    let watch = health_client.watch(health("")).await.unwrap().into_inner();
    let mut kv = KvClient::new(channel);
    let mut waiting = std::pin::pin!(kv.range(range("a", "")));
    assert!(
        tokio::time::timeout(Duration::from_millis(300), waiting.as_mut())
            .await
            .is_err(),
        "the limit is reached"
    );
    node.kv().await.range(range("a", "")).await.unwrap();
    drop(watch);
    bounded(waiting).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn large_headers_are_refused() {
    let node = Fixture::start().await;
    let mut kv = node.kv().await;
    let mut request = Request::new(range("a", ""));
    request
        .metadata_mut()
        .insert("x-large", "x".repeat(20_000).parse().unwrap());
    bounded(kv.range(request)).await.unwrap_err();
    kv.range(range("a", "")).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn malformed_bytes_close_only_their_connection() {
    let node = Fixture::start().await;
    for garbage in [
        &b"GET / HTTP/1.1\r\nhost: x\r\n\r\n"[..],
        &[0xff; 4096],
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\xff\xff\xff\x00",
    ] {
        let mut stream = TcpStream::connect(node.address).await.unwrap();
        stream.write_all(garbage).await.unwrap();
        stream.shutdown().await.unwrap();
        let mut response = Vec::new();
        // Whether it is closed or reset does not matter, only that it ends.
        let _ = bounded(stream.read_to_end(&mut response)).await;
    }
    node.kv().await.range(range("a", "")).await.unwrap();
    until(|| node.services.frontend.metrics.connections.load(Relaxed) <= 1).await;
    assert_eq!(node.services.frontend.metrics.panics.load(Relaxed), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn stopping_refuses_new_connections_and_closes_the_others() {
    // Longer than the test's own timeout, so nothing here can end by being aborted.
    let limits = LimitsConfig {
        shutdown_timeout: 2 * TEST_TIMEOUT,
        ..LimitsConfig::default()
    };
    let mut node = Fixture::with_limits(limits).await;
    let mut kv = node.kv().await;
    kv.put(put("a", "1")).await.unwrap();
    node.stop.cancel();
    node.stopped().await;
    assert!(TcpStream::connect(node.address).await.is_err());
    let code = bounded(kv.range(range("a", ""))).await.unwrap_err().code();
    // The code comes from the client: `Cancelled` if it had not yet noticed the close.
    assert_matches!(code, Code::Unavailable | Code::Cancelled);
    assert_eq!(node.services.frontend.metrics.connections.load(Relaxed), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_in_flight_is_answered_while_the_listener_stops() {
    let mut node = Fixture::start().await;
    node.fill("k", 3, 8).await;
    let permits = u32::try_from(LONG_READS_MAX).unwrap();
    let line = Arc::clone(&node.raft.long_reads);
    let occupied = bounded(line.acquire_many_owned(permits)).await.unwrap();
    let mut kv = node.kv().await;
    let frontend = Arc::clone(&node.services.frontend);
    let stop = node.stop.clone();
    let stopping = async {
        until(|| frontend.metrics.rpc(Rpc::Range).in_flight() == 1).await;
        stop.cancel();
        bounded(frontend.raft.draining.cancelled()).await;
        drop(occupied);
    };
    let waiting = kv.range(range("k", "l"));
    let (response, ()) = bounded(futures::future::join(waiting, stopping)).await;
    assert_eq!(response.unwrap().into_inner().kvs.len(), 3);
    node.stopped().await;
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn per_address_limit_does_not_affect_other_addresses() {
        let limits = LimitsConfig {
            connections_per_address_max: 1,
            ..LimitsConfig::default()
        };
        let node = Fixture::with_limits(limits).await;
        let mut first = node.kv().await;
        first.range(range("a", "")).await.unwrap();
        let mut second = TcpStream::connect(node.address).await.unwrap();
        // Either a close or a reset is fine.
        let _ = bounded(second.read_to_end(&mut Vec::new())).await;
        let refused = &node.services.frontend.metrics.connections_refused;
        until(|| refused.load(Relaxed) == 1).await;
        let neighbour = Endpoint::from_shared(format!("http://{}", node.address))
            .unwrap()
            .local_address(Some("127.0.0.2".parse().unwrap()));
        let mut other = KvClient::new(bounded(neighbour.connect()).await.unwrap());
        bounded(other.range(range("a", ""))).await.unwrap();
        first.range(range("a", "")).await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn incomplete_handshake_times_out() {
        let node = Fixture::start().await;
        let mut silent = TcpStream::connect(node.address).await.unwrap();
        let mut half = TcpStream::connect(node.address).await.unwrap();
        half.write_all(b"PRI * HTTP/2.0\r\n").await.unwrap();
        let mut idle = node.kv().await;
        let mut buffer = Vec::new();
        // The server sends its settings first, so there may be bytes before the end.
        bounded(silent.read_to_end(&mut buffer)).await.unwrap();
        bounded(half.read_to_end(&mut buffer)).await.unwrap();
        until(|| {
            node.services
                .frontend
                .metrics
                .handshakes_timed_out
                .load(Relaxed)
                == 2
        })
        .await;
        // A client that completed its handshake may stay idle for as long.
        idle.range(range("a", "")).await.unwrap();
        assert_eq!(
            node.services
                .frontend
                .metrics
                .connections_accepted
                .load(Relaxed),
            3
        );
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn stalled_client_does_not_block_shutdown() {
        let limits = LimitsConfig {
            shutdown_timeout: Duration::from_millis(200),
            ..LimitsConfig::default()
        };
        let mut node = Fixture::with_limits(limits).await;
        node.fill("k", 64, 300 * 1024).await;
        let mut stream = node
            .kv()
            .await
            .range_stream(range("k", "l"))
            .await
            .unwrap()
            .into_inner();
        bounded(stream.message()).await.unwrap().unwrap();
        node.stop.cancel();
        node.stopped().await;
    }
}
