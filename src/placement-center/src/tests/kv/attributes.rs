//! Labels, deadlines and transactions through REST, against a whole member.

use crate::testing::bounded;
use crate::testing::http_client::{TestResponse, send};
use crate::testing::log_level::FacadeLevel;
use crate::testing::node::TestMember;
use serde_json::{Value, json};
use std::sync::Arc;

async fn call(node: &TestMember, method: &str, path: &str, body: &Value) -> TestResponse {
    let body = if body.is_null() {
        String::new()
    } else {
        body.to_string()
    };
    send(
        node.http,
        method,
        path,
        &["content-type: application/json"],
        body.as_bytes(),
    )
    .await
}

async fn ok(node: &TestMember, method: &str, path: &str, body: Value) -> Value {
    let response = call(node, method, path, &body).await;
    assert_eq!(response.status, 200, "{path}: {response:?}");
    response.json()
}

async fn until_count(node: &TestMember, query: &str, count: u64) {
    let path = format!("/v1/kv?count=true&{query}");
    bounded(async { while node.get(&path).await.json()["count"] != count {} }).await;
}

#[tokio::test]
async fn keys_expire_become_due_and_are_found_page_by_page() {
    let node = TestMember::start().await;
    for path in [
        "s/1?expire_after=1h",
        "s/2?due_after=10ms",
        "s/3?expire_after=10ms",
        "t/1?due_after=1h",
    ] {
        ok(
            &node,
            "PUT",
            &format!("/v1/kv/{path}&label=user=a%26b=c&label=broker=7"),
            json!(1),
        )
        .await;
    }
    until_count(&node, "prefix=s/", 2).await;
    until_count(&node, "label=due=true", 1).await;

    let first = node
        .get("/v1/kv?prefix=s/&label=user=a%26b=c&limit=1")
        .await
        .json();
    assert_eq!(
        first["items"][0]["labels"],
        json!({ "user": "a&b=c", "broker": "7" })
    );
    let second = node.get(first["next"].as_str().unwrap()).await.json();
    assert_eq!(
        (&second["items"][0]["key"], &second["more"]),
        (&json!("s/2"), &json!(false))
    );

    ok(&node, "PUT", "/v1/kv/s/1?only_value=true", json!(2)).await;
    let edited = node.get("/v1/kv/s/1").await.json();
    assert_eq!(edited["value"], "2");
    assert!(edited["expires_at_ms"].is_i64());
    for field in ["labels", "expires_at_ms"] {
        assert_eq!(edited[field], first["items"][0][field]);
    }
    ok(&node, "PATCH", "/v1/kv/s/1?never=true", Value::Null).await;
    assert!(node.get("/v1/kv/s/1").await.json()["expires_at_ms"].is_null());
    node.stop().await;
}

#[tokio::test]
async fn bad_input_names_its_cause_and_changes_nothing() {
    let node = TestMember::start().await;
    let revision = ok(&node, "PUT", "/v1/kv/leased?ttl=600", json!(1)).await["revision"].clone();
    let nine: String = (0..9).map(|number| format!("&label=n{number}=v")).collect();
    let long = "v".repeat(256);
    for (method, path, cause) in [
        ("PUT", "/v1/kv/k?expire_after=-5s", "expire_after is"),
        ("PUT", "/v1/kv/k?expire_after=", "expire_after is"),
        ("PUT", "/v1/kv/k?due_after=300years", "9000000000 seconds"),
        ("PUT", "/v1/kv/k?expire_after=1s&due_after=1s", "both"),
        ("PUT", "/v1/kv/k?expire_after=1s&ttl=5", "not both"),
        ("PUT", &format!("/v1/kv/k?{nine}"), "at most 8"),
        ("PUT", &format!("/v1/kv/k?label=n={long}"), "255 bytes"),
        ("PUT", "/v1/kv/k?label=due=true", "reserved"),
        ("PUT", "/v1/kv/k?label=a%20b=c", "name of a label"),
        ("PUT", "/v1/kv/k?label=user", "NAME=VALUE"),
        ("PUT", "/v1/kv/k?label=a=1&label=a=2", "twice"),
        (
            "PUT",
            "/v1/kv/leased?only_value=true&label=a=1",
            "only_value",
        ),
        ("PATCH", "/v1/kv/leased?expire_after=1s", "not both"),
        ("PATCH", "/v1/kv/leased", "exactly one"),
        ("PATCH", "/v1/kv/k?never=true", "does not exist"),
        ("GET", "/v1/kv?label=a=1&label=b=2", "twice"),
        ("GET", "/v1/kv?label=a=1&revision=1", "latest revision"),
    ] {
        let response = call(&node, method, path, &Value::Null).await;
        assert!(
            response.status >= 400 && response.text().contains(cause),
            "{path}: {}",
            response.text()
        );
    }
    for (body, cause) in [
        (
            json!({ "then": [{ "delete": { "prefix": "" } }] }),
            "every key",
        ),
        (json!({ "when": [{ "key": "k" }] }), "exactly one"),
        (
            json!({ "when": [{ "key": "k", "count": 1 }] }),
            "needs a prefix",
        ),
        (json!({ "success": [] }), "unknown field"),
        (
            json!({ "then": [{ "put": { "key": "k", "value": "" } }, { "set_deadline": { "key": "l", "never": true } }] }),
            "not found",
        ),
    ] {
        let response = call(&node, "POST", "/v1/txn", &body).await;
        assert!(
            response.status == 400 && response.text().contains(cause),
            "{body}: {}",
            response.text()
        );
    }
    assert_eq!(node.get("/v1/kv").await.json()["revision"], revision);
    node.stop().await;
}

#[tokio::test]
async fn a_transaction_runs_one_branch() {
    let node = TestMember::start().await;
    let txn = json!({
        "when": [{ "prefix": "s/", "label": "user=ann", "is": "less", "count": 1 }],
        "then": [{ "put": { "key": "s/1", "value_base64": "/w==", "labels": { "user": "ann" }, "due_after": "1h" } }],
        "otherwise": [{ "get": { "prefix": "s/" } }, { "delete": { "key": "s/1" } }],
    });
    let first = ok(&node, "POST", "/v1/txn", txn.clone()).await;
    assert_eq!(
        (&first["succeeded"], &first["results"]),
        (&json!(true), &json!([{ "written": true }]))
    );
    let results = &ok(&node, "POST", "/v1/txn", txn).await["results"];
    let item = &results[0]["items"][0];
    assert_eq!(
        (&item["labels"]["user"], &item["value_base64"]),
        (&json!("ann"), &json!("/w=="))
    );
    assert_eq!(results[1], json!({ "deleted": 1 }));
    node.stop().await;
}

#[tokio::test]
async fn deadlines_move_and_pass_above_the_quota() {
    let small = |config: &mut config::Config| config.storage.quota_bytes = 1000;
    let node = TestMember::with(small, Arc::new(FacadeLevel)).await;
    ok(
        &node,
        "PUT",
        "/v1/kv/k?expire_after=1h",
        json!("v".repeat(2000)),
    )
    .await;
    assert_eq!(node.put("/v1/kv/l?expire_after=1h", b"").await.status, 507);
    ok(&node, "PATCH", "/v1/kv/k?expire_after=0s", Value::Null).await;
    until_count(&node, "prefix=k", 0).await;
    node.stop().await;
}
