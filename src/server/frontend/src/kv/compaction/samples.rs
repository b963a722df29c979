//! Which revision was current when. The time is that for which this member has run, in all its runs together, so a wall
//! clock that jumps compacts nothing early.

use super::STEPS;
use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Samples of the current revision over time, oldest first.
#[derive(Debug, Default)]
pub(super) struct RevisionSamples(pub(super) VecDeque<(Duration, i64)>);

impl RevisionSamples {
    /// The saved time and samples. Without an intact file, the period starts over.
    pub(super) async fn load(path: &Path) -> (Duration, Self) {
        let bytes = tokio::fs::read(path).await.unwrap_or_default();
        let (now, samples) = serde_json::from_slice(&bytes).unwrap_or_default();
        (now, RevisionSamples(samples))
    }

    /// Replaces the file with the samples as they are now.
    pub(super) fn save(&self, now: Duration, path: PathBuf) -> impl Future<Output = ()> + use<> {
        let (bytes, next) = (
            serde_json::to_vec(&(now, &self.0)),
            path.with_extension("new"),
        );
        async move {
            let writing = async {
                tokio::fs::write(&next, bytes?).await?;
                tokio::fs::rename(&next, &path).await
            };
            if let Err(error) = writing.await {
                log::debug!("save {}: {error}", path.display());
            }
        }
    }

    /// Records the current revision, and drops samples that `period` no longer needs.
    pub(super) fn record(&mut self, now: Duration, newest: i64, period: Duration) {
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

    /// The revision that was current one period ago, if known.
    pub(super) fn before(&self, now: Duration, period: Duration) -> Option<i64> {
        let (at, revision) = self.0.front()?;
        (now.saturating_sub(*at) >= period).then_some(*revision)
    }
}
