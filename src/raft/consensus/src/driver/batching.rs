//! Batches waiting commands into entries and waiting readers into read rounds.
//!
//! However small, an entry costs every member a sync, several messages and a state batch. With many clients, only one
//! entry is therefore in flight at a time, and commands that arrive meanwhile share the next.

use super::Driver;
use super::batch_delay::BatchDelay;
use crate::clock::Stopwatch;
use crate::core::Message;
use crate::status::Role;
use std::time::Duration;

/// Maximum commands per driver iteration: about what one sync covers at full load.
pub(super) const PROPOSAL_BATCH_MAX: usize = 8192;
/// Maximum readers per driver iteration. They all share one round.
pub(super) const READ_BATCH_MAX: usize = 8192;

/// Timing state of the next proposal batch.
pub(super) struct ProposalBatch {
    clock: Stopwatch,
    delay: BatchDelay,
    /// Set while commands are held back.
    until: Option<Duration>,
    /// Deferred commit notifications: one message per member and per entry that was in flight.
    unsent: Vec<Message>,
}

impl ProposalBatch {
    pub(super) fn start() -> ProposalBatch {
        ProposalBatch {
            clock: Stopwatch::start(),
            delay: BatchDelay::default(),
            until: None,
            unsent: Vec::new(),
        }
    }

    /// The time at which held-back commands are proposed regardless.
    pub(super) fn deadline(&self) -> Option<(Stopwatch, Duration)> {
        self.until.map(|until| (self.clock, until))
    }

    /// See [`BatchDelay::applied`].
    pub(super) fn applied(&mut self, in_flight: usize) {
        self.delay.applied(self.clock.elapsed(), in_flight);
    }
}

impl<R: Send + 'static> Driver<R> {
    /// Whether the worker threads can take another entry. A second concurrent write would halve the batch size and, at
    /// 64 clients, cost 25% more CPU per command without improving throughput.
    fn may_propose(&self) -> bool {
        // A non-leader always drains the queue, rejecting each command.
        self.core.role() != Role::Leader || (self.writes.is_empty() && self.items.is_empty())
    }

    /// Whether a new command should wake the driver: it is the first of a batch, or may be the last one awaited.
    pub(super) fn takes_proposals(&self) -> bool {
        let matters = self.proposals.is_empty() || !self.is_busy();
        self.proposals_open && matters && self.may_propose()
    }

    /// Proposes the received commands and any queued behind them, unless the batch should wait.
    pub(super) fn propose_batch(&mut self) {
        if self.proposals.is_empty() {
            return;
        }
        let now = self.batch.clock.elapsed();
        self.batch.until = self.hold_until(now);
        if self.batch.until.is_some() {
            return;
        }
        self.batch.delay.proposed(now);
        let since = std::iter::from_fn(|| self.inbox.proposals_rx.try_recv().ok());
        let room = PROPOSAL_BATCH_MAX.saturating_sub(self.proposals.len());
        self.proposals.extend(since.take(room));
        let time_ms = self.shared.log_clock.now_ms();
        self.pending
            .propose(&mut self.core, &mut self.proposals, time_ms);
    }

    /// Adds the received readers, and any queued behind them, to a read round.
    pub(super) fn read_batch(&mut self) {
        if self.readers_in.is_empty() {
            return;
        }
        let since = std::iter::from_fn(|| self.inbox.reads_rx.try_recv().ok());
        let room = READ_BATCH_MAX.saturating_sub(self.readers_in.len());
        self.readers_in.extend(since.take(room));
        self.readers.join(&mut self.core, &mut self.readers_in);
    }

    /// Sends messages in order. While commands are held back, commit notifications wait to go out with their entry.
    pub(super) fn send_batched(&mut self, mut messages: Vec<Message>) {
        let ProposalBatch { until, unsent, .. } = &mut self.batch;
        let may_wait = until.is_some() && messages.iter().all(Message::is_empty_append);
        unsent.append(&mut messages);
        if !may_wait && !unsent.is_empty() {
            self.peers.send(std::mem::take(unsent));
        }
    }

    fn is_busy(&self) -> bool {
        self.core.applied_index() < self.core.last_index()
    }

    fn hold_until(&mut self, now: Duration) -> Option<Duration> {
        // A sole voter's entries are cheap: delaying them cost a seventh of its throughput and saved nothing.
        let leads_others = self.core.role() == Role::Leader && self.core.voters().len() > 1;
        if !leads_others || self.stopping.is_some() {
            return None;
        }
        let (in_flight, is_busy) = (self.shared.pending(), self.is_busy());
        self.batch.delay.until(now, in_flight, is_busy)
    }
}
