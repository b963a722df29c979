//! A learner's side of its copy: its credit from the broker's copy rate, and the progress that it reports.

use placement_client::broker::CopyProgress;

use crate::core::context::Context;
use crate::core::message::{Update, entry_bytes};
use crate::core::node::copy_rate::MS_PER_SECOND;
use crate::core::shard::log::ReplicaLog;

/// A shard's write rate is an average over this time.
const WINDOW_MS: u64 = 3_000;
/// A learner that receives no update for this long does not count as copying.
const STALLED_MS: u64 = 10_000;

/// What a learner knows of its copy from the leader's updates.
#[derive(Default)]
pub(super) struct IncomingCopy {
    /// The bytes that the leader may send next.
    pub(super) credit: u64,
    /// The size of the leader's log.
    pub(super) leader_bytes: u64,
    /// The sample from the last update.
    latest: Sample,
    /// The first sample of the current average; `None` before the first update.
    window_start: Option<Sample>,
    /// The bytes per second that the leader appends, which the copy must exceed to ever finish.
    write_rate: Option<u64>,
}

/// The bytes that the leader had appended in its epoch at some time.
#[derive(Clone, Copy, Default)]
struct Sample {
    time_ms: u64,
    appended: u64,
}

impl IncomingCopy {
    /// Charges an update's records to the copy rate, and takes its figures.
    pub(super) fn record(&mut self, update: &Update, context: &mut Context) {
        if !update.records.is_empty() {
            let bucket = &mut context.copy_rate.incoming;
            bucket.settle(&mut self.credit, entry_bytes(&update.records));
        }
        self.leader_bytes = update.log_bytes;
        self.latest = Sample {
            time_ms: context.now_ms,
            appended: self.latest.appended.max(update.appended_bytes),
        };
        let start = *self.window_start.get_or_insert(self.latest);
        let elapsed_ms = context.now_ms - start.time_ms;
        if elapsed_ms >= WINDOW_MS {
            let appended = self.latest.appended - start.appended;
            self.write_rate = Some(appended * MS_PER_SECOND / elapsed_ms);
            self.window_start = Some(self.latest);
        }
    }

    /// The progress to report to the center, unless the copy has not begun or has stalled.
    pub(super) fn progress(&self, log: &ReplicaLog, context: &Context) -> Option<CopyProgress> {
        let is_running =
            self.window_start.is_some() && context.now_ms < self.latest.time_ms + STALLED_MS;
        is_running.then(|| {
            let mut progress = CopyProgress::new(log.id(), log.bytes(context), self.leader_bytes);
            progress.write_bytes_per_second = self.write_rate;
            progress
        })
    }
}
