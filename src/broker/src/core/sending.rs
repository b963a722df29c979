//! What a leader sends to a follower next.

use placement_client::cluster::IsrMember;

use super::message::{Entry, Kind, Update};
use super::node::outbox::{Lane, Queue};
use super::node::reads::Fetched;
use super::progress::Answer;
use super::replica::Replica;
use super::{Context, Link, MESSAGE_BYTES, mistake, transfer_ms};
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
        context: &mut Context,
    ) -> Option<Update> {
        let start = self.log.start();
        let mut update = Update {
            shard: self.id,
            leader_epoch: self.assignment.shard.leader_epoch,
            committed: self.log.committed(),
            start: Some(start),
            end: self.log.end(),
            ..Update::default()
        };
        if self.assignment.shard.learners.contains(&to.node) {
            update.log_bytes = context.storage.extent(self.id).bytes;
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
        if progress.member == to && progress.is_excluded(update.shard, context) {
            progress.matched = None;
            return None;
        }
        if progress.member != to || progress.matched.is_some() && progress.sent.end < start {
            progress.matched = None;
            progress.answer = None;
            answer = Some(Answer::of(Kind::RequestPosition));
        }
        update.set_kind(answer.map_or(Kind::Records, |answer| answer.kind));
        let Some(matched) = progress.matched else {
            let Answer { offset, epoch, .. } = answer?;
            progress.sent.time_ms = context.now_ms;
            let (begin, responds_to) = (progress.position.end, progress.position.sequence);
            if update.kind() == Kind::Restart && !mistake!(RestartsWithoutProducers) {
                update.producers = self
                    .log
                    .producers_at(offset, context)
                    .map(|table| table.encode().into());
            }
            return Some(Update {
                begin,
                responds_to,
                offset,
                epoch,
                ..update
            });
        };
        update.begin = progress.sent.end;
        if progress.would_overtake(lane, context) {
            update.begin = matched;
            // Only a probe behind the records shows whether they were lost.
            if lane == Lane::Main && update.kind() == Kind::Probe {
                progress.bulk_answer = answer;
                context
                    .outboxes
                    .queue(Link::ToFollower(to.node), update.shard, Queue::Bulk);
            }
        }
        let records = self.next_records(to.node, lane, fetched, context);
        if records.is_none() && answer.is_none() {
            return None;
        }
        let sent = &mut self.progress(to.node)?.sent;
        sent.time_ms = context.now_ms;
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
        context: &mut Context,
    ) -> Option<Vec<Record>> {
        let is_learner = self.assignment.shard.learners.contains(&node);
        let is_awaited = self.counts_on(node);
        let end = self.log.end();
        let progress = self.progress(node)?;
        if fetched.is_some() {
            progress.mark_bulk(context.now_ms);
        }
        let allowance = context
            .copy_rate
            .allowance(progress.grant, progress.position.credit)
            .filter(|_| is_learner);
        let offsets = progress.sent.end..end;
        // The follower's next position, or a grant, ends each of these.
        if offsets.is_empty()
            || allowance == Some(0)
            || progress.position.is_failing
            || progress.sent.is_window_full() && !is_awaited
            || progress.would_overtake(progress.lane(context), context)
        {
            return None;
        }
        if progress.lane(context) != lane {
            self.queue_records(node, context);
            return None;
        }
        let wanted = allowance.unwrap_or(MESSAGE_BYTES) as usize;
        if fetched.is_none() && self.fetch_for(node, offsets.start, wanted, context) {
            self.progress(node)?.mark_bulk(context.now_ms);
            return None;
        }
        let records = self
            .log
            .read_fetched(
                offsets.clone(),
                wanted,
                fetched,
                self.assignment.shard.leader_epoch,
                context,
            )
            .ok()?;
        let bytes = bytes_of(&records);
        let sent_end = end_of(offsets.start, &records);
        if bytes >= MESSAGE_BYTES || sent_end < end {
            if is_awaited && bytes < OVERSIZED_BYTES {
                self.progress(node)?.mark_full(context.now_ms);
            } else {
                self.progress(node)?.mark_bulk(context.now_ms);
            }
            self.queue_records(node, context);
        }
        let progress = self
            .progress(node)
            .filter(|progress| progress.lane(context) == lane)?;
        progress.sent.push(sent_end, bytes, lane);
        if bytes >= OVERSIZED_BYTES {
            context
                .outboxes
                .block_bulk_lane(node, context.now_ms + transfer_ms(bytes));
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

    fn queue_records(&mut self, node: u32, context: &mut Context) {
        let is_awaited = self.counts_on(node);
        if let Some(progress) = self.progress(node) {
            let queue = progress.queue(is_awaited, context);
            context
                .outboxes
                .queue(Link::ToFollower(node), self.id, queue);
        }
    }
}
