//! Tests the REST API of the coordination registry.

use crate::testing::http_client::send;
use crate::tests::placement::http::Center;
use config::Config;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::Instant;

#[tokio::test(flavor = "multi_thread")]
async fn lock_is_acquired_shown_and_released() {
    let center = Center::start(2).await;
    let epoch = |node: &Value| node["epoch"].as_u64().expect("a number");
    let owners = [
        epoch(&center.get("/main/nodes/1").await),
        epoch(&center.get("/main/nodes/2").await),
    ];
    let bid = |node: usize| {
        let owner = json!({ "node": node, "epoch": owners[node - 1] });
        json!({ "owner": owner, "value": "here" }).to_string()
    };
    let path = "/main/locks/jobs%2Fnightly";
    let first = center.done("PUT", path, &bid(1)).await;
    assert_eq!(
        (&first["acquired"], &first["claim"]["holder"]["value"]),
        (&json!(true), &json!("here"))
    );
    let second = center.done("PUT", path, &bid(2)).await;
    assert_eq!(second["acquired"], false);
    assert_eq!(center.get(path).await, first["claim"]);
    let listed = center.get("/main/locks?prefix=jobs/&limit=1").await;
    assert_eq!(listed["locks"], json!([first["claim"]]));
    assert_eq!(center.get("/main/names").await["names"], json!([]));
    assert_eq!(center.done("DELETE", path, "").await["released"], true);
    let gone = center.ask("GET", path, "").await;
    assert_eq!(
        (gone.status, gone.error_code().as_str()),
        (404, "not_found")
    );
    let lease = r#"{"owner":{"lease":"7587"}}"#;
    let unknown = center.ask("PUT", path, lease).await;
    assert_eq!(
        (unknown.status, unknown.error_code().as_str()),
        (404, "not_found")
    );
    for wrong in [
        "{}",
        r#"{"owner":{"lease":"x"}}"#,
        r#"{"owner":{"lease":"1"},"ttl":3}"#,
    ] {
        assert_eq!(center.ask("PUT", path, wrong).await.status, 400, "{wrong}");
    }
    center.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn conditional_release_affects_only_seen_holder() {
    let center = Center::start(2).await;
    let path = "/main/locks/jobs";
    let take = async |node: u64| {
        let epoch = center.get(&format!("/main/nodes/{node}")).await["epoch"].clone();
        let request = json!({ "owner": { "node": node, "epoch": epoch } });
        center.done("PUT", path, &request.to_string()).await;
    };
    take(1).await;
    let shown = center.ask("GET", path, "").await;
    let condition = format!("if-match: {}", shown.header("etag").expect("a tag"));
    let take_away = async || {
        let path = format!("/v1/clusters{path}");
        let response = send(center.0.http, "DELETE", &path, &[&condition], b"").await;
        response.status
    };
    assert_eq!(take_away().await, 200);
    assert_eq!(take_away().await, 404, "it is not held");
    take(2).await;
    assert_eq!(take_away().await, 412, "it has another holder");
    assert_eq!(center.get(path).await["holder"]["owner"]["node"], 2);
    center.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn services_counters_broadcasts_and_restarts_are_created_and_shown() {
    let center = Center::start(2).await;
    let web = "/main/services/web";
    let check = r#"{"check":{"http":"/health","interval_ms":60000},"protect_percent":30}"#;
    center.done("PUT", web, check).await;
    let instance = r#"{"address":"127.0.0.1:1","metadata":{"zone":"a"}}"#;
    center
        .done("PUT", &format!("{web}/instances/i"), instance)
        .await;
    let service = center.get(web).await;
    assert_eq!(
        (&service["check"]["probe"]["http"], &service["instances"]),
        (&json!("/health"), &json!(1))
    );
    let instances = center.get(&format!("{web}/instances")).await;
    assert_eq!(instances["instances"][0]["health"], "initial");
    assert_eq!(instances["instances"][0]["metadata"]["zone"], "a");
    let usable = center.get(&format!("{web}/instances?usable")).await;
    assert_eq!(
        usable["instances"],
        json!([]),
        "it has not passed a check yet"
    );
    center
        .done("DELETE", &format!("{web}/instances/i"), "")
        .await;
    let two = r#"{"check":{"http":"/","tcp":{}}}"#;
    assert_eq!(center.ask("PUT", web, two).await.status, 400);

    let counted = center
        .done("POST", "/main/counters/n", r#"{"add":3}"#)
        .await;
    assert_eq!(counted["value"], 3);
    let stale = center
        .ask("POST", "/main/counters/n", r#"{"add":1,"expected":2}"#)
        .await;
    assert_eq!(
        (stale.status, stale.error_code().as_str()),
        (409, "stale_epoch")
    );

    let sent = center
        .done("POST", "/main/broadcasts", r#"{"subject":"reload"}"#)
        .await;
    let broadcast = center
        .get(&format!("/main/broadcasts/{}", sent["id"]))
        .await;
    assert_eq!(broadcast["pending"], json!([1, 2]));

    let started = center.done("POST", "/main/restarts", "").await;
    let restart = format!("/main/restarts/{}", started["id"]);
    assert_eq!(center.get(&restart).await["node"], 1);
    let again = center.ask("POST", "/main/restarts", "").await;
    assert_eq!(
        (again.status, again.error_code().as_str()),
        (409, "refused")
    );
    center
        .done("POST", &format!("{restart}/stop"), r#"{"reason":"later"}"#)
        .await;
    let stopped = center.get(&restart).await;
    assert_eq!(
        (&stopped["state"], &stopped["reason"]),
        (&json!("stopped"), &json!("later"))
    );
    center.stop().await;
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn lock_wait_may_exceed_request_timeout() {
        let short_timeout =
            |config: &mut Config| config.limits.request_timeout = Duration::from_secs(1);
        let center = Center::with(2, short_timeout).await;
        let path = "/main/locks/jobs";
        let mut bids = Vec::new();
        for node in 1..=2 {
            let epoch = center.get(&format!("/main/nodes/{node}")).await["epoch"].clone();
            let owner = json!({ "node": node, "epoch": epoch });
            bids.push(json!({ "owner": owner, "wait_ms": 4_000 }).to_string());
        }
        assert_eq!(center.done("PUT", path, &bids[0]).await["acquired"], true);
        let started = Instant::now();
        assert_eq!(center.done("PUT", path, &bids[1]).await["acquired"], false);
        assert!(started.elapsed() >= Duration::from_secs(4), "{started:?}");
        center.stop().await;
    }
}
