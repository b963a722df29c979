//! Health and the status of work, with what only the Raft leader knows about the load.

use super::http::Center;
use crate::testing::bounded;
use protocol::placement::v1::scheduling_service_client::SchedulingServiceClient;
use protocol::placement::v1::{GroupLoad, ReportLoadRequest, Resources, Session};
use serde_json::Value;
use std::time::Duration;

/// Brokers 1 to `count`, of which the first two have the same address if they `clash`.
async fn center(count: u32, clash: bool) -> (Center, Vec<Session>) {
    let (center, mut sessions) = (Center::start(0).await, Vec::new());
    for node in 1..=count {
        let host = if clash { node.max(2) } else { node };
        let addresses = vec![format!("host-{host}:9092")];
        sessions.push(center.broker_at("log", node, addresses).await);
    }
    (center, sessions)
}

/// A broker with a disk of 1,000 bytes, 700 of them used, and a capacity of 100 requests. Shard 0 has 200 bytes.
fn report(session: &Session, requests: u64) -> ReportLoadRequest {
    ReportLoadRequest {
        session: Some(session.clone()),
        capacity: Some(Resources {
            disk_bytes: 1_000,
            requests_per_second: 100,
            ..Resources::default()
        }),
        disk_used_bytes: 700,
        groups: vec![GroupLoad {
            group: 1,
            numbers: vec![0],
            disk_bytes: vec![200],
            requests_per_second: vec![requests],
            ..GroupLoad::default()
        }],
        ..ReportLoadRequest::default()
    }
}

/// Sends the reports until the cluster's health contains all of `texts`.
async fn report_until(center: &Center, reports: &[ReportLoadRequest], texts: &[&str]) -> Value {
    let client = SchedulingServiceClient::connect(format!("http://{}", center.0.grpc));
    let mut client = client.await.expect("connect");
    let mut interval = tokio::time::interval(Duration::from_millis(50));
    bounded(async {
        loop {
            interval.tick().await;
            for report in reports {
                client.report_load(report.clone()).await.expect("accepted");
            }
            let health = center.get("/main/health").await;
            if texts.iter().all(|text| health.to_string().contains(text)) {
                return health;
            }
        }
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn no_shard_is_placed_on_two_brokers_with_one_address() {
    let (center, _) = center(4, true).await;
    let health = center.get("/main/health").await;
    let message = "brokers 1 and 2 have the same address, host-2:9092";
    assert_eq!(health["problems"][0]["message"], message, "{health}");
    center
        .done("POST", "/main/groups", r#"{"name":"g","shards":8}"#)
        .await;
    assert_eq!(center.get("/main/nodes/2").await["replicas"], 0);
    for (method, path, body) in [
        (
            "POST",
            "/main/groups",
            r#"{"name":"h","shards":1,"policy":{"replicas":4}}"#,
        ),
        (
            "POST",
            "/main/groups",
            r#"{"name":"h","shards":1,"assignment":[[1,2,3]]}"#,
        ),
        ("PATCH", "/main/groups/g", r#"{"shards":9}"#),
        ("POST", "/main/shards/g/0/move", r#"{"from":3,"to":2}"#),
    ] {
        let response = center.ask(method, path, body).await;
        let is_named = response.json().to_string().contains("the same address");
        assert!(
            response.status >= 400 && is_named,
            "{body}: {}",
            response.json()
        );
    }
    center.stop().await;
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn health_names_overload_missing_figures_and_lack_of_room() {
        let (center, sessions) = center(4, false).await;
        let group = r#"{"name":"g","shards":1,"assignment":[[1,2,3]]}"#;
        center.done("POST", "/main/groups", group).await;
        let settings = r#"{"report_interval_ms":200}"#;
        center.done("PATCH", "/main/load/settings", settings).await;
        let mut reports: Vec<_> = sessions.iter().map(|it| report(it, 0)).collect();
        reports[0] = report(&sessions[0], 119);
        let texts = [
            "broker 1 is at 119 % of its capacity for requests",
            "shards that exceed the capacity of every broker: 1, such as g/0",
        ];
        assert_eq!(
            report_until(&center, &reports, &texts).await["healthy"],
            false
        );

        center.done("POST", "/main/nodes/3/drain", "").await;
        let texts =
            ["is blocked: no broker can take a replica of shard g/0: broker 4: has no room"];
        report_until(&center, &reports, &texts).await;

        reports[1]
            .capacity
            .as_mut()
            .expect("set")
            .requests_per_second = 0;
        let texts = [
            "broker 2 reports no capacity for requests",
            "broker 4 has stopped sending plausible load reports",
        ];
        report_until(&center, &reports[..3], &texts).await;
        assert_eq!(center.get("/main/load").await["left_out"][0], texts[0]);
        center.stop().await;
    }
}
