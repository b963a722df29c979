//! Tests `/v1/clusters` against a real server, with brokers that register and send heartbeats only until they serve.

use crate::testing::http_client::{TIMEOUT, TestResponse, send};
use crate::testing::log_level::FacadeLevel;
use crate::testing::node::TestMember;
use config::Config;
use protocol::placement::v1::placement_service_client::PlacementServiceClient;
use protocol::placement::v1::{
    ClusterName, HeartbeatRequest, Labels, NodeState, RegisterNodeRequest, Session,
};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

const JSON: &str = "content-type: application/json";

pub(crate) struct Center(pub(crate) TestMember);

impl Center {
    /// Starts a server with brokers 1 to `count`, each in its own rack.
    pub(crate) async fn start(count: u32) -> Center {
        Center::with(count, |_| ()).await
    }

    /// Like `start`, with a custom configuration.
    pub(crate) async fn with(count: u32, configure: impl FnOnce(&mut Config)) -> Center {
        let long_lease = |config: &mut Config| {
            // The brokers stop sending heartbeats and must not be fenced for it.
            config.placement.lease = Duration::from_secs(3600);
            configure(config);
        };
        let center = Center(TestMember::with(long_lease, Arc::new(FacadeLevel)).await);
        for node in 1..=count {
            center.broker("log", node).await;
        }
        center
    }

    /// Starts a broker; it serves when this returns.
    async fn broker(&self, kind: &str, node: u32) {
        self.broker_at(kind, node, Vec::new()).await;
    }

    pub(super) async fn broker_at(&self, kind: &str, node: u32, addresses: Vec<String>) -> Session {
        let address = format!("http://{}", self.0.grpc);
        let client = PlacementServiceClient::connect(address).await;
        let mut client = client.expect("connect");
        let cluster = Some(ClusterName {
            kind: kind.to_owned(),
            name: "main".to_owned(),
        });
        let request = RegisterNodeRequest {
            cluster: cluster.clone(),
            node,
            incarnation: vec![1; 16].into(),
            alias: format!("broker-{node}"),
            addresses,
            labels: Some(Labels {
                rack: format!("rack-{node}"),
                ..Labels::default()
            }),
            ..RegisterNodeRequest::default()
        };
        let registered = client.register_node(request).await.expect("registered");
        let epoch = registered.into_inner().epoch;
        let (beats_tx, beats_rx) = mpsc::channel(1);
        let responses = client.heartbeat(ReceiverStream::new(beats_rx)).await;
        let mut responses = responses.expect("a stream").into_inner();
        let session = Session {
            cluster,
            node,
            epoch,
        };
        let serving = async {
            loop {
                let beat = HeartbeatRequest {
                    session: Some(session.clone()),
                    // Claims to have applied everything.
                    applied_revision: u64::MAX,
                    ..HeartbeatRequest::default()
                };
                beats_tx.send(beat).await.expect("the stream goes on");
                let response = responses.message().await.expect("an answer");
                if response.expect("an answer").state() == NodeState::Serving {
                    return;
                }
            }
        };
        let served = tokio::time::timeout(TIMEOUT, serving).await;
        served.expect("the broker serves");
        session
    }

    pub(crate) async fn stop(self) {
        self.0.stop().await;
    }

    pub(crate) async fn ask(&self, method: &str, path: &str, body: &str) -> TestResponse {
        let headers: &[&str] = if body.is_empty() { &[] } else { &[JSON] };
        let path = format!("/v1/clusters{path}");
        send(self.0.http, method, &path, headers, body.as_bytes()).await
    }

    /// Sends a request that must succeed.
    pub(crate) async fn done(&self, method: &str, path: &str, body: &str) -> Value {
        let response = self.ask(method, path, body).await;
        assert!(response.status < 300, "{method} {path}: {response:?}");
        response.json()
    }

    pub(crate) async fn get(&self, path: &str) -> Value {
        self.done("GET", path, "").await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn groups_and_shards_are_created_listed_and_deleted() {
    let center = Center::start(3).await;
    let created = r#"{"name":"a/b","shards":5,"policy":{"strictness":"strict"}}"#;
    assert_eq!(center.done("POST", "/main/groups", created).await["id"], 1);
    center
        .done("POST", "/log:main/groups", r#"{"name":"c","shards":1}"#)
        .await;
    let clusters = center.get("").await;
    let cluster = &clusters["clusters"][0];
    assert_eq!(cluster["cluster"], "log:main");
    assert_eq!(
        (&cluster["nodes"], &cluster["groups"], &cluster["shards"]),
        (&json!(3), &json!(2), &json!(6))
    );
    let group = center.get("/main/groups/a%2Fb").await;
    let policy = json!({ "replicas": 3, "min_isr": 2, "spread": "rack", "strictness": "strict", "unclean": "ask", "priority": 0 });
    assert_eq!((&group["shards"], &group["policy"]), (&json!(5), &policy));
    let page = center.get("/main/groups?limit=1").await;
    assert_eq!(
        (&page["groups"][0]["name"], &page["next"]),
        (
            &json!("a/b"),
            &json!("/v1/clusters/main/groups?limit=1&after=a%2Fb")
        )
    );
    let changed = r#"{"shards":7,"policy":{"priority":9}}"#;
    center.done("PATCH", "/main/groups/a%2Fb", changed).await;
    let group = center.get("/main/groups/a%2Fb").await;
    assert_eq!(
        (
            &group["shards"],
            &group["policy"]["priority"],
            &group["policy"]["strictness"]
        ),
        (&json!(7), &json!(9), &json!("strict"))
    );
    let mut seen = Vec::new();
    let mut path = "/main/shards?limit=3&node=2".to_owned();
    loop {
        let page = center.get(&path).await;
        seen.extend(page["shards"].as_array().expect("a list").clone());
        let Some(next) = page["next"].as_str() else {
            break;
        };
        path = next.trim_start_matches("/v1/clusters").to_owned();
    }
    let names: Vec<&str> = seen
        .iter()
        .filter_map(|shard| shard["shard"].as_str())
        .collect();
    assert_eq!(
        names,
        [
            "a/b/0", "a/b/1", "a/b/2", "a/b/3", "a/b/4", "a/b/5", "a/b/6", "c/0"
        ]
    );
    let only = center.get("/main/shards?group=c").await;
    assert_eq!(only["shards"].as_array().map(Vec::len), Some(1));
    center.done("DELETE", "/main/groups/c", "").await;
    assert_eq!(center.ask("GET", "/main/shards/c/0", "").await.status, 404);
    let shard = center.get("/main/shards/a%2Fb/6").await;
    assert_eq!(shard["isr"].as_array().map(Vec::len), Some(3));
    center.0.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn broker_marks_apply_and_explain_reports_them() {
    let center = Center::start(3).await;
    center
        .done("POST", "/main/groups", r#"{"name":"orders","shards":1}"#)
        .await;
    let shard = center.get("/main/shards/orders/0").await;
    let leader = shard["leader"].as_u64().expect("a leader");
    let (other, third) = match leader {
        1 => (2, 3),
        2 => (1, 3),
        _ => (1, 2),
    };
    let moved = format!(
        r#"{{"to":{other},"expected_shard_epoch":{}}}"#,
        shard["shard_epoch"]
    );
    center
        .done("POST", "/main/shards/orders/0/leader", &moved)
        .await;
    assert_eq!(center.get("/main/shards/orders/0").await["leader"], other);
    let again = center
        .ask("POST", "/main/shards/orders/0/leader", &moved)
        .await;
    assert_eq!(
        (again.status, again.error_code().as_str()),
        (409, "stale_epoch")
    );
    let third_node = format!("/main/nodes/{third}");
    center
        .done(
            "POST",
            &format!("{third_node}/maintenance"),
            r#"{"minutes":5}"#,
        )
        .await;
    let response = center.get("/main/shards/orders/0/explain").await;
    let reasons = response["nodes"].as_array().expect("a list").iter();
    let reasons: Vec<_> = reasons
        .map(|node| {
            (
                node["node"].as_u64().unwrap(),
                node["reason"].as_str().unwrap(),
            )
        })
        .collect();
    let expected = [
        (other, "leads "),
        (leader, "could take over the lead;"),
        (third, "cannot take over the lead: is under maintenance;"),
    ];
    for (node, prefix) in expected {
        let mut reasons = reasons.iter();
        let found = reasons.any(|(at, reason)| *at == node && reason.starts_with(prefix));
        assert!(found, "{node} {prefix}: {response}");
    }
    let taken = center
        .ask(
            "POST",
            &format!("/main/nodes/{other}/maintenance"),
            r#"{"minutes":5}"#,
        )
        .await;
    assert_eq!(
        (taken.status, taken.error_code().as_str()),
        (409, "refused")
    );
    center
        .done("DELETE", &format!("{third_node}/maintenance"), "")
        .await;
    center
        .done("POST", &format!("{third_node}/cordon"), "")
        .await;
    center
        .done("POST", &format!("{third_node}/drain"), "")
        .await;
    center
        .done(
            "PATCH",
            &third_node,
            r#"{"weight":300,"labels":{"rack":"x"}}"#,
        )
        .await;
    let node = center.get(&third_node).await;
    let found = json!([
        node["state"],
        node["cordoned"],
        node["weight"],
        node["labels"]["rack"],
        node["maintenance_until_ms"],
        node["alias"]
    ]);
    assert_eq!(
        found,
        json!(["draining", true, 300, "x", null, format!("broker-{third}")])
    );
    assert!(node["last_contact_ms"].is_u64(), "{node}");
    center
        .done("POST", &format!("{third_node}/undrain"), "")
        .await;
    center
        .done("POST", &format!("{third_node}/uncordon"), "")
        .await;
    assert_eq!(center.get(&third_node).await["state"], "serving");
    let full = center.ask("DELETE", &third_node, "").await;
    assert_eq!((full.status, full.error_code().as_str()), (409, "refused"));
    center
        .done("DELETE", &format!("{third_node}?force"), "")
        .await;
    let health = center.get("/main/health").await;
    assert_eq!(
        (&health["nodes_not_serving"], &health["unavailable"]),
        (&json!([third]), &json!(0))
    );
    center.0.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn approved_plan_moves_replicas_to_new_broker() {
    let center = Center::start(3).await;
    let created = r#"{"name":"orders","shards":8,"policy":{"replicas":1}}"#;
    center.done("POST", "/main/groups", created).await;
    let manual = r#"{"balance":"manual"}"#;
    center.done("PUT", "/main/balance", manual).await;
    assert_eq!(center.get("/main").await["balance"], "manual");
    let idle = center.ask("POST", "/main/plans", "").await;
    assert_eq!(
        (idle.status, &idle.json()["id"]),
        (200, &Value::Null),
        "all is well"
    );
    center.broker("log", 4).await;
    let created = center.ask("POST", "/main/plans", "").await;
    assert_eq!(created.status, 201, "{created:?}");
    assert_eq!(
        (
            &created.json()["id"],
            &created.json()["copies"],
            &created.json()["lower_bound"]
        ),
        (&json!(1), &json!(2), &json!(2))
    );
    let plan = center.get("/main/plans/1").await;
    assert_eq!(
        (&plan["state"], &plan["moves"][0]["to"]),
        (&json!("proposed"), &json!(4))
    );
    center.done("POST", "/main/plans/1/approve", "").await;
    // The moves start automatically, and keep running because these brokers replicate nothing.
    let started = async {
        loop {
            let operators = center.get("/main/operators?running").await["operators"].clone();
            if let Some(operator) = operators.as_array().and_then(|all| all.first().cloned()) {
                return operator;
            }
        }
    };
    let operator = tokio::time::timeout(TIMEOUT, started)
        .await
        .expect("a move begins");
    assert_eq!(
        (&operator["plan"], &operator["to"], &operator["steps"][0]),
        (&json!(1), &json!(4), &json!("catch_up"))
    );
    let path = format!("/main/operators/{}", operator["id"]);
    center.done("POST", "/main/plans/1/cancel", "").await;
    center
        .done("POST", &format!("{path}/cancel"), r#"{"reason":"a test"}"#)
        .await;
    let ended = center.get(&path).await;
    assert_eq!(
        (&ended["state"], &ended["reason"]),
        (&json!("cancelled"), &json!("a test"))
    );
    let listed = center.get("/main/plans").await;
    assert_eq!(listed["plans"][0]["state"], "cancelled");
    let back = center.ask("POST", "/main/plans/1/revert", "").await;
    assert_eq!(
        (back.status, back.error_code().as_str()),
        (400, "invalid_argument"),
        "nothing was moved: {back:?}"
    );
    center.0.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn simulation_changes_nothing() {
    let center = Center::start(4).await;
    let created = r#"{"name":"orders","shards":8}"#;
    center.done("POST", "/main/groups", created).await;
    let before = center.get("/main/shards").await;
    let lost = r#"{"events":[{"lose_domain":"rack-2"}]}"#;
    let response = center.done("POST", "/main/simulate", lost).await;
    assert_eq!(
        (&response["copies"], &response["nodes"][1]["replicas"]),
        (&json!(6), &json!(0)),
        "{response}"
    );
    let added = r#"{"events":[{"add_node":{"label":"rack-5"}}]}"#;
    let response = center.done("POST", "/main/simulate", added).await;
    assert!(response["nodes"][4]["node"].is_null(), "{response}");
    assert!(
        response["nodes"][4]["replicas"].as_u64() >= Some(4),
        "{response}"
    );
    assert_eq!(center.get("/main/shards").await, before);
    center.0.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_policy_changes_all_apply() {
    let center = Center::start(3).await;
    let created = r#"{"name":"orders","shards":1}"#;
    center.done("POST", "/main/groups", created).await;
    let changes = [
        r#"{"policy":{"priority":7}}"#,
        r#"{"policy":{"unclean":"never"}}"#,
        r#"{"policy":{"min_isr":1}}"#,
        r#"{"policy":{"strictness":"strict"}}"#,
    ];
    let changing = changes.map(|change| center.done("PATCH", "/main/groups/orders", change));
    futures::future::join_all(changing).await;
    let policy = center.get("/main/groups/orders").await["policy"].clone();
    let all = json!({ "replicas": 3, "min_isr": 1, "spread": "rack", "strictness": "strict", "unclean": "never", "priority": 7 });
    assert_eq!(policy, all);
    let guarded = r#"{"policy":{"priority":8},"expected":{"priority":6}}"#;
    let refused = center.ask("PATCH", "/main/groups/orders", guarded).await;
    assert_eq!(
        (refused.status, refused.error_code().as_str()),
        (409, "stale_epoch")
    );
    let guarded = r#"{"policy":{"priority":8},"expected":{"priority":7}}"#;
    center.done("PATCH", "/main/groups/orders", guarded).await;
    center.0.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_one_change_per_group_etag_succeeds() {
    let center = Center::start(3).await;
    let created = r#"{"name":"orders","shards":1}"#;
    center.done("POST", "/main/groups", created).await;
    let shown = center.ask("GET", "/main/groups/orders", "").await;
    let condition = format!("if-match: {}", shown.header("etag").expect("a tag"));
    let (http, headers) = (center.0.http, &[JSON, &condition]);
    let path = "/v1/clusters/main/groups/orders";
    let changing = (2..18).map(|shards| async move {
        let change = format!(r#"{{"shards":{shards}}}"#);
        let changed = send(http, "PATCH", path, headers, change.as_bytes()).await;
        changed.status
    });
    let mut response = futures::future::join_all(changing).await;
    response.sort_unstable();
    assert_eq!(response, [&[200][..], &[412; 15]].concat());
    center.0.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn settings_change_returns_its_own_version() {
    let center = Center::start(1).await;
    let shared = &center;
    let changing = (0..32).map(|value| async move {
        let change = format!(r#"{{"values":{{"a":"{value}"}}}}"#);
        shared.done("PATCH", "/main/config", &change).await
    });
    for set in futures::future::join_all(changing).await {
        assert_eq!(set["version"], set["revision"], "not that of a later one");
    }
    center.0.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_limits_and_settings_are_changed() {
    let center = Center::start(1).await;
    let created = center
        .ask("POST", "", r#"{"kind":"mqtt","name":"main"}"#)
        .await;
    assert_eq!(
        (created.status, &created.json()["cluster"]),
        (201, &json!("mqtt:main"))
    );
    let several = center.ask("GET", "/main", "").await;
    assert_eq!(several.status, 400);
    assert!(several.text().contains("mqtt:main"), "{several:?}");
    let mut limits = center.get("/mqtt:main").await["limits"].clone();
    limits["node_in"] = json!(9);
    center
        .done("PUT", "/mqtt:main/limits", &limits.to_string())
        .await;
    assert_eq!(center.get("/mqtt:main").await["limits"], limits);
    assert_eq!(center.get("/log:main").await["limits"]["node_in"], 4);
    let set = center
        .done(
            "PATCH",
            "/log:main/config",
            r#"{"values":{"a":"1","b":"2"}}"#,
        )
        .await;
    let change = format!(
        r#"{{"values":{{"a":null}},"expected_version":{}}}"#,
        set["version"]
    );
    center.done("PATCH", "/log:main/config", &change).await;
    let config = center.get("/log:main/config").await;
    assert_eq!(
        (&config["values"], &config["pending"]),
        (&json!({ "b": "2" }), &json!([1]))
    );
    let stale = center.ask("PATCH", "/log:main/config", &change).await;
    assert_eq!(
        (stale.status, stale.error_code().as_str()),
        (409, "stale_epoch")
    );
    assert_eq!(
        center.get("/log:main/config?node=1").await["values"],
        json!({})
    );
    center.0.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_requests_fail_and_change_nothing() {
    let center = Center::start(1).await;
    let before = center.get("").await;
    #[rustfmt::skip]
    let table = [
        ("POST", "", "{}", 400, "bad_request"),
        ("POST", "", r#"{"kind":"A b","name":"x"}"#, 400, "invalid_argument"),
        ("POST", "", r#"{"kind":"log","name":"main"}"#, 409, "already_exists"),
        ("GET", "/nobody", "", 404, "not_found"),
        ("GET", "/main?x", "", 400, "bad_request"),
        ("PUT", "/main/limits", r#"{"node_in":1}"#, 400, "bad_request"),
        ("GET", "/main/nodes/9", "", 404, "not_found"),
        ("GET", "/main/nodes/-1", "", 400, "bad_request"),
        ("POST", "/main/nodes/9/cordon", "", 404, "not_found"),
        ("POST", "/main/nodes/1/reboot", "", 404, "route_not_found"),
        ("PATCH", "/main/nodes/1", "{}", 400, "bad_request"),
        ("PATCH", "/main/nodes/1", r#"{"weight":0}"#, 400, "invalid_argument"),
        ("POST", "/main/nodes/1/maintenance", r#"{"minutes":0}"#, 400, "bad_request"),
        ("POST", "/main/nodes/1/maintenance", r#"{"minutes":99999999999}"#, 400, "bad_request"),
        ("POST", "/main/groups", r#"{"name":"g","shards":0}"#, 400, "invalid_argument"),
        ("POST", "/main/groups", r#"{"name":"","shards":1}"#, 400, "invalid_argument"),
        ("POST", "/main/groups", r#"{"name":"g","shards":1}"#, 409, "refused"),
        ("PATCH", "/main/groups/g", r#"{"shards":2}"#, 404, "not_found"),
        ("PATCH", "/main/groups/g", "{}", 400, "bad_request"),
        ("GET", "/main/groups?limit=0", "", 400, "bad_request"),
        ("GET", "/main/shards?limit=10001", "", 400, "bad_request"),
        ("GET", "/main/shards?only=ill", "", 400, "bad_request"),
        ("GET", "/main/shards?after=x", "", 400, "bad_request"),
        ("GET", "/main/shards?after=x/1", "", 404, "not_found"),
        ("GET", "/main/shards/g/x", "", 400, "bad_request"),
        ("POST", "/main/operators/1/cancel", "", 404, "not_found"),
        ("POST", "/main/plans/1/approve", "", 404, "not_found"),
        ("POST", "/main/plans", r#"{"spread":"x"}"#, 400, "bad_request"),
        ("POST", "/main/plans/1/revert", "", 404, "not_found"),
        ("PUT", "/main/balance", r#"{"balance":"never"}"#, 400, "bad_request"),
        ("POST", "/main/simulate", r#"{"events":[{"lose_node":9}]}"#, 404, "not_found"),
        ("POST", "/main/simulate", r#"{"events":[{"lose_domain":"x"}]}"#, 400, "invalid_argument"),
        ("POST", "/main/simulate", r#"{"events":[{"add_node":{"weight":0}}]}"#, 400, "invalid_argument"),
        ("POST", "/main/simulate", r#"{"events":[{"explode":1}]}"#, 400, "bad_request"),
        ("PATCH", "/main/config", r#"{"values":{}}"#, 400, "bad_request"),
        ("PATCH", "/main/config?node=9", r#"{"values":{"a":"b"}}"#, 404, "not_found"),
    ];
    for (method, path, body, status, code) in table {
        let answer = center.ask(method, path, body).await;
        let response = (answer.status, answer.error_code());
        assert_eq!(
            response,
            (status, code.to_owned()),
            "{method} {path} {body}: {}",
            answer.text()
        );
    }
    assert_eq!(center.get("").await, before);
    center.0.stop().await;
}
