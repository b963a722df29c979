//! Progress notifications, both on request and periodic.

use super::{Core, Limits, StreamId, SyncState, WatcherId};
use crate::watch::outbox::Notice;
use mutants::mutant;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use xxhash_rust::xxh3::xxh3_64;

/// Each stream's interval gets up to this fraction of jitter, so that streams do not all notify at once.
const JITTER_DIVISOR: u32 = 10;

/// Pending progress requests and the schedule of periodic notifications.
#[derive(Debug, Default)]
pub(super) struct Progress {
    /// Streams with a pending request, and the distributed revision at which it can be served. `None` if that must be
    /// recomputed because one of their watchers changed.
    requested: BTreeMap<StreamId, Option<i64>>,
    /// Next tick of each stream, as time since the hub started.
    due: BTreeSet<(Duration, StreamId)>,
    due_of: BTreeMap<StreamId, Duration>,
    /// The last compaction that idle watchers were moved past.
    compacted: i64,
}

impl Progress {
    /// Call when a watcher of the stream is added, removed or changes state.
    pub(super) fn invalidate(&mut self, stream: StreamId) {
        if let Some(revision) = self.requested.get_mut(&stream) {
            *revision = None;
        }
    }

    /// Starts periodic ticks for the stream, unless already scheduled.
    pub(super) fn enable_ticks(&mut self, stream: StreamId, now: Duration, limits: &Limits) {
        if !self.due_of.contains_key(&stream) {
            self.schedule(stream, now + interval(stream, limits));
        }
    }

    fn schedule(&mut self, stream: StreamId, at: Duration) {
        self.due.insert((at, stream));
        self.due_of.insert(stream, at);
    }

    pub(super) fn forget(&mut self, stream: StreamId) {
        self.requested.remove(&stream);
        if let Some(at) = self.due_of.remove(&stream) {
            self.due.remove(&(at, stream));
        }
    }
}

/// A stream's interval: the configured one plus up to a tenth.
fn interval(stream: StreamId, limits: &Limits) -> Duration {
    let share = f64::from(u32::from(xxh3_64(&stream.0.to_be_bytes()) as u16)) / f64::from(u16::MAX);
    limits.progress_interval + (limits.progress_interval / JITTER_DIVISOR).mul_f64(share)
}

impl Core {
    /// Records a progress request. It is served once all of the stream's watchers are synced.
    pub(crate) fn request_progress(&mut self, stream: StreamId) {
        if self.streams.contains_key(&stream) {
            self.progress.requested.insert(stream, None);
        }
    }

    /// Serves the pending requests that are ready. The notification shares the outbox with events, so it follows all
    /// events up to its revision.
    pub(crate) fn serve_progress_requests(&mut self) {
        let requested: Vec<(StreamId, Option<i64>)> = (self.progress.requested.iter())
            .map(|(stream, revision)| (*stream, *revision))
            .collect();
        for (stream, known) in requested {
            let Some(revision) = known.or_else(|| self.min_stream_progress(stream)) else {
                continue;
            };
            self.progress.requested.insert(stream, Some(revision));
            if revision <= self.distributed {
                self.progress.requested.remove(&stream);
                self.send_progress(stream, None);
            }
        }
    }

    /// The revision that must be distributed before the stream can be notified; `None` while any of its watchers is
    /// behind.
    fn min_stream_progress(&self, stream: StreamId) -> Option<i64> {
        let open = self.streams.get(&stream)?;
        if mutant!(ProgressAhead) {
            return Some(0);
        }
        if open.unsynced > 0 {
            return None;
        }
        let watchers = open
            .watchers
            .values()
            .filter_map(|id| self.watchers.get(id));
        Some(
            watchers
                .map(super::Watcher::min_progress)
                .max()
                .unwrap_or(0),
        )
    }

    /// Notifies the watchers that want progress of a revision from which they can still resume after a reconnect.
    pub(crate) fn pass_compaction(&mut self, compacted: i64) {
        if compacted == self.progress.compacted || compacted > self.distributed {
            return;
        }
        self.progress.compacted = compacted;
        for (stream, open) in &self.streams {
            for watcher in open
                .watchers
                .values()
                .filter_map(|id| self.watchers.get(id))
            {
                if watcher.spec.progress
                    && watcher.state == SyncState::Synced
                    && watcher.min_progress() < compacted
                {
                    self.send_progress(*stream, Some(watcher.watch_id));
                }
            }
        }
    }

    /// When [`Core::tick`] is next due, as time since the hub started.
    pub(crate) fn tick_at(&self) -> Option<Duration> {
        self.progress.due.first().map(|(at, _)| *at)
    }

    /// Sends progress notifications to the idle watchers of all streams that are due.
    pub(crate) fn tick(&mut self, now: Duration) {
        while let Some((at, stream)) = self.progress.due.first().copied()
            && at <= now
        {
            self.progress.due.remove(&(at, stream));
            self.progress.due_of.remove(&stream);
            if self.tick_stream(stream) {
                let next = now + interval(stream, &self.limits);
                self.progress.schedule(stream, next);
            }
        }
    }

    /// Notifies the idle watchers of one stream. Returns whether any watcher still wants notifications.
    fn tick_stream(&mut self, stream: StreamId) -> bool {
        let Some(open) = self.streams.get(&stream) else {
            return false;
        };
        let ids: Vec<WatcherId> = open.watchers.values().copied().collect();
        let mut is_wanted = false;
        for id in ids {
            let Some(watcher) = self.watchers.get_mut(&id) else {
                continue;
            };
            if !watcher.spec.progress {
                continue;
            }
            is_wanted = true;
            let was_idle = std::mem::replace(&mut watcher.is_idle, true);
            let is_synced = watcher.state == SyncState::Synced;
            if was_idle && is_synced && watcher.min_progress() <= self.distributed {
                let watch_id = watcher.watch_id;
                self.send_progress(stream, Some(watch_id));
            }
        }
        is_wanted
    }

    fn send_progress(&self, stream: StreamId, watch_id: Option<i64>) {
        let Some(open) = self.streams.get(&stream) else {
            return;
        };
        // Periodic notifications are dropped rather than piling up for a stream that is not reading.
        if watch_id.is_none() || !open.outbox.is_backed_up() {
            open.outbox.push_notice(Notice::Progress {
                watch_id,
                revision: self.distributed,
            });
        }
    }
}

impl super::Watcher {
    /// The revision that must be distributed before this watcher can be notified: not below its start, and not below
    /// any revision already reported to it.
    fn min_progress(&self) -> i64 {
        self.spec.start.max(self.next - 1).max(self.header)
    }
}
