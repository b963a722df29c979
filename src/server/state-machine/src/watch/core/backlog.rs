//! The watchers that wait to catch up, and whose turn it is.
//!
//! Most turns go to the watcher at the lowest revision. Its group takes in the others as it reaches them, so that
//! scattered watchers share one scan of the history.

use super::WatcherId;
use std::collections::BTreeMap;

/// The kinds of turn, in their order.
const TURNS: [Turn; 8] = {
    use Turn::{LongestWaiting, NearEnd, Oldest};
    [
        LongestWaiting,
        NearEnd,
        Oldest,
        NearEnd,
        Oldest,
        NearEnd,
        Oldest,
        NearEnd,
    ]
};

#[derive(Clone, Copy)]
enum Turn {
    /// The watcher at the lowest revision.
    Oldest,
    /// A watcher that has almost caught up, and would otherwise wait for the whole scan.
    NearEnd,
    /// No watcher starves while older ones keep arriving.
    LongestWaiting,
}

/// A watcher's place. Places are ordered by revision, and then by arrival.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    /// The first revision that the watcher needs.
    pub(super) next: i64,
    ticket: u64,
}

#[derive(Debug, Default)]
pub(super) struct Backlog {
    by_place: BTreeMap<Place, WatcherId>,
    by_ticket: BTreeMap<u64, Place>,
    last_ticket: u64,
    turn: usize,
}

impl Backlog {
    pub(super) fn is_empty(&self) -> bool {
        self.by_place.is_empty()
    }

    /// Adds a watcher that needs the revisions from `next` on.
    pub(super) fn push(&mut self, id: WatcherId, next: i64) -> Place {
        self.last_ticket += 1;
        let ticket = self.last_ticket;
        let place = Place { next, ticket };
        self.by_place.insert(place, id);
        self.by_ticket.insert(ticket, place);
        place
    }

    pub(super) fn remove(&mut self, place: Place) {
        self.by_place.remove(&place);
        self.by_ticket.remove(&place.ticket);
    }

    /// The watcher whose turn it is, and then those at the same or later revisions. The revisions from `near_end` on
    /// are about one step from the newest.
    pub(super) fn take_turn(&mut self, near_end: i64) -> impl Iterator<Item = (Place, WatcherId)> {
        let near_end = Place {
            next: near_end,
            ticket: 0,
        };
        let first = (0..TURNS.len()).find_map(|_| {
            let turn = TURNS[self.turn];
            self.turn = (self.turn + 1) % TURNS.len();
            match turn {
                Turn::Oldest => self.by_place.keys().next(),
                Turn::NearEnd => self
                    .by_place
                    .range(near_end..)
                    .next()
                    .map(|(place, _)| place),
                Turn::LongestWaiting => self.by_ticket.values().next(),
            }
            .copied()
        });
        let later = self.by_place.range(first.unwrap_or(near_end)..);
        later.map(|(place, id)| (*place, *id))
    }
}
