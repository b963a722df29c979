//! What a leader sends to a follower next.

use placement_client::cluster::IsrMember;

use super::message::{Entry, Kind, Update};
use super::outbox::{Lane, Queue};
use super::progress::Answer;
use super::reads::Fetched;
use super::replica::Replica;
use super::{Link, MESSAGE_BYTES, Shared, mistake, transfer_ms};
use crate::Record;
use crate::storage::{bytes_of, end_of};

/// While a larger batch is on the bulk lane, the other shards' commits take the main one.
const OVERSIZED_BYTES: u64 = 3 << 20;

impl Replica {
    pub(super) fn next_update(
        &mut self,
        to: IsrMember,
        lane: Lane,
        fetched: Option<Fetched>,
        shared: &mut Shared,
    ) -> Option<Update> {
        let start = self.start;
        let mut update = Update {
            shard: self.id,
            leader_epoch: self.shard.leader_epoch,
            committed: self.committed,
            start: Some(start),
            end: self.tip.end,
            ..Update::default()
        };
        if self.shard.learners.contains(&to.node) {
            update.log_bytes = shared.log.extent(self.id).bytes;
            update.appended_bytes = self.leader.as_ref()?.appended_bytes;
        }
        let progress = self.progress(to.node)?;
        let mut answer = match lane {
            Lane::Main => progress.answer.take(),
            Lane::Bulk => progress
                .bulk_answer
                .take()
                .filter(|_| progress.matched.is_some()),
        };
        if progress.member == to && progress.is_excluded(update.shard, shared) {
            progress.matched = None;
            return None;
        }
        if progress.member != to || progress.matched.is_some() && progress.sent.end < start {
            progress.matched = None;
            progress.answer = None;
            answer = Some(Answer::of(Kind::Ask));
        }
        update.set_kind(answer.map_or(Kind::Records, |answer| answer.kind));
        let Some(matched) = progress.matched else {
            let Answer { offset, epoch, .. } = answer?;
            progress.sent.time_ms = shared.now_ms;
            if update.kind() == Kind::Restart && !mistake!(RestartsWithoutProducers) {
                update.producers = shared
                    .producers_at(update.shard, offset)
                    .map(|table| table.encode().into());
            }
            return Some(Update {
                begin: progress.position.end,
                answers: progress.position.sequence,
                offset,
                epoch,
                ..update
            });
        };
        update.begin = progress.sent.end;
        if progress.would_overtake(lane, shared) {
            update.begin = matched;
            // Only a probe behind the records shows whether they were lost.
            if lane == Lane::Main && update.kind() == Kind::Probe {
                progress.bulk_answer = answer;
                shared.queue(Link::ToFollower(to.node), update.shard, Queue::Bulk);
            }
        }
        let records = self.next_records(to.node, lane, fetched, shared);
        if records.is_none() && answer.is_none() {
            return None;
        }
        let sent = &mut self.progress(to.node)?.sent;
        sent.time_ms = shared.now_ms;
        sent.committed = update.committed.min(if records.is_some() {
            sent.end
        } else {
            update.begin
        });
        sent.start = start;
        update.records = records.into_iter().flatten().map(Entry::from).collect();
        Some(update)
    }

    fn next_records(
        &mut self,
        node: u32,
        lane: Lane,
        fetched: Option<Fetched>,
        shared: &mut Shared,
    ) -> Option<Vec<Record>> {
        let is_learner = self.shard.learners.contains(&node);
        let is_awaited = self.counts_on(node);
        let end = self.tip.end;
        let progress = self.progress(node)?;
        if fetched.is_some() {
            progress.mark_bulk(shared.now_ms);
        }
        let allowance = shared.copies.allowance(progress).filter(|_| is_learner);
        let offsets = progress.sent.end..end;
        // The follower's next position, or a grant, ends each of these.
        if offsets.is_empty()
            || allowance == Some(0)
            || progress.position.is_failing
            || progress.sent.is_window_full() && !is_awaited
            || progress.would_overtake(progress.lane(shared), shared)
        {
            return None;
        }
        if progress.lane(shared) != lane {
            self.queue_records(node, shared);
            return None;
        }
        let wanted = allowance.unwrap_or(MESSAGE_BYTES) as usize;
        if fetched.is_none() && self.fetch_for(node, offsets.start, wanted, shared) {
            self.progress(node)?.mark_bulk(shared.now_ms);
            return None;
        }
        let records = self.read(offsets.clone(), wanted, fetched, shared).ok()?;
        let bytes = bytes_of(&records);
        let sent_end = end_of(offsets.start, &records);
        if bytes >= MESSAGE_BYTES || sent_end < end {
            if is_awaited && bytes < OVERSIZED_BYTES {
                self.progress(node)?.mark_full(shared.now_ms);
            } else {
                self.progress(node)?.mark_bulk(shared.now_ms);
            }
            self.queue_records(node, shared);
        }
        let progress = self
            .progress(node)
            .filter(|progress| progress.lane(shared) == lane)?;
        progress.sent.push(sent_end, bytes, lane);
        if bytes >= OVERSIZED_BYTES {
            let outbox = shared.outboxes.entry(Link::ToFollower(node)).or_default();
            outbox.oversized_until_ms = shared.now_ms + transfer_ms(bytes);
        }
        if is_learner {
            shared.copies.outgoing.settle(&mut progress.grant, bytes);
            progress.position.credit = progress.position.credit.and(Some(0));
        }
        self.traffic.bytes_out += bytes;
        Some(records)
    }

    fn queue_records(&mut self, node: u32, shared: &mut Shared) {
        let is_awaited = self.counts_on(node);
        if let Some(progress) = self.progress(node) {
            let queue = progress.queue(is_awaited, shared);
            shared.queue(Link::ToFollower(node), self.id, queue);
        }
    }
}
