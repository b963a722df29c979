//! Checks a member's scheduled backups, from its metrics.

use super::{CheckResult, Finding};
use crate::status::all::age;

/// How long a backup that is due may take beyond another interval.
const GRACE_SECONDS: f64 = 60.0;

/// Nothing for a member without `backup.path`.
pub(super) fn check(alias: &str, metrics: &str) -> Option<Finding> {
    let gauge = |name: &str| {
        let mut values = metrics
            .lines()
            .filter_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        values.next()?.parse::<f64>().ok()
    };
    let seconds = gauge("placement_backup_age_seconds")?;
    let interval = gauge("placement_backup_interval_seconds")?;
    let newest = if seconds.is_finite() {
        format!("the newest is {} old", age((seconds * 1000.0) as u64))
    } else {
        "there is none".to_owned()
    };
    let (outcome, state) = if gauge("placement_backup_failing") == Some(1.0) {
        (CheckResult::Bad, "the last attempt has failed, and ")
    } else if !seconds.is_finite() {
        (CheckResult::Unknown, "")
    } else if seconds > 2.0 * interval + GRACE_SECONDS {
        (CheckResult::Bad, "overdue: ")
    } else {
        return Some(Finding::good("backups", format!("{alias}: {newest}")));
    };
    let finding = Finding::new("backups", outcome, format!("{alias}: {state}{newest}"));
    Some(finding.advise(
        "its log says why: check the space and the permissions of backup.path, or lower \
         backup.keep",
    ))
}
