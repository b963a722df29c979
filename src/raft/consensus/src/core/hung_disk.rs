//! Notices a leader whose disk hangs while the others' disks work. Such a leader commits with its followers, but
//! applies and answers nothing.

use super::{Core, Position, Role};

/// The leader's write must have waited alone this many times as long as the followers took for it. Among disks that are
/// all slow, a transfer would gain nothing.
const ALONE_FACTOR: usize = 3;

/// An election waits for two syncs in a row, and begins anew after an election timeout. It is safe to cause one if this
/// many of the followers' syncs fit into that time.
const SYNCS_PER_ELECTION: usize = 3;
/// For this many election timeouts after a slow write of the followers, their next one is expected to be slow too.
const SLOW_ELECTION_TIMEOUTS: usize = 3;

/// How long the oldest write that is not durable has waited.
#[derive(Debug, Default)]
pub(super) struct OldestWrite {
    number: Option<u64>,
    /// The ticks in which this member led, and the others could have gone on without it.
    alone_ticks: usize,
    other_ticks: usize,
}

impl Core {
    pub(super) fn tick_oldest_write(&mut self) {
        let number = self.oldest_write_number();
        if number.is_none() || number != self.oldest_write.number {
            self.oldest_write = OldestWrite {
                number,
                ..OldestWrite::default()
            };
        } else if self.role() == Role::Leader && self.is_dispensable() {
            self.oldest_write.alone_ticks += 1;
        } else {
            self.oldest_write.other_ticks += 1;
        }
        let election_ticks = self.config.election_ticks;
        self.slow_followers_ticks =
            if SYNCS_PER_ELECTION * self.oldest_write.other_ticks >= election_ticks {
                SLOW_ELECTION_TIMEOUTS * election_ticks
            } else {
                self.slow_followers_ticks.saturating_sub(1)
            };
    }

    /// Whether the followers have lately been so slow to store a write that an election among them may never end.
    pub(crate) fn has_slow_followers(&self) -> bool {
        self.slow_followers_ticks > 0
    }

    /// The member that should lead at once, because a write of this leader has waited for an election timeout while the
    /// others have stored its whole log.
    pub fn successor_of_hung_disk(&self) -> Option<u64> {
        let waited = &self.oldest_write;
        let ticks_min = (self.config.election_ticks).max(ALONE_FACTOR * waited.other_ticks);
        let hangs = waited.alone_ticks >= ticks_min
            && waited.number == self.oldest_write_number()
            && !self.is_transferring()
            && self.is_dispensable();
        hangs.then(|| self.successor())?
    }

    /// Whether the entry at `position` is committed, but waits for a write that has taken an election timeout.
    pub(crate) fn is_stranded(&self, position: Position) -> bool {
        let (waited, log) = (&self.oldest_write, &self.raw.raft.raft_log);
        waited.alone_ticks + waited.other_ticks >= self.config.election_ticks
            && (log.persisted + 1..=log.committed).contains(&position.index)
            && log.match_term(position.index, position.term)
    }
}
