//! When the commands that wait become an entry, and the readers a round.
//!
//! An entry costs every member a sync, several messages and a batch of the state, however little it holds. So with many
//! clients there is one on its way at a time, and whatever arrives meanwhile shares the next.

use super::Driver;
use super::batch_delay::Hold;
use crate::clock::Stopwatch;
use crate::core::Message;
use crate::status::Role;
use std::time::Duration;

/// Commands taken into one turn: about what one sync takes along at full speed.
pub(super) const PROPOSALS_PER_TURN_MAX: usize = 8192;
/// Readers taken into one turn; they share one round anyway.
pub(super) const READS_PER_TURN_MAX: usize = 8192;

/// What waits for the next entry, and for how long.
pub(super) struct Gathering {
    clock: Stopwatch,
    hold: Hold,
    /// Set while commands are held back.
    until: Option<Duration>,
    /// News of commits: a message for each member and each entry that was under way.
    unsent: Vec<Message>,
}

impl Gathering {
    pub(super) fn start() -> Gathering {
        Gathering {
            clock: Stopwatch::start(),
            hold: Hold::default(),
            until: None,
            unsent: Vec::new(),
        }
    }

    /// When the commands that are held back go in any case.
    pub(super) fn deadline(&self) -> Option<(Stopwatch, Duration)> {
        self.until.map(|until| (self.clock, until))
    }

    /// See [`Hold::applied`].
    pub(super) fn applied(&mut self, in_flight: usize) {
        self.hold.applied(self.clock.elapsed(), in_flight);
    }
}

impl<R: Send + 'static> Driver<R> {
    /// Whether the threads of this node have room for another entry. A second write under way would halve the groups
    /// and, at 64 clients, cost a quarter more CPU per command for no more throughput.
    fn may_propose(&self) -> bool {
        // Of a node that does not lead the queue is emptied in any case: each command is refused.
        self.core.role() != Role::Leader || (self.writes.is_empty() && self.items.is_empty())
    }

    /// Whether another command is worth a turn: it is the first, or may be the last that is waited for.
    pub(super) fn takes_proposals(&self) -> bool {
        let matters = self.proposals.is_empty() || !self.is_busy();
        self.proposals_open && matters && self.may_propose()
    }

    /// Proposes the commands that were taken and all that have come since, unless it is better to wait.
    pub(super) fn propose_gathered(&mut self) {
        if self.proposals.is_empty() {
            return;
        }
        let now = self.gathering.clock.elapsed();
        self.gathering.until = self.hold_until(now);
        if self.gathering.until.is_some() {
            return;
        }
        self.gathering.hold.proposed(now);
        let since = std::iter::from_fn(|| self.inbox.proposals_rx.try_recv().ok());
        let room = PROPOSALS_PER_TURN_MAX.saturating_sub(self.proposals.len());
        self.proposals.extend(since.take(room));
        let time_ms = self.shared.log_clock.now_ms();
        self.pending
            .propose(&mut self.core, &mut self.proposals, time_ms);
    }

    /// Has the readers that were taken, and all that have come since, wait for a round.
    pub(super) fn read_gathered(&mut self) {
        if self.readers_in.is_empty() {
            return;
        }
        let since = std::iter::from_fn(|| self.inbox.reads_rx.try_recv().ok());
        let room = READS_PER_TURN_MAX.saturating_sub(self.readers_in.len());
        self.readers_in.extend(since.take(room));
        self.readers.join(&mut self.core, &mut self.readers_in);
    }

    /// Sends messages in their order. While commands are held back, the news of a commit waits for their entry.
    pub(super) fn send_gathered(&mut self, mut messages: Vec<Message>) {
        let Gathering { until, unsent, .. } = &mut self.gathering;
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
        // The entries of a sole voter are cheap: waiting cost it a seventh of its throughput and saved nothing.
        let leads_others = self.core.role() == Role::Leader && self.core.voters().len() > 1;
        if !leads_others || self.stopping.is_some() {
            return None;
        }
        let (in_flight, is_busy) = (self.shared.pending(), self.is_busy());
        self.gathering.hold.until(now, in_flight, is_busy)
    }
}
