//! Hands committed entries to the state machine, and its replies to their waiters.

use super::Driver;
use crate::apply::{AppliedBatch, Item, Work};
use crate::core::Committed;
use crate::error::FatalError;
use std::collections::VecDeque;
use std::sync::atomic::Ordering;

impl<R: Send + 'static> Driver<R> {
    /// Applies entries at once if that is quick, or else queues them for the apply thread.
    pub(super) fn apply(&mut self, entries: Vec<Committed>) -> Result<(), FatalError> {
        // The core must learn of applied batches in order, so none may be on its way here.
        let next = self.core.applied_index() + 1;
        let is_idle = entries.first().is_some_and(|it| it.position.index == next);
        let mut items: VecDeque<_> = entries.into_iter().map(|it| self.item(it)).collect();
        if is_idle && let Some(inline) = self.inline.upgrade() {
            // The next sync runs meanwhile.
            self.jobs.flush();
            if let Some(batch) = inline.try_apply(&mut items)? {
                self.applied(batch);
                // Commands may have been held back until this entry was applied.
                self.propose_batch();
            }
        }
        for item in items {
            self.items.push(Work::Entry(item));
        }
        Ok(())
    }

    fn item(&mut self, committed: Committed) -> Item<R> {
        let waiters = self.pending.committed(committed.position, self.leader);
        self.controls.committed(committed.position, self.leader);
        let counter = &self.shared.counters.proposals_committed;
        counter.fetch_add(waiters.len() as u64, Ordering::Relaxed);
        Item { committed, waiters }
    }

    pub(super) fn applied(&mut self, batch: AppliedBatch<R>) {
        self.core.applied(batch.index);
        self.readers.applied(batch.index);
        let is_joint = !self.core.outgoing().is_empty();
        self.controls.applied(batch.index, is_joint);
        self.batch.applied(self.shared.pending());
        batch.answer();
    }
}
