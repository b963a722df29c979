//! The leader's view of another replica.

use std::collections::VecDeque;

use placement_client::cluster::IsrMember;

use super::message::{Kind, Position};
use super::node::outbox::{Lane, Queue};
use super::node::slowness::Wait;
use super::{Context, mistake, transfer_ms};

/// What a follower outside the ISR may have in flight. Admission bounds that for the others.
const WINDOW_BYTES: u64 = 8 << 20;
const WINDOW_BATCHES: usize = 1_024;
/// A shard keeps to the bulk lane for this long after a full batch, because each change of lane empties the pipeline.
const BULK_MS: u64 = 2_000;

#[derive(Default)]
pub(super) struct Progress {
    /// The registration that sent `position`.
    pub(super) member: IsrMember,
    pub(super) position: Position,
    /// That registration cannot keep batches.
    pub(super) lacks_batches: bool,
    /// Its synced end, once its log is known to be a prefix of the leader's.
    pub(super) matched: Option<u64>,
    /// Set while it is behind, or is probed.
    pub(super) goal: Option<Goal>,
    /// For the last goal that had new records.
    pub(super) last_wait: Option<Wait>,
    /// The bytes that the leader's copy rate allows it next.
    pub(super) grant: u64,
    pub(super) sent: Sent,
    bulk_until_ms: u64,
    /// Until then it takes the bulk lane too, unless an oversized batch blocks that.
    full_until_ms: u64,
    /// It may discard its log at any moment.
    pub(super) is_restart_pending: bool,
    /// What it is sent next on the main lane, even without new records.
    pub(super) answer: Option<Answer>,
    /// Likewise on the bulk lane.
    pub(super) bulk_answer: Option<Answer>,
}

/// An end of the leader's log that a follower has yet to reach.
#[derive(Clone, Copy)]
pub(super) struct Goal {
    pub(super) end: u64,
    pub(super) since_ms: u64,
    /// The time that the amount of data explains.
    pub(super) grace_ms: u64,
}

/// What was last sent to a follower.
#[derive(Default)]
pub(super) struct Sent {
    pub(super) start: u64,
    pub(super) committed: u64,
    pub(super) end: u64,
    pub(super) time_ms: u64,
    /// Of the last records.
    lane: Lane,
    in_flight: VecDeque<InFlight>,
    in_flight_bytes: u64,
}

struct InFlight {
    end: u64,
    bytes: u64,
}

#[derive(Clone, Copy)]
pub(super) struct Answer {
    pub(super) kind: Kind,
    pub(super) offset: u64,
    pub(super) epoch: u64,
}

impl Answer {
    pub(super) fn of(kind: Kind) -> Answer {
        Answer {
            kind,
            offset: 0,
            epoch: 0,
        }
    }
}

impl Sent {
    pub(super) fn push(&mut self, end: u64, bytes: u64, lane: Lane) {
        self.end = end;
        self.lane = lane;
        self.in_flight_bytes += bytes;
        self.in_flight.push_back(InFlight {
            end: self.end,
            bytes,
        });
    }

    pub(super) fn acknowledge(&mut self, end: u64) {
        self.end = self.end.max(end);
        while let Some(batch) = self.in_flight.pop_front_if(|batch| batch.end <= end) {
            self.in_flight_bytes -= batch.bytes;
        }
    }

    pub(super) fn is_window_full(&self) -> bool {
        let batches = if mistake!(SendsOneBatch) {
            1
        } else {
            WINDOW_BATCHES
        };
        self.in_flight_bytes >= WINDOW_BYTES || self.in_flight.len() >= batches
    }
}

impl Progress {
    /// It asks, because the follower's first position may have come before the layout.
    pub(super) fn new(node: u32) -> Progress {
        Progress {
            member: IsrMember { node, epoch: 0 },
            answer: Some(Answer::of(Kind::RequestPosition)),
            ..Progress::default()
        }
    }

    /// Sets a goal, unless it has one.
    pub(super) fn pursue(&mut self, end: u64, context: &Context) {
        let grace_ms = transfer_ms(context.admission.backlog_bytes(self.member.node));
        let goal = self.goal.get_or_insert(Goal {
            end,
            since_ms: context.now_ms,
            grace_ms,
        });
        // A later record may share a batch or a sync with the goal's.
        goal.grace_ms = goal.grace_ms.max(grace_ms);
    }

    pub(super) fn behind_ms(&self, now_ms: u64) -> u64 {
        self.goal.map_or(0, |goal| now_ms - goal.since_ms)
    }

    pub(super) fn lags(&self, context: &Context) -> bool {
        self.goal.is_some_and(|goal| {
            let is_silent = context.contacts.unresponsive_ms(self.member.node) > context.lag_ms;
            let grace_ms = if is_silent { 0 } else { goal.grace_ms };
            context.now_ms > goal.since_ms + context.timeout_ms(grace_ms)
        })
    }

    pub(super) fn is_within(&self, limit_ms: u64, now_ms: u64) -> bool {
        let was_quick = self
            .last_wait
            .is_some_and(|wait| wait.took_ms().max(now_ms - wait.ended_ms) <= limit_ms);
        self.matched.is_some() && (self.goal.is_none() || was_quick)
    }

    pub(super) fn is_live(&self, context: &Context) -> bool {
        let peer = context.peer(self.member.node);
        peer.is_live && peer.epoch == self.member.epoch
    }

    pub(super) fn may_join(&self, context: &Context) -> bool {
        self.is_live(context)
            && !context.peer(self.member.node).is_stopping
            && !self.position.is_failing
    }

    pub(super) fn mark_bulk(&mut self, now_ms: u64) {
        self.bulk_until_ms = now_ms + BULK_MS;
    }

    pub(super) fn mark_full(&mut self, now_ms: u64) {
        self.full_until_ms = now_ms + BULK_MS;
    }

    fn is_bulk(&self, context: &Context) -> bool {
        context.now_ms < self.bulk_until_ms
            || context.now_ms < self.full_until_ms
                && !context
                    .outboxes
                    .is_bulk_lane_blocked(self.member.node, context.now_ms)
    }

    /// Where its next records wait.
    pub(super) fn queue(&self, is_awaited: bool, context: &Context) -> Queue {
        if !self.is_bulk(context) {
            Queue::Main
        } else if is_awaited {
            Queue::Bulk
        } else {
            Queue::CatchingUp
        }
    }

    /// The lane that they take.
    pub(super) fn lane(&self, context: &Context) -> Lane {
        if self.is_bulk(context) && context.outboxes.has_bulk_lane(self.member.node) {
            Lane::Bulk
        } else {
            Lane::Main
        }
    }

    /// Whether a message on this lane could arrive before records that were sent earlier.
    pub(super) fn would_overtake(&self, lane: Lane, context: &Context) -> bool {
        lane != self.sent.lane
            && self.matched < Some(self.sent.end)
            && context.outboxes.has_bulk_lane(self.member.node)
    }
}
