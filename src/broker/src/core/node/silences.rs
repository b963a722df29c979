//! Finds the neighbors, the brokers that share a shard with this one, that have fallen silent.
//!
//! Brokers that [fail over fast](crate::Options::fail_over_fast) send each other [`Beat`]s. A neighbor is watched from
//! its first beat on, and any of its messages counts as one. A neighbor that says that it does not hear this broker is
//! not heard either, so a link that works in one direction is silent at both ends.

use std::collections::{BTreeMap, BTreeSet};

use mutants::mutant;
use placement_client::cluster::IsrMember;

use crate::core::message::Beat;
use crate::core::timing::SCAN_MS;

/// The beats that a broker sends within its limit.
pub(crate) const BEATS_PER_LIMIT: u64 = 4;
/// The lowest limit, which a few scans take to measure.
pub(crate) const LIMIT_MS_MIN: u64 = 4 * SCAN_MS;
/// A scan counts for at most this time, because a busy broker reads its messages late.
const ELAPSED_MS_MAX: u64 = 2 * SCAN_MS;
/// A shorter silence was a pause, which the default lease would have outlasted. No pause raises a limit beyond this.
const PAUSE_MS_MAX: u64 = 4_000;
/// After a pause, a neighbor's limit is this many times as long as that pause.
const RAISED_LIMIT_FACTOR: u64 = 2;
/// How long a neighbor keeps its raised limit after its last pause.
const RAISED_LIMIT_LIFETIME_MS: u64 = 600_000;

/// How well a broker is heard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Presence {
    /// The broker is heard, or is not watched.
    #[default]
    Heard,
    /// The broker has missed beats for half a limit, and may be about to be silent.
    Overdue,
    Silent,
    /// The broker's stream has closed, and its port refuses connections.
    Crashed,
}

impl Presence {
    /// Whether commits should not wait for the broker.
    pub(crate) fn is_lost(self) -> bool {
        matches!(self, Presence::Silent | Presence::Crashed)
    }
}

/// The beginning or the end of a neighbor's silence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    FellSilent { node: u32, limit_ms: u64 },
    Returned { node: u32, silent_ms: u64 },
}

#[derive(Default)]
pub(crate) struct Silences {
    /// The application's limit; `None` unless this broker watches for silence.
    pub(crate) limit_ms: Option<u64>,
    neighbors: BTreeMap<u32, Neighbor>,
    /// The time for which this broker has run and could have heard its neighbors. All times here are on this clock.
    clock_ms: u64,
    /// Since when some neighbor has always been heard. Without one, the fault is probably this broker's.
    connected_ms: Option<u64>,
    /// The changes that the driver has yet to take.
    pub(crate) changes: Vec<Change>,
    /// The silences that have turned out to be pauses.
    pub(crate) false_signs: u64,
}

/// One registration of a neighbor.
#[derive(Default)]
struct Neighbor {
    epoch: u64,
    /// The higher of the two brokers' limits; `None` before the neighbor's first beat.
    limit_ms: Option<u64>,
    /// When the neighbor's next beat is due, going by all that has arrived.
    arrival_due_ms: u64,
    /// When the neighbor's next beat is due, going only by what it has sent while it heard this broker.
    beat_due_ms: u64,
    presence: Presence,
    /// The limit that a pause has raised, and until when it holds.
    raised_limit: Option<RaisedLimit>,
}

#[derive(Clone, Copy)]
struct RaisedLimit {
    limit_ms: u64,
    until_ms: u64,
}

impl Neighbor {
    fn raised_limit_ms(&self, clock_ms: u64) -> u64 {
        let raised_limit = self
            .raised_limit
            .filter(|raised| clock_ms < raised.until_ms);
        raised_limit.map_or(0, |raised| raised.limit_ms)
    }

    fn excuse_until(&mut self, due_ms: u64) {
        self.arrival_due_ms = self.arrival_due_ms.max(due_ms);
        self.beat_due_ms = self.beat_due_ms.max(due_ms);
    }
}

impl Silences {
    pub(crate) fn neighbors(&self) -> BTreeSet<u32> {
        self.neighbors.keys().copied().collect()
    }

    /// Replaces the neighbors. All that is known of a broker ends with its registration.
    pub(crate) fn set_neighbors(&mut self, members: impl Iterator<Item = IsrMember>) {
        let mut before = std::mem::take(&mut self.neighbors);
        let neighbors = members.map(|IsrMember { node, epoch }| {
            let known = before.remove(&node).filter(|known| known.epoch == epoch);
            let new = || Neighbor {
                epoch,
                ..Neighbor::default()
            };
            (node, known.unwrap_or_else(new))
        });
        self.neighbors = neighbors.collect();
    }

    /// The beat that each neighbor gets now.
    pub(crate) fn beats(&self) -> impl Iterator<Item = Beat> {
        self.neighbors.iter().map(|(&node, neighbor)| Beat {
            to: IsrMember {
                node,
                epoch: neighbor.epoch,
            },
            limit_ms: self.limit_ms.unwrap_or(0),
            is_deaf: self.is_deaf_to(node),
        })
    }

    /// Whether nothing at all has arrived from a watched neighbor for half a limit.
    pub(crate) fn is_deaf_to(&self, node: u32) -> bool {
        self.neighbors.get(&node).is_some_and(|neighbor| {
            let overdue_ms = self.clock_ms.saturating_sub(neighbor.arrival_due_ms);
            (neighbor.limit_ms).is_some_and(|limit_ms| overdue_ms >= limit_ms / 2)
        })
    }

    /// Takes a beat. Returns for how long its sender has paused, if the beat ends a pause.
    pub(crate) fn record_beat(&mut self, from: IsrMember, beat: &Beat) -> Option<u64> {
        let (clock_ms, limit_ms) = (self.clock_ms, self.limit_ms.max(Some(beat.limit_ms)));
        let neighbor = self.neighbor(from)?;
        if std::mem::replace(&mut neighbor.limit_ms, limit_ms).is_none() {
            neighbor.excuse_until(clock_ms);
        }
        self.record_arrival(from, beat.is_deaf, beat.limit_ms / BEATS_PER_LIMIT)
    }

    /// Like [`Silences::record_beat`], for a message of the replication, whose sender `is_deaf` to this broker or not.
    pub(crate) fn record_message(&mut self, from: IsrMember, is_deaf: bool) -> Option<u64> {
        self.record_arrival(from, is_deaf, 0)
    }

    fn neighbor(&mut self, member: IsrMember) -> Option<&mut Neighbor> {
        let known = self.neighbors.get_mut(&member.node);
        known.filter(|neighbor| neighbor.epoch == member.epoch)
    }

    /// Takes anything from a neighbor, after which the next beat is due in `interval_ms`.
    fn record_arrival(&mut self, from: IsrMember, is_deaf: bool, interval_ms: u64) -> Option<u64> {
        let (clock_ms, connected_ms) = (self.clock_ms, self.connected_ms);
        let neighbor = self.neighbor(from)?;
        let due_ms = clock_ms.saturating_add(interval_ms);
        if is_deaf && !mutant!(HearsDeafPeers) {
            neighbor.arrival_due_ms = neighbor.arrival_due_ms.max(due_ms);
            return None;
        }
        let silent_ms = clock_ms.saturating_sub(neighbor.beat_due_ms);
        let was_connected = connected_ms.is_some_and(|since_ms| since_ms <= neighbor.beat_due_ms);
        neighbor.excuse_until(due_ms);
        let was_silent = std::mem::take(&mut neighbor.presence) == Presence::Silent;
        // Up to an interval of a pause passes before a beat is missed, so the next pause may seem that much longer.
        let pause_ms = neighbor.limit_ms.and_then(|limit_ms| {
            let pause_ms = silent_ms + limit_ms / BEATS_PER_LIMIT;
            (pause_ms >= limit_ms && silent_ms < PAUSE_MS_MAX).then_some(pause_ms)
        });
        if let Some(pause_ms) = pause_ms.filter(|_| was_connected && !mutant!(ForgetsPauses)) {
            let limit_ms = PAUSE_MS_MAX.min(RAISED_LIMIT_FACTOR * pause_ms);
            neighbor.raised_limit = Some(RaisedLimit {
                limit_ms: limit_ms.max(neighbor.raised_limit_ms(clock_ms)),
                until_ms: clock_ms + RAISED_LIMIT_LIFETIME_MS,
            });
        }
        if was_silent {
            self.false_signs += u64::from(pause_ms.is_some());
            let node = from.node;
            self.changes.push(Change::Returned { node, silent_ms });
        }
        (pause_ms.is_some() && was_connected).then_some(silent_ms)
    }

    /// Lets time pass, and returns whether a neighbor has fallen silent. Only those that `should_run` do.
    pub(crate) fn tick(&mut self, elapsed_ms: u64, should_run: impl Fn(u32) -> bool) -> bool {
        let Some(own_limit_ms) = self.limit_ms else {
            return false;
        };
        self.clock_ms += elapsed_ms.min(ELAPSED_MS_MAX);
        let clock_ms = self.clock_ms;
        let is_overdue = |neighbor: &Neighbor| {
            let limit_ms = neighbor.limit_ms.unwrap_or(own_limit_ms);
            clock_ms.saturating_sub(neighbor.beat_due_ms) >= limit_ms / 2
        };
        // After a pause of this broker, its neighbors say for a moment that they do not hear it.
        if elapsed_ms > ELAPSED_MS_MAX.max(own_limit_ms / 2) {
            let neighbors = self.neighbors.values_mut();
            let heard = neighbors.filter(|neighbor| neighbor.presence != Presence::Silent);
            heard.for_each(|neighbor| neighbor.excuse_until(clock_ms));
        }
        let is_connected = !self.neighbors.values().all(is_overdue);
        self.connected_ms = self
            .connected_ms
            .or(Some(clock_ms))
            .filter(|_| is_connected);
        let known_changes = self.changes.len();
        for (&node, neighbor) in &mut self.neighbors {
            let watched = neighbor.limit_ms.filter(|_| is_overdue(neighbor));
            let Some(limit_ms) = watched.filter(|_| neighbor.presence != Presence::Silent) else {
                continue;
            };
            let limit_ms = limit_ms.max(neighbor.raised_limit_ms(clock_ms));
            let since_ms = self.connected_ms.unwrap_or(clock_ms);
            let is_silent = clock_ms - since_ms.max(neighbor.beat_due_ms) >= limit_ms;
            neighbor.presence = Presence::Overdue;
            if is_silent && should_run(node) {
                neighbor.presence = Presence::Silent;
                self.changes.push(Change::FellSilent { node, limit_ms });
            }
        }
        self.changes.len() > known_changes
    }

    pub(crate) fn presence(&self, node: u32) -> Presence {
        let neighbor = self.neighbors.get(&node);
        neighbor.map_or(Presence::Heard, |neighbor| neighbor.presence)
    }

    /// The neighbors that are silent, or overdue. A broker that hears no neighbor takes none for more than overdue.
    pub(crate) fn unheard(&self) -> impl Iterator<Item = u32> {
        let nodes = self.neighbors.keys().copied();
        nodes.filter(|node| self.presence(*node) != Presence::Heard)
    }

    pub(crate) fn silent(&self) -> impl Iterator<Item = IsrMember> {
        let neighbors = self.neighbors.iter();
        let silent = neighbors.filter(|(_, neighbor)| neighbor.presence == Presence::Silent);
        silent.map(|(&node, neighbor)| IsrMember {
            node,
            epoch: neighbor.epoch,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT_MS: u64 = 1_000;

    fn member(node: u32) -> IsrMember {
        IsrMember { node, epoch: 1 }
    }

    /// A broker with the neighbors 1 and 2, which have both been heard for a while, and 3, which sends no beats.
    fn watching() -> Silences {
        let mut silences = Silences {
            limit_ms: Some(LIMIT_MS),
            ..Silences::default()
        };
        silences.set_neighbors((1..=3).map(member));
        run(&mut silences, 2 * LIMIT_MS, &[1, 2]);
        silences
    }

    fn beat(is_deaf: bool) -> Beat {
        Beat {
            limit_ms: LIMIT_MS,
            is_deaf,
            ..Beat::default()
        }
    }

    /// Lets time pass in which the `heard` neighbors send beats, and returns the silent ones.
    fn run(silences: &mut Silences, time_ms: u64, heard: &[u32]) -> Vec<u32> {
        for _ in 0..time_ms / SCAN_MS {
            silences.tick(SCAN_MS, |_| true);
            for node in heard {
                silences.record_beat(member(*node), &beat(false));
            }
        }
        silences.silent().map(|member| member.node).collect()
    }

    #[test]
    fn only_a_neighbor_that_has_sent_beats_falls_silent_a_limit_after_one_was_due() {
        let mut silences = watching();
        assert!(run(&mut silences, 1_200, &[2]).is_empty());
        assert_eq!(silences.presence(1), Presence::Overdue);
        assert_eq!(Vec::from_iter(silences.unheard()), [1]);
        assert_eq!(run(&mut silences, 100, &[2]), [1]);
        assert!(silences.is_deaf_to(1) && !silences.is_deaf_to(2) && !silences.is_deaf_to(3));
    }

    #[test]
    fn broker_that_hears_no_neighbor_or_has_paused_reports_no_silence() {
        let mut silences = watching();
        assert!(run(&mut silences, 3_000, &[]).is_empty());
        assert!(run(&mut silences, 900, &[2]).is_empty());
        run(&mut silences, 100, &[1, 2]);
        // Neither has the outage raised a limit.
        assert_eq!(run(&mut silences, 1_300, &[2]), [1]);

        let mut silences = watching();
        run(&mut silences, 1_000, &[2]);
        silences.tick(LIMIT_MS, |_| true);
        assert!(run(&mut silences, 900, &[2]).is_empty());
    }

    #[test]
    fn neighbor_that_is_deaf_is_silent_and_learns_that_it_is_heard() {
        let mut silences = watching();
        for _ in 0..13 {
            silences.record_beat(member(1), &beat(true));
            run(&mut silences, SCAN_MS, &[2]);
        }
        assert_eq!(silences.presence(1), Presence::Silent);
        assert!(!silences.is_deaf_to(1));
    }

    #[test]
    fn pause_raises_the_limit_for_a_while_but_an_outage_or_a_restart_does_not() {
        let after_pause = |pause_ms| {
            let mut silences = watching();
            assert_eq!(run(&mut silences, pause_ms, &[2]), [1]);
            run(&mut silences, 1_000, &[1, 2]);
            silences
        };
        let mut silences = after_pause(1_400);
        assert_eq!(silences.false_signs, 1);
        assert!(run(&mut silences, 3_000, &[2]).is_empty());
        assert_eq!(run(&mut silences, 300, &[2]), [1]);

        let mut expired = after_pause(1_400);
        run(&mut expired, RAISED_LIMIT_LIFETIME_MS, &[1, 2]);
        let mut restarted = after_pause(1_400);
        restarted.set_neighbors([IsrMember { node: 1, epoch: 0 }, member(2)].into_iter());
        restarted.set_neighbors((1..=2).map(member));
        run(&mut restarted, 100, &[1, 2]);
        for mut silences in [expired, restarted, after_pause(5_000)] {
            assert_eq!(run(&mut silences, 1_300, &[2]), [1]);
        }
    }
}
