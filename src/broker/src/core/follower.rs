//! A replica that follows: reports its position, truncates, and appends the leader's records.

use placement_client::cluster::IsrMember;

use super::copies::Intake;
use super::message::{Kind, Position, Update};
use super::replica::Replica;
use super::{Link, RETRY_MS, Shared};
use crate::Record;

/// Begins anew with each leader epoch.
#[derive(Default)]
pub(super) struct Follower {
    is_answered: bool,
    asked_ms: u64,
    /// The positions up to this sequence are about a log that has been cut since.
    outdated: u64,
    pub(super) intake: Intake,
}

impl Replica {
    pub(super) fn tell_leader(&self, shared: &mut Shared) {
        if self.follower.is_some() {
            shared.queue(Link::ToLeader(self.shard.leader), self.id, true);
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
            && (!follower.is_answered || self.damage.is_some())
            && shared.now_ms >= follower.asked_ms + RETRY_MS
        {
            self.ask_leader(shared);
        }
    }

    pub(super) fn next_position(&self, leader: u32, shared: &mut Shared) -> Option<Position> {
        let follower = self
            .follower
            .as_ref()
            .filter(|_| leader == self.shard.leader)?;
        let synced = self.synced?;
        Some(Position {
            shard: self.id,
            leader_epoch: self.shard.leader_epoch,
            sequence: shared.next_sequence(),
            end: synced.end,
            last_epoch: synced.epoch,
            needs_answer: !follower.is_answered,
            is_failing: self.failure.is_some(),
            is_damaged: self.damage.is_some(),
            credit: shared.copies.is_limited().then_some(follower.intake.credit),
        })
    }

    pub(super) fn receive_update(&mut self, from: IsrMember, update: Update, shared: &mut Shared) {
        let is_from_leader = (from.node, from.epoch, update.leader_epoch)
            == (
                self.shard.leader,
                self.shard.leader_node_epoch,
                self.shard.leader_epoch,
            );
        let Some(follower) = self.follower.as_mut().filter(|_| is_from_leader) else {
            return;
        };
        match Kind::try_from(update.kind) {
            Ok(kind @ (Kind::Records | Kind::Probe)) => {
                follower.is_answered = true;
                if self.shard.learners.contains(&shared.me.node) {
                    follower.intake.record(&update, shared);
                }
                if kind == Kind::Probe {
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
                    _ => self.restart(update.offset, shared),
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
            Ok(Kind::Truncate | Kind::Restart) | Err(_) => {}
        }
    }

    fn extend(&mut self, update: Update, shared: &mut Shared) {
        let Some(known) = self.tip.end.checked_sub(update.begin) else {
            return self.ask_leader(shared);
        };
        let new = update.records.into_iter().skip(known as usize);
        let records: Vec<Record> = new
            .map(|entry| Record::new(entry.epoch, entry.time_ms, entry.value))
            .collect();
        if records.is_empty() || self.write(&records, shared).is_ok() {
            self.commit(update.committed.min(self.tip.end), shared);
        }
    }
}
