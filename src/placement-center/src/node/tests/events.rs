//! Tests event readers that switch members.

use super::cluster::{leader, three};
use crate::testing::http_client::send;
use crate::tests::server::console::Reader;
use std::net::SocketAddr;

const JSON: &str = "content-type: application/json";

/// Changes the cluster's move limit and returns the revision.
async fn limit(member: SocketAddr, moves: u32) -> u64 {
    let limits = format!(
        r#"{{"node_in":4,"node_out":8,"rack_in":32,"cluster":{moves},"replace_after_ms":600000,"operator_timeout_ms":3600000}}"#
    );
    let path = "/v1/clusters/main/limits";
    let response = send(member, "PUT", path, &[JSON], limits.as_bytes()).await;
    response.json()["revision"].as_u64().expect("a revision")
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn resuming_on_lagging_member_misses_no_event() {
        let members = three().await;
        let leads = leader(&members).await;
        let near = members[leads].node.addresses().http;
        let far = members[(leads + 1) % 3].node.addresses().http;
        let cluster = br#"{"kind":"log","name":"main"}"#;
        let made = send(near, "POST", "/v1/clusters", &[JSON], cluster).await;
        assert_eq!(made.status, 201, "{made:?}");
        for round in 1..=20 {
            let seen = limit(near, 2 * round).await;
            let mut reader = Reader::open(far, &format!("last-event-id: {seen}\r\n")).await;
            let next = limit(near, 2 * round + 1).await;
            let (event, _) = reader.next_of(&["missed", "limits"]).await;
            assert_eq!(event["kind"], "limits");
            assert_eq!(event["revision"], next);
        }
        for member in members {
            member.stop().await;
        }
    }
}
