//! Checks the expiry of every certificate that a member uses, from its metrics.

use super::{CheckResult, Finding};

const DAY_SECONDS: i64 = 24 * 3600;

/// The metric, what it describes, and the days before the expiry at which to warn, as in the alert rules.
const KINDS: [(&str, &str, i64); 2] = [
    (
        "placement_tls_certificate_expiry_timestamp_seconds{",
        "certificate",
        7,
    ),
    (
        "placement_tls_ca_expiry_timestamp_seconds{",
        "CA certificate",
        30,
    ),
];

/// A finding for each certificate that expires soon, or else for the one that expires first. None without TLS.
pub fn check(alias: &str, metrics: &str, now: u64) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (metric, kind, warning_days) in KINDS {
        let samples = metrics.lines().filter_map(|line| {
            let (labels, until) = line.strip_prefix(metric)?.rsplit_once("} ")?;
            Some((labels, until.parse::<i64>().ok()? - now.cast_signed()))
        });
        for (labels, left) in samples {
            let (outcome, state) = match (left, left / DAY_SECONDS) {
                (..0, _) => (CheckResult::Bad, "has expired".to_owned()),
                (_, ..3) => (
                    CheckResult::Warning,
                    format!("expires in {} hours", left / 3600),
                ),
                (_, days) if days < warning_days => {
                    (CheckResult::Warning, format!("expires in {days} days"))
                }
                (_, days) => (CheckResult::Good, format!("is valid for {days} days")),
            };
            let found = format!("{alias}: the {kind} ({labels}) {state}");
            findings.push((left, Finding::new("certificates", outcome, found)));
        }
    }
    findings.sort_by_key(|(left, finding)| (finding.outcome == CheckResult::Good, *left));
    let findings = findings.into_iter().enumerate();
    let shown = findings.filter_map(|(rank, (_, finding))| match finding.outcome {
        CheckResult::Good => (rank == 0).then_some(finding),
        _ => Some(finding.advise("replace its file; members reload it within ten seconds")),
    });
    shown.collect()
}
