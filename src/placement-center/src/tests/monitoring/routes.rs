//! Health, version, status, configuration, metrics and the log level of a real node.

use crate::testing::http_client::{TIMEOUT, send};
use crate::testing::log_level::FacadeLevel;
use crate::testing::node::TestMember;
use admin_service::monitoring::log_level::LogLevel;
use frontend::VERSION;
use frontend::audit::AuditLog;
use log::LevelFilter;
use parking_lot::Mutex;
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::time::timeout;

#[tokio::test]
async fn healthy_member_passes_all_probes() {
    let node = TestMember::start().await;
    for path in [
        "/health",
        "/health?serializable=true",
        "/health?exclude=NOSPACE&probe=x",
    ] {
        let response = node.get(path).await;
        assert_eq!(
            (response.status, response.json()),
            (200, json!({ "health": "true", "reason": "" })),
            "{path}"
        );
    }
    for path in [
        "/livez",
        "/readyz",
        "/livez/serializable_read",
        "/readyz/linearizable_read",
        "/readyz/non_learner",
        "/readyz/data_corruption",
    ] {
        let response = node.get(path).await;
        assert_eq!(
            (response.status, response.text().as_str()),
            (200, "ok\n"),
            "{path}"
        );
    }
    assert_eq!(
        node.get("/livez?verbose").await.text(),
        "[+]serializable_read ok\n[+]not_stuck ok\nlivez check passed\n"
    );
    let excluded = node
        .get("/readyz?verbose&exclude=linearizable_read")
        .await
        .text();
    let expected = "[+]data_corruption ok\n[+]serializable_read ok\n[+]linearizable_read excluded: ok\n[+]non_learner ok\n[+]progress ok\n[+]peer_links ok\n[+]formed ok\nreadyz check passed\n";
    assert_eq!(excluded, expected);
    let unknown = node.get("/readyz/nothing").await;
    assert_eq!(
        (unknown.status, unknown.error_code().as_str()),
        (404, "check_not_found")
    );
    assert_eq!(
        send(node.http, "HEAD", "/health", &[], b"").await.status,
        200
    );
    node.stop().await;
}

#[tokio::test]
async fn read_only_routes_reject_writes() {
    let node = TestMember::start().await;
    for path in [
        "/health",
        "/livez",
        "/readyz/non_learner",
        "/metrics",
        "/version",
        "/v1/status",
        "/v1/config",
    ] {
        let response = send(node.http, "POST", path, &[], b"{}").await;
        assert_eq!(
            (response.status, response.error_code().as_str()),
            (405, "method_not_allowed"),
            "{path}"
        );
    }
    node.stop().await;
}

#[tokio::test]
async fn version_status_and_configuration_describe_the_node() {
    let configure = |config: &mut config::Config| config.node_alias = "otto".to_owned();
    let node = TestMember::with(configure, Arc::new(FacadeLevel)).await;
    let version = node.get("/version").await.json();
    assert_eq!(version["placement_center"], VERSION);
    assert!(
        version["etcdserver"]
            .as_str()
            .is_some_and(|version| version.starts_with("3.")),
        "{version}"
    );
    assert_eq!(version["etcdcluster"], "3.5.0");
    node.put("/v1/kv/a", b"1").await;
    let status = node.get("/v1/status").await.json();
    assert_eq!(
        (&status["node_alias"], &status["role"], &status["leader"]),
        (&json!("otto"), &json!("leader"), &json!(1))
    );
    assert_eq!(
        (&status["voters"], &status["kv"]["keys"]),
        (&json!([1]), &json!(1))
    );
    assert_eq!(
        (
            &status["peers"],
            &status["outgoing_voters"],
            &status["links"]
        ),
        (&json!([]), &json!([]), &json!([]))
    );
    assert!(
        status["index"]["applied"].as_u64() > Some(0) && status["term"].as_u64() > Some(0),
        "{status}"
    );
    // May be null until the log is first sampled.
    assert!(
        status
            .get("oldest_entry_age_ms")
            .is_some_and(|age| age.is_null() || age.is_u64()),
        "{status}"
    );
    assert_eq!(status["cluster_id"].as_str().map(str::len), Some(16));
    assert_eq!(status["addresses"]["http"], node.http.to_string());
    assert!(
        status["disk_bytes"].is_u64() && status["uptime_seconds"].is_u64(),
        "{status}"
    );
    let config = node.get("/v1/config").await.json();
    assert_eq!(
        (&config["node_alias"], &config["nodes"]["1"]),
        (&json!("otto"), &json!("127.0.0.1:8872"))
    );
    assert_eq!(
        (
            &config["raft"]["election_ms"],
            &config["storage"]["quota_mib"]
        ),
        (&json!(1000), &json!(8192))
    );
    for path in ["/v1/status?x=1", "/v1/config?x=1"] {
        assert_eq!(node.get(path).await.error_code(), "bad_request");
    }
    node.stop().await;
}

/// Samples of a page by name and labels; every line must be one.
fn samples(page: &str) -> BTreeMap<String, f64> {
    let lines = page.lines().filter(|line| !line.starts_with('#'));
    let parsed = lines.map(|line| {
        let (name, value) = line
            .rsplit_once(' ')
            .unwrap_or_else(|| panic!("no sample: {line}"));
        (
            name.to_owned(),
            value
                .parse()
                .unwrap_or_else(|_| panic!("no number: {line}")),
        )
    });
    parsed.collect()
}

/// Metrics that must be present, whatever their values.
const PRESENT: [&str; 14] = [
    "placement_disk_bytes",
    "placement_snapshots_installed_total{direction=\"sent\"}",
    "placement_snapshots_in_progress{direction=\"received\"}",
    "placement_membership_change_pending",
    "etcd_server_leader_changes_seen_total",
    "etcd_server_slow_apply_total",
    "etcd_server_read_indexes_failed_total",
    "etcd_mvcc_db_total_size_in_use_in_bytes",
    "process_resident_memory_bytes",
    "process_cpu_seconds_total",
    "process_open_fds",
    "etcd_disk_wal_fsync_duration_seconds_bucket{le=\"8.192\"}",
    "etcd_disk_wal_fsync_duration_seconds_bucket{le=\"+Inf\"}",
    "grpc_server_handled_total{grpc_code=\"OK\",grpc_method=\"Range\",grpc_service=\"etcdserverpb.KV\",grpc_type=\"unary\"}",
];

#[tokio::test]
async fn metrics_reflect_requests() {
    let node = TestMember::start().await;
    let before = samples(&node.get("/metrics").await.text());
    for _ in 0..3 {
        assert_eq!(node.put("/v1/kv/m", b"1").await.status, 200);
    }
    assert_eq!(node.get("/v1/kv/none").await.status, 404);
    let response = node.get("/metrics").await;
    assert_eq!(
        response.header("content-type").as_deref(),
        Some("text/plain; version=0.0.4; charset=utf-8")
    );
    let after = samples(&response.text());
    let grown = |name: &str| {
        after.get(name).unwrap_or_else(|| panic!("no {name}")) - before.get(name).unwrap_or(&0.0)
    };
    assert_eq!(grown("etcd_server_proposals_applied_total"), 3.0);
    assert_eq!(grown("etcd_debugging_mvcc_current_revision"), 3.0);
    assert_eq!(grown("placement_commands_applied_total"), 3.0);
    assert_eq!(grown("etcd_disk_wal_fsync_duration_seconds_count"), 3.0);
    assert_eq!(
        grown("placement_http_requests_total{route=\"/v1/kv/{*key}\",code=\"200\"}"),
        3.0
    );
    assert_eq!(
        grown("placement_http_requests_total{route=\"/v1/kv/{*key}\",code=\"404\"}"),
        1.0
    );
    let levels = [
        ("etcd_server_has_leader", 1.0),
        ("etcd_server_is_leader", 1.0),
        ("etcd_server_is_learner", 0.0),
        ("etcd_server_proposals_failed_total", 0.0),
        ("placement_http_panics_total", 0.0),
        ("etcd_debugging_mvcc_keys_total", 1.0),
        ("placement_members{role=\"voter\"}", 1.0),
        ("etcd_server_quota_backend_bytes", 8192.0 * 1024.0 * 1024.0),
    ];
    for (name, value) in levels {
        assert_eq!(after.get(name), Some(&value), "{name}");
    }
    assert_eq!(
        after.get("etcd_mvcc_db_total_size_in_bytes"),
        after.get("etcd_mvcc_db_total_size_in_use_in_bytes"),
        "etcd's alerts compare it with the quota"
    );
    // Decremented shortly after the response.
    let settled = async {
        let pending = "etcd_server_proposals_pending";
        while samples(&node.get("/metrics").await.text()).get(pending) != Some(&0.0) {}
    };
    timeout(TIMEOUT, settled).await.expect("nothing is pending");
    for name in PRESENT {
        assert!(after.contains_key(name), "{name}");
    }
    node.stop().await;
}

/// A fake logging system that records its level, or fails.
#[derive(Default)]
struct FakeLogging {
    level: Mutex<Option<LevelFilter>>,
    refuses: bool,
}

impl AuditLog for FakeLogging {
    fn newest(&self, count: usize) -> Result<Vec<String>, String> {
        if self.refuses {
            return Err("the disk is full".to_owned());
        }
        let lines = [
            r#"2026-12-18T15:43:36.123Z "ann" at 127.0.0.1:50: drain node 3: done"#,
            "2026-12-18T15:43:37.001Z anonymous at 127.0.0.1:51: drain node 4: there is no node 4",
        ];
        let skipped = lines.len().saturating_sub(count);
        Ok(lines[skipped..]
            .iter()
            .map(|line| (*line).to_owned())
            .collect())
    }
}

impl LogLevel for FakeLogging {
    fn level(&self) -> LevelFilter {
        self.level.lock().unwrap_or(LevelFilter::Info)
    }

    fn set_level(&self, level: LevelFilter) -> Result<(), String> {
        if self.refuses {
            return Err("the disk is full".to_owned());
        }
        *self.level.lock() = Some(level);
        Ok(())
    }
}

const JSON: &str = "content-type: application/json; charset=utf-8";

#[tokio::test]
async fn the_log_level_is_read_and_changed() {
    let logging = Arc::new(FakeLogging::default());
    let node = TestMember::with(|_| (), logging.clone()).await;
    let put = |headers: Vec<&'static str>, body: &'static [u8]| {
        let address = node.http;
        async move { send(address, "PUT", "/v1/log-level", &headers, body).await }
    };
    assert_eq!(
        node.get("/v1/log-level").await.json(),
        json!({ "level": "info" })
    );
    assert_eq!(
        put(vec![JSON], br#"{"level":"debug"}"#).await.json(),
        json!({ "level": "debug" })
    );
    assert_eq!(
        node.get("/v1/log-level").await.json(),
        json!({ "level": "debug" })
    );
    let untyped = put(vec![], br#"{"level":"trace"}"#).await;
    assert_eq!(
        (untyped.status, untyped.error_code().as_str()),
        (415, "unsupported_media_type")
    );
    let form = put(
        vec!["content-type: application/x-www-form-urlencoded"],
        b"level=trace",
    )
    .await;
    assert_eq!(
        (form.status, form.error_code().as_str()),
        (415, "unsupported_media_type")
    );
    for body in [
        b"".as_slice(),
        b"{",
        b"[]",
        br#"{"level":"loud"}"#,
        br#"{"level":"info","target":"x"}"#,
    ] {
        let response = put(vec![JSON], body).await;
        assert_eq!(
            (response.status, response.error_code().as_str()),
            (400, "bad_request"),
            "{body:?}"
        );
    }
    assert_eq!(
        logging.level(),
        LevelFilter::Debug,
        "refused requests change nothing"
    );
    node.stop().await;
}

#[tokio::test]
async fn logging_system_failure_is_reported() {
    let node = TestMember::with(
        |_| (),
        Arc::new(FakeLogging {
            refuses: true,
            ..FakeLogging::default()
        }),
    )
    .await;
    let response = send(
        node.http,
        "PUT",
        "/v1/log-level",
        &[JSON],
        br#"{"level":"debug"}"#,
    )
    .await;
    assert_eq!(
        (response.status, response.error_code().as_str()),
        (500, "internal")
    );
    assert!(response.text().contains("the disk is full"));
    node.stop().await;
}

#[tokio::test]
async fn audit_log_is_returned_as_entries() {
    let node = TestMember::with(|_| (), Arc::new(FakeLogging::default())).await;
    let response = node.get("/v1/audit?limit=1").await.json();
    let entry = json!({
        "time": "2026-12-18T15:43:37.001Z",
        "who": "anonymous",
        "address": "127.0.0.1:51",
        "what": "drain node 4: there is no node 4",
        "done": false,
        "unknown": false,
        "member": 1,
    });
    assert_eq!(response, json!({ "entries": [entry], "missing": [] }));
    let all = node.get("/v1/audit").await.json();
    let who = [&all["entries"][0]["who"], &all["entries"][1]["who"]];
    assert_eq!(
        who,
        [&json!("anonymous"), &json!("ann")],
        "the newest first"
    );
    assert_eq!(node.get("/v1/audit?limit=1001").await.status, 400);
    node.stop().await;

    let refuses = FakeLogging {
        refuses: true,
        ..FakeLogging::default()
    };
    let node = TestMember::with(|_| (), Arc::new(refuses)).await;
    let response = node.get("/v1/audit").await.json();
    let missing = json!([{ "member": 1, "reason": "the disk is full" }]);
    assert_eq!(response, json!({ "entries": [], "missing": missing }));
    node.stop().await;
}
