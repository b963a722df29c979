//! Forgetting history by itself: the leader compacts what the configuration does not want kept. Every member notes
//! when which revision was the newest, so a change of the leader does not begin the period anew.

use crate::config::StorageConfig;
use crate::kv::{Published, Refusal};
use crate::machine::{self, Reply};
use consensus::{Handle, Role};
use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

/// How often the store is looked at, unless a short period asks for more.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// The same at most.
const LOOK_INTERVAL_MIN: Duration = Duration::from_millis(50);
/// Parts of the period, and of the revisions kept, in which history goes: each step is small, and at most one part
/// more is kept than was asked for.
const STEPS: u32 = 10;
/// An entry that takes longer is proposed again.
const PROPOSAL_TIME: Duration = Duration::from_secs(5);

/// What is to be kept. What either keeps stays.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Kept {
    /// The newest revisions; 0: all.
    revisions: i64,
    /// What was the newest within this time; zero: at any time.
    period: Duration,
}

/// Which revision was the newest when; oldest first.
#[derive(Debug, Default)]
struct Past(VecDeque<(Duration, i64)>);

impl Past {
    /// Notes the newest revision at `now`, and forgets what is of no use for `period` any more.
    fn note(&mut self, now: Duration, newest: i64, period: Duration) {
        let is_due = |(at, _): &(Duration, i64)| now.saturating_sub(*at) >= period / STEPS;
        if self.0.back().is_none_or(is_due) {
            self.0.push_back((now, newest));
        }
        while self
            .0
            .get(1)
            .is_some_and(|(at, _)| now.saturating_sub(*at) >= period)
        {
            self.0.pop_front();
        }
    }

    /// The revision that was the newest a period ago, if that is known.
    fn before(&self, now: Duration, period: Duration) -> Option<i64> {
        let (at, revision) = self.0.front()?;
        (now.saturating_sub(*at) >= period).then_some(*revision)
    }
}

impl Kept {
    fn is_all(self) -> bool {
        self.revisions == 0 && self.period.is_zero()
    }

    /// Where to compact; `None` when that would not be worth an entry.
    fn due(self, past: &Past, now: Duration, newest: i64, compacted: i64) -> Option<i64> {
        let by_revisions = match self.revisions {
            0 => i64::MAX,
            revisions => newest - revisions,
        };
        let by_period = match self.period.is_zero() {
            true => i64::MAX,
            false => past.before(now, self.period)?,
        };
        let target = by_revisions.min(by_period);
        let step = (self.revisions / i64::from(STEPS)).max(1);
        (target > 0 && target - compacted.max(0) >= step).then_some(target)
    }
}

/// Compacts until stopped, whenever this node leads. Does nothing when all history is to be kept.
pub(super) async fn compact(
    config: StorageConfig,
    handle: Handle<Reply>,
    published: Arc<Published>,
    stop: CancellationToken,
) -> Result<(), Infallible> {
    let kept = Kept {
        revisions: i64::try_from(config.auto_compaction_revisions).unwrap_or(i64::MAX),
        period: config.auto_compaction_period,
    };
    if kept.is_all() {
        stop.cancelled().await;
        return Ok(());
    }
    let interval = match kept.period.is_zero() {
        true => LOOK_INTERVAL,
        false => (kept.period / STEPS).clamp(LOOK_INTERVAL_MIN, LOOK_INTERVAL),
    };
    let (started, mut past) = (Instant::now(), Past::default());
    loop {
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            () = tokio::time::sleep(interval) => {}
        }
        let (now, newest) = (started.elapsed(), published.revision());
        past.note(now, newest, kept.period);
        // Skipped revisions are no history, and do not count among those to keep.
        let counted = newest - published.skipped().among_newest(newest, kept.revisions);
        let due = kept.due(&past, now, counted, published.compacted_revision());
        if let Some(revision) = due
            && handle.status().role == Role::Leader
        {
            tokio::select! {
                () = stop.cancelled() => return Ok(()),
                () = compact_at(revision, &handle, &published) => {}
            }
        }
    }
}

async fn compact_at(revision: i64, handle: &Handle<Reply>, published: &Published) {
    let command = machine::encode_forget(revision);
    let failure = match timeout(PROPOSAL_TIME, handle.propose(command)).await {
        Ok(Ok(Reply::Compact(Ok(_)))) => {
            published.auto_compactions.fetch_add(1, Relaxed);
            log::debug!("history up to revision {revision} is compacted");
            return;
        }
        // Somebody else was faster.
        Ok(Ok(Reply::Compact(Err(Refusal::Compacted)))) => return,
        Ok(Ok(reply)) => format!("{reply:?}"),
        Ok(Err(error)) => error.to_string(),
        Err(_) => "it takes long".to_owned(),
    };
    published.auto_compaction_failures.fetch_add(1, Relaxed);
    log::warn!("compact history up to revision {revision}: {failure}; it is tried again");
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn kept(revisions: i64, seconds: u32) -> Kept {
        Kept {
            revisions,
            period: seconds * SECOND,
        }
    }

    /// A store that grows by ten revisions a second: where it is compacted, second by second.
    fn compactions(kept: Kept, seconds: u32) -> Vec<(u32, i64)> {
        let (mut past, mut compacted, mut done) = (Past::default(), -1, Vec::new());
        for second in 0..=seconds {
            let (now, newest) = (second * SECOND, 1 + 10 * i64::from(second));
            past.note(now, newest, kept.period);
            if let Some(revision) = kept.due(&past, now, newest, compacted) {
                compacted = revision;
                done.push((second, revision));
            }
        }
        done
    }

    #[test]
    fn the_newest_revisions_are_kept_and_at_most_a_tenth_more() {
        assert_eq!(
            compactions(kept(100, 0), 13),
            [(11, 11), (12, 21), (13, 31)]
        );
        assert_eq!(compactions(kept(1000, 0), 119), [(110, 101)]);
    }

    #[test]
    fn what_was_readable_within_the_period_stays_so() {
        let done = compactions(kept(0, 20), 26);
        assert_eq!(done, [(20, 1), (22, 21), (24, 41), (26, 61)]);
        for (second, revision) in done {
            assert!(revision <= 1 + 10 * i64::from(second - 20));
        }
    }

    #[test]
    fn what_either_keeps_stays() {
        assert_eq!(compactions(kept(100, 20), 19), []);
        assert_eq!(compactions(kept(1000, 1), 90), []);
        let by_revisions = compactions(kept(300, 20), 40);
        assert_eq!(by_revisions.first(), Some(&(33, 31)));
    }

    #[test]
    fn a_store_that_stands_still_is_compacted_once() {
        let mut past = Past::default();
        let kept = kept(0, 10);
        let mut compacted = -1;
        let mut count = 0;
        for second in 0..100 {
            past.note(second * SECOND, 7, kept.period);
            if let Some(revision) = kept.due(&past, second * SECOND, 7, compacted) {
                (compacted, count) = (revision, count + 1);
            }
        }
        assert_eq!((compacted, count), (7, 1));
        assert!(past.0.len() <= STEPS as usize + 2, "{}", past.0.len());
    }
}
