//! Finds credentials that were replaced only in part. Open connections hide that until the next restart.

use super::{CheckResult, Finding};

/// Checks the metrics of one member.
pub(super) fn check(alias: &str, metrics: &str, leader: Option<u64>) -> Vec<Finding> {
    let is_zero = |series: &str| {
        metrics
            .lines()
            .any(|line| line.strip_prefix(series) == Some(" 0"))
    };
    let mut findings = Vec::new();
    for ports in ["client", "peer"] {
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
        findings.push(Finding::new("peer link", CheckResult::Bad, found).advise("its log says why; check its cluster token and certificates before you restart any member"));
    }
    findings
}
