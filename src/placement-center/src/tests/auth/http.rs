//! Tests `/v1/users` and `/v1/roles`, and that the other routes enforce them.

use crate::testing::audit::{is_recorded, record};
use crate::testing::http_client::{TIMEOUT, TestResponse, read_answer, send};
use crate::testing::node::TestMember;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

const JSON: &str = "content-type: application/json";
/// root:root, ann:ann, ann:bob
pub(crate) const ROOT: &str = "authorization: Basic cm9vdDpyb290";
pub(crate) const ANN: &str = "authorization: Basic YW5uOmFubg==";
const WRONG: &str = "authorization: Basic YW5uOmJvYg==";

pub(crate) async fn ask(
    node: &TestMember,
    line: &str,
    credentials: &[&str],
    body: &str,
) -> TestResponse {
    let (method, path) = line.split_once(' ').expect("method and path");
    let headers = [credentials, &[JSON]].concat();
    send(node.http, method, path, &headers, body.as_bytes()).await
}

/// Adds root and ann, each with its name as password, lets ann read and write `ann/`, and enables authentication.
pub(crate) async fn restricted() -> TestMember {
    let node = TestMember::start().await;
    let steps = [
        (
            "POST /v1/users",
            r#"{"name":"root","password":"root"}"#,
            201,
        ),
        ("POST /v1/users", r#"{"name":"ann","password":"ann"}"#, 201),
        ("POST /v1/roles", r#"{"name":"app/1"}"#, 201),
        (
            "PUT /v1/roles/app%2F1/permissions?prefix=ann%2F&access=readwrite",
            "",
            200,
        ),
        ("PUT /v1/users/ann/roles/app%2F1", "", 200),
        ("PUT /v1/access", r#"{"restricted":true}"#, 409),
        ("PUT /v1/users/root/roles/root", "", 200),
        ("PUT /v1/access", r#"{"restricted":true}"#, 200),
    ];
    for (line, body, status) in steps {
        let response = ask(&node, line, &[], body).await;
        assert_eq!(response.status, status, "{line}: {response:?}");
    }
    node
}

/// Sends the head of a request of ann's, and returns once the server waits for the body.
async fn begin(node: &TestMember, line: &str, body: &str) -> TcpStream {
    let mut stream = TcpStream::connect(node.http).await.expect("connect");
    let length = body.len();
    let head = format!(
        "{line} HTTP/1.1\r\nhost: t\r\nconnection: close\r\n{JSON}\r\n{ANN}\r\n\
         content-length: {length}\r\nexpect: 100-continue\r\n\r\n"
    );
    stream.write_all(head.as_bytes()).await.expect("sent");
    let mut interim = [0; b"HTTP/1.1 100 Continue\r\n\r\n".len()];
    let read = timeout(TIMEOUT, stream.read_exact(&mut interim)).await;
    read.expect("in time").expect("the server goes on");
    assert!(interim.starts_with(b"HTTP/1.1 100"), "{interim:?}");
    stream
}

#[tokio::test]
async fn denied_write_names_the_user_and_the_key() {
    let node = restricted().await;
    let response = ask(&node, "PUT /v1/kv/bob/color", &[ANN], "red").await;
    assert_eq!(response.status, 403);
    assert_eq!(
        response.json()["message"],
        r#"permission denied: user "ann" lacks a permission to put key "bob/color""#
    );
    node.stop().await;
}

#[tokio::test]
async fn denied_reads_are_not_audited() {
    record();
    let node = restricted().await;
    for (line, is_change) in [("GET /v1/config", false), ("DELETE /v1/roles/none", true)] {
        assert_eq!(ask(&node, line, &[ANN], "").await.status, 403, "{line}");
        let text = format!("{line}: permission denied");
        assert_eq!(is_recorded(&text), is_change, "{line}");
    }
    node.stop().await;
}

mod slow {
    use super::*;

    #[tokio::test]
    async fn every_route_enforces_its_access_rule() {
        let node = restricted().await;
        // Route, body, and the status for an anonymous client, for ann and for root.
        let cases = [
            ("GET /health", "", [200, 200, 200]),
            ("GET /readyz", "", [200, 200, 200]),
            ("GET /version", "", [200, 200, 200]),
            ("GET /metrics", "", [200, 200, 200]),
            ("GET /v1/access", "", [200, 200, 200]),
            ("GET /", "", [200, 200, 200]),
            ("GET /console/main.js", "", [200, 200, 200]),
            ("GET /v1/status", "", [401, 200, 200]),
            ("GET /v1/audit", "", [401, 403, 200]),
            ("GET /v1/members", "", [401, 200, 200]),
            ("GET /v1/leader", "", [401, 200, 200]),
            ("GET /v1/config", "", [401, 403, 200]),
            ("GET /v1/users", "", [401, 403, 200]),
            ("GET /v1/roles", "", [401, 403, 200]),
            ("GET /v1/leases", "", [401, 403, 200]),
            ("GET /v1/log-level", "", [401, 403, 200]),
            ("GET /nowhere", "", [404, 404, 404]),
            ("PUT /v1/kv/ann%2Fa", "v", [401, 200, 200]),
            ("PUT /v1/kv/bob", "v", [401, 403, 200]),
            ("GET /v1/kv/ann/a", "", [401, 200, 200]),
            ("GET /v1/kv/bob", "", [401, 403, 200]),
            ("GET /v1/kv?prefix=ann%2F", "", [401, 200, 200]),
            ("GET /v1/kv?prefix=ann", "", [401, 403, 200]),
            ("GET /v1/kv", "", [401, 403, 200]),
            ("DELETE /v1/kv/bob", "", [401, 403, 200]),
            ("DELETE /v1/kv?prefix=ann%2F", "", [401, 200, 200]),
            ("DELETE /v1/kv?prefix=ann", "", [401, 403, 200]),
            ("DELETE /v1/kv?all", "", [401, 403, 200]),
            ("PUT /v1/kv/ann/b?ttl=600", "v", [401, 200, 200]),
            ("PUT /v1/kv/bob?ttl=600", "v", [401, 403, 200]),
            ("POST /v1/leases", r#"{"ttl":600}"#, [401, 201, 201]),
            ("POST /v1/leases/1/renew", "", [401, 404, 404]),
            ("POST /v1/members/9/promote", "", [401, 403, 404]),
            ("DELETE /v1/users/none", "", [401, 403, 404]),
            ("PUT /v1/access", r#"{"restricted":true}"#, [401, 403, 200]),
        ];
        for (line, body, statuses) in cases {
            let callers: [&[&str]; 3] = [&[], &[ANN], &[ROOT]];
            for (credentials, status) in callers.into_iter().zip(statuses) {
                let response = ask(&node, line, credentials, body).await;
                assert_eq!(
                    response.status, status,
                    "{line} {credentials:?}: {response:?}"
                );
            }
        }
        let unknown = ask(&node, "GET /v1/status", &[], "").await;
        assert_eq!(unknown.error_code(), "user_missing");
        let challenge = unknown.header("www-authenticate");
        assert_eq!(
            challenge.as_deref(),
            Some("Basic realm=\"placement-center\"")
        );
        let wrong = ask(&node, "GET /v1/status", &[WRONG], "").await;
        assert_eq!(
            (wrong.status, wrong.error_code().as_str()),
            (401, "authentication_failed")
        );
        node.stop().await;
    }

    #[tokio::test]
    async fn last_administrator_who_can_log_in_cannot_resign() {
        const NO_PASSWORD: &str = r#"{"password":""}"#;
        let node = restricted().await;
        for (user, line, body, status) in [
            (ROOT, "PUT /v1/users/root/password", NO_PASSWORD, 400),
            (ROOT, "PUT /v1/users/ann/roles/root", "", 200),
            (ROOT, "PUT /v1/users/root/password", NO_PASSWORD, 200),
            (ANN, "DELETE /v1/users/ann/roles/root", "", 400),
            (ANN, "DELETE /v1/users/ann", "", 400),
            (ANN, "PUT /v1/users/ann/password", NO_PASSWORD, 400),
            (ANN, "DELETE /v1/users/ann/roles/app%2F1", "", 200),
            (
                ANN,
                "PUT /v1/users/root/password",
                r#"{"password":"root"}"#,
                200,
            ),
            (ANN, "DELETE /v1/users/ann/roles/root", "", 200),
        ] {
            let response = ask(&node, line, &[user], body).await;
            assert_eq!(response.status, status, "{line}: {response:?}");
        }
        node.stop().await;
    }

    #[tokio::test]
    async fn lease_use_requires_permission_on_its_keys() {
        let node = restricted().await;
        let put = ask(&node, "PUT /v1/kv/bob?ttl=600", &[ROOT], "v")
            .await
            .json();
        let id = put["lease"].as_str().expect("an id");
        for line in [
            format!("POST /v1/leases/{id}/renew"),
            format!("PUT /v1/kv/ann/a?lease={id}"),
            "PUT /v1/kv/bob?ttl=600".to_owned(),
        ] {
            assert_eq!(ask(&node, &line, &[ANN], "").await.status, 403, "{line}");
        }
        let leases = ask(&node, "GET /v1/leases", &[ROOT], "").await.json();
        assert_eq!(leases["count"], 1, "a refused put leaves no lease");
        node.stop().await;
    }

    #[tokio::test]
    async fn request_is_reauthorized_after_its_body() {
        let node = restricted().await;
        let role = "/v1/users/ann/roles/root";
        let granted = ask(&node, &format!("PUT {role}"), &[ROOT], "").await;
        assert_eq!(granted.status, 200);
        let cases = [
            ("POST /v1/clusters", r#"{"kind":"log","name":"main"}"#),
            ("PUT /v1/log-level", r#"{"level":"info"}"#),
            ("POST /v1/leader/transfer", r#"{"to":1}"#),
        ];
        let mut pending = Vec::new();
        for (line, body) in cases {
            pending.push((line, begin(&node, line, body).await, body));
        }
        let revoked = ask(&node, &format!("DELETE {role}"), &[ROOT], "").await;
        assert_eq!(revoked.status, 200);
        for (line, mut stream, body) in pending {
            stream.write_all(body.as_bytes()).await.expect("sent");
            let refused = read_answer(&mut stream).await;
            assert_eq!(refused.status, 403, "{line}: {refused:?}");
        }
        node.stop().await;
    }

    #[tokio::test]
    async fn token_authenticates_like_password() {
        let node = restricted().await;
        let login = ask(
            &node,
            "POST /v1/login",
            &[],
            r#"{"name":"ann","password":"ann"}"#,
        )
        .await;
        let token = login.json()["token"].as_str().expect("a token").to_owned();
        for header in [
            format!("authorization: Bearer {token}"),
            format!("token: {token}"),
        ] {
            let response = ask(&node, "GET /v1/users/ann", &[&header], "").await;
            assert_eq!(response.status, 403, "{response:?}");
            let response = ask(&node, "PUT /v1/kv/ann%2Fa", &[&header], "v").await;
            assert_eq!(response.status, 200, "{response:?}");
            // The same on the port of gRPC, and for the gateway there.
            let page = send(node.grpc, "GET", "/health", &[&header], b"").await;
            assert_eq!(page.status, 200);
            let body = br#"{"key":"YW5uL2E="}"#;
            let range = send(node.grpc, "POST", "/v3/kv/range", &[&header], body).await;
            assert_eq!(range.json()["count"], json!("1"), "{range:?}");
            let body = br#"{"key":"Ym9i"}"#;
            let range = send(node.grpc, "POST", "/v3/kv/range", &[&header], body).await;
            assert_eq!(
                (range.status, range.json()["code"].clone()),
                (403, json!(7))
            );
        }
        for body in [
            r#"{"name":"ann","password":"x"}"#,
            r#"{"name":"ann"}"#,
            r#"{"name":""}"#,
        ] {
            let refused = ask(&node, "POST /v1/login", &[], body).await;
            assert_eq!(refused.status, 401, "{body}: {refused:?}");
        }
        let body = br#"{"name":"ann","password":"ann"}"#;
        let gateway = send(node.grpc, "POST", "/v3/auth/authenticate", &[], body).await;
        assert!(gateway.json()["token"].is_string(), "{gateway:?}");
        node.stop().await;
    }

    #[tokio::test]
    async fn users_and_roles_are_shown_and_changed() {
        let node = restricted().await;
        let get = |path: &'static str| ask(&node, path, &[ROOT], "");
        assert_eq!(
            get("GET /v1/users").await.json(),
            json!({ "users": [
                { "name": "ann", "roles": ["app/1"], "has_password": true },
                { "name": "root", "roles": ["root"], "has_password": true },
            ]})
        );
        let role = get("GET /v1/roles/app%2F1").await.json();
        let permission = &role["permissions"][0];
        let shown = ["access", "key", "prefix"].map(|field| permission[field].clone());
        assert_eq!(
            shown,
            [json!("readwrite"), json!("ann/"), Value::Bool(true)]
        );
        assert_eq!(permission["range_end"]["key"], "ann0");
        let status = get("GET /v1/access").await.json();
        assert_eq!(status["restricted"], true);
        let steps = [
            ("PUT /v1/users/ann/password", r#"{"password":"new"}"#, 200),
            ("PUT /v1/users/bob/password", r#"{"password":"new"}"#, 404),
            ("DELETE /v1/users/ann/roles/none", "", 404),
            ("DELETE /v1/users/ann/roles/app%2F1", "", 200),
            ("DELETE /v1/roles/app%2F1/permissions?key=ann%2F", "", 404),
            (
                "DELETE /v1/roles/app%2F1/permissions?prefix=ann%2F",
                "",
                200,
            ),
            (
                "PUT /v1/roles/app%2F1/permissions?key=a&range_end=c&access=read",
                "",
                200,
            ),
            ("DELETE /v1/roles/app%2F1", "", 200),
            ("DELETE /v1/users/ann", "", 200),
            ("DELETE /v1/users/root", "", 400),
        ];
        for (line, body, status) in steps {
            let response = ask(&node, line, &[ROOT], body).await;
            assert_eq!(response.status, status, "{line}: {response:?}");
        }
        node.stop().await;
    }

    #[tokio::test]
    async fn invalid_requests_are_rejected() {
        let node = restricted().await;
        let long = format!(r#"{{"name":"{}"}}"#, "n".repeat(257));
        let cases = [
            ("POST /v1/users", "", 400),
            ("POST /v1/users", "{}", 400),
            ("POST /v1/users", r#"{"name":""}"#, 401),
            ("POST /v1/users", r#"{"name":"root"}"#, 409),
            ("POST /v1/users", r#"{"name":"x","roles":["root"]}"#, 400),
            ("POST /v1/users", r#"{"name":7}"#, 400),
            ("POST /v1/users", &long, 400),
            ("POST /v1/users?x=1", r#"{"name":"x"}"#, 400),
            ("POST /v1/roles", r#"{"name":""}"#, 400),
            ("PUT /v1/users/%ff/roles/x", "", 400),
            ("PUT /v1/users/ann/roles/none", "", 404),
            ("PUT /v1/roles/app%2F1/permissions", "", 400),
            ("PUT /v1/roles/app%2F1/permissions?access=read", "", 400),
            (
                "PUT /v1/roles/app%2F1/permissions?key=a&access=fly",
                "",
                400,
            ),
            (
                "PUT /v1/roles/app%2F1/permissions?key=&access=read",
                "",
                400,
            ),
            (
                "PUT /v1/roles/app%2F1/permissions?key=b&range_end=a&access=read",
                "",
                400,
            ),
            (
                "PUT /v1/roles/app%2F1/permissions?prefix=a&key=a&access=read",
                "",
                400,
            ),
            ("PUT /v1/roles/none/permissions?key=a&access=read", "", 404),
            ("PUT /v1/access", r#"{"restricted":"yes"}"#, 400),
            ("PATCH /v1/users", "", 405),
        ];
        for (line, body, status) in cases {
            let response = ask(&node, line, &[ROOT], body).await;
            assert_eq!(response.status, status, "{line} {body}: {response:?}");
            response.error_code();
        }
        node.stop().await;
    }
}
