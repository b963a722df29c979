//! Checks of the members: reachability, leader, consistency, log retention, clocks and disks.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use rest_types::Open;

use rest_types::members::NodeStatus;
use rest_types::status::{MemberStatus, Status};
use tokio::time::sleep;

use super::rotation::RevocationLists;
use super::space::{compaction, leases, quota};
use super::{CheckResult, Finding};
use crate::Error;
use crate::http::Client;
use crate::member::is_lag_unknown;
use crate::status::all::{age, failure, stall};
use crate::status::centers;
use crate::status::members::{Cluster, lags};
use crate::tables::cell;
use host::clock;

/// Digests are comparable only at the same applied index, which under load takes several attempts. A member that has
/// just started also needs a moment to publish its addresses.
const STATUS_ATTEMPTS: usize = 20;
const STATUS_RETRY_DELAY: Duration = Duration::from_millis(100);

/// More skew confuses logs and certificate validity. The server reports whole seconds.
const CLOCK_SECONDS_MAX: u64 = 2;

/// A member that is down for longer than the log's age needs a full snapshot.
const LOG_AGE_MS_MIN: u64 = 10 * 60 * 1000;

/// Same threshold as for the local disk.
const SYNC_SECONDS_MAX: f64 = 0.025;

/// The errors that another login ends.
const LOGIN_CODES: [&str; 3] = ["user_missing", "authentication_failed", "permission_denied"];

/// Runs all member checks; returns a single finding if no member is reachable.
pub async fn check(client: &Client) -> Vec<Finding> {
    let mut cluster: Cluster = match client.get("/v1/status?all=true") {
        Ok(cluster) => cluster,
        Err(error) => return vec![without_status(&error)],
    };
    let mut digests = digests(&cluster);
    for _ in 1..STATUS_ATTEMPTS {
        let all_respond = cluster.members.iter().all(|it| it.status.is_some());
        let has_address = |it: &MemberStatus| !it.member.http_url.is_empty();
        let is_complete =
            digests.outcome != CheckResult::Unknown && cluster.members.iter().all(has_address);
        if is_complete || !all_respond || client.is_late() {
            break;
        }
        sleep(STATUS_RETRY_DELAY).await;
        if let Ok(newer) = client.get("/v1/status?all=true") {
            cluster = newer;
            digests = self::digests(&cluster);
        }
    }
    let mut findings = vec![
        reachability(&cluster, centers::split_of_members(client, &cluster)),
        leader(&cluster),
        voters(&cluster),
    ];
    findings.extend(super::formation::check(statuses(&cluster)));
    findings.extend(cluster.members.iter().filter_map(stuck));
    findings.extend(
        [
            progress(&cluster),
            digests,
            integrity(&cluster),
            log_age(&cluster),
            versions(&cluster),
        ]
        .map(|finding| confirmed(&cluster, finding)),
    );
    match client.get("/v1/status") {
        Ok(Status { kv, .. }) => findings.extend(
            [quota(&kv)]
                .into_iter()
                .chain(compaction(&kv))
                .chain(leases(&kv)),
        ),
        Err(error) => findings.push(Finding::new(
            "space",
            CheckResult::Unknown,
            error.printable(),
        )),
    }
    let mut lists = RevocationLists::default();
    for entry in &cluster.members {
        findings.extend(check_member(client, entry, cluster.leader(), &mut lists));
    }
    findings.extend(lists.differences());
    if cluster.leader().is_some() {
        let statuses = Vec::from_iter(statuses(&cluster));
        findings.extend(super::access::check(
            client,
            &statuses,
            cluster.members.len(),
        ));
    }
    findings
}

fn without_status(error: &Error) -> Finding {
    let advice = match error {
        Error::Http { code, .. } if LOGIN_CODES.contains(&code.as_str()) => {
            "log in as a user with the role root: --user NAME, and the password or --password-file FILE"
        }
        Error::HttpUnreachable(_) => {
            "start placement-center there, or select other members with --endpoint"
        }
        _ => "check the address, the TLS flags and that a majority of the members runs",
    };
    Finding::new("members", CheckResult::Bad, error.printable()).advise(advice)
}

/// A finding about all members is good only if all have reported, under a leader.
fn confirmed(cluster: &Cluster, finding: Finding) -> Finding {
    let (responding, all) = (statuses(cluster).count(), cluster.members.len());
    let found = match finding.outcome {
        CheckResult::Good if responding < all => {
            format!("only {responding} of {all} members could be checked")
        }
        CheckResult::Good if cluster.leader().is_none() => {
            "cannot be checked without a leader".to_owned()
        }
        _ => return finding,
    };
    Finding::new(finding.what, CheckResult::Unknown, found)
}

fn statuses(cluster: &Cluster) -> impl Iterator<Item = &NodeStatus> {
    cluster
        .members
        .iter()
        .filter_map(|entry| entry.status.as_ref())
}

/// `split` describes another center at the address of a member.
fn reachability(cluster: &Cluster, split: Option<String>) -> Finding {
    let unreachable: Vec<String> = cluster
        .members
        .iter()
        .filter_map(|entry| {
            let (member, failure) = (&entry.member, failure(entry)?);
            Some(match member.alias.as_str() {
                // It has never joined.
                "" => format!("member {}: {failure}", member.id),
                alias => format!("{alias}: {failure}"),
            })
        })
        .collect();
    if let Some(split) = split {
        let found = [vec![split], unreachable].concat().join("; ");
        return Finding::new("members", CheckResult::Bad, found).advise(centers::REMEDY);
    }
    if unreachable.is_empty() {
        return Finding::good("members", format!("all {} respond", cluster.members.len()));
    }
    let finding = Finding::new("members", CheckResult::Bad, unreachable.join("; "));
    if centers::may_be_split(cluster) {
        return finding.advise(centers::MISMATCH_REMEDY);
    }
    finding.advise(
        "start each member that is down, and check that its peer port is reachable; to replace a \
         lost member, run `placement-ctl member remove`, then add one with a new id",
    )
}

fn leader(cluster: &Cluster) -> Finding {
    match cluster.leader() {
        Some(leader) => Finding::good("leader", format!("member {leader}")),
        None => Finding::new("leader", CheckResult::Bad, "none").advise(
            "a majority of the voters must run and reach each other; if so, check again in a \
             few seconds",
        ),
    }
}

fn voters(cluster: &Cluster) -> Finding {
    let voters = cluster.voters().count();
    let responding = cluster.voters().filter(|it| it.status.is_some()).count();
    let stuck = cluster.voters().filter_map(stall).count();
    let Some(spare) = responding.checked_sub(voters / 2 + 1) else {
        return Finding::new(
            "voters",
            CheckResult::Bad,
            format!("no quorum: {responding} of {voters} respond"),
        )
        .advise(
            "start the others; if they are lost for good, see --force-new-cluster in \
     docs/guides/backup.md",
        );
    };
    let summary = format!("{voters}, of which {spare} may fail");
    match voters {
        _ if stuck > 0 => Finding::new(
            "voters",
            CheckResult::Warning,
            format!(
                "{} of {voters} work, and {} more may fail",
                responding - stuck,
                spare.saturating_sub(stuck)
            ),
        ),
        _ if responding < voters => Finding::new(
            "voters",
            CheckResult::Warning,
            format!("{responding} of {voters} respond, and {spare} more may fail"),
        ),
        1 => Finding::new("voters", CheckResult::Warning, summary)
            .advise("fine for testing; three members tolerate one failure"),
        even if even % 2 == 0 => Finding::new("voters", CheckResult::Warning, summary)
            .advise("an even number tolerates no more failures than one less: add or remove one"),
        _ => Finding::good("voters", summary),
    }
}

fn stuck(entry: &MemberStatus) -> Option<Finding> {
    let found = format!("{}: {}", entry.member.alias, stall(entry)?);
    Some(Finding::new("progress", CheckResult::Bad, found).advise(
        "its disk may hang: repair that, or replace the member, and restart no other meanwhile",
    ))
}

fn progress(cluster: &Cluster) -> Finding {
    let behind = cluster.members.iter().filter_map(|entry| {
        let progress = entry
            .member
            .progress
            .as_ref()
            .filter(|progress| lags(progress))?;
        let bound = if is_lag_unknown(progress) {
            "unknown, at most "
        } else {
            ""
        };
        Some(format!(
            "{}: {bound}{} entries",
            entry.member.alias, progress.lag_entries
        ))
    });
    let behind: Vec<String> = behind.collect();
    if behind.is_empty() {
        return Finding::good("lag", "no member is far behind the leader");
    }
    Finding::new("lag", CheckResult::Warning, behind.join("; ")).advise(
        "`placement-ctl status --all --watch` shows whether they are catching up; if not, \
             their disk or network is slow",
    )
}

/// Members at the same applied index must have the same digest. Statuses are collected at slightly different times, so
/// under load not all are comparable.
fn digests(cluster: &Cluster) -> Finding {
    let what = "replica digests";
    let mut by_index: BTreeMap<u64, Vec<&NodeStatus>> = BTreeMap::new();
    for status in statuses(cluster) {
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
            let summary = same
                .iter()
                .map(|status| format!("{}: {}", status.alias, status.chain_hash));
            let summary = summary.collect::<Vec<_>>().join(", ");
            return Finding::new(
                what,
                CheckResult::Bad,
                format!("differ at index {index}: {summary}"),
            )
            .advise(
                "take a backup now; the member that differs from the majority is corrupt: \
                 remove it, and add a new one with an empty data directory; please report it",
            );
        }
    }
    let compared = by_index.values().map(Vec::len).max().unwrap_or(0);
    match statuses(cluster).count() {
        0 | 1 => Finding::good(what, "one replica, nothing to compare it with"),
        all if all == compared => Finding::good(what, format!("identical on all {all}")),
        all => Finding::new(
            what,
            CheckResult::Unknown,
            format!("{compared} of {all} could be compared"),
        )
        .advise(
            "under load members are rarely at the same index: check again when there are \
                 fewer writes",
        ),
    }
}

fn integrity(cluster: &Cluster) -> Finding {
    let what = "integrity";
    let reports =
        statuses(cluster).filter_map(|status| Some((status.node_id, status.integrity.as_ref()?)));
    let mut problems = BTreeSet::new();
    for (id, report) in reports {
        problems.extend(
            report
                .corruption
                .iter()
                .map(|cause| format!("member {id} is corrupt: {cause}")),
        );
        problems.extend(report.alarms.iter().map(|alarm| match alarm {
            Open::Known(alarm) => alarm.to_string(),
            Open::Unknown(alarm) => format!("alarm {}", cell(alarm)),
        }));
    }
    if problems.is_empty() {
        return Finding::good(what, "no corruption found, no alarm active");
    }
    Finding::new(what, CheckResult::Bad, Vec::from_iter(problems).join("; ")).advise(
        "replace a corrupt member: `placement-ctl member remove`, then a new one with a new id \
         and an empty data directory; `etcdctl alarm disarm` clears an alarm whose cause is \
         gone",
    )
}

fn log_age(cluster: &Cluster) -> Finding {
    let what = "log age";
    let ages = statuses(cluster).filter(|status| status.first_index > 1);
    match ages.filter_map(|status| status.oldest_entry_age_ms).min() {
        None => Finding::good(what, "the log has never been compacted"),
        Some(ms) if ms >= LOG_AGE_MS_MIN => {
            Finding::good(what, format!("covers the last {}", age(ms)))
        }
        Some(ms) => Finding::new(
            what,
            CheckResult::Warning,
            format!("covers the last {}", age(ms)),
        )
        .advise(
            "a member that is down for longer needs a full snapshot: raise \
             raft.log_retention_entries and raft.log_retention_mib",
        ),
    }
}

fn versions(cluster: &Cluster) -> Finding {
    let mut versions: Vec<&str> = statuses(cluster)
        .map(|status| status.version.as_str())
        .collect();
    versions.sort_unstable();
    versions.dedup();
    match versions.len() {
        0 | 1 => Finding::good("versions", versions.join("")),
        _ => Finding::new("versions", CheckResult::Warning, versions.join(", ")).advise(
            "finish the upgrade, one member at a time: `placement-ctl member check` shows \
                 when a restart is safe",
        ),
    }
}

/// Checks one member's clock, disk and certificates through its own HTTP address.
fn check_member(
    client: &Client,
    entry: &MemberStatus,
    leader: Option<u64>,
    lists: &mut RevocationLists,
) -> Vec<Finding> {
    let member = &entry.member;
    if entry.status.is_none() {
        return Vec::new();
    }
    let is_late = client.is_late();
    let response = client
        .of_member(&member.http_url)
        .map(|client| client.text("/metrics"));
    match response {
        Some(Ok((metrics, date))) => {
            lists.add(&member.alias, &metrics);
            let now = clock::unix_seconds();
            let clock = date.map(|date| clock_of(&member.alias, date, now));
            // The histogram has only the syncs that have ended.
            let seconds = sync_seconds(&metrics).filter(|_| stall(entry).is_none());
            let disk = seconds.map(|seconds| disk_of(&member.alias, seconds));
            let certificates = super::certificates::check(&member.alias, &metrics, now);
            clock
                .into_iter()
                .chain(disk)
                .chain(certificates)
                .chain(super::backups::check(&member.alias, &metrics))
                .chain(super::rotation::check(&member.alias, &metrics, leader))
                .collect()
        }
        // Neither a refusal nor a timeout that other checks have used up says anything against the address.
        Some(Err(error))
            if is_late || matches!(error, Error::Http { .. } | Error::Timeout { .. }) =>
        {
            let found = format!("{}: {}", member.alias, error.printable());
            vec![Finding::new("clock and disk", CheckResult::Unknown, found)]
        }
        Some(Err(error)) => {
            vec![
                Finding::new(
                    "address",
                    CheckResult::Warning,
                    format!("{}: {error}", member.alias),
                )
                .advise(
                    "clients cannot reach the advertised address: correct advertise_http, the firewall, or the hosts \
                     in the member's certificate",
                ),
            ]
        }
        None => {
            let found = format!("{} has published no HTTP address", member.alias);
            vec![Finding::new("clock and disk", CheckResult::Unknown, found)]
        }
    }
}

fn clock_of(alias: &str, date: SystemTime, now: u64) -> Finding {
    let apart = clock::seconds_since_epoch(date).abs_diff(now);
    if apart <= CLOCK_SECONDS_MAX {
        return Finding::good("clock", format!("{alias} and this machine agree"));
    }
    let summary = format!("{alias} and this machine are {apart} s apart");
    Finding::new("clock", CheckResult::Warning, summary).advise(
        "synchronize both with NTP (chrony, systemd-timesyncd): logs and certificates depend \
         on the clock",
    )
}

fn disk_of(alias: &str, seconds: f64) -> Finding {
    let summary = format!("{alias}: p99 at most {:.1} ms", seconds * 1000.0);
    if seconds <= SYNC_SECONDS_MAX {
        return Finding::good("disk sync time", summary);
    }
    Finding::new("disk sync time", CheckResult::Warning, summary)
        .advise("every write waits for a sync: move data_path to a dedicated local SSD")
}

/// The histogram bucket that contains the p99 of log syncs since the member started.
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
mod tests;
