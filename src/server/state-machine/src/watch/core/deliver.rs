//! Delivery of new revisions to synced watchers.

use super::{Core, SyncState, WatcherId};
use crate::kv::Revision;
use crate::watch::metrics::increment;
use crate::watch::outbox::{Batch, Revisions};
use mutants::mutant;
use std::sync::Arc;

impl Core {
    /// Delivers the next revision.
    ///
    /// # Panics
    /// When it is not the next one, because watchers would miss the gap.
    pub(crate) fn distribute(&mut self, revision: &Arc<Revision>) {
        let number = revision.number();
        assert_eq!(number, self.distributed + 1, "revisions are consecutive");
        let mut found: Vec<WatcherId> = Vec::new();
        for event in revision.events() {
            let watchers = &self.watchers;
            self.index.find(event.key(), |id| {
                let wants = |watcher: &super::Watcher| {
                    watcher.state == SyncState::Synced
                        && watcher.next <= number
                        && watcher.spec.matches_kind(event.is_delete())
                };
                if watchers.get(&id).is_some_and(wants) {
                    found.push(id);
                }
            });
            // A batch filters the revision's events itself, so each watcher is offered the revision once. Flushing here
            // keeps the list short when a revision has many events.
            if revision.events().len() > 1 {
                self.offer_all(&mut found, revision);
            }
        }
        self.offer_all(&mut found, revision);
        self.distributed = number;
        self.newest = self.newest.max(number);
    }

    fn offer_all(&mut self, found: &mut Vec<WatcherId>, revision: &Arc<Revision>) {
        if mutant!(RevisionInParts) {
            return self.offer_parts(found, revision);
        }
        for id in found.drain(..) {
            self.offer(id, revision);
        }
    }

    /// Mutant: delivers each event of a revision separately.
    fn offer_parts(&mut self, found: &mut Vec<WatcherId>, revision: &Arc<Revision>) {
        for id in found.drain(..) {
            for part in revision.parts() {
                let watcher = self.watchers.get(&id);
                if watcher.is_some_and(|watcher| watcher.spec.matches(&part.events()[0])) {
                    self.offer(id, &part);
                }
            }
        }
    }

    /// Puts a revision in a synced watcher's outbox, or parks the watcher if it is full.
    fn offer(&mut self, id: WatcherId, revision: &Arc<Revision>) {
        let Some(watcher) = self.watchers.get_mut(&id) else {
            return;
        };
        let Some(stream) = self.streams.get(&watcher.stream) else {
            return;
        };
        let number = revision.number();
        watcher.header = watcher.header.max(number);
        let batch = Batch {
            watch_id: watcher.watch_id,
            revision: watcher.header,
            revisions: Revisions::One(Arc::clone(revision)),
            from: number,
            bytes: revision.bytes(),
            spec: Arc::clone(&watcher.spec),
        };
        let is_queued = stream.outbox.push(batch).is_ok();
        let is_queued = is_queued || mutant!(FullMisses);
        if is_queued {
            watcher.next = number + 1;
            watcher.is_idle = false;
        } else {
            watcher.next = number;
            increment(&self.metrics.fell_behind);
            self.set_state(id, SyncState::Parked);
        }
    }

    /// Revisions up to `upto` are not in memory: moves the synced watchers that need them to the catch-up queue.
    pub(crate) fn skip(&mut self, upto: i64) {
        let first = self.distributed + 1;
        let is_affected =
            |watcher: &super::Watcher| watcher.state == SyncState::Synced && watcher.next <= upto;
        let watchers = self
            .watchers
            .iter()
            .filter(|(_, watcher)| is_affected(watcher));
        let mut skipped: Vec<WatcherId> = watchers.map(|(id, _)| *id).collect();
        // Creation order, independent of hash map order.
        skipped.sort_unstable();
        for id in skipped {
            if let Some(watcher) = self.watchers.get_mut(&id) {
                watcher.next = watcher.next.max(first);
                if mutant!(LastAgain) {
                    watcher.next = (first - 1).max(watcher.spec.start);
                }
            }
            self.fall_behind(id);
        }
        self.distributed = self.distributed.max(upto);
        self.newest = self.newest.max(upto);
    }
}
