//! The JSON gateway on the gRPC port: responses, errors, limits and both HTTP versions.

use crate::testing::http_client::{TestResponse, get, send, send_raw};
use crate::testing::*;
use config::LimitsConfig;
use frontend::server::grpc::rpc::Rpc;
use hyper_util::rt::{TokioExecutor, TokioIo};
use serde_json::{Value, json};
use std::sync::atomic::Ordering::Relaxed;
use tokio::net::TcpStream;
use tonic::Code;

async fn post(node: &Fixture, path: &str, body: &str) -> TestResponse {
    send(node.address, "POST", path, &[], body.as_bytes()).await
}

/// Posts `body` and returns the JSON response without its Raft term.
async fn call(node: &Fixture, path: &str, body: Value) -> Value {
    let response = post(node, path, &body.to_string()).await;
    assert_eq!(response.status, 200, "{response:?}");
    assert_eq!(
        response.header("content-type").as_deref(),
        Some("application/json")
    );
    let mut json = response.json();
    json["header"].as_object_mut().unwrap().remove("raft_term");
    json
}

/// The status, code and text of an error. Checks that the body has the fields of all etcd versions.
fn error(response: &TestResponse) -> (u16, i64, String) {
    let json = response.json();
    assert_eq!(json["error"], json["message"], "{response:?}");
    let code = json["code"].as_i64().unwrap();
    (
        response.status,
        code,
        json["message"].as_str().unwrap().to_owned(),
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_are_written_read_compared_and_deleted() {
    let node = Fixture::start().await;
    let header =
        |revision: &str| json!({"cluster_id": "193", "member_id": "7", "revision": revision});
    assert_eq!(
        call(&node, "/v3/kv/put", json!({"key": "YQ==", "value": "Yg=="})).await,
        json!({"header": header("2")})
    );
    let kv = json!({"key": "YQ==", "value": "Yg==", "create_revision": "2", "mod_revision": "2", "version": "1"});
    assert_eq!(
        call(&node, "/v3beta/kv/range", json!({"key": "YQ=="})).await,
        json!({"header": header("2"), "kvs": [kv], "count": "1"})
    );
    let txn = json!({
        "compare": [{"key": "YQ==", "target": "CREATE", "createRevision": "2"}],
        "success": [{"requestTxn": {"success": [{"requestPut": {"key": "Yg==", "value": "Yw=="}}]}}],
        "failure": [{"request_range": {"key": "YQ=="}}],
    });
    let response = call(&node, "/v3/kv/txn", txn).await;
    assert_eq!(response["succeeded"], true);
    assert_eq!(
        response["responses"][0]["response_txn"]["responses"][0]["response_put"]["header"]["revision"],
        "3"
    );
    assert_eq!(
        call(
            &node,
            "/v3/kv/deleterange",
            json!({"key": "AA==", "range_end": "AA=="})
        )
        .await,
        json!({"header": header("4"), "deleted": "2"})
    );
    assert_eq!(
        call(&node, "/v3/kv/compaction", json!({"revision": 3})).await,
        json!({"header": header("4")})
    );
    let members = call(&node, "/v3/cluster/member/list", json!({})).await;
    assert_eq!(members["members"][0]["clientURLs"], json!(["http://c:1"]));
    assert_eq!(
        node.services
            .frontend
            .metrics
            .rpc(Rpc::Put)
            .handled(Code::Ok),
        1
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn errors_have_etcds_status_code_and_text() {
    let node = Fixture::start().await;
    let error_of = async |path: &str, body: &str| error(&post(&node, path, body).await);
    let invalid = |text: &str| (400, 3, text.to_owned());
    assert_eq!(
        error_of("/v3/kv/range", "").await,
        invalid("etcdserver: key is not provided")
    );
    assert_eq!(
        error_of("/v3/kv/range", r#"{"key":"YQ==","revision":"99"}"#).await,
        (
            400,
            11,
            "etcdserver: mvcc: required revision is a future revision".to_owned()
        )
    );
    assert_eq!(
        error_of("/v3/kv/put", r#"{"key":"YQ==","lease":"5"}"#).await,
        (404, 5, "etcdserver: requested lease not found".to_owned())
    );
    for body in ["{", "garbage", "[]", "{\"key\":5}", "{} x", "\u{0}"] {
        let (status, code, text) = error_of("/v3/kv/range", body).await;
        assert_eq!((status, code), (400, 3), "{body}");
        assert!(text.starts_with("the body "), "{body}: {text}");
    }
    assert_eq!(error_of("/v3/nothing", "{}").await.0, 404);
    let wrong_method = get(node.address, "/v3/kv/range").await;
    assert_eq!((error(&wrong_method).0, error(&wrong_method).1), (405, 12));
    assert_eq!(wrong_method.header("allow").as_deref(), Some("POST"));
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_gateways_own_rejections_are_counted() {
    let origin = "origin: http://evil.example";
    let node = Fixture::start().await;
    for (path, header, body, status) in [
        ("/v3/kv/range", "a: b", "{", 400),
        ("/v3/kv/range", "a: b", "garbage", 400),
        ("/v3/kv/range", "a: b", "{}", 400),
        ("/v3/kv/range", origin, "{}", 403),
        ("/v3/nothing", "a: b", "{}", 404),
    ] {
        let response = send(node.address, "POST", path, &[header], body.as_bytes()).await;
        assert_eq!(response.status, status, "{path} {header} {body}");
    }
    let refused = node.services.frontend.metrics.refused_by_gateway();
    assert_eq!(refused, [(400, 2), (403, 1), (404, 1)].into());
}

#[tokio::test(flavor = "multi_thread")]
async fn grpc_paths_are_not_served_over_http1() {
    let node = Fixture::start().await;
    let routed = send(node.address, "POST", "/etcdserverpb.KV/Range", &[], b"").await;
    assert_eq!(routed.status, 404, "gRPC needs HTTP/2");
    let grpc = ["content-type: application/grpc"];
    let spoken = send(node.address, "POST", "/etcdserverpb.KV/Range", &grpc, b"").await;
    assert_eq!(spoken.status, 404, "whatever a client says");
}

#[tokio::test(flavor = "multi_thread")]
async fn long_messages_are_refused_as_over_grpc() {
    let node = Fixture::start().await;
    let value = |bytes: usize| {
        format!(
            r#"{{"key":"YQ==","value":"{}"}}"#,
            "A".repeat(bytes / 3 * 4)
        )
    };
    let refused = error(&post(&node, "/v3/kv/put", &value(1_600_000)).await);
    let text = "etcdserver: request is too large".to_owned();
    assert_eq!(refused, (400, 3, text));
    let refused = error(&post(&node, "/v3/kv/put", &value(2_200_000)).await);
    assert_eq!((refused.0, refused.1), (429, 8));
    assert!(refused.2.contains("received message larger than max"));
    let refused = error(&post(&node, "/v3/kv/put", &value(4_000_000)).await);
    assert_eq!((refused.0, refused.1), (413, 8));
    let response = post(&node, "/v3/kv/put", &value(1_200_000)).await;
    assert_eq!(
        response.status, 200,
        "the connection limits are not the bound"
    );
    let read = call(&node, "/v3/kv/range", json!({"key": "YQ=="})).await;
    assert_eq!(read["kvs"][0]["value"].as_str().unwrap().len(), 1_600_000);
}

#[tokio::test(flavor = "multi_thread")]
async fn headers_reach_the_services() {
    let node = Fixture::start().await;
    let body = br#"{"key":"YQ=="}"#;
    let with =
        async |header: &str| send(node.address, "POST", "/v3/kv/range", &[header], body).await;
    assert_eq!(with("min-revision: 1").await.status, 200);
    assert_eq!(with("min-revision: x").await.status, 400);
    let behind = send(
        node.address,
        "POST",
        "/v3/kv/range",
        &["grpc-timeout: 1m", "min-revision: 99"],
        body,
    )
    .await;
    assert_eq!(error(&behind).0, 503);
    assert_eq!(
        behind.header("placement-outcome").as_deref(),
        Some("not-applied")
    );
    assert_eq!(with("origin: http://evil.example").await.status, 403);
    assert_eq!(with("origin: http://test").await.status, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn health_page_is_served_on_the_grpc_port() {
    let node = Fixture::start().await;
    assert_eq!(
        get(node.address, "/health").await.json(),
        json!({"health": "true"})
    );
    assert_eq!(get(node.address, "/healthy").await.status, 404);
    assert_eq!(get(node.address, "/v1/kv/a").await.status, 404);
}

#[tokio::test(flavor = "multi_thread")]
async fn non_grpc_http2_requests_reach_the_gateway() {
    let node = Fixture::start().await;
    let stream = TcpStream::connect(node.address).await.unwrap();
    let handshake =
        hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(stream));
    let (mut client, connection) = handshake.await.unwrap();
    let mut tasks = tokio::task::JoinSet::new();
    tasks.spawn(connection);
    let request = http::Request::post(format!("http://{}/v3/kv/range", node.address))
        .body(http_body_util::Full::new(bytes::Bytes::from_static(
            b"{\"key\":\"YQ==\"}",
        )))
        .unwrap();
    let response = bounded(client.send_request(request)).await.unwrap();
    assert_eq!(response.status(), 200);
    assert_eq!(response.headers()["content-type"], "application/json");
}

#[tokio::test(flavor = "multi_thread")]
async fn server_survives_malformed_http() {
    let node = Fixture::start().await;
    let chunked =
        b"POST /v3/kv/put HTTP/1.1\r\nhost: a\r\ntransfer-encoding: chunked\r\n\r\nzz\r\n";
    let heads: [&[u8]; 6] = [
        b"\x00\x01\x02\x03\r\n\r\n",
        b"POST /v3/kv/put HTTP/1.1\r\nhost: a\r\ncontent-length: -1\r\n\r\n",
        b"POST /v3/kv/put HTTP/9.9\r\nhost: a\r\n\r\n",
        b"BREW /v3/kv/put HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n",
        b"PRI * HTTP/2.0\r\n\r\nSX\r\n\r\nthese are no frames at all, really not",
        chunked,
    ];
    for head in heads {
        send_raw(node.address, head).await;
    }
    let many = format!("GET / HTTP/1.1\r\n{}\r\n", "a: b\r\n".repeat(500));
    let (_, response) = send_raw(node.address, many.as_bytes()).await;
    assert!(response.starts_with(b"HTTP/1.1 431"));
    assert_eq!(
        call(&node, "/v3/kv/range", json!({"key": "YQ=="})).await["count"],
        Value::Null
    );
    assert_eq!(node.services.frontend.metrics.panics.load(Relaxed), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_client_does_not_keep_the_listener_from_stopping() {
    let limits = LimitsConfig {
        request_timeout: NEVER,
        shutdown_timeout: NEVER,
        ..LimitsConfig::default()
    };
    let mut node = Fixture::with_limits(limits).await;
    let stream = TcpStream::connect(node.address).await.unwrap();
    let handshake = hyper::client::conn::http1::handshake(TokioIo::new(stream));
    let (mut client, connection) = handshake.await.unwrap();
    let mut tasks = tokio::task::JoinSet::new();
    tasks.spawn(connection);
    let request = http::Request::get("/health")
        .body(http_body_util::Empty::<bytes::Bytes>::new())
        .unwrap();
    assert_eq!(
        bounded(client.send_request(request))
            .await
            .unwrap()
            .status(),
        200
    );
    let silent = TcpStream::connect(node.address).await.unwrap();
    until(|| node.services.frontend.metrics.connections.load(Relaxed) == 2).await;
    node.stop.cancel();
    node.stopped().await;
    assert_eq!(node.services.frontend.metrics.connections.load(Relaxed), 0);
    drop(silent);
}
