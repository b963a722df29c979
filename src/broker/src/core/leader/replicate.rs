//! What a leader sends to its followers, and when. A follower is first only queued on its link. Its update is built
//! once that link can send, and so has the latest records and offsets.

use mutants::mutant;
use placement_client::cluster::IsrMember;

use super::compaction::gist;
use super::progress::{Control, Progress};
use super::{Leader, Leading};
use crate::Record;
use crate::cause::LacksBatches;
use crate::core::context::Context;
use crate::core::message::{Entry, Kind, MESSAGE_BYTES, Update};
use crate::core::node::outbox::{Lane, Queue};
use crate::core::node::reads::{Fetched, Reader};
use crate::core::shard::assignment::Assignment;
use crate::core::shard::log::ReplicaLog;
use crate::core::timing::{RETRY_MS, transfer_ms};
use crate::storage::{bytes_of, end_of};

/// A batch of this size is oversized: while it is on the bulk lane, the other shards' commits take the main lane.
const OVERSIZED_BYTES: u64 = 3 << 20;
/// A leader keeps a log of up to this size for a follower that is behind, although a snapshot has replaced its records.
/// That follower would otherwise start over at each snapshot.
const KEPT_BYTES_MAX: u64 = if cfg!(test) { 16 << 10 } else { 64 << 20 };

impl Progress {
    /// Whether the follower has the whole `log` and no fault, and would confirm a round. No time can then make
    /// [`Leading::probe_followers`] send it anything but a probe of its broker.
    pub(super) fn is_settled(&self, log: &ReplicaLog, context: &Context) -> bool {
        self.matched == Some(log.end())
            && self.is_registered(context)
            && !self.declines_rounds()
            && self.goal.is_none()
            && self.control.is_none()
            && !self.position.is_failing
            && !self.position.is_corrupt
            && !self.is_stale
            && self.sent.committed >= log.committed()
            && self.sent.start >= log.start()
            && !self.lacks_floor(log.floor())
            && !self.needs_compaction_probe(log, u64::MAX)
    }
}

impl Leader {
    /// The first replica that is sent nothing, because it cannot keep the shard's batches.
    pub(crate) fn excluded_follower(
        &self,
        assignment: &Assignment,
        log: &ReplicaLog,
        context: &Context,
    ) -> Option<LacksBatches> {
        let excluded = self.followers.iter().find(|progress| {
            progress.cannot_take_batches(log, context) && assignment.has_replica_on(progress.node())
        })?;
        Some(LacksBatches {
            node: excluded.node(),
        })
    }

    /// The first offset that a live follower still needs, unless the log is too large for that, or corrupt.
    pub(crate) fn needed_by_followers(
        &self,
        assignment: &Assignment,
        log: &ReplicaLog,
        context: &Context,
    ) -> Option<u64> {
        let followers = self.followers.iter();
        let live = followers.filter(|progress| {
            assignment.has_replica_on(progress.node()) && progress.is_live(context)
        });
        let needed = live.map(|progress| progress.matched.unwrap_or(0)).min()?;
        (log.bytes(context) < KEPT_BYTES_MAX && !log.is_corrupt()).then_some(needed)
    }
}

impl Leading<'_> {
    /// Queues the followers that have a control or records to receive, and starts the lag of those that are behind.
    pub(super) fn wake_followers(&mut self) {
        let (id, end) = (self.log.id(), self.log.end());
        for progress in &mut self.leader.followers {
            if progress.matched < Some(end) {
                progress.set_goal(end, self.context);
            }
            if progress.control.is_some() {
                self.context
                    .outboxes
                    .queue(progress.link(), id, Queue::Main);
            } else if progress.matched.is_some() && progress.sent.end < end {
                let is_in_isr = self.assignment.is_in_isr(progress.node());
                progress.queue_records(id, is_in_isr, self.context);
            }
        }
    }

    /// Queues a probe for each follower whose response is overdue or that has yet to sync the floor, and an empty
    /// update for each that has not been sent the commit offset or the log's start.
    pub(super) fn probe_followers(&mut self) {
        let log = self.log.bounds();
        for progress in &mut self.leader.followers {
            let floor = self.log.floor();
            let lacks_floor = progress.lacks_floor(floor) && progress.matched >= Some(floor);
            if progress.goal.is_none()
                && (lacks_floor || self.context.contacts.take_probe(progress.node()))
            {
                progress.set_goal(log.end, self.context);
            }
            if progress.control.is_some() {
                continue;
            }
            let sent = &progress.sent;
            let is_overdue =
                progress.goal.is_some() && self.context.now_ms >= sent.time_ms + RETRY_MS;
            let kind = match progress.matched {
                None if is_overdue => Kind::RequestPosition,
                Some(_) if is_overdue || lacks_floor => Kind::Probe,
                Some(_) if progress.needs_compaction_probe(self.log, self.context.now_ms) => {
                    Kind::Probe
                }
                Some(matched) if sent.committed < log.committed.min(matched) => Kind::Records,
                Some(_) if sent.start < log.start => Kind::Records,
                _ => continue,
            };
            progress.control = Some(Control::of(kind));
            self.context
                .outboxes
                .queue(progress.link(), self.log.id(), Queue::Main);
        }
    }

    /// Builds the next update for the registration `to` on a lane, if there is anything to send. `fetched` has the
    /// records that were read from the disk for that follower.
    pub(crate) fn next_update(
        &mut self,
        to: IsrMember,
        lane: Lane,
        fetched: Option<Fetched>,
    ) -> Option<Update> {
        let mut update = self.empty_update(to.node);
        let start = self.log.start();
        let progress = self.leader.follower_mut(to.node)?;
        let mut control = match lane {
            Lane::Main => progress.control.take(),
            Lane::Bulk => progress
                .bulk_control
                .take()
                .filter(|_| progress.matched.is_some()),
        };
        if progress.member == to
            && progress.is_excluded(progress.position.end, self.log, self.context)
        {
            progress.matched = None;
            return None;
        }
        // A new registration may have another log, and a follower whose next records have expired must start over.
        if progress.member != to || progress.matched.is_some() && progress.sent.end < start {
            progress.unmatch(None);
            control = Some(Control::of(Kind::RequestPosition));
        }
        update.set_kind(control.map_or(Kind::Records, |control| control.kind));

        let Some(matched) = progress.matched else {
            let Control {
                kind,
                offset,
                epoch,
            } = control?;
            progress.sent.time_ms = self.context.now_ms;
            if kind == Kind::Restart && !mutant!(RestartsWithoutProducers) {
                let table = self.log.producers_at(offset, self.context);
                update.producers = table.map(|table| table.encode().into());
            }
            return Some(Update {
                begin: progress.position.end,
                responds_to: progress.position.sequence,
                offset,
                epoch,
                ..update
            });
        };

        update.begin = progress.sent.end;
        if progress.would_overtake(lane, self.context) {
            update.begin = matched;
            // Only a probe behind the records shows whether they were lost.
            if lane == Lane::Main && update.kind() == Kind::Probe {
                progress.bulk_control = control;
                self.context
                    .outboxes
                    .queue(progress.link(), update.shard, Queue::Bulk);
            }
        }
        let records = self.next_records(to.node, lane, fetched);
        if records.is_none() && control.is_none() {
            return None;
        }
        let progress = self.leader.follower_mut(to.node)?;
        // The table of producers goes with the last cleaned records, and again if the follower still lacks it.
        let (basis, end) = (self.log.marks().basis, progress.sent.end);
        let ends_cleaned = records.is_some() && (update.begin + 1..=end).contains(&basis);
        if ends_cleaned
            || progress.awaits_producers(self.log, self.context.now_ms)
                && (records.is_some() || update.begin == end)
        {
            progress.producers_sent_ms = self.context.now_ms;
            let table = self.log.producers_at(end, self.context);
            update.producers = Some(table.unwrap_or_default().encode().into());
        }
        let sent = &mut progress.sent;
        let follower_end = if records.is_some() {
            sent.end
        } else {
            update.begin
        };
        sent.time_ms = self.context.now_ms;
        sent.committed = update.committed.min(follower_end);
        sent.start = start;
        sent.compaction = gist(self.log);
        update.records = records.into_iter().flatten().map(Entry::from).collect();
        Some(update)
    }

    /// An update with the leader's offsets, and for a learner with the figures of its copy.
    fn empty_update(&self, node: u32) -> Update {
        let mut update = Update {
            shard: self.log.id(),
            leader_epoch: self.assignment.shard.leader_epoch,
            committed: self.log.committed(),
            start: Some(self.log.start()),
            end: self.log.end(),
            round: self.leader.rounds.round,
            floor: self.log.floor(),
            compaction: self.compaction_order(node),
            ..Update::default()
        };
        if self.assignment.is_learner(node) {
            update.log_bytes = self.log.bytes(self.context);
            update.appended_bytes = self.leader.appended_bytes;
        }
        update
    }

    /// The next records for a follower whose log matches, if they can go out on `lane` now.
    fn next_records(
        &mut self,
        node: u32,
        lane: Lane,
        fetched: Option<Fetched>,
    ) -> Option<Vec<Record>> {
        let (id, epoch) = (self.log.id(), self.assignment.shard.leader_epoch);
        let is_learner = self.assignment.is_learner(node);
        let is_awaited = self.leader.is_in_maximal_isr(node, self.assignment);
        let progress = self.leader.follower_mut(node)?;
        let context = &mut *self.context;
        if fetched.is_some() {
            progress.mark_bulk(context.now_ms);
        }
        let allowance = context
            .copy_rate
            .allowance(progress.grant, progress.position.credit);
        let allowance = allowance.filter(|_| is_learner);
        let offsets = progress.sent.end..self.log.end();
        // None of these cases queues the follower again: its next position, or a grant, does that.
        if offsets.is_empty()
            || allowance == Some(0)
            || progress.is_failing()
            || progress.sent.is_window_full() && !is_awaited
            || progress.would_overtake(progress.lane(context), context)
        {
            return None;
        }
        if progress.lane(context) != lane {
            progress.queue_records(id, is_awaited, context);
            return None;
        }

        let wanted = allowance.unwrap_or(MESSAGE_BYTES) as usize;
        let fetched = fetched.filter(|fetched| {
            fetched.fits(offsets.start, epoch) && fetched.cleanliness == self.log.cleanliness()
        });
        if fetched.is_none()
            && let Some(read) = self.log.start_read(
                Reader::Follower(node),
                offsets.start,
                wanted,
                epoch,
                context,
            )
        {
            if context.outboxes.begin_fetch(node) {
                context.reads.queued.push(read);
            } else {
                let queue = if is_awaited {
                    Queue::Parked
                } else {
                    Queue::CatchingUp
                };
                context.outboxes.queue(progress.link(), id, queue);
            }
            progress.mark_bulk(context.now_ms);
            return None;
        }
        let records = self
            .log
            .read_fetched(offsets.clone(), wanted, fetched, epoch, context)
            .ok()?;
        let bytes = bytes_of(&records);
        let sent_end = end_of(offsets.start, &records);
        if bytes >= MESSAGE_BYTES || sent_end < offsets.end {
            if is_awaited && bytes < OVERSIZED_BYTES {
                progress.mark_full(context.now_ms);
            } else {
                progress.mark_bulk(context.now_ms);
            }
            progress.queue_records(id, is_awaited, context);
        }
        // A full batch may just have moved the shard to the bulk lane, which then reads these records again.
        if progress.lane(context) != lane {
            return None;
        }

        progress.sent.push(sent_end, bytes, lane);
        if bytes >= OVERSIZED_BYTES {
            let until_ms = context.now_ms + transfer_ms(bytes);
            context.outboxes.block_bulk_lane(node, until_ms);
        }
        if is_learner {
            context
                .copy_rate
                .outgoing
                .settle(&mut progress.grant, bytes);
            progress.position.credit = progress.position.credit.and(Some(0));
        }
        self.traffic.bytes_out += bytes;
        Some(records)
    }
}
