//! Tests what the console relies on: its files, origin checks and the event stream.

use crate::testing::http_client::{TIMEOUT, TestResponse, send};
use crate::testing::log_level::FacadeLevel;
use crate::testing::node::TestMember;
use config::Config;
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::net::TcpStream;
use tokio::time::timeout;

const JSON: &str = "content-type: application/json";

async fn create_cluster(node: &TestMember, cluster: &str) -> TestResponse {
    let body = json!({ "kind": "log", "name": cluster }).to_string();
    send(node.http, "POST", "/v1/clusters", &[JSON], body.as_bytes()).await
}

#[tokio::test]
async fn console_is_served_without_shadowing_routes() {
    let node = TestMember::start().await;
    let page = node.get("/").await;
    assert_eq!(page.status, 200);
    let kind = page.header("content-type");
    assert_eq!(kind.as_deref(), Some("text/html; charset=utf-8"));
    let policy = page.header("content-security-policy").expect("a policy");
    assert!(policy.starts_with("default-src 'none'; script-src 'self' 'sha256-"));
    assert!(!policy.contains("unsafe"), "{policy}");
    let script = node.get("/console/pages/keys.js").await;
    let kind = script.header("content-type");
    assert_eq!(kind.as_deref(), Some("text/javascript; charset=utf-8"));
    for path in [
        "/console/",
        "/console/none.js",
        "/console/../main.js",
        "/v1",
        "/v1/none",
    ] {
        let response = node.get(path).await;
        assert_eq!(
            (response.status, response.error_code().as_str()),
            (404, "route_not_found"),
            "{path}"
        );
    }
    node.stop().await;
}

#[tokio::test]
async fn cross_origin_writes_are_rejected() {
    let node = TestMember::start().await;
    let foreign = ["origin: http://elsewhere"];
    let refused = send(node.http, "PUT", "/v1/kv/a", &foreign, b"1").await;
    assert_eq!(
        (refused.status, refused.error_code().as_str()),
        (403, "foreign_page")
    );
    assert_eq!(node.get("/v1/kv/a").await.status, 404);
    let own = ["origin: http://test"];
    assert_eq!(
        send(node.http, "PUT", "/v1/kv/a", &own, b"1").await.status,
        200
    );
    node.stop().await;
}

#[tokio::test]
async fn allowed_origin_passes_preflight_and_writes() {
    let allow = |config: &mut Config| config.allowed_origins = vec!["https://a.example".into()];
    let node = TestMember::with(allow, Arc::new(FacadeLevel)).await;
    let preflight = [
        "origin: https://a.example",
        "access-control-request-method: PUT",
    ];
    let allowed = |answer: &TestResponse| answer.header("access-control-allow-origin");
    let response = send(node.http, "OPTIONS", "/v1/kv/a", &preflight, b"").await;
    assert_eq!(response.status, 204);
    assert_eq!(allowed(&response).as_deref(), Some("https://a.example"));
    let put = send(node.http, "PUT", "/v1/kv/a", &preflight[..1], b"1").await;
    assert_eq!(put.status, 200);
    assert_eq!(allowed(&put).as_deref(), Some("https://a.example"));
    let other = ["origin: http://elsewhere", preflight[1]];
    let response = send(node.http, "OPTIONS", "/v1/kv/a", &other, b"").await;
    assert_eq!((response.status, allowed(&response)), (405, None));
    node.stop().await;
}

/// A reader of an event stream.
pub(crate) struct Reader(Lines<BufReader<TcpStream>>);

impl Reader {
    pub(crate) async fn open(address: SocketAddr, last: &str) -> Reader {
        Reader::at(address, "/v1/events", last).await
    }

    /// Follows the stream at any path; each of `headers` ends in CRLF.
    pub(crate) async fn at(address: SocketAddr, path: &str, headers: &str) -> Reader {
        let mut stream = TcpStream::connect(address).await.expect("connect");
        let head = format!("GET {path} HTTP/1.1\r\nhost: test\r\n{headers}\r\n");
        stream.write_all(head.as_bytes()).await.expect("send");
        Reader(BufReader::new(stream).lines())
    }

    /// The next event of a kind, and its id.
    async fn next(&mut self, kind: &str) -> (Value, String) {
        self.next_of(&[kind]).await
    }

    /// The next event of any of the kinds, and its id.
    pub(crate) async fn next_of(&mut self, kinds: &[&str]) -> (Value, String) {
        self.next_where(|event| kinds.iter().any(|kind| event["kind"] == *kind))
            .await
    }

    /// The next matching event, and its id.
    pub(crate) async fn next_where(
        &mut self,
        is_wanted: impl Fn(&Value) -> bool,
    ) -> (Value, String) {
        let reading = async {
            let mut id = String::new();
            loop {
                let line = self
                    .0
                    .next_line()
                    .await
                    .expect("read")
                    .expect("the stream goes on");
                if let Some(found) = line.strip_prefix("id: ") {
                    found.clone_into(&mut id);
                }
                if let Some(data) = line.strip_prefix("data: ") {
                    let event: Value = serde_json::from_str(data).expect("JSON");
                    if is_wanted(&event) {
                        return (event, id);
                    }
                }
            }
        };
        let read = timeout(TIMEOUT, reading).await;
        read.expect("the event arrives")
    }

    /// Waits for the end of the stream.
    async fn end(mut self) {
        let reading = async { while let Ok(Some(_)) = self.0.next_line().await {} };
        timeout(TIMEOUT, reading).await.expect("the stream ends");
    }
}

async fn limit(node: &TestMember, cluster: &str, moves: u32) {
    let path = format!("/v1/clusters/{cluster}");
    let mut limits = node.get(&path).await.json()["limits"].clone();
    limits["cluster"] = json!(moves);
    let body = limits.to_string();
    let path = format!("{path}/limits");
    let response = send(node.http, "PUT", &path, &[JSON], body.as_bytes()).await;
    assert_eq!(response.status, 200, "{response:?}");
}

#[tokio::test]
async fn events_stream_live_and_resume() {
    let node = TestMember::start().await;
    assert_eq!(create_cluster(&node, "main").await.status, 201);
    let mut reader = Reader::open(node.http, "").await;
    let (leader, _) = reader.next("leader").await;
    assert_eq!(leader["text"], "member 1 leads the center in term 1");
    limit(&node, "main", 3).await;
    let (event, first) = reader.next("limits").await;
    assert_eq!(event["cluster"], "log:main");
    assert_eq!(event["revision"].to_string(), first);
    drop(reader);

    limit(&node, "main", 4).await;
    let mut reader = Reader::open(node.http, &format!("last-event-id: {first}\r\n")).await;
    let (_, second) = reader.next("limits").await;
    assert_ne!(first, second, "received events are not resent");
    let mut all = Reader::open(node.http, "last-event-id: 0\r\n").await;
    assert_eq!(all.next("limits").await.1, first);
    let mut ahead = Reader::open(node.http, "last-event-id: 999999\r\n").await;
    ahead.next("missed").await;

    let wrong = send(node.http, "GET", "/v1/events", &["last-event-id: x"], b"").await;
    assert_eq!(
        (wrong.status, wrong.error_code().as_str()),
        (400, "bad_request")
    );
    // A node that stops does not wait for its readers.
    node.stop().await;
    reader.end().await;
}

#[tokio::test]
async fn leader_event_has_election_time() {
    let node = TestMember::start().await;
    create_cluster(&node, "main").await;
    for moves in 1..=20 {
        limit(&node, "main", moves).await;
    }
    let mut reader = Reader::open(node.http, "last-event-id: 0\r\n").await;
    let elected = reader.next("leader").await.0["time_ms"].as_u64();
    let mut changed = None;
    for _ in 1..=20 {
        changed = reader.next("limits").await.0["time_ms"].as_u64();
    }
    assert!(
        elected.is_some() && elected < changed,
        "{elected:?} {changed:?}"
    );
    node.stop().await;
}

mod slow {
    use super::*;

    #[tokio::test]
    async fn stream_ends_when_reader_loses_access() {
        let node = TestMember::start().await;
        let reader = Reader::open(node.http, "").await;
        let steps = [
            ("POST", "/v1/users", r#"{"name":"root","password":"root"}"#),
            ("PUT", "/v1/users/root/roles/root", ""),
            ("PUT", "/v1/access", r#"{"restricted":true}"#),
        ];
        for (method, path, body) in steps {
            let response = send(node.http, method, path, &[JSON], body.as_bytes()).await;
            assert!(response.status < 300, "{response:?}");
        }
        reader.end().await;
        let refused = node.get("/v1/events").await;
        assert_eq!(refused.status, 401);
        assert_eq!(
            refused.header("www-authenticate").as_deref(),
            Some("Basic realm=\"placement-center\"")
        );
        let script = ["x-requested-with: XMLHttpRequest"];
        let refused = send(node.http, "GET", "/v1/events", &script, b"").await;
        assert_eq!(
            refused.header("www-authenticate").as_deref(),
            Some("Bearer realm=\"placement-center\"")
        );
        node.stop().await;
    }
}
