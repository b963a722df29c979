//! The replies that a follower has computed for its leader's latest write. A leader whose disk hangs has committed that
//! write but cannot apply it, so it claims the replies from its successor.

use crate::core::Position;
use crate::machine::ApplyContext;
use parking_lot::{Mutex, MutexGuard};
use std::collections::VecDeque;

/// The entries of one write whose replies are kept. At half a megabyte each, that is the default limit on proposals.
const ENTRIES_MAX: usize = 128;

/// The place of a command in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommandId {
    position: Position,
    /// The number of commands before it in its entry.
    slot: u64,
}

impl CommandId {
    pub(crate) fn new(position: Position, slot: usize) -> CommandId {
        let slot = slot as u64;
        CommandId { position, slot }
    }

    /// Encodes the id for another member.
    pub fn encode(self) -> Vec<u8> {
        let words = [self.position.index, self.position.term, self.slot];
        words.map(u64::to_be_bytes).concat()
    }

    /// Decodes an id; `None` if it is malformed.
    pub fn decode(bytes: &[u8]) -> Option<CommandId> {
        let (&[index, term, slot], []) = bytes.as_chunks() else {
            return None;
        };
        let [index, term, slot] = [index, term, slot].map(u64::from_be_bytes);
        let position = Position { index, term };
        Some(CommandId { position, slot })
    }
}

/// The replies of the latest write, and of the last one of the term before.
pub(crate) struct Unclaimed<R>(Mutex<[Write<R>; 2]>);

/// Consecutive entries with one timestamp, which a leader gives to all that it writes together.
struct Write<R> {
    term: u64,
    time_ms: u64,
    age_ticks: u32,
    /// The index of each entry, with its replies.
    entries: VecDeque<(u64, Vec<Option<R>>)>,
}

impl<R> Default for Write<R> {
    fn default() -> Self {
        Write {
            term: 0,
            time_ms: 0,
            age_ticks: 0,
            entries: VecDeque::new(),
        }
    }
}

impl<R> Default for Unclaimed<R> {
    fn default() -> Self {
        Unclaimed(Mutex::default())
    }
}

impl<R> Unclaimed<R> {
    fn writes(&self) -> MutexGuard<'_, [Write<R>; 2]> {
        self.0.lock()
    }

    /// Keeps the replies of an entry for which no caller waits on this member.
    pub(crate) fn keep(&self, entry: ApplyContext, replies: Vec<Option<R>>) {
        let [earlier, latest] = &mut *self.writes();
        if latest.term != entry.term {
            *earlier = std::mem::take(latest);
        } else if latest.time_ms != entry.time_ms {
            latest.entries.clear();
        } else if latest.entries.len() == ENTRIES_MAX {
            latest.entries.pop_front();
        }
        (latest.term, latest.time_ms, latest.age_ticks) = (entry.term, entry.time_ms, 0);
        latest.entries.push_back((entry.index, replies));
    }

    /// Takes the reply to a command, if it is still kept.
    pub(crate) fn claim(&self, CommandId { position, slot }: CommandId) -> Option<R> {
        let mut writes = self.writes();
        let write = writes.iter_mut().find(|write| write.term == position.term);
        let mut entries = write?.entries.iter_mut();
        let (_, replies) = entries.find(|(index, _)| *index == position.index)?;
        replies.get_mut(usize::try_from(slot).ok()?)?.take()
    }

    /// Drops the replies that are older than `ticks_max`.
    pub(crate) fn tick(&self, ticks_max: u32) {
        for write in self.writes().iter_mut() {
            write.age_ticks = write.age_ticks.saturating_add(1);
            if write.age_ticks > ticks_max {
                write.entries.clear();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keep(unclaimed: &Unclaimed<u64>, index: u64, term: u64, time_ms: u64) {
        let entry = ApplyContext {
            index,
            term,
            time_ms,
        };
        unclaimed.keep(entry, vec![Some(10 * index), Some(10 * index + 1)]);
    }

    fn claim(unclaimed: &Unclaimed<u64>, index: u64, term: u64, slot: usize) -> Option<u64> {
        let encoded = CommandId::new(Position { index, term }, slot).encode();
        unclaimed.claim(CommandId::decode(&encoded).expect("an id"))
    }

    #[test]
    fn last_write_of_a_term_outlasts_the_writes_of_the_next_for_a_while() {
        let unclaimed = Unclaimed::default();
        for (index, term, time_ms) in [(1, 1, 5), (2, 1, 6), (3, 1, 6), (5, 2, 7), (6, 2, 8)] {
            keep(&unclaimed, index, term, time_ms);
        }
        assert_eq!(claim(&unclaimed, 1, 1, 0), None);
        assert_eq!(claim(&unclaimed, 2, 1, 1), Some(21));
        assert_eq!(claim(&unclaimed, 3, 2, 0), None);
        assert_eq!(claim(&unclaimed, 3, 1, 2), None);
        unclaimed.tick(1);
        assert_eq!(claim(&unclaimed, 3, 1, 0), Some(30));
        unclaimed.tick(1);
        assert_eq!(claim(&unclaimed, 3, 1, 1), None);
    }

    #[test]
    fn entries_with_one_timestamp_are_bounded() {
        let unclaimed = Unclaimed::default();
        (0..=ENTRIES_MAX as u64).for_each(|index| keep(&unclaimed, index, 1, 5));
        assert_eq!(claim(&unclaimed, 0, 1, 0), None);
        assert_eq!(claim(&unclaimed, 1, 1, 0), Some(10));
    }
}
