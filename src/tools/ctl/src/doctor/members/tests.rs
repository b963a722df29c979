//! The findings about members, from statuses that differ in one field.

use serde_json::{Value, json};

use super::*;

fn cluster(change: impl Fn(usize, &mut Value)) -> Cluster {
    let members = (1..=3).map(|id| {
        let mut entry = json!({
            "member": {
                "id": id, "alias": format!("node-{id}"),
                "role": if id == 1 { "leader" } else { "voter" },
                "peer_address": "h:1", "client_urls": [], "http_url": "", "instance": "",
                "progress": null, "unreachable": null
            },
            "status": {
                "node_id": id, "alias": format!("node-{id}"), "version": "1",
                "role": "follower", "leader": 1, "term": 2,
                "first_index": 5, "last_index": 9, "committed_index": 9, "applied_index": 9,
                "oldest_entry_age_ms": 3_600_000, "chain_hash": "aa", "revision": 4
            },
            "error": null
        });
        change(id, &mut entry);
        entry
    });
    let members: Vec<Value> = members.collect();
    serde_json::from_value(json!({ "members": members })).expect("it has the right form")
}

fn all(cluster: &Cluster) -> Vec<Finding> {
    let checks: [fn(&Cluster) -> Finding; 7] = [
        |cluster| reachability(cluster, None),
        leader,
        voters,
        progress,
        digests,
        log_age,
        versions,
    ];
    checks.map(|check| check(cluster)).into()
}

#[test]
fn healthy_cluster_passes_all_checks() {
    for finding in all(&cluster(|_, _| {})) {
        assert_eq!(finding.outcome, CheckResult::Good, "{finding:?}");
        assert!(finding.todo.is_empty());
    }
}

#[test]
fn each_defect_fails_exactly_one_check() {
    type Change = fn(&mut Value);
    let defects: [(&str, CheckResult, Change); 6] = [
        ("replica digests", CheckResult::Bad, |member| {
            member["status"]["chain_hash"] = json!("bb");
        }),
        ("replica digests", CheckResult::Unknown, |member| {
            member["status"]["applied_index"] = json!(8);
        }),
        ("log age", CheckResult::Warning, |member| {
            member["status"]["oldest_entry_age_ms"] = json!(1000);
        }),
        ("versions", CheckResult::Warning, |member| {
            member["status"]["version"] = json!("2")
        }),
        ("members", CheckResult::Bad, |member| {
            member["error"] = json!("connection refused");
        }),
        ("voters", CheckResult::Warning, |member| {
            member["member"]["role"] = json!("learner")
        }),
    ];
    for (what, outcome, change) in defects {
        let findings = all(&cluster(|id, member| {
            if id == 3 {
                change(member);
            }
        }));
        let found: Vec<&Finding> = findings
            .iter()
            .filter(|finding| finding.outcome != CheckResult::Good)
            .collect();
        let [finding] = found[..] else {
            panic!("{what}: {found:?}");
        };
        assert_eq!((finding.what, finding.outcome), (what, outcome));
        assert!(!finding.todo.is_empty(), "{what}");
    }
}

#[test]
fn silent_voters_count_against_the_quorum() {
    use CheckResult::{Bad, Good, Unknown, Warning};
    for (silent, expected) in [
        (3..=3, [Good, Warning, Unknown]),
        (1..=1, [Bad, Warning, Unknown]),
        (2..=3, [Bad, Bad, Unknown]),
    ] {
        let it = cluster(|id, member| {
            if silent.contains(&id) {
                member["status"] = json!(null);
            }
        });
        let found = [leader(&it), voters(&it), confirmed(&it, digests(&it))];
        assert_eq!(found.map(|it| it.outcome), expected, "{silent:?}");
    }
}

#[test]
fn timeout_is_not_blamed_on_the_address() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", silent.local_addr().unwrap());
    let it = cluster(|_, member| member["member"]["http_url"] = json!(url));
    let client = Client::new(url.parse().unwrap(), None, Duration::from_millis(200), None).unwrap();
    assert_eq!(
        check_member(
            &client,
            &it.members[0],
            None,
            &mut RevocationLists::default()
        )[0]
        .outcome,
        CheckResult::Unknown
    );
}

#[test]
fn member_without_an_address_is_reported_as_unchecked() {
    let url = "http://127.0.0.1:1".parse().unwrap();
    let client = Client::new(url, None, Duration::from_millis(200), None).unwrap();
    let findings = check_member(
        &client,
        &cluster(|_, _| {}).members[0],
        None,
        &mut RevocationLists::default(),
    );
    let outcomes: Vec<_> = findings.iter().map(|it| it.outcome).collect();
    assert_eq!(outcomes, [CheckResult::Unknown]);
}

#[test]
fn sync_times_are_read_from_the_metrics() {
    let text = "etcd_disk_wal_fsync_duration_seconds_bucket{le=\"0.001\"} 90\n\
                etcd_disk_wal_fsync_duration_seconds_bucket{le=\"0.032\"} 99\n\
                etcd_disk_wal_fsync_duration_seconds_bucket{le=\"+Inf\"} 100\n";
    assert_eq!(sync_seconds(text), Some(0.032));
    assert_eq!(sync_seconds(""), None);
    assert_eq!(disk_of("a", 0.032).outcome, CheckResult::Warning);
}

#[test]
fn clock_check_tolerates_rounding() {
    let date = SystemTime::UNIX_EPOCH + Duration::from_secs(100);
    assert_eq!(clock_of("a", date, 102).outcome, CheckResult::Good);
    assert_eq!(clock_of("a", date, 97).outcome, CheckResult::Warning);
}
