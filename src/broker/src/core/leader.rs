//! A replica that leads: serves appends and reads, checks its followers' logs, and sends them records.

use std::ops::Range;

use bytes::Bytes;
use placement_client::cluster::IsrMember;

use super::isr::Proposals;
use super::message::{Entry, Kind, Position, Update};
use super::replica::{PendingAppend, Replica, UNREADABLE};
use super::{Batch, Link, MESSAGE_BYTES, RETRY_MS, Shared, mistake};
use crate::storage::bytes_of;
use crate::{APPEND_BYTES_MAX, Error, Record};

/// An append waits this much longer than it takes a lagging follower to leave the ISR.
const COMMIT_GRACE_MS: u64 = 5_000;

/// Begins anew with each leader epoch.
#[derive(Default)]
pub(super) struct Leader {
    /// The end of the log when the epoch began. An earlier leader may have committed all of that.
    pub(super) inherited: u64,
    /// No earlier leader has committed more. Below `inherited` if an eligible replica has less.
    pub(super) earlier_commit_max: u64,
    /// What it has yet to read before another replica may be discarded.
    pub(super) unverified: Option<Range<u64>>,
    pub(super) followers: Vec<Progress>,
    pub(super) proposals: Proposals,
    appended_bytes: u64,
    /// When it may next ask for the deletion of a sealed shard.
    pub(super) expiry_ms: u64,
}

/// The leader's view of another replica.
#[derive(Default)]
pub(super) struct Progress {
    /// The registration that sent `position`.
    pub(super) member: IsrMember,
    pub(super) position: Position,
    /// Its synced end, once its log is known to be a prefix of the leader's.
    pub(super) matched: Option<u64>,
    /// While it is behind: an end of the leader's log that it has yet to reach, and since when.
    pub(super) goal: Option<(u64, u64)>,
    /// How long it took to reach its last goal, and when it did.
    pub(super) last_goal: Option<(u64, u64)>,
    /// The bytes that the leader's copy rate allows it next.
    pub(super) grant: u64,
    pub(super) sent: u64,
    sent_ms: u64,
    sent_commit: u64,
    sent_start: u64,
    /// It is far behind, and gets one batch at a time.
    awaits_ack: bool,
    /// It may discard its log at any moment.
    is_restart_pending: bool,
    /// What it is sent next, even without new records.
    answer: Option<Answer>,
}

#[derive(Clone, Copy)]
struct Answer {
    kind: Kind,
    offset: u64,
    epoch: u64,
}

impl Answer {
    fn of(kind: Kind) -> Answer {
        Answer {
            kind,
            offset: 0,
            epoch: 0,
        }
    }
}

impl Leader {
    pub(super) fn new(inherited: u64) -> Leader {
        Leader {
            inherited,
            earlier_commit_max: inherited,
            ..Leader::default()
        }
    }
}

impl Replica {
    fn progress(&mut self, node: u32) -> Option<&mut Progress> {
        self.leader
            .as_mut()?
            .followers
            .iter_mut()
            .find(|progress| progress.member.node == node)
    }

    /// Takes up a new shard epoch.
    pub(super) fn lead(&mut self, shared: &mut Shared) {
        let Some(leader) = &mut self.leader else {
            return;
        };
        leader.proposals.settle();
        for node in self
            .shard
            .replicas
            .iter()
            .chain(&self.shard.learners)
            .copied()
        {
            if node != shared.me.node
                && leader
                    .followers
                    .iter()
                    .all(|known| known.member.node != node)
            {
                // Its first position may have come before this layout.
                leader.followers.push(Progress {
                    member: IsrMember { node, epoch: 0 },
                    goal: Some((self.tip.end, shared.now_ms)),
                    answer: Some(Answer::of(Kind::Ask)),
                    ..Progress::default()
                });
            }
        }
        self.wake_followers(shared);
        self.advance_commit(shared);
        self.report(shared);
    }

    pub(super) fn wake_followers(&mut self, shared: &mut Shared) {
        let Some(leader) = &mut self.leader else {
            return;
        };
        for progress in &mut leader.followers {
            let is_behind = progress.matched < Some(self.tip.end);
            if is_behind {
                progress.goal.get_or_insert((self.tip.end, shared.now_ms));
            }
            if progress.answer.is_some()
                || progress.matched.is_some() && progress.sent < self.tip.end
            {
                shared.queue(
                    Link::ToFollower(progress.member.node),
                    self.id,
                    !progress.awaits_ack,
                );
            }
        }
    }

    pub(super) fn tick_leader(&mut self, shared: &mut Shared) {
        let Some(leader) = &mut self.leader else {
            return;
        };
        for progress in &mut leader.followers {
            if progress.goal.is_none() && shared.contacts.take_probe(progress.member.node) {
                progress.goal = Some((self.tip.end, shared.now_ms));
            }
            if progress.answer.is_some() {
                continue;
            }
            let is_overdue =
                progress.goal.is_some() && shared.now_ms >= progress.sent_ms + RETRY_MS;
            let kind = match progress.matched {
                None if is_overdue => Kind::Ask,
                Some(_) if is_overdue => Kind::Probe,
                Some(_) if progress.sent_commit < self.committed.min(progress.sent) => {
                    Kind::Records
                }
                Some(_) if progress.sent_start < self.start => Kind::Records,
                _ => continue,
            };
            progress.answer = Some(Answer::of(kind));
            shared.queue(
                Link::ToFollower(progress.member.node),
                self.id,
                !progress.awaits_ack,
            );
        }
        self.advance_commit(shared);
        self.report(shared);
    }

    pub(super) fn append(
        &mut self,
        values: Vec<Bytes>,
        time_ms: u64,
        shared: &mut Shared,
    ) -> Result<u64, Error> {
        let records: Vec<Record> = values
            .into_iter()
            .map(|value| Record::new(self.shard.leader_epoch, time_ms, value))
            .collect();
        let bytes = bytes_of(&records);
        if records.is_empty() || bytes > APPEND_BYTES_MAX as u64 {
            return Err(Error::Invalid(format!(
                "an append needs a record, and has at most {APPEND_BYTES_MAX} bytes, counting {} more for each record",
                crate::storage::HEADER_BYTES
            )));
        }
        if !self.is_open() && !mistake!(AppendsWhileSealing) {
            return Err(Error::Sealed);
        }
        if self.shard.isr.len() < self.min_isr {
            return Err(Error::unavailable("too few in-sync replicas"));
        }
        let first = self.tip.end;
        self.write(&records, shared)?;
        self.traffic.requests += 1;
        if let Some(leader) = &mut self.leader {
            leader.appended_bytes += bytes;
        }
        let ticket = shared.next_sequence();
        self.appends.push_back(PendingAppend {
            ticket,
            offsets: first..self.tip.end,
            deadline_ms: shared.now_ms + shared.lag_ms + COMMIT_GRACE_MS,
        });
        self.wake_followers(shared);
        Ok(ticket)
    }

    pub(super) fn committed_offsets(&self) -> Result<Range<u64>, Error> {
        match &self.leader {
            Some(leader) if self.committed >= leader.earlier_commit_max => {
                Ok(self.start..self.committed)
            }
            _ => Err(Error::unavailable(
                "the new leader has yet to learn from enough in-sync replicas what is committed",
            )),
        }
    }

    pub(super) fn read_committed(
        &mut self,
        offset: u64,
        bytes: usize,
        shared: &mut Shared,
    ) -> Result<Batch, Error> {
        let committed = if offset < self.committed {
            self.start..self.committed
        } else {
            self.committed_offsets()?
        };
        if !(committed.start..=committed.end).contains(&offset) {
            return Err(Error::OutOfRange(committed));
        }
        self.traffic.requests += 1;
        let end = if mistake!(ReadsUncommitted) {
            self.tip.end
        } else {
            committed.end
        };
        let records = self.read(offset..end, bytes, shared)?;
        Ok(Batch {
            is_last: self.sealed_end() == Some(offset + records.len() as u64),
            records,
            committed,
        })
    }

    pub(super) fn receive_position(
        &mut self,
        from: IsrMember,
        position: Position,
        shared: &mut Shared,
    ) -> Option<()> {
        // Nothing is sent to a registration that the layout does not show yet.
        let is_current = position.leader_epoch == self.shard.leader_epoch
            && from.epoch == shared.peer(from.node).epoch;
        let may_restart = position.is_damaged && self.may_discard_log(from.node);
        let offsets = self.start..=self.tip.end;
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
            may_restart || progress.is_restart_pending && position.is_damaged;
        let correction = match progress.is_restart_pending {
            true => Ok(Some(self.restart_answer())),
            false if is_known => Ok(None),
            false => self.find_divergence(&position, shared),
        };

        let progress = self.progress(from.node)?;
        progress.member = from;
        if let Ok(None) = correction {
            if !is_known || position.needs_answer {
                progress.sent = position.end;
                progress.answer = Some(Answer::of(Kind::Records));
            }
            progress.sent = progress.sent.max(position.end);
            progress.matched = Some(position.end);
            if let Some((_, since_ms)) = progress.goal.take_if(|(goal, _)| *goal <= position.end) {
                progress.last_goal = Some((shared.now_ms - since_ms, shared.now_ms));
            }
        } else {
            progress.matched = None;
            progress.answer = correction.ok().flatten();
        }
        progress.position = position;
        self.wake_followers(shared);
        self.advance_commit(shared);
        if !self.shard.isr.contains(&from.node) || !self.is_open() {
            self.report(shared);
        }
        Some(())
    }

    fn restart_answer(&self) -> Answer {
        Answer {
            offset: self.start,
            ..Answer::of(Kind::Restart)
        }
    }

    /// What a follower has to remove; `None` if its log is a prefix of this one. Each offset is written once per epoch,
    /// so logs that agree on the epoch of a record agree up to there.
    fn find_divergence(
        &mut self,
        position: &Position,
        shared: &mut Shared,
    ) -> Result<Option<Answer>, Error> {
        let Position {
            end, last_epoch, ..
        } = *position;
        let is_within = (self.start..=self.tip.end).contains(&end);
        if last_epoch == UNREADABLE {
            return Err(Error::unavailable("the follower cannot read its log"));
        }
        if is_within
            && (last_epoch == 0
                || mistake!(SkipsTruncation)
                || end > self.start && self.epoch_at(end - 1, shared)? == last_epoch)
        {
            return Ok(None);
        }
        let offset = self
            .end_of_epoch(last_epoch, shared)?
            .min(end.saturating_sub(1));
        Ok(Some(if offset > self.start {
            Answer {
                kind: Kind::Truncate,
                offset,
                epoch: self.epoch_at(offset - 1, shared)?,
            }
        } else {
            self.restart_answer()
        }))
    }

    pub(super) fn next_update(&mut self, to: IsrMember, shared: &mut Shared) -> Option<Update> {
        let is_learner = self.shard.learners.contains(&to.node);
        let is_counted = self.counts_on(to.node);
        let offsets = self.start..self.tip.end;
        let mut update = Update {
            shard: self.id,
            leader_epoch: self.shard.leader_epoch,
            committed: self.committed,
            start: Some(self.start),
            ..Update::default()
        };
        if is_learner {
            update.log_bytes = shared.log.extent(self.id).bytes;
            update.appended_bytes = self.leader.as_ref()?.appended_bytes;
        }
        let progress = self.progress(to.node)?;
        if progress.member != to || progress.matched.is_some() && progress.sent < offsets.start {
            progress.matched = None;
            progress.answer = Some(Answer::of(Kind::Ask));
        }
        let answer = progress.answer.take();
        update.set_kind(answer.map_or(Kind::Records, |answer| answer.kind));
        let Some(matched) = progress.matched else {
            let Answer { offset, epoch, .. } = answer?;
            progress.sent_ms = shared.now_ms;
            return Some(Update {
                begin: progress.position.end,
                answers: progress.position.sequence,
                offset,
                epoch,
                ..update
            });
        };
        let allowance = is_learner
            .then(|| shared.copies.allowance(progress))
            .flatten();
        let is_waiting = progress.awaits_ack && matched < progress.sent && !is_counted;
        let end = if is_waiting || progress.position.is_failing || allowance == Some(0) {
            progress.sent
        } else {
            offsets.end
        };
        update.begin = progress.sent;
        let records = self
            .read(
                update.begin..end,
                allowance.unwrap_or(MESSAGE_BYTES) as usize,
                shared,
            )
            .unwrap_or_default();
        if records.is_empty() && answer.is_none() {
            return None;
        }

        let progress = self.progress(to.node)?;
        progress.sent += records.len() as u64;
        progress.sent_ms = shared.now_ms;
        progress.sent_commit = update.committed.min(progress.sent);
        progress.sent_start = offsets.start;
        if !records.is_empty() {
            progress.awaits_ack = allowance.is_some() || !is_counted && progress.sent < end;
            if is_learner {
                shared
                    .copies
                    .outgoing
                    .settle(&mut progress.grant, bytes_of(&records));
            }
            if progress.sent < end {
                shared.queue(
                    Link::ToFollower(to.node),
                    update.shard,
                    !progress.awaits_ack,
                );
            }
        }
        update.records = records.into_iter().map(Entry::from).collect();
        Some(update)
    }
}
