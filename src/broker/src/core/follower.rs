//! A replica that follows: reports its position, truncates, and appends the leader's records.

use placement_client::cluster::IsrMember;

use super::copies::Intake;
use super::message::{Kind, Position, Update};
use super::outbox::Queue;
use super::replica::{Replica, Tip};
use super::{Link, RETRY_MS, Shared};
use crate::storage::numbered;
use crate::{Error, ProducerTable, Record};

/// Begins anew with each leader epoch.
#[derive(Default)]
pub(super) struct Follower {
    is_answered: bool,
    asked_ms: u64,
    /// The positions up to this sequence are about a log that has been cut since.
    outdated: u64,
    pub(super) intake: Intake,
    pub(super) leader_start: LeaderStart,
    pub(super) leader_end: u64,
    /// A leader of version 0.5.0 knows no patches, but sends damaged records again if the next position ends here.
    pub(super) refetch_from: Option<u64>,
}

/// The first offset of the leader's log.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum LeaderStart {
    #[default]
    Unknown,
    /// The leader is of version 0.5.0, in which each replica expires its own records.
    NotSent,
    At(u64),
}

impl Replica {
    pub(super) fn tell_leader(&self, shared: &mut Shared) {
        if self.follower.is_some() {
            shared.queue(Link::ToLeader(self.shard.leader), self.id, Queue::Main);
        }
    }

    /// Has the leader go on from this replica's position, whatever it has sent before.
    pub(super) fn ask_leader(&mut self, shared: &mut Shared) {
        let Some(follower) = &mut self.follower else {
            return;
        };
        follower.is_answered = false;
        follower.asked_ms = shared.now_ms;
        self.tell_leader(shared);
    }

    pub(super) fn tick_follower(&mut self, shared: &mut Shared) {
        if let Some(follower) = &self.follower
            && (!follower.is_answered || self.needs_copy())
            && shared.now_ms >= follower.asked_ms + RETRY_MS
        {
            self.ask_leader(shared);
        }
    }

    pub(super) fn next_position(&mut self, leader: u32, shared: &mut Shared) -> Option<Position> {
        let is_damaged = self.needs_copy();
        let follower = self
            .follower
            .as_mut()
            .filter(|_| leader == self.shard.leader)?;
        let mut synced = self.synced?;
        // The leader takes such a position unchecked, so it must have checked the real one.
        let refetch_from = follower
            .refetch_from
            .take()
            .filter(|end| follower.is_answered && *end < synced.end);
        if let Some(end) = refetch_from {
            synced = Tip { end, epoch: 0 };
        }
        Some(Position {
            shard: self.id,
            leader_epoch: self.shard.leader_epoch,
            sequence: shared.next_sequence(),
            end: synced.end,
            last_epoch: synced.epoch,
            needs_answer: !follower.is_answered || refetch_from.is_some(),
            is_failing: self.failure.is_some(),
            is_damaged,
            credit: shared.copies.is_limited().then_some(follower.intake.credit),
        })
    }

    pub(super) fn receive_update(&mut self, from: IsrMember, update: Update, shared: &mut Shared) {
        if (from.node, from.epoch) != (self.shard.leader, self.shard.leader_node_epoch) {
            return;
        }
        self.learn_epoch(update.leader_epoch, shared);
        let is_current = update.leader_epoch == self.shard.leader_epoch;
        let Some(follower) = self.follower.as_mut().filter(|_| is_current) else {
            return;
        };
        follower.leader_end = follower.leader_end.max(update.end);
        let leader_start = update.start.map_or(LeaderStart::NotSent, LeaderStart::At);
        let has_start_moved = leader_start > follower.leader_start;
        follower.leader_start = follower.leader_start.max(leader_start);
        let is_refetched = leader_start == LeaderStart::NotSent
            && self.damage.is_some()
            && update.begin < self.tip.end;
        match Kind::try_from(update.kind) {
            Ok(kind @ (Kind::Records | Kind::Probe)) => {
                follower.is_answered = true;
                if self.shard.learners.contains(&shared.me.node) {
                    follower.intake.record(&update, shared);
                }
                if is_refetched {
                    self.apply_patch(update.begin, &update.records, shared);
                }
                if kind == Kind::Probe || is_refetched {
                    self.tell_leader(shared);
                }
                self.extend(update, shared);
            }
            Ok(kind @ (Kind::Truncate | Kind::Restart))
                if update.answers > follower.outdated && update.begin == self.tip.end =>
            {
                follower.outdated = shared.sequence;
                let cut = match kind {
                    // The logs may diverge even earlier, which the next position shows.
                    Kind::Truncate => self
                        .end_of_epoch(update.epoch, shared)
                        .and_then(|end| self.truncate(end.min(update.offset), shared)),
                    _ => self.start_over(&update, shared),
                };
                if cut.is_ok() {
                    if self.tip.end < update.begin {
                        let text = format!(
                            "removed the offsets {}..{} to match broker {}",
                            self.tip.end, update.begin, from.node
                        );
                        shared.events.push(super::Event::Warning(self.id, text));
                    }
                    self.ask_leader(shared);
                }
            }
            Ok(Kind::Ask) => self.ask_leader(shared),
            // The damaged records have expired on the leader.
            Ok(Kind::Restart) if is_refetched => {
                self.delete_before(update.offset, shared);
                self.ask_leader(shared);
            }
            Ok(Kind::Truncate | Kind::Restart) | Err(_) => {}
        }
        if has_start_moved {
            self.follow_start(shared);
        }
    }

    fn start_over(&mut self, update: &Update, shared: &mut Shared) -> Result<(), Error> {
        let decoded = update.producers.as_deref().map(ProducerTable::decode);
        let producers = self.access(shared, |_, _| decoded.transpose())?;
        self.restart(update.offset, producers, shared)
    }

    fn extend(&mut self, update: Update, shared: &mut Shared) {
        if update.begin > self.tip.end {
            return self.ask_leader(shared);
        }
        let mut records = Vec::from_iter(update.records.into_iter().map(Record::from));
        let known = numbered(update.begin, &records)
            .take_while(|(offsets, _)| offsets.end <= self.tip.end)
            .count();
        records.drain(..known);
        // After an unclean election, an empty log can end within a batch.
        if records
            .first()
            .and_then(Record::header)
            .is_some_and(|first| first.offset < self.tip.end)
        {
            let _ = self.restart(0, None, shared);
            return self.ask_leader(shared);
        }
        if records.is_empty() || self.write(&records, shared).is_ok() {
            shared.totals.replicated.add(&records);
            self.commit(update.committed.min(self.tip.end), shared);
        }
    }
}
