//! Auto-compaction: the leader compacts history beyond the configured retention. Every member samples the current
//! revision over time, and saves that, so neither a leader change nor a restart begins the period again.

mod quota;
mod samples;

use config::StorageConfig;
use consensus::{Handle, Role};
use samples::RevisionSamples;
use state_machine::kv::{KvReader, Rejection};
use state_machine::machine::{self, Reply};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

/// How often the store is checked, unless a short period needs more frequent checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The check interval with `storage.compact_before_quota`. The room that is left must outlast a few of them.
const QUOTA_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The shortest check interval.
const CHECK_INTERVAL_MIN: Duration = Duration::from_millis(50);
/// History is compacted in steps of 1/`STEPS` of the retention, so each step is small and at most one extra step is
/// retained.
const STEPS: u32 = 10;
/// The file of the samples in the data directory. It is not synced, and losing it only keeps more history.
const SAMPLES_FILE: &str = "compaction-samples";
/// How often the samples are saved. A restart keeps that much more history, plus its downtime.
const SAVE_INTERVAL: Duration = Duration::from_secs(1);
/// Timeout after which a compaction is proposed again.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);

/// The shares of the quota at which uncompacted history is logged.
const GROWTH_WARNING_PERCENTS: [u64; 5] = [10, 25, 50, 75, 90];
const GROWTH_REMEDY: &str = "storage.auto_compaction_period_ms = 3600000 keeps an hour of it";

/// The retention settings. A revision is retained if either setting retains it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Retention {
    /// Number of newest revisions to retain; 0 sets no limit by count.
    revisions: i64,
    /// How long to retain a revision after it was current; zero sets no limit by age.
    period: Duration,
}

impl Retention {
    fn is_unlimited(self) -> bool {
        self.revisions == 0 && self.period.is_zero()
    }

    /// The revision to compact to; `None` if less than one step would be compacted.
    fn due(
        self,
        samples: &RevisionSamples,
        now: Duration,
        newest: i64,
        compacted: i64,
    ) -> Option<i64> {
        let by_revisions = match self.revisions {
            0 => i64::MAX,
            revisions => newest - revisions,
        };
        let by_period = if self.period.is_zero() {
            i64::MAX
        } else {
            samples.before(now, self.period)?
        };
        let target = by_revisions.min(by_period);
        let step = (self.revisions / i64::from(STEPS)).max(1);
        (!self.is_unlimited() && target > 0 && target - compacted.max(0) >= step).then_some(target)
    }
}

/// Compacts while this member is the leader, until stopped.
pub async fn compact(
    config: StorageConfig,
    data_path: PathBuf,
    handle: Handle<Reply>,
    published: Arc<KvReader>,
    stop: CancellationToken,
) -> Result<(), !> {
    let retention = Retention {
        revisions: i64::try_from(config.auto_compaction_revisions).unwrap_or(i64::MAX),
        period: config.auto_compaction_period,
    };
    if retention.is_unlimited() && !config.compact_before_quota {
        let warning = warn_of_growth(config.quota_bytes, &published);
        stop.run_until_cancelled(warning).await;
        return Ok(());
    }
    let longest = if config.compact_before_quota {
        QUOTA_CHECK_INTERVAL
    } else {
        CHECK_INTERVAL
    };
    let interval = if retention.period.is_zero() {
        longest
    } else {
        (retention.period / STEPS).clamp(CHECK_INTERVAL_MIN, longest)
    };
    let mut growth = quota::Growth::default();
    let mut is_announced = false;
    let samples_path = data_path.join(SAMPLES_FILE);
    let (earlier, mut samples) = RevisionSamples::load(&samples_path).await;
    let (started, mut saved, mut saving) = (Instant::now(), earlier, JoinSet::new());
    loop {
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            () = tokio::time::sleep(interval) => {}
        }
        let (now, newest) = (
            earlier.saturating_add(started.elapsed()),
            published.revision(),
        );
        samples.record(now, newest, retention.period);
        // A slow disk must not delay the check of the quota.
        saving.try_join_next();
        if !retention.period.is_zero() && now - saved >= SAVE_INTERVAL && saving.is_empty() {
            saved = now;
            saving.spawn(samples.save(now, samples_path.clone()));
        }
        // Skipped revisions hold no history and do not count towards the retention.
        let counted = newest
            - published
                .skipped()
                .among_newest(newest, retention.revisions);
        let compacted = published.compacted_revision();
        let by_quota = growth
            .check(newest, published.logical_bytes(), config.quota_bytes)
            .filter(|revision| config.compact_before_quota && *revision > compacted);
        if by_quota.is_some() && !std::mem::replace(&mut is_announced, true) {
            log::info!(
                "the store is near its quota, so storage.compact_before_quota gives up the oldest history"
            );
        }
        if let Some(revision) = retention
            .due(&samples, now, counted, compacted)
            .max(by_quota)
            && handle.status().role == Role::Leader
        {
            tokio::select! {
                () = stop.cancelled() => return Ok(()),
                () = compact_at(revision, &handle, &published) => {}
            }
        }
    }
}

/// Without auto-compaction, warns at each of [`GROWTH_WARNING_PERCENTS`] that no client has compacted since the last.
async fn warn_of_growth(quota_bytes: u64, published: &KvReader) {
    log::info!(
        "auto-compaction is off, so history grows until a client compacts it; {GROWTH_REMEDY}"
    );
    let (mut passed, mut compacted) = (0, -1);
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let percent = published.logical_bytes() / (quota_bytes / 100).max(1);
        let reached = GROWTH_WARNING_PERCENTS.partition_point(|level| *level <= percent);
        if reached > std::mem::replace(&mut passed, reached) {
            let before = std::mem::replace(&mut compacted, published.compacted_revision());
            if before == compacted {
                log::warn!(
                    "the store uses {percent} % of storage.quota_mib, at which writes stop, and its history is not \
                     being compacted; {GROWTH_REMEDY}"
                );
            }
        }
    }
}

async fn compact_at(revision: i64, handle: &Handle<Reply>, published: &KvReader) {
    let command = machine::encode_auto_compact(revision);
    let failure = match timeout(PROPOSAL_TIMEOUT, handle.propose(command)).await {
        Ok(Ok(Reply::Compact(Ok(_)))) => {
            published.auto_compactions.fetch_add(1, Relaxed);
            log::debug!("history up to revision {revision} is compacted");
            return;
        }
        // Already compacted by another request.
        Ok(Ok(Reply::Compact(Err(Rejection::Compacted)))) => return,
        Ok(Ok(reply)) => format!("{reply:?}"),
        Ok(Err(error)) => error.to_string(),
        Err(_) => "timed out".to_owned(),
    };
    published.auto_compaction_failures.fetch_add(1, Relaxed);
    log::warn!("compact history up to revision {revision}: {failure}; will retry");
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn retention(revisions: i64, seconds: u32) -> Retention {
        Retention {
            revisions,
            period: seconds * SECOND,
        }
    }

    /// Simulates a store that grows by ten revisions per second. Returns each compaction's second and revision.
    fn compactions(retention: Retention, seconds: u32) -> Vec<(u32, i64)> {
        let (mut samples, mut compacted, mut done) = (RevisionSamples::default(), -1, Vec::new());
        for second in 0..=seconds {
            let (now, newest) = (second * SECOND, 1 + 10 * i64::from(second));
            samples.record(now, newest, retention.period);
            if let Some(revision) = retention.due(&samples, now, newest, compacted) {
                compacted = revision;
                done.push((second, revision));
            }
        }
        done
    }

    #[test]
    fn retains_newest_revisions_plus_at_most_a_tenth() {
        assert_eq!(
            compactions(retention(100, 0), 13),
            [(11, 11), (12, 21), (13, 31)]
        );
        assert_eq!(compactions(retention(1000, 0), 119), [(110, 101)]);
    }

    #[test]
    fn retains_revisions_within_period() {
        let done = compactions(retention(0, 20), 26);
        assert_eq!(done, [(20, 1), (22, 21), (24, 41), (26, 61)]);
        for (second, revision) in done {
            assert!(revision <= 1 + 10 * i64::from(second - 20));
        }
    }

    #[test]
    fn retains_what_either_setting_retains() {
        assert_eq!(compactions(retention(100, 20), 19), []);
        assert_eq!(compactions(retention(1000, 1), 90), []);
        let by_revisions = compactions(retention(300, 20), 40);
        assert_eq!(by_revisions.first(), Some(&(33, 31)));
    }

    #[test]
    fn idle_store_is_compacted_once() {
        let mut samples = RevisionSamples::default();
        let retention = retention(0, 10);
        let mut compacted = -1;
        let mut count = 0;
        for second in 0..100 {
            samples.record(second * SECOND, 7, retention.period);
            if let Some(revision) = retention.due(&samples, second * SECOND, 7, compacted) {
                (compacted, count) = (revision, count + 1);
            }
        }
        assert_eq!((compacted, count), (7, 1));
        assert!(samples.0.len() <= STEPS as usize + 2, "{}", samples.0.len());
    }
}
