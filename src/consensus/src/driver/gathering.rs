//! When the commands that wait become an entry, and the readers a round.
//!
//! An entry costs every member a sync, several messages and a batch of the state, however little it holds. So with many
//! clients there is one on its way at a time, and whatever arrives meanwhile shares the next.

use super::Driver;
use crate::clock::Stopwatch;
use crate::status::Role;
use std::ops::Range;
use std::time::Duration;

/// Commands taken into one turn: about what one sync takes along at full speed.
pub(super) const PROPOSALS_PER_TURN_MAX: usize = 8192;
/// Readers taken into one turn; they share one round anyway.
pub(super) const READS_PER_TURN_MAX: usize = 8192;
/// With so many commands in flight, new ones wait until the entry before them is applied. Fewer would find little
/// company by waiting. More fill their entries anyway, and gain by one being synced while another is applied.
const CROWD: Range<usize> = 8..256;
/// How long they wait at most. Where members are far away, entries follow at this distance instead of a round trip.
const HOLD_TIME: Duration = Duration::from_millis(10);

impl<R: Send + 'static> Driver<R> {
    /// Whether the threads of this node have room for another entry. A second write under way would halve the groups
    /// and, at 64 clients, cost a quarter more CPU per command for no more throughput.
    pub(super) fn may_propose(&self) -> bool {
        // Of a node that does not lead the queue is emptied in any case: each command is refused.
        self.core.role() != Role::Leader || (self.writes.is_empty() && self.items.is_empty())
    }

    /// When the commands that are held back go in any case.
    pub(super) fn held_until(&self) -> Option<(Stopwatch, Duration)> {
        self.held_since.map(|since| (since, HOLD_TIME))
    }

    /// Proposes the commands that were taken and all that have come since, unless it is better to wait.
    pub(super) fn propose_gathered(&mut self) {
        if self.proposals.is_empty() || self.holds_back() {
            return;
        }
        self.held_since = None;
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

    fn holds_back(&mut self) -> bool {
        let is_busy = self.core.applied_index() < self.core.last_index();
        let is_crowded = CROWD.contains(&self.shared.pending());
        // The entries of a sole voter are cheap: waiting cost it a seventh of its throughput and saved nothing.
        let leads_others = self.core.role() == Role::Leader && self.core.voters().len() > 1;
        if !leads_others || !is_busy || !is_crowded {
            return false;
        }
        let since = self.held_since.get_or_insert_with(Stopwatch::start);
        since.elapsed() < HOLD_TIME
    }
}
