//! Checks of the store's quota, its compaction and its leases.

use rest_types::status::Store;

use super::{CheckResult, Finding};

/// Quota usage at which to warn.
const QUOTA_PERCENT_MAX: u64 = 80;

/// Quota usage at which to warn if history has never been compacted.
const UNCOMPACTED_PERCENT_MAX: u64 = 10;

pub(super) fn quota(store: &Store) -> Finding {
    let quota = store.quota_bytes.max(1);
    let percent = store.logical_bytes.saturating_mul(100) / quota;
    let summary = format!("{percent} % of {} MiB", quota >> 20);
    match percent {
        0..QUOTA_PERCENT_MAX => Finding::good("space", summary),
        _ => {
            let outcome = if percent < 100 {
                CheckResult::Warning
            } else {
                CheckResult::Bad
            };
            Finding::new("space", outcome, summary).advise(
                "writes are rejected above the quota: compact, delete, or raise storage.quota_mib",
            )
        }
    }
}

/// Nothing unless the leases are near their limit.
pub(super) fn leases(store: &Store) -> Option<Finding> {
    let (leases, leases_max) = store.leases.zip(store.leases_max)?;
    let outcome = match leases.saturating_mul(100) / leases_max.max(1) {
        0..QUOTA_PERCENT_MAX => return None,
        100.. => CheckResult::Bad,
        _ => CheckResult::Warning,
    };
    let advice = "grants are refused at limits.leases_max; each put with a TTL grants one, and \
                  one with --expire-after or ?expire_after= needs none";
    Some(Finding::new("leases", outcome, format!("{leases} of {leases_max}")).advise(advice))
}

/// Nothing for a release that does not report the setting.
pub(super) fn compaction(store: &Store) -> Option<Finding> {
    if store.auto_compaction? {
        return Some(Finding::good("compaction", "automatic"));
    }
    let percent = store.logical_bytes.saturating_mul(100) / store.quota_bytes.max(1);
    Some(match store.compacted_revision {
        0 if percent < UNCOMPACTED_PERCENT_MAX => Finding::good(
            "compaction",
            "none yet; history grows unless a client compacts or \
             storage.auto_compaction_period_ms is set",
        ),
        0 => Finding::new(
            "compaction",
            CheckResult::Warning,
            "history has never been compacted",
        )
        .advise(
            "it grows until writes stop at the quota: storage.auto_compaction_period_ms = \
             3600000 keeps an hour of it",
        ),
        revision => Finding::good(
            "compaction",
            format!("by a client, up to revision {revision}"),
        ),
    })
}
