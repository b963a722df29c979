//! `/v1/leases` against a real store.

use crate::testing::node::TestMember;
use crate::tests::auth::http::ask;
use protocol::etcdserverpb::lease_client::LeaseClient;
use protocol::etcdserverpb::{LeaseGrantRequest, PutRequest, kv_client::KvClient};
use serde_json::json;

async fn grant(node: &TestMember, id: i64) {
    let address = format!("http://{}", node.grpc);
    let mut leases = LeaseClient::connect(address).await.expect("connect");
    let request = LeaseGrantRequest { ttl: 600, id };
    leases.lease_grant(request).await.expect("a lease");
}

async fn attach(node: &TestMember, key: &'static str, lease: i64) {
    let address = format!("http://{}", node.grpc);
    let mut kv = KvClient::connect(address).await.expect("connect");
    let request = PutRequest {
        key: key.into(),
        lease,
        ..PutRequest::default()
    };
    kv.put(request).await.expect("written");
}

#[tokio::test(flavor = "multi_thread")]
async fn leases_are_listed_shown_and_revoked() {
    let node = TestMember::start().await;
    for id in [0x1f, 0x2f, 0x3f] {
        grant(&node, id).await;
    }
    attach(&node, "b", 0x2f).await;
    attach(&node, "a", 0x2f).await;
    let page = node.get("/v1/leases?limit=2").await.json();
    let first = json!({ "id": "1f", "ttl": 600, "keys": 0 });
    let second = json!({ "id": "2f", "ttl": 600, "keys": 2 });
    assert_eq!(
        page,
        json!({ "leases": [first, second], "count": 3, "next": "/v1/leases?after=2f&limit=2" })
    );
    let rest = node.get("/v1/leases?after=2f&limit=2").await.json();
    let third = json!({ "id": "3f", "ttl": 600, "keys": 0 });
    assert_eq!(rest, json!({ "leases": [third], "count": 3, "next": null }));
    let shown = node.get("/v1/leases/2f?keys").await.json();
    assert_eq!((&shown["id"], &shown["ttl"]), (&json!("2f"), &json!(600)));
    assert_eq!(
        (&shown["keys"][0]["key"], &shown["keys"][1]["key"]),
        (&json!("a"), &json!("b"))
    );
    let left = shown["remaining_ms"].as_u64().expect("a number");
    assert!((500_000..=602_000).contains(&left), "{left}");
    let revoked = node.delete("/v1/leases/2f").await;
    assert_eq!(revoked.status, 200);
    for path in ["/v1/leases/2f", "/v1/kv/a"] {
        assert_eq!(node.get(path).await.status, 404, "{path}");
    }
    let again = node.delete("/v1/leases/2f").await;
    assert_eq!(
        (again.status, again.error_code().as_str()),
        (404, "lease_not_found")
    );
    for path in [
        "/v1/leases/zz",
        "/v1/leases?limit=0",
        "/v1/leases?after=-1",
        "/v1/leases/1?x",
    ] {
        assert_eq!(node.get(path).await.status, 400, "{path}");
    }
    let metrics = node.get("/metrics").await;
    let text = String::from_utf8_lossy(&metrics.body).into_owned();
    for line in [
        "placement_leases 2",
        "etcd_debugging_lease_granted_total 3",
        "etcd_debugging_lease_revoked_total 1",
    ] {
        assert!(text.lines().any(|found| found == line), "{line}");
    }
    node.stop().await;
}

#[tokio::test]
async fn leases_are_granted_renewed_and_attached_to_keys() {
    let node = TestMember::start().await;
    let granted = ask(&node, "POST /v1/leases", &[], r#"{"ttl":600}"#).await;
    let lease = granted.json();
    assert_eq!((granted.status, &lease["ttl"]), (201, &json!(600)));
    let id = lease["id"].as_str().expect("an id");
    let renew = format!("POST /v1/leases/{id}/renew");
    assert_eq!(ask(&node, &renew, &[], "").await.json(), lease);
    let put = node.put(&format!("/v1/kv/a?lease={id}"), b"1").await;
    assert_eq!(put.json(), json!({ "revision": 2, "lease": id }));

    let put = node
        .put_if("/v1/kv/b?ttl=60", "if-none-match: *", b"1")
        .await
        .json();
    let own = format!("/v1/leases/{}?keys", put["lease"].as_str().expect("an id"));
    let own = node.get(&own).await.json();
    assert_eq!(
        (&own["ttl"], &own["keys"][0]["key"]),
        (&json!(60), &json!("b"))
    );
    let taken = node
        .put_if("/v1/kv/b?ttl=60", "if-none-match: *", b"2")
        .await;
    assert_eq!(taken.status, 412);
    assert_eq!(node.get("/v1/leases").await.json()["count"], 2);

    node.delete(&format!("/v1/leases/{id}")).await;
    assert_eq!(node.get("/v1/kv/a").await.status, 404);
    for (line, body, code) in [
        (renew.as_str(), "", "lease_not_found"),
        ("PUT /v1/kv/c?lease=1f", "", "lease_not_found"),
        ("PUT /v1/kv/c?lease=0", "", "bad_request"),
        ("PUT /v1/kv/c?lease=", "", "bad_request"),
        ("PUT /v1/kv/c?ttl=0", "", "bad_request"),
        ("PUT /v1/kv/c?ttl=5&lease=1f", "", "bad_request"),
        ("POST /v1/leases", r#"{"ttl":0}"#, "bad_request"),
        ("POST /v1/leases", r#"{"ttl":-1}"#, "bad_request"),
        (
            "POST /v1/leases",
            r#"{"ttl":18446744073709551615}"#,
            "ttl_too_large",
        ),
    ] {
        assert_eq!(
            ask(&node, line, &[], body).await.error_code(),
            code,
            "{line} {body}"
        );
    }
    node.stop().await;
}
