//! The audit log describes changes in plain words, not as Rust debug output.

use crate::testing::audit::{is_recorded, record};
use crate::testing::http_client::send;
use crate::testing::node::TestMember;

#[tokio::test]
async fn changes_are_audited_as_plain_text() {
    record();
    let node = TestMember::start().await;
    let limits = r#"{"node_in":1,"node_out":2,"rack_in":3,"cluster":4,"replace_after_ms":600000,
        "operator_timeout_ms":3600000}"#;
    // The new member never answers; its port belongs to this test.
    let peer = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = peer.local_addr().expect("bound");
    let member = format!(r#"{{"id":77,"peer_address":"{address}"}}"#);
    // Refused changes are logged too.
    let cases = [
        (
            "POST /v1/clusters",
            r#"{"kind":"a","name":"plain"}"#,
            "create cluster \"a:plain\"",
        ),
        (
            "PUT /v1/clusters/plain/limits",
            limits,
            "node_in 1, node_out 2",
        ),
        (
            "PUT /v1/clusters/plain/balance",
            r#"{"balance":"manual"}"#,
            r#""plain" "manual""#,
        ),
        (
            "PATCH /v1/clusters/plain/nodes/1",
            r#"{"labels":{"rack":"r"}}"#,
            r#"set labels (rack "r") for node 1"#,
        ),
        (
            "PATCH /v1/clusters/plain/groups/g",
            r#"{"policy":{"replicas":2}}"#,
            r#""plain": policy (replicas 2):"#,
        ),
        (
            "PATCH /v1/clusters/plain/config",
            r#"{"values":{"x":"1","y":null}}"#,
            r#"change settings "x", "y" for"#,
        ),
        (
            "POST /v1/clusters/plain/restarts",
            "{}",
            r#"restart all nodes of cluster "plain""#,
        ),
        (
            "PUT /v1/roles/plain/permissions?prefix=p/&access=write",
            "",
            r#"grant write on prefix "p/" to role "plain""#,
        ),
        (
            "DELETE /v1/roles/plain/permissions?key=k",
            "",
            r#"on key "k" from role "plain""#,
        ),
        (
            "POST /v1/members",
            &member,
            r#"id 77, role "learner": done"#,
        ),
        ("DELETE /v1/members/77", "", "remove member 77: done"),
    ];
    for (line, body, expected) in cases {
        let (method, path) = line.split_once(' ').expect("method and path");
        let headers = ["content-type: application/json"];
        let response = send(node.http, method, path, &headers, body.as_bytes()).await;
        assert!(is_recorded(expected), "{expected}: {response:?}");
    }
    node.stop().await;
}
