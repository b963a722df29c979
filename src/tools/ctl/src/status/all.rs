//! `placement-ctl status --all`: the status of every member, and the progress of lagging ones.

use std::fmt::Write as _;
use std::time::Duration;

use rest_types::members::{MemberRole, NodeStatus};
use rest_types::status::MemberStatus;

use super::centers;
use super::members::{Cluster, lags};
use crate::Error;
use crate::arguments::Status;
use crate::http::Client;
use crate::http::response::Response;
use crate::member::{contact, is_lag_unknown, lag};
use crate::output::{Output, notify, printable, table};
use crate::tables::{cell, dash};

/// Refresh interval of `--watch`.
const WATCH_PAUSE: Duration = Duration::from_secs(1);

/// Characters of a full progress bar.
const BAR_WIDTH: usize = 30;

const MIB: f64 = 1024.0 * 1024.0;

/// Why a member gave no status, with the reason why its peer connection failed if that is known.
pub fn failure(report: &MemberStatus) -> Option<String> {
    let error = report.error.as_ref()?;
    Some(match &report.member.unreachable {
        Some(cause) => format!("{error}: {cause}"),
        None => error.clone(),
    })
}

/// The description of what has stalled on a member that responds.
pub fn stall(report: &MemberStatus) -> Option<String> {
    report.status.as_ref()?.stall.as_deref().map(printable)
}

/// Shows all members; with `--watch`, repeatedly until all have caught up. Fails if there are two centers.
pub async fn run(client: &Client, output: &Output, arguments: &Status) -> Result<(), Error> {
    loop {
        let cluster: Response<Cluster> = client.get("/v1/status?all=true")?;
        if arguments.watch {
            output.begin_frame()?;
        }
        output.print(&cluster, |cluster| text(cluster))?;
        if cluster.leader().is_none() {
            notify(&format!("warning: {}", super::NO_QUORUM));
        }
        let split = centers::split_of_endpoints(client);
        if let Some(split) = split.or_else(|| centers::split_of_members(client, &cluster)) {
            return Err(Error::Unfinished(format!("{split}; {}", centers::REMEDY)));
        }
        if !arguments.watch || cluster.is_settled() {
            return Ok(());
        }
        tokio::time::sleep(WATCH_PAUSE).await;
    }
}

fn text(cluster: &Cluster) -> String {
    let mut text = table(
        &[
            "ID", "ALIAS", "ROLE", "TERM", "LEADER", "LAST", "APPLIED", "REVISION", "LAG",
            "CONTACT", "LOG AGE", "VERSION", "LINKS", "ERROR",
        ],
        cluster.members.iter().map(row),
    );
    let mut bars = cluster.members.iter().filter_map(bar).peekable();
    if bars.peek().is_some() {
        text.push('\n');
    }
    for bar in bars {
        // Writing to a String cannot fail.
        let _ = write!(text, "\n{bar}");
    }
    text
}

fn row(report: &MemberStatus) -> Vec<String> {
    let (member, progress) = (&report.member, report.member.progress.as_ref());
    let of = |format_field: fn(&NodeStatus) -> String| {
        report.status.as_ref().map_or_else(dash, format_field)
    };
    vec![
        member.id.to_string(),
        member.alias.clone(),
        cell(&member.role),
        of(|status| status.term.to_string()),
        of(|status| {
            status
                .leader
                .map_or_else(|| "none".to_owned(), |id| id.to_string())
        }),
        of(|status| status.last_index.to_string()),
        of(|status| status.applied_index.to_string()),
        of(|status| status.revision.to_string()),
        progress.map_or_else(dash, lag),
        progress.map_or_else(dash, contact),
        of(|status| status.oldest_entry_age_ms.map_or_else(dash, age)),
        of(|status| status.version.clone()),
        of(links),
        failure(report)
            .or_else(|| stall(report))
            .unwrap_or_default(),
    ]
}

/// The protocol of each link, such as `2:grpc,3:down`.
fn links(status: &NodeStatus) -> String {
    if status.links.is_empty() {
        return dash();
    }
    let links = status.links.iter().map(|link| {
        let protocol = link.protocol.as_deref().unwrap_or("down");
        format!("{}:{protocol}", link.id)
    });
    links.collect::<Vec<_>>().join(",")
}

/// Formats a duration in seconds, minutes or hours.
pub fn age(ms: u64) -> String {
    match ms / 1000 {
        seconds @ 0..120 => format!("{seconds} s"),
        seconds @ 120..7200 => format!("{} min", seconds / 60),
        seconds => format!("{} h", seconds / 3600),
    }
}

/// The progress bar of a member that is catching up.
fn bar(report: &MemberStatus) -> Option<String> {
    let progress = report.member.progress.as_ref()?;
    let (done, all, what) = match progress.snapshot {
        Some((sent, all)) => {
            let (sent_mib, all_mib) = (sent as f64 / MIB, all as f64 / MIB);
            (
                sent,
                all,
                format!("snapshot, {sent_mib:.1} of {all_mib:.1} MiB"),
            )
        }
        None if is_lag_unknown(progress) && report.member.role != MemberRole::Learner => {
            return None;
        }
        None if lags(progress) || report.member.role == MemberRole::Learner => {
            let all = progress.matched.saturating_add(progress.lag_entries);
            (
                progress.matched,
                all,
                format!("log, {} entries to go", progress.lag_entries),
            )
        }
        None => return None,
    };
    let share = if all == 0 {
        0.0
    } else {
        (done as f64 / all as f64).min(1.0)
    };
    // Round down, so that a full bar means done.
    let (filled, percent) = ((share * BAR_WIDTH as f64) as usize, (share * 100.0) as u32);
    Some(format!(
        "member {} [{}{}] {percent:>3} % {what}",
        report.member.id,
        "#".repeat(filled),
        ".".repeat(BAR_WIDTH - filled)
    ))
}

#[cfg(test)]
mod tests {
    use super::super::members::LAG_ENTRIES_SMALL;
    use rest_types::members::ProgressView;

    use super::*;
    use rest_types::members::{LinkProtocol, MemberView, ReplicationState};

    fn report(role: MemberRole, progress: Option<ProgressView>, responds: bool) -> MemberStatus {
        let status = NodeStatus {
            orphaned_brokers: false,
            stall: None,
            node_id: 4,
            alias: "four".to_owned(),
            version: "1.2.3".to_owned(),
            role: "follower".to_owned(),
            leader: Some(1),
            term: 5,
            first_index: 1,
            last_index: 90,
            committed_index: 80,
            applied_index: 70,
            oldest_entry_age_ms: Some(125_000),
            chain_hash: "00".to_owned(),
            revision: 60,
            figures: None,
            integrity: None,
            features: Vec::new(),
            data_format: None,
            links: [(1, Some("grpc")), (2, Some("grpc")), (3, None)]
                .map(|(id, protocol)| LinkProtocol {
                    id,
                    protocol: protocol.map(str::to_owned),
                })
                .into(),
        };
        MemberStatus {
            member: MemberView {
                id: 4,
                alias: "four".to_owned(),
                role: role.into(),
                peer_address: "h:1".to_owned(),
                client_urls: Vec::new(),
                http_url: String::new(),
                instance: String::new(),
                progress,
                unreachable: None,
            },
            status: responds.then_some(status),
            error: (!responds).then(|| "connection refused".to_owned()),
        }
    }

    fn progress(matched: u64, lag_entries: u64, snapshot: Option<(u64, u64)>) -> ProgressView {
        ProgressView {
            matched,
            lag_entries,
            last_contact_ms: Some(20),
            state: ReplicationState::Replicate.into(),
            snapshot,
        }
    }

    #[test]
    fn bar_shows_catch_up_progress() {
        use MemberRole::{Learner, Voter};
        let shown = |role, progress| bar(&report(role, Some(progress), true));
        let half = "###############...............";
        assert_eq!(
            shown(Voter, progress(0, 9, Some((5 << 20, 10 << 20)))),
            Some(format!("member 4 [{half}]  50 % snapshot, 5.0 of 10.0 MiB"))
        );
        assert_eq!(
            shown(Learner, progress(10, 10, None)),
            Some(format!("member 4 [{half}]  50 % log, 10 entries to go"))
        );
        let nearly = shown(Voter, progress(9_999_000, 1_001, None)).expect("it lags");
        assert!(nearly.contains(".]  99 % log"), "{nearly}");
        assert_eq!(shown(Voter, progress(1, LAG_ENTRIES_SMALL, None)), None);
        let unheard = ProgressView {
            last_contact_ms: None,
            ..progress(0, 9_999, None)
        };
        assert_eq!(lag(&unheard), "unknown");
        assert_eq!(shown(Voter, unheard), None);
        let empty = shown(Voter, progress(0, 0, Some((7, 0)))).expect("a snapshot");
        assert!(empty.contains("]   0 % snapshot"), "{empty}");
        assert_eq!(bar(&report(MemberRole::Leader, None, true)), None);
    }

    /// Whether a cluster is settled in which member 1 leads, member 2 keeps up, and `third` is the last member.
    fn is_settled_with(third: MemberStatus) -> bool {
        let with_id = |id, mut report: MemberStatus| {
            report.member.id = id;
            report.status.as_mut().expect("it responds").node_id = id;
            report
        };
        let leader = with_id(1, report(MemberRole::Leader, None, true));
        let members = vec![leader, with_id(2, follower()), third];
        Cluster { members }.is_settled()
    }

    fn follower() -> MemberStatus {
        report(MemberRole::Voter, Some(progress(9, 1, None)), true)
    }

    #[test]
    fn cluster_is_settled_when_all_voters_caught_up() {
        use MemberRole::{Learner, Voter};
        assert!(is_settled_with(follower()));
        for third in [
            report(Voter, Some(progress(9, 1, None)), false),
            report(Learner, Some(progress(9, 0, None)), true),
            report(Voter, Some(progress(9, 1001, None)), true),
            report(Voter, Some(progress(9, 0, Some((1, 2)))), true),
        ] {
            let shown = format!("{third:?}");
            assert!(!is_settled_with(third), "{shown}");
        }
    }

    #[test]
    fn member_that_has_just_started_has_not_caught_up() {
        let mut without_leader = follower();
        without_leader.status.as_mut().expect("it responds").leader = None;
        assert!(!is_settled_with(without_leader), "it knows no leader");
        for last_contact_ms in [None, Some(5900)] {
            let mut silent = follower();
            let progress = silent.member.progress.as_mut().expect("it follows");
            progress.last_contact_ms = last_contact_ms;
            assert!(!is_settled_with(silent), "{last_contact_ms:?}");
        }
        let unknown = report(MemberRole::Voter, None, true);
        assert!(!is_settled_with(unknown), "the leader gave no progress");
    }

    #[test]
    fn row_says_why_the_peer_connection_failed() {
        let mut refused = report(MemberRole::Voter, None, false);
        refused.error = Some("it cannot be reached".to_owned());
        refused.member.unreachable = Some("cluster token mismatch".to_owned());
        assert_eq!(
            row(&refused).last().map(String::as_str),
            Some("it cannot be reached: cluster token mismatch")
        );
    }

    #[test]
    fn unreachable_member_has_a_row() {
        let cluster = Cluster {
            members: vec![
                report(MemberRole::Voter, Some(progress(9, 1, None)), true),
                report(MemberRole::Voter, None, false),
            ],
        };
        let text = text(&cluster);
        let lines: Vec<Vec<&str>> = text
            .lines()
            .map(|line| line.split_whitespace().collect())
            .collect();
        assert_eq!(
            lines[1],
            [
                "4",
                "four",
                "voter",
                "5",
                "1",
                "90",
                "70",
                "60",
                "1",
                "20",
                "ms",
                "ago",
                "2",
                "min",
                "1.2.3",
                "1:grpc,2:grpc,3:down"
            ]
        );
        assert_eq!(
            lines[2],
            [
                "4",
                "four",
                "voter",
                "-",
                "-",
                "-",
                "-",
                "-",
                "-",
                "-",
                "-",
                "-",
                "-",
                "connection",
                "refused"
            ]
        );
        assert_eq!(lines.len(), 3, "no bars");
    }

    #[test]
    fn age_uses_a_fitting_unit() {
        for (ms, expected) in [
            (0, "0 s"),
            (119_999, "119 s"),
            (120_000, "2 min"),
            (7_200_000, "2 h"),
        ] {
            assert_eq!(age(ms), expected);
        }
    }
}
