//! A replica that leads: serves reads, and checks its followers' logs.

pub(super) mod isr;

use std::ops::Range;

use placement_client::cluster::IsrMember;

use super::isr::Proposals;
use super::message::{Kind, Position};
use super::node::outbox::Queue;
use super::node::reads::Fetched;
use super::node::slowness::Wait;
use super::progress::{Answer, Progress, Sent};
use super::repair::Verification;
use super::replica::Replica;
use super::shard::log::UNREADABLE_EPOCH;
use super::times::LastTimes;
use super::{Batch, Context, Link, RETRY_MS, mistake};
use crate::Error;
use crate::cause::Unavailable;
use crate::storage::{bytes_of, end_of};

/// Begins anew with each leader epoch.
#[derive(Default)]
pub(super) struct Leader {
    /// The end of the log when the epoch began. An earlier leader may have committed all of that.
    pub(super) inherited: u64,
    /// No earlier leader has committed more. Below `inherited` if an eligible replica has less.
    pub(super) earlier_commit_max: u64,
    pub(super) since_ms: u64,
    pub(super) verification: Verification,
    pub(super) followers: Vec<Progress>,
    pub(super) proposals: Proposals,
    pub(super) appended_bytes: u64,
    /// When it may next ask for the deletion of a sealed shard.
    pub(super) expiry_ms: u64,
    /// `None` until its first append.
    pub(super) last_times: Option<LastTimes>,
}

impl Leader {
    pub(super) fn new(inherited: u64, since_ms: u64) -> Leader {
        Leader {
            since_ms,
            inherited,
            earlier_commit_max: inherited,
            ..Leader::default()
        }
    }
}

impl Replica {
    pub(super) fn check_leads(&self) -> Result<(), Error> {
        if self.leader.is_none() || self.assignment.handover.is_some() {
            return Err(Error::NotLeader(None));
        }
        if self.assignment.shard.recovering {
            return Err(Unavailable::Recovering.error());
        }
        Ok(())
    }

    pub(super) fn followers(&self) -> impl Iterator<Item = &Progress> {
        self.leader.iter().flat_map(|leader| &leader.followers)
    }

    pub(super) fn in_sync_followers(&self) -> impl Iterator<Item = &Progress> {
        self.followers()
            .filter(|progress| self.assignment.shard.isr.contains(&progress.member.node))
    }

    pub(super) fn progress(&mut self, node: u32) -> Option<&mut Progress> {
        self.leader
            .as_mut()?
            .followers
            .iter_mut()
            .find(|progress| progress.member.node == node)
    }

    /// Takes up a new shard epoch.
    pub(super) fn lead(&mut self, context: &mut Context) {
        let Some(leader) = &mut self.leader else {
            return;
        };
        // A follower that is stopping must learn in time that commits still wait for it.
        for progress in leader
            .followers
            .iter_mut()
            .filter(|progress| self.assignment.is_eligible(progress.member.node))
        {
            progress.answer = progress
                .answer
                .or(progress.matched.and(Some(Answer::of(Kind::Probe))));
        }
        leader.proposals.settle();
        for node in self
            .assignment
            .shard
            .replicas
            .iter()
            .chain(&self.assignment.shard.learners)
            .copied()
        {
            if node != context.me.node
                && leader
                    .followers
                    .iter()
                    .all(|known| known.member.node != node)
            {
                leader.followers.push(Progress::new(node));
            }
        }
        self.wake_followers(context);
        self.advance_commit(context);
        self.report(context);
    }

    pub(super) fn wake_followers(&mut self, context: &mut Context) {
        let Some(leader) = &mut self.leader else {
            return;
        };
        for progress in &mut leader.followers {
            let node = progress.member.node;
            if progress.matched < Some(self.log.end()) {
                progress.pursue(self.log.end(), context);
            }
            if progress.answer.is_some() {
                context
                    .outboxes
                    .queue(Link::ToFollower(node), self.id, Queue::Main);
            } else if progress.matched.is_some() && progress.sent.end < self.log.end() {
                let queue = progress.queue(self.assignment.shard.isr.contains(&node), context);
                context
                    .outboxes
                    .queue(Link::ToFollower(node), self.id, queue);
            }
        }
    }

    pub(super) fn tick_leader(&mut self, context: &mut Context) {
        let Some(leader) = &mut self.leader else {
            return;
        };
        for progress in &mut leader.followers {
            if progress.goal.is_none() && context.contacts.take_probe(progress.member.node) {
                progress.pursue(self.log.end(), context);
            }
            if progress.answer.is_some() {
                continue;
            }
            let is_overdue =
                progress.goal.is_some() && context.now_ms >= progress.sent.time_ms + RETRY_MS;
            let kind = match progress.matched {
                None if is_overdue => Kind::RequestPosition,
                Some(_) if is_overdue => Kind::Probe,
                Some(matched) if progress.sent.committed < self.log.committed().min(matched) => {
                    Kind::Records
                }
                Some(_) if progress.sent.start < self.log.start() => Kind::Records,
                _ => continue,
            };
            progress.answer = Some(Answer::of(kind));
            context
                .outboxes
                .queue(Link::ToFollower(progress.member.node), self.id, Queue::Main);
        }
        self.advance_commit(context);
        self.report(context);
    }

    pub(super) fn committed_offsets(&self) -> Result<Range<u64>, Error> {
        match &self.leader {
            Some(leader) if self.log.committed() >= leader.earlier_commit_max => {
                Ok(self.log.start()..self.log.committed())
            }
            _ => Err(Unavailable::CommitOffsetUnknown.error()),
        }
    }

    pub(super) fn read_committed(
        &mut self,
        offset: u64,
        bytes: usize,
        fetched: Option<Fetched>,
        context: &mut Context,
    ) -> Result<Batch, Error> {
        let committed = if offset < self.log.committed() {
            self.log.start()..self.log.committed()
        } else {
            self.committed_offsets()?
        };
        if !(committed.start..=committed.end).contains(&offset) {
            return Err(Error::OutOfRange(committed));
        }
        self.traffic.requests += 1;
        let end = if mistake!(ReadsUncommitted) {
            self.log.end()
        } else {
            committed.end
        };
        let records = self.log.read_fetched(
            offset..end,
            bytes,
            fetched,
            self.assignment.shard.leader_epoch,
            context,
        )?;
        self.traffic.bytes_out += bytes_of(&records);
        context.totals.read.add(&records);
        Ok(Batch {
            is_last: self.assignment.sealed_end() == Some(end_of(offset, &records)),
            records,
            committed,
        })
    }

    pub(super) fn receive_position(
        &mut self,
        from: IsrMember,
        position: Position,
        keeps_batches: bool,
        context: &mut Context,
    ) -> Option<()> {
        self.leader.as_ref()?;
        self.learn_epoch(position.leader_epoch, context);
        // Nothing is sent to a registration that the layout does not show yet.
        let is_current = position.leader_epoch == self.assignment.shard.leader_epoch
            && from.epoch == context.peer(from.node).epoch;
        let may_restart = position.is_corrupt && self.may_discard_log(from.node);
        let offsets = self.log.start()..=self.log.end();
        let progress = self.progress(from.node).filter(|known| {
            is_current
                && (from.epoch, position.sequence) > (known.member.epoch, known.position.sequence)
        })?;
        let is_known = progress.member == from
            && progress
                .matched
                .is_some_and(|matched| matched <= position.end)
            && offsets.contains(&position.end);
        progress.is_restart_pending =
            may_restart || progress.is_restart_pending && position.is_corrupt;
        progress.lacks_batches = !keeps_batches;
        let correction = if progress.is_excluded(position.shard, context) {
            Err(Error::Unavailable(
                "the follower cannot keep batches".to_owned(),
            ))
        } else if progress.is_restart_pending {
            Ok(Some(self.restart_answer()))
        } else if is_known {
            Ok(None)
        } else {
            self.check_log(from.node, &position, context)
        };

        let progress = self.progress(from.node)?;
        progress.member = from;
        progress.position = position;
        let end = progress.position.end;
        if let Ok(None) = correction {
            if !is_known || progress.position.needs_response {
                progress.sent = Sent::default();
                progress.answer = Some(Answer::of(Kind::Records));
            }
            progress.sent.acknowledge(end);
            let has_advanced = progress.matched.replace(end) < Some(end);
            if let Some(goal) = progress.goal.take_if(|goal| goal.end <= end)
                && has_advanced
            {
                let wait = Wait {
                    began_ms: goal.since_ms,
                    ended_ms: context.now_ms,
                };
                progress.last_wait = Some(wait);
                if is_known {
                    self.compare_wait(from.node, wait, goal.grace_ms, context);
                }
            }
        } else {
            progress.matched = None;
            progress.answer = correction.ok().flatten();
        }
        self.update_charges(context);
        self.wake_followers(context);
        self.advance_commit(context);
        if !self.assignment.shard.isr.contains(&from.node) || !self.assignment.is_open() {
            self.report(context);
        }
        Some(())
    }

    fn restart_answer(&self) -> Answer {
        Answer {
            offset: self.log.start(),
            ..Answer::of(Kind::Restart)
        }
    }

    /// Like [`Replica::find_divergence`], with the caution that an unclean election needs.
    fn check_log(
        &mut self,
        node: u32,
        position: &Position,
        context: &mut Context,
    ) -> Result<Option<Answer>, Error> {
        if !self.counts_on(node) && !self.assignment.is_eligible(node) {
            if self.machine.is_restoring(self.log.bounds()) {
                return Err(Error::Unavailable(
                    "the follower may have the only whole snapshot".to_owned(),
                ));
            }
            // Such an empty log has the producers of a history that is lost.
            let inherited = self.leader.as_ref().map_or(0, |leader| leader.inherited);
            if position.last_epoch == 0
                && position.end > self.log.start().max(inherited)
                && context.storage.producers(self.id).is_some()
            {
                return Ok(Some(self.restart_answer()));
            }
        }
        self.find_divergence(position, context)
    }

    /// What a follower has to remove; `None` if its log is a prefix of this one. Each offset is written once per epoch,
    /// so logs that agree on the epoch of a record agree up to there.
    fn find_divergence(
        &mut self,
        position: &Position,
        context: &mut Context,
    ) -> Result<Option<Answer>, Error> {
        let Position {
            end, last_epoch, ..
        } = *position;
        let is_within = (self.log.start()..=self.log.end()).contains(&end);
        if last_epoch == UNREADABLE_EPOCH {
            return Err(Error::Unavailable(
                "the follower cannot read its log".to_owned(),
            ));
        }
        if is_within
            && (last_epoch == 0
                || mistake!(SkipsTruncation)
                || end > self.log.start() && self.log.epoch_at(end - 1, context)? == last_epoch)
        {
            return Ok(None);
        }
        let offset = self
            .log
            .end_of_epoch(last_epoch, context)?
            .min(end.saturating_sub(1));
        Ok(Some(if offset > self.log.start() {
            Answer {
                kind: Kind::Truncate,
                offset,
                epoch: self.log.epoch_at(offset - 1, context)?,
            }
        } else {
            self.restart_answer()
        }))
    }
}
