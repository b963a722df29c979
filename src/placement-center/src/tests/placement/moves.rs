//! Tests manual replica moves, key owners and the forecast for one more lost broker.

use super::http::Center;
use serde_json::json;

#[tokio::test(flavor = "multi_thread")]
async fn manual_move_starts_an_operator() {
    let center = Center::start(4).await;
    let created = r#"{"name":"orders","shards":1}"#;
    center.done("POST", "/main/groups", created).await;
    let shard = center.get("/main/shards/orders/0").await;
    let copies = shard["replicas"].as_array().expect("three copies");
    let free = (1..=4).find(|node| !copies.contains(&json!(node)));
    let (from, to) = (&copies[0], json!(free));
    let path = "/main/shards/orders/0/move";
    let request = json!({ "from": from, "to": to });
    let old = json!({ "from": from, "to": to, "expected_shard_epoch": 0 });
    let taken = json!({ "from": from, "to": copies[1] });
    for (body, code) in [(&old, "stale_epoch"), (&taken, "refused")] {
        let refused = center.ask("POST", path, &body.to_string()).await;
        assert_eq!(refused.status, 409, "{refused:?}");
        assert_eq!(refused.error_code(), code);
    }
    let started = center.done("POST", path, &request.to_string()).await;
    let operator = format!("/main/operators/{}", started["operator"]);
    let operator = center.get(&operator).await;
    let actual = json!([operator["kind"], operator["from"], operator["to"]]);
    assert_eq!(actual, json!(["manual", from, to]));
    let again = center.ask("POST", path, &request.to_string()).await;
    assert_eq!((again.status, again.error_code()), (409, "refused".into()));
    center.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unsharded_key_has_owners() {
    let center = Center::start(3).await;
    let found = center.get("/main/owners?key=billing&count=2").await;
    let owners = found["owners"].as_array().expect("owners");
    assert_eq!((owners.len(), found["partition"].is_null()), (2, true));
    let alias = format!("broker-{}", owners[0]["node"]);
    assert_eq!(owners[0]["alias"], alias);
    let found = center.get("/main/owners?key=billing&partitions=50").await;
    assert!(found["partition"].as_u64() < Some(50), "{found}");
    assert_eq!(found["owners"].as_array().map(Vec::len), Some(1));
    for wrong in ["", "?key=a&count=17", "?key=a&count=2&partitions=5"] {
        let path = format!("/main/owners{wrong}");
        let refused = center.ask("GET", &path, "").await;
        assert_eq!(refused.status, 400, "{wrong}");
    }
    center.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn health_forecasts_one_more_loss() {
    let center = Center::start(3).await;
    let created = r#"{"name":"orders","shards":3}"#;
    center.done("POST", "/main/groups", created).await;
    let next = center.get("/main/health").await["one_more_lost"].clone();
    // Each broker leads one shard. After a loss, one would lead two, against a fair share of 1.5.
    let expected = json!({ "node": 1, "most_leaders": 2, "permille_of_fair": 1333, "leaderless": 0, "unwritable": 0 });
    assert_eq!(next, expected);
    // The others would lead, but could commit nothing.
    let created = r#"{"name":"strict","shards":3,"policy":{"replicas":3,"min_isr":3}}"#;
    center.done("POST", "/main/groups", created).await;
    let next = center.get("/main/health").await["one_more_lost"].clone();
    assert_eq!(
        (&next["leaderless"], &next["unwritable"]),
        (&json!(0), &json!(3))
    );
    center.stop().await;
}
