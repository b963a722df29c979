//! Catch-up scheduling: groups lagging watchers into steps and applies the results.

use super::{Core, StreamId, SyncState, WatcherId};
use crate::watch::catch_up::{LaggingWatcher, RevisionSpan, Source, Step, StepResult};
use crate::watch::metrics::increment;
use crate::watch::outbox::{Batch, Cause, Oversized, Revisions};
use crate::watch::recent::RevisionBuffer;
use std::sync::Arc;

/// Candidates examined per group slot. Keeps selection cheap when many watchers have no room.
const CANDIDATES_PER_SLOT: usize = 4;

impl Core {
    /// Whether any watcher is queued for catch-up.
    pub(crate) fn has_lagging(&self) -> bool {
        !self.behind.is_empty()
    }

    /// The next step, if any of the watchers whose turn it is can catch up. Those without room are parked, so the next
    /// call considers others.
    pub(crate) fn next_step(&mut self, recent: &RevisionBuffer) -> Option<Step> {
        let group = self.choose()?;
        let from = group.iter().map(|lagging| lagging.next).min()?;
        let source = match recent.since(from, self.tuning.step_revisions_max) {
            Some(revisions) => Source::Memory(revisions),
            None => {
                increment(&self.metrics.replays);
                Source::Store
            }
        };
        Some(Step {
            group,
            source,
            tuning: self.tuning,
        })
    }

    /// Groups the watcher whose turn it is with all that its step can reach, since it must pass none. Watchers whose
    /// outbox is full are parked.
    fn choose(&mut self) -> Option<Vec<LaggingWatcher>> {
        let mut group: Vec<LaggingWatcher> = Vec::new();
        let mut group_max = self.tuning.group_max;
        let span = self.tuning.step_rows_max as i64;
        let mut reach = None;
        let near_end = self.distributed - self.tuning.step_revisions_max as i64;
        let candidates = self.behind.take_turn(near_end);
        let candidates = candidates
            .take_while(|(place, _)| {
                place.next <= *reach.get_or_insert(place.next.saturating_add(span))
            })
            .take(CANDIDATES_PER_SLOT * group_max)
            .map(|(_, id)| id);
        for id in candidates.collect::<Vec<WatcherId>>() {
            let Some(watcher) = self.watchers.get(&id) else {
                continue;
            };
            let stream = self.streams.get(&watcher.stream);
            if !stream.is_some_and(|stream| stream.outbox.has_room()) {
                self.set_state(id, SyncState::Parked);
                continue;
            }
            if group.is_empty() {
                group_max = watcher.group_max;
            }
            group.push(LaggingWatcher {
                id,
                spec: Arc::clone(&watcher.spec),
                next: watcher.next,
            });
            self.set_state(id, SyncState::CatchingUp);
            if group.len() == group_max {
                break;
            }
        }
        (!group.is_empty()).then_some(group)
    }

    /// Applies the result of a step.
    pub(crate) fn finish_step(&mut self, result: StepResult) {
        match result.read {
            Ok(read) => {
                self.newest = self.newest.max(read.newest);
                let bytes = read.revisions.iter().map(|revision| revision.bytes()).sum();
                // Those that the step has not reached have had no turn, so they queue first.
                let reached =
                    (result.group).partition_point(|(lagging, _)| lagging.next <= read.upto + 1);
                let (reached, ahead) = result.group.split_at(reached);
                for (lagging, is_hit) in ahead.iter().rev().chain(reached) {
                    self.advance(lagging, *is_hit, &read, bytes);
                }
                if read.is_next_oversized {
                    self.split_or_cancel(&result.group, read.upto + 1);
                }
            }
            Err(error) => {
                log::error!("read history for watches: {error}");
                for (lagging, _) in result.group {
                    self.cancel_for(lagging.id, Cause::Unreadable);
                }
            }
        }
    }

    /// Handles a `revision` that is too large for `group` as a whole. Some watchers may want only a small part of it,
    /// so a mixed group tries again in halves.
    fn split_or_cancel(&mut self, group: &[(LaggingWatcher, bool)], revision: i64) {
        let is_uniform = group
            .array_windows()
            .all(|[(left, _), (right, _)]| left.spec.has_same_events(&right.spec));
        for (lagging, _) in group {
            let watcher = self.watchers.get_mut(&lagging.id);
            let Some(watcher) = watcher.filter(|watcher| watcher.next == revision) else {
                continue;
            };
            watcher.group_max = group.len().div_ceil(2);
            if is_uniform {
                self.cancel_for(lagging.id, Cause::Oversized(Oversized { revision }));
            }
        }
    }

    /// Delivers the revisions read to one watcher and advances it.
    fn advance(
        &mut self,
        lagging: &LaggingWatcher,
        is_hit: bool,
        read: &RevisionSpan,
        bytes: usize,
    ) {
        let id = lagging.id;
        let Some(watcher) = self.watchers.get_mut(&id) else {
            return;
        };
        // A watcher that started before the skipped revisions has seen none of them, and may pass over them.
        if let Some(revision) = read.skipped.next_after(watcher.spec.start) {
            let revision = revision.max(read.compacted);
            return self.cancel_for(id, Cause::Compacted { revision });
        }
        if watcher.next < read.compacted {
            let revision = read.compacted;
            return self.cancel_for(id, Cause::Compacted { revision });
        }
        if is_hit {
            let Some(stream) = self.streams.get(&watcher.stream) else {
                return;
            };
            let batch = Batch {
                watch_id: watcher.watch_id,
                revision: self.newest.max(watcher.header),
                revisions: Revisions::Many(Arc::clone(&read.revisions)),
                from: watcher.next,
                bytes,
                spec: Arc::clone(&watcher.spec),
            };
            watcher.header = batch.revision;
            if stream.outbox.push(batch).is_err() {
                return self.set_state(id, SyncState::Parked);
            }
            watcher.is_idle = false;
        }
        watcher.next = watcher.next.max(read.upto + 1);
        watcher.group_max = self.tuning.group_max;
        if watcher.next > self.distributed {
            self.set_state(id, SyncState::Synced)
        } else {
            self.fall_behind(id)
        }
    }

    /// Requeues a stream's parked watchers now that its outbox has room.
    pub(crate) fn unpark(&mut self, stream: StreamId) {
        let Some(open) = self.streams.get(&stream) else {
            return;
        };
        let parked: Vec<WatcherId> = open.parked.iter().copied().collect();
        for id in parked {
            self.fall_behind(id);
        }
    }
}
