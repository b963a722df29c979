//! Finds credentials that were replaced only in part. Open connections hide that until the next restart.

use std::collections::BTreeMap;

use super::{CheckResult, Finding};

const PORTS: [&str; 2] = ["client", "peer"];
const LIST_UPDATE_METRIC: &str = "placement_tls_revocation_list_update_timestamp_seconds";

/// The members' aliases by ports, and then by the time of their revocation list's next update, which tells lists apart.
#[derive(Default)]
pub(super) struct RevocationLists(BTreeMap<&'static str, BTreeMap<Option<String>, Vec<String>>>);

impl RevocationLists {
    /// Records the lists in the metrics of one member.
    pub(super) fn add(&mut self, alias: &str, metrics: &str) {
        for ports in PORTS {
            let series = format!("{LIST_UPDATE_METRIC}{{ports=\"{ports}\"}} ");
            let update = metrics.lines().find_map(|line| line.strip_prefix(&series));
            let lists = self.0.entry(ports).or_default();
            let members = lists.entry(update.map(str::to_owned)).or_default();
            members.push(alias.to_owned());
        }
    }

    /// A warning for the ports on which the members do not all have the same list.
    pub(super) fn differences(self) -> impl Iterator<Item = Finding> {
        let differing = self.0.into_iter().filter(|(_, lists)| lists.len() > 1);
        differing.map(|(ports, lists)| {
            let holders: Vec<_> = lists.values().map(|members| members.join(", ")).collect();
            let found = format!("the {ports} lists differ between {}", holders.join(" and "));
            Finding::new("revocation list", CheckResult::Warning, found).advise(
                "copy the newest list to every member: one with an older list accepts a \
                 revoked certificate",
            )
        })
    }
}

/// Checks the metrics of one member.
pub(super) fn check(alias: &str, metrics: &str, leader: Option<u64>) -> Vec<Finding> {
    let is_zero = |series: &str| {
        metrics
            .lines()
            .any(|line| line.strip_prefix(series) == Some(" 0"))
    };
    let mut findings = Vec::new();
    for ports in PORTS {
        if is_zero(&format!("placement_tls_files_usable{{ports=\"{ports}\"}}")) {
            let found = format!("{alias} would not work with its {ports} files after a restart");
            findings.push(
                Finding::new("TLS files", CheckResult::Warning, found)
                    .advise("its log says why; correct the files before you restart any member"),
            );
        }
    }
    if leader.is_some_and(|leader| is_zero(&format!("placement_peer_link_up{{peer=\"{leader}\"}}")))
    {
        let found =
            format!("{alias} cannot call the leader, so it does not count towards the quorum");
        findings.push(Finding::new("peer link", CheckResult::Bad, found).advise(
            "its log says why; check its cluster token and certificates before you restart any \
             member",
        ));
    }
    findings
}
