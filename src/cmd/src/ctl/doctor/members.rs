//! What the members tell: who leads, whether all hold the same, how far the log reaches back, clocks and disks.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use placement_center::admin::{MemberRole, NodeStatus};
use serde_json::Value;
use tokio::time::sleep;

use super::{Finding, Verdict};
use crate::clock;
use crate::ctl::http::Client;
use crate::ctl::status::all::{Cluster, Standing, age, lags};

/// Replicas can be compared when they have applied the same; under load that takes a few looks.
const LOOKS: usize = 20;
const LOOK_PAUSE: Duration = Duration::from_millis(100);

/// Clocks that differ by more make logs hard to read and certificates invalid. The server tells full seconds.
const CLOCK_SECONDS_MAX: u64 = 2;

/// A member that was away for longer than the log reaches back needs a snapshot of everything.
const LOG_AGE_MS_MIN: u64 = 10 * 60 * 1000;

/// Share of the quota from which on it is time to act.
const QUOTA_PERCENT_MAX: u64 = 80;

/// As for the disk of this machine.
const SYNC_SECONDS_MAX: f64 = 0.025;

/// All checks of the members; one when there is nobody to ask.
pub async fn look(client: &Client) -> Vec<Finding> {
    let mut cluster: Cluster = match client.get("/v1/status?all=true") {
        Ok(cluster) => cluster,
        Err(error) => {
            return vec![
                Finding::new("members", Verdict::Bad, error.to_string())
                    .advise("start placement-center there, or name other members with --endpoint"),
            ];
        }
    };
    let mut digests = digests(&cluster);
    for _ in 1..LOOKS {
        let all_respond = cluster.members.iter().all(|it| it.status.is_some());
        if digests.verdict != Verdict::Unknown || !all_respond || client.is_late() {
            break;
        }
        sleep(LOOK_PAUSE).await;
        if let Ok(newer) = client.get("/v1/status?all=true") {
            cluster = newer;
            digests = self::digests(&cluster);
        }
    }
    let mut findings = vec![answering(&cluster), leader(&cluster), voters(&cluster)];
    findings.extend([
        progress(&cluster),
        digests,
        integrity(&cluster),
        log_age(&cluster),
        versions(&cluster),
    ]);
    findings.extend(client.get("/v1/status").ok().as_ref().map(quota));
    for standing in &cluster.members {
        findings.extend(each(client, standing));
    }
    findings
}

fn answers(cluster: &Cluster) -> impl Iterator<Item = &NodeStatus> {
    cluster
        .members
        .iter()
        .filter_map(|standing| standing.status.as_ref())
}

fn answering(cluster: &Cluster) -> Finding {
    let silent: Vec<String> = cluster
        .members
        .iter()
        .filter_map(|standing| {
            Some(format!(
                "{}: {}",
                standing.member.alias,
                standing.error.as_ref()?
            ))
        })
        .collect();
    if silent.is_empty() {
        return Finding::good("members", format!("all {} answer", cluster.members.len()));
    }
    Finding::new("members", Verdict::Bad, silent.join("; ")).advise(
        "start them, and see that the others reach their peer ports; one that is lost for good is replaced: \
         `placement-ctl member remove`, then a new one with a new number",
    )
}

fn leader(cluster: &Cluster) -> Finding {
    let newest = answers(cluster).max_by_key(|status| status.term);
    match newest.and_then(|status| status.leader) {
        Some(leader) => Finding::good("leader", format!("member {leader}")),
        None => Finding::new("leader", Verdict::Bad, "none").advise(
            "a majority of the voters must run and reach each other; if it does, look again in a few seconds",
        ),
    }
}

fn voters(cluster: &Cluster) -> Finding {
    let voters = cluster
        .members
        .iter()
        .filter(|standing| standing.member.role != MemberRole::Learner);
    let voters = voters.count();
    let told = format!(
        "{voters}, of which {} may fail",
        voters.saturating_sub(1) / 2
    );
    match voters {
        1 => Finding::new("voters", Verdict::Warning, told)
            .advise("fine to try things out; with three members one may fail"),
        even if even % 2 == 0 => Finding::new("voters", Verdict::Warning, told)
            .advise("an even number tolerates no more failures than one less: add or remove one"),
        _ => Finding::good("voters", told),
    }
}

fn progress(cluster: &Cluster) -> Finding {
    let behind = cluster.members.iter().filter_map(|standing| {
        let progress = standing
            .member
            .progress
            .as_ref()
            .filter(|progress| lags(progress))?;
        Some(format!(
            "{}: {} entries",
            standing.member.alias, progress.lag_entries
        ))
    });
    let behind: Vec<String> = behind.collect();
    if behind.is_empty() {
        return Finding::good("lag", "nobody is far behind the leader");
    }
    Finding::new("lag", Verdict::Warning, behind.join("; "))
        .advise("`placement-ctl status --all --watch` shows whether they come on; if not, their disk or network is slow")
}

/// Members that have applied the same entries must hold the same. The leader's answer is some moments old for those
/// that go on meanwhile, so that not all of them can be compared at every look.
fn digests(cluster: &Cluster) -> Finding {
    let what = "replica digests";
    let mut by_index: BTreeMap<u64, Vec<&NodeStatus>> = BTreeMap::new();
    for status in answers(cluster) {
        by_index
            .entry(status.applied_index)
            .or_default()
            .push(status);
    }
    for (index, same) in &by_index {
        if same
            .iter()
            .any(|status| status.chain_hash != same[0].chain_hash)
        {
            let told = same
                .iter()
                .map(|status| format!("{}: {}", status.alias, status.chain_hash));
            let told = told.collect::<Vec<_>>().join(", ");
            return Finding::new(what, Verdict::Bad, format!("differ at index {index}: {told}")).advise(
                "take a backup now; the member that differs from the majority is damaged: remove it, and add a new \
                 one with an empty data directory; please report it",
            );
        }
    }
    let compared = by_index.values().map(Vec::len).max().unwrap_or(0);
    match answers(cluster).count() {
        0 | 1 => Finding::good(what, "one replica, nothing to compare it with"),
        all if all == compared => Finding::good(what, format!("the same on all {all}")),
        all => Finding::new(what, Verdict::Unknown, format!("{compared} of {all} could be compared"))
            .advise("under load replicas are hardly ever at the same entry: look again when less is written"),
    }
}

fn integrity(cluster: &Cluster) -> Finding {
    let what = "integrity";
    let reports =
        answers(cluster).filter_map(|status| Some((status.node_id, status.integrity.as_ref()?)));
    let mut problems = BTreeSet::new();
    for (id, report) in reports {
        problems.extend(
            report
                .corruption
                .iter()
                .map(|cause| format!("member {id} is corrupt: {cause}")),
        );
        problems.extend(report.alarms.iter().map(ToString::to_string));
    }
    if problems.is_empty() {
        return Finding::good(what, "no corruption found, no alarm active");
    }
    Finding::new(what, Verdict::Bad, Vec::from_iter(problems).join("; ")).advise(
        "replace a corrupt member: `placement-ctl member remove`, then a new one with a new id and an empty data \
         directory; `etcdctl alarm disarm` clears an alarm whose cause is gone",
    )
}

fn log_age(cluster: &Cluster) -> Finding {
    let what = "log age";
    let ages = answers(cluster).filter(|status| status.first_index > 1);
    match ages.filter_map(|status| status.oldest_entry_age_ms).min() {
        None => Finding::good(what, "the log holds everything since the begin"),
        Some(ms) if ms >= LOG_AGE_MS_MIN => Finding::good(what, format!("reaches {} back", age(ms))),
        Some(ms) => Finding::new(what, Verdict::Warning, format!("reaches {} back", age(ms))).advise(
            "a member that is down for longer needs a snapshot of everything: raise raft.log_retention_entries and \
             raft.log_retention_mib",
        ),
    }
}

fn versions(cluster: &Cluster) -> Finding {
    let mut versions: Vec<&str> = answers(cluster)
        .map(|status| status.version.as_str())
        .collect();
    versions.sort_unstable();
    versions.dedup();
    match versions.len() {
        0 | 1 => Finding::good("versions", versions.join("")),
        _ => Finding::new("versions", Verdict::Warning, versions.join(", "))
            .advise("finish the upgrade, one member after the other: `placement-ctl member check` says when"),
    }
}

fn quota(status: &Value) -> Finding {
    let bytes = |name: &str| status["kv"][name].as_u64().unwrap_or(0);
    let (used, quota) = (bytes("logical_bytes"), bytes("quota_bytes").max(1));
    let percent = used.saturating_mul(100) / quota;
    let told = format!("{percent} % of {} MiB", quota >> 20);
    match percent {
        0..QUOTA_PERCENT_MAX => Finding::good("space", told),
        _ => {
            let verdict = if percent < 100 {
                Verdict::Warning
            } else {
                Verdict::Bad
            };
            Finding::new("space", verdict, told).advise(
                "writes are refused above the quota: compact, delete, or raise storage.quota_mib",
            )
        }
    }
}

/// The clock and the disk of one member, asked at its own address.
fn each(client: &Client, standing: &Standing) -> Vec<Finding> {
    let member = &standing.member;
    if standing.status.is_none() {
        return Vec::new();
    }
    let asked = client
        .of_member(&member.http_url)
        .map(|client| client.text("/metrics"));
    match asked {
        Some(Ok((metrics, date))) => {
            let now = clock::unix_seconds();
            let clock = date.map(|date| clock_of(&member.alias, date, now));
            let disk = sync_seconds(&metrics).map(|seconds| disk_of(&member.alias, seconds));
            clock.into_iter().chain(disk).collect()
        }
        Some(Err(error)) => {
            vec![
                Finding::new(
                    "address",
                    Verdict::Warning,
                    format!("{}: {error}", member.alias),
                )
                .advise(
                    "clients that are sent there fail: correct advertise_http, or the firewall",
                ),
            ]
        }
        None => Vec::new(),
    }
}

fn clock_of(alias: &str, date: SystemTime, now: u64) -> Finding {
    let apart = clock::seconds_since_epoch(date).abs_diff(now);
    if apart <= CLOCK_SECONDS_MAX {
        return Finding::good("clock", format!("{alias} and this machine agree"));
    }
    let told = format!("{alias} and this machine are {apart} s apart");
    Finding::new("clock", Verdict::Warning, told).advise(
        "have both set by NTP (chrony, systemd-timesyncd): logs and certificates go by them",
    )
}

fn disk_of(alias: &str, seconds: f64) -> Finding {
    let told = format!("{alias}: 99 of 100 within {:.1} ms", seconds * 1000.0);
    if seconds <= SYNC_SECONDS_MAX {
        return Finding::good("disk sync time", told);
    }
    Finding::new("disk sync time", Verdict::Warning, told).advise(
        "every write waits for it: move data_path to a local SSD that nothing else keeps busy",
    )
}

/// The bound below which 99 of 100 syncs of the log stayed since the start.
fn sync_seconds(metrics: &str) -> Option<f64> {
    let buckets = metrics.lines().filter_map(|line| {
        let rest = line.strip_prefix("etcd_disk_wal_fsync_duration_seconds_bucket{le=\"")?;
        let (bound, count) = rest.split_once("\"} ")?;
        Some((
            bound.parse::<f64>().ok()?,
            count.trim().parse::<f64>().ok()?,
        ))
    });
    let buckets: Vec<(f64, f64)> = buckets.collect();
    let (_, all) = buckets.last().filter(|(_, all)| *all > 0.0)?;
    let most = buckets.iter().find(|(_, count)| *count >= all * 0.99)?;
    Some(most.0)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn cluster(change: impl Fn(usize, &mut Value)) -> Cluster {
        let members = (1..=3).map(|id| {
            let mut standing = json!({
                "member": {
                    "id": id, "alias": format!("node-{id}"), "role": if id == 1 { "leader" } else { "voter" },
                    "peer_address": "h:1", "client_urls": [], "http_url": "", "instance": "", "progress": null,
                    "unreachable": null
                },
                "status": {
                    "node_id": id, "alias": format!("node-{id}"), "version": "1", "role": "follower", "leader": 1,
                    "term": 2, "first_index": 5, "last_index": 9, "committed_index": 9, "applied_index": 9,
                    "oldest_entry_age_ms": 3_600_000, "chain_hash": "aa", "revision": 4
                },
                "error": null
            });
            change(id, &mut standing);
            standing
        });
        let members: Vec<Value> = members.collect();
        serde_json::from_value(json!({ "members": members })).expect("it has the right form")
    }

    fn all(cluster: &Cluster) -> Vec<Finding> {
        let judges = [
            answering, leader, voters, progress, digests, log_age, versions,
        ];
        judges.map(|judge| judge(cluster)).into()
    }

    #[test]
    fn a_healthy_cluster_needs_nothing() {
        for finding in all(&cluster(|_, _| {})) {
            assert_eq!(finding.verdict, Verdict::Good, "{finding:?}");
            assert!(finding.todo.is_empty());
        }
    }

    #[test]
    fn each_defect_is_found_and_alone() {
        type Change = fn(&mut Value);
        let defects: [(&str, Verdict, Change); 6] = [
            ("replica digests", Verdict::Bad, |member| {
                member["status"]["chain_hash"] = json!("bb");
            }),
            ("replica digests", Verdict::Unknown, |member| {
                member["status"]["applied_index"] = json!(8);
            }),
            ("log age", Verdict::Warning, |member| {
                member["status"]["oldest_entry_age_ms"] = json!(1000);
            }),
            ("versions", Verdict::Warning, |member| {
                member["status"]["version"] = json!("2")
            }),
            ("members", Verdict::Bad, |member| {
                (member["status"], member["error"]) = (json!(null), json!("connection refused"));
            }),
            ("voters", Verdict::Warning, |member| {
                member["member"]["role"] = json!("learner")
            }),
        ];
        for (what, verdict, change) in defects {
            let findings = all(&cluster(|id, member| {
                if id == 3 {
                    change(member);
                }
            }));
            let found: Vec<&Finding> = findings
                .iter()
                .filter(|finding| finding.verdict != Verdict::Good)
                .collect();
            let [finding] = found[..] else {
                panic!("{what}: {found:?}");
            };
            assert_eq!((finding.what, finding.verdict), (what, verdict));
            assert!(!finding.todo.is_empty(), "{what}");
        }
    }

    #[test]
    fn sync_times_are_read_from_the_metrics() {
        let text = "etcd_disk_wal_fsync_duration_seconds_bucket{le=\"0.001\"} 90\n\
                    etcd_disk_wal_fsync_duration_seconds_bucket{le=\"0.032\"} 99\n\
                    etcd_disk_wal_fsync_duration_seconds_bucket{le=\"+Inf\"} 100\n";
        assert_eq!(sync_seconds(text), Some(0.032));
        assert_eq!(sync_seconds(""), None);
        assert_eq!(disk_of("a", 0.032).verdict, Verdict::Warning);
    }

    #[test]
    fn clocks_may_differ_by_what_rounding_does() {
        let date = SystemTime::UNIX_EPOCH + Duration::from_secs(100);
        assert_eq!(clock_of("a", date, 102).verdict, Verdict::Good);
        assert_eq!(clock_of("a", date, 97).verdict, Verdict::Warning);
    }
}
