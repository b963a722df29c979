//! A replica that follows: reports its position, truncates, and appends the leader's records.

use placement_client::cluster::IsrMember;

use super::copies::Intake;
use super::message::{Kind, Position, Update};
use super::node::outbox::Queue;
use super::replica::Replica;
use super::shard::log::Tip;
use super::{Context, Link, RETRY_MS};
use crate::storage::{bytes_of, numbered};
use crate::{Error, ProducerTable, Record};

/// Begins anew with each leader epoch.
#[derive(Default)]
pub(super) struct Follower {
    is_answered: bool,
    asked_ms: u64,
    pub(super) has_reported_failure: bool,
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
    pub(super) fn tell_leader(&self, context: &mut Context) {
        if self.follower.is_some() {
            context.outboxes.queue(
                Link::ToLeader(self.assignment.shard.leader),
                self.id,
                Queue::Main,
            );
        }
    }

    /// Has the leader go on from this replica's position, whatever it has sent before.
    pub(super) fn ask_leader(&mut self, context: &mut Context) {
        let Some(follower) = &mut self.follower else {
            return;
        };
        follower.is_answered = false;
        follower.asked_ms = context.now_ms;
        follower.has_reported_failure = self.log.is_failing();
        self.tell_leader(context);
    }

    /// Lets the leader know of a failure that the log has recorded.
    pub(super) fn report_failure(&mut self, context: &mut Context) {
        if self.log.is_failing()
            && self
                .follower
                .as_ref()
                .is_some_and(|follower| !follower.has_reported_failure)
        {
            self.ask_leader(context);
        }
    }

    pub(super) fn tick_follower(&mut self, context: &mut Context) {
        if let Some(follower) = &self.follower
            && (!follower.is_answered || self.log.needs_copy())
            && context.now_ms >= follower.asked_ms + RETRY_MS
        {
            self.ask_leader(context);
        }
    }

    pub(super) fn next_position(&mut self, leader: u32, context: &mut Context) -> Option<Position> {
        let is_corrupt = self.log.needs_copy();
        let follower = self
            .follower
            .as_mut()
            .filter(|_| leader == self.assignment.shard.leader)?;
        let mut synced = self.log.synced()?;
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
            leader_epoch: self.assignment.shard.leader_epoch,
            sequence: context.next_sequence(),
            end: synced.end,
            last_epoch: synced.epoch,
            needs_response: !follower.is_answered || refetch_from.is_some(),
            is_failing: self.log.is_failing(),
            is_corrupt,
            credit: context
                .copy_rate
                .is_limited()
                .then_some(follower.intake.credit),
        })
    }

    pub(super) fn receive_update(
        &mut self,
        from: IsrMember,
        update: Update,
        context: &mut Context,
    ) {
        if (from.node, from.epoch)
            != (
                self.assignment.shard.leader,
                self.assignment.shard.leader_node_epoch,
            )
        {
            return;
        }
        self.learn_epoch(update.leader_epoch, context);
        let is_current = update.leader_epoch == self.assignment.shard.leader_epoch;
        let Some(follower) = self.follower.as_mut().filter(|_| is_current) else {
            return;
        };
        follower.leader_end = follower.leader_end.max(update.end);
        let leader_start = update.start.map_or(LeaderStart::NotSent, LeaderStart::At);
        let has_start_moved = leader_start > follower.leader_start;
        follower.leader_start = follower.leader_start.max(leader_start);
        let is_refetched = leader_start == LeaderStart::NotSent
            && self.log.is_corrupt()
            && update.begin < self.log.end();
        match Kind::try_from(update.kind) {
            Ok(kind @ (Kind::Records | Kind::Probe)) => {
                follower.is_answered = true;
                if self.assignment.shard.learners.contains(&context.me.node) {
                    follower.intake.record(&update, context);
                }
                if is_refetched {
                    self.apply_patch(update.begin, &update.records, context);
                }
                if kind == Kind::Probe || is_refetched {
                    self.tell_leader(context);
                }
                self.extend(update, context);
            }
            Ok(kind @ (Kind::Truncate | Kind::Restart))
                if update.responds_to > follower.outdated && update.begin == self.log.end() =>
            {
                follower.outdated = context.last_sequence();
                let cut = match kind {
                    // The logs may diverge even earlier, which the next position shows.
                    Kind::Truncate => {
                        self.log
                            .end_of_epoch(update.epoch, context)
                            .and_then(|end| {
                                self.log.truncate(
                                    end.min(update.offset),
                                    &mut self.pending,
                                    &mut self.machine,
                                    context,
                                )
                            })
                    }
                    _ => self.start_over(&update, context),
                };
                if cut.is_ok() {
                    if self.log.end() < update.begin {
                        let text = format!(
                            "removed the offsets {}..{} to match broker {}",
                            self.log.end(),
                            update.begin,
                            from.node
                        );
                        context.events.push(super::Event::Warning(self.id, text));
                    }
                    self.ask_leader(context);
                }
            }
            Ok(Kind::RequestPosition) => self.ask_leader(context),
            // The damaged records have expired on the leader.
            Ok(Kind::Restart) if is_refetched => {
                self.log.delete_before(update.offset, context);
                self.ask_leader(context);
            }
            Ok(Kind::Truncate | Kind::Restart) | Err(_) => {}
        }
        if has_start_moved {
            self.follow_start(context);
        }
    }

    fn start_over(&mut self, update: &Update, context: &mut Context) -> Result<(), Error> {
        let decoded = update.producers.as_deref().map(ProducerTable::decode);
        let producers = self.log.call(context, |_, _| decoded.transpose())?;
        self.log.restart(
            update.offset,
            producers,
            &mut self.pending,
            &mut self.machine,
            context,
        )
    }

    fn extend(&mut self, update: Update, context: &mut Context) {
        if update.begin > self.log.end() {
            return self.ask_leader(context);
        }
        let mut records = Vec::from_iter(update.records.into_iter().map(Record::from));
        let known = numbered(update.begin, &records)
            .take_while(|(offsets, _)| offsets.end <= self.log.end())
            .count();
        records.drain(..known);
        // After an unclean election, an empty log can end within a batch.
        if records
            .first()
            .and_then(Record::header)
            .is_some_and(|first| first.offset < self.log.end())
        {
            let _ = self
                .log
                .restart(0, None, &mut self.pending, &mut self.machine, context);
            return self.ask_leader(context);
        }
        if records.is_empty() || self.log.write(&records, context).is_ok() {
            self.traffic.bytes_in += bytes_of(&records);
            context.totals.replicated.add(&records);
            self.log.commit(
                update.committed.min(self.log.end()),
                &mut self.pending,
                context,
            );
        }
    }
}
