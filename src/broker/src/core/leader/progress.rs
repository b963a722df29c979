//! The leader's view of one follower: how far its log matches, what is in flight to it, and which lane it takes.

use std::collections::VecDeque;
use std::ops::Range;

use mutants::mutant;
use placement_client::cluster::IsrMember;

use crate::ShardId;
use crate::core::context::Context;
use crate::core::message::{GapSupport, Kind, Position};
use crate::core::node::outbox::{Lane, Link, Queue};
use crate::core::node::slowness::Wait;
use crate::core::shard::log::ReplicaLog;
use crate::core::timing::transfer_ms;

/// The bytes that may be in flight to a follower outside the ISR. For the others, admission is the bound.
const WINDOW_BYTES: u64 = 8 << 20;
/// The number of batches that may be in flight to a follower outside the ISR.
const WINDOW_BATCHES: usize = 1_024;
/// A shard keeps to the bulk lane for this long after a full batch, because each change of lane empties the pipeline.
const BULK_MS: u64 = 2_000;

/// What a leader knows of one follower or learner of its shard.
#[derive(Default)]
pub(crate) struct Progress {
    /// The registration that sent `position`.
    pub(super) member: IsrMember,
    /// The follower's latest position.
    pub(super) position: Position,
    /// When that position arrived.
    pub(super) heard_ms: u64,
    /// The leader has reported this learner as caught up, so the center may have made it a replica. The doubt stays,
    /// because the removal of a learner begins a new leader epoch.
    pub(super) is_reported: bool,
    /// The follower's registration cannot keep batches.
    pub(super) lacks_batches: bool,
    pub(super) gap_support: GapSupport,
    /// The follower's log cannot go on with this leader's compacted one, and has to start over.
    pub(super) is_stale: bool,
    /// The corrupt ranges for which the follower has lately requested patches, each with the time of the request.
    pub(super) requests: Vec<(Range<u64>, u64)>,
    /// When the follower was last sent the table of producers for its cleaned records.
    pub(super) producers_sent_ms: u64,
    /// The follower has said that it is in a later leader epoch, under another leader or none.
    pub(crate) has_departed: bool,
    /// The follower's synced end, once its log is known to be a prefix of the leader's.
    pub(super) matched: Option<u64>,
    /// Set while the follower is behind, or is probed.
    pub(super) goal: Option<Goal>,
    /// The time that the follower took to reach the last goal that had new records.
    pub(super) last_wait: Option<Wait>,
    /// The bytes that the leader's copy rate allows this learner next.
    pub(super) grant: u64,
    pub(super) sent: Sent,
    /// Until this time, the follower's records take the bulk lane.
    bulk_until_ms: u64,
    /// Until this time, the follower's records take the bulk lane unless an oversized batch blocks that lane.
    full_until_ms: u64,
    /// The follower was ordered to discard its log, and may do so at any moment.
    pub(super) is_restart_pending: bool,
    /// What the follower is sent next on the main lane, even without new records.
    pub(super) control: Option<Control>,
    /// What the follower is sent next on the bulk lane, even without new records.
    pub(super) bulk_control: Option<Control>,
}

/// An end of the leader's log that a follower has yet to reach. The time since it was set is the follower's lag.
#[derive(Clone, Copy)]
pub(super) struct Goal {
    pub(super) end: u64,
    since_ms: u64,
    /// The time that the amount of data explains.
    grace_ms: u64,
}

/// A goal that a follower has reached by storing new records.
pub(super) struct ReachedGoal {
    pub(super) wait: Wait,
    /// The time that the amount of data explains.
    pub(super) grace_ms: u64,
}

/// What was last sent to a follower.
#[derive(Default)]
pub(super) struct Sent {
    /// The start of the leader's log.
    pub(super) start: u64,
    /// The commit offset, as far as the follower had the records for it.
    pub(super) committed: u64,
    /// The end of the records.
    pub(super) end: u64,
    /// When the last update was sent.
    pub(super) time_ms: u64,
    /// The [gist](super::compaction::gist) of the leader's order for compaction.
    pub(super) compaction: ([Option<u64>; 2], u64, u64),
    /// The lane of the last records.
    lane: Lane,
    in_flight: VecDeque<InFlight>,
    in_flight_bytes: u64,
}

/// A batch of records that the follower has not acknowledged.
struct InFlight {
    end: u64,
    bytes: u64,
}

/// An update that is due for another reason than new records. The fields are those of the update.
#[derive(Clone, Copy)]
pub(super) struct Control {
    pub(super) kind: Kind,
    pub(super) offset: u64,
    pub(super) epoch: u64,
}

impl Control {
    /// A control of a kind that needs no offset.
    pub(super) fn of(kind: Kind) -> Control {
        Control {
            kind,
            offset: 0,
            epoch: 0,
        }
    }

    /// Has the follower discard its log, and go on at `offset`.
    pub(super) fn restart_at(offset: u64) -> Control {
        Control {
            offset,
            ..Control::of(Kind::Restart)
        }
    }
}

impl Sent {
    /// Adds a batch of `bytes` that ends at `end`.
    pub(super) fn push(&mut self, end: u64, bytes: u64, lane: Lane) {
        self.end = end;
        self.lane = lane;
        self.in_flight_bytes += bytes;
        self.in_flight.push_back(InFlight { end, bytes });
    }

    fn acknowledge(&mut self, end: u64) {
        self.end = self.end.max(end);
        while let Some(batch) = self.in_flight.pop_front_if(|batch| batch.end <= end) {
            self.in_flight_bytes -= batch.bytes;
        }
    }

    pub(super) fn is_window_full(&self) -> bool {
        let batches = if mutant!(SendsOneBatch) {
            1
        } else {
            WINDOW_BATCHES
        };
        self.in_flight_bytes >= WINDOW_BYTES || self.in_flight.len() >= batches
    }

    /// Asserts that the window counts exactly the batches in flight.
    pub(super) fn assert_invariants(&self) {
        let sizes = self.in_flight.iter().map(|batch| batch.bytes);
        assert_eq!(self.in_flight_bytes, sizes.sum::<u64>());
    }
}

impl Progress {
    /// A follower of which nothing is known. Its position is requested, because its first one may have arrived before
    /// the layout that made this broker the leader.
    pub(super) fn new(node: u32) -> Progress {
        Progress {
            member: IsrMember { node, epoch: 0 },
            control: Some(Control::of(Kind::RequestPosition)),
            ..Progress::default()
        }
    }

    /// The follower's broker id.
    pub(crate) fn node(&self) -> u32 {
        self.member.node
    }

    /// The follower's synced end, once its log is known to be a prefix of the leader's.
    pub(crate) fn matched(&self) -> Option<u64> {
        self.matched
    }

    /// Whether the follower has said that it cannot write.
    pub(crate) fn is_failing(&self) -> bool {
        self.position.is_failing
    }

    /// Whether the known position was sent before this one. Messages may be late or duplicated.
    pub(super) fn is_older_than(&self, from: IsrMember, position: &Position) -> bool {
        (self.member.epoch, self.position.sequence) < (from.epoch, position.sequence)
    }

    /// Records that the follower's log is not known to match, and what to send it instead of records.
    pub(super) fn unmatch(&mut self, control: Option<Control>) {
        self.matched = None;
        self.control = control;
    }

    /// Counts all records in flight as lost, so that sending goes on from the next acknowledged end.
    pub(super) fn rewind(&mut self) {
        self.sent = Sent::default();
        self.control = Some(Control::of(Kind::Records));
    }

    /// Takes the end of the latest position as matched. Returns the goal that the follower has thereby reached.
    pub(super) fn acknowledge(&mut self, now_ms: u64) -> Option<ReachedGoal> {
        let end = self.position.end;
        self.sent.acknowledge(end);
        let has_advanced = self.matched.replace(end) < Some(end);
        let reached = self.goal.take_if(|goal| goal.end <= end);
        // The response to a probe stores nothing, so it says nothing about the follower's disk.
        let goal = reached.filter(|_| has_advanced)?;
        let wait = Wait {
            began_ms: goal.since_ms,
            ended_ms: now_ms,
        };
        self.last_wait = Some(wait);
        Some(ReachedGoal {
            wait,
            grace_ms: goal.grace_ms,
        })
    }

    /// Gives the follower the goal `end`, unless it has a goal.
    pub(super) fn set_goal(&mut self, end: u64, context: &Context) {
        let grace_ms = transfer_ms(context.admission.backlog_bytes(self.node()));
        let goal = self.goal.get_or_insert(Goal {
            end,
            since_ms: context.now_ms,
            grace_ms,
        });
        // A later record may share a batch or a sync with the goal's last record.
        goal.grace_ms = goal.grace_ms.max(grace_ms);
    }

    /// For how long the follower has had its goal; 0 without one.
    pub(crate) fn behind_ms(&self, now_ms: u64) -> u64 {
        self.goal.map_or(0, |goal| now_ms - goal.since_ms)
    }

    /// Whether the follower exceeds the lag limit. No amount of data excuses a follower that sends nothing at all.
    pub(super) fn is_lagging(&self, context: &Context) -> bool {
        self.goal.is_some_and(|goal| {
            let is_unresponsive = context.contacts.unresponsive_ms(self.node()) > context.lag_ms;
            let grace_ms = if is_unresponsive { 0 } else { goal.grace_ms };
            context.now_ms > goal.since_ms + context.timeout_ms(grace_ms)
        })
    }

    /// Whether the follower has all records, or has reached a goal within `limit_ms` and no longer ago than that.
    pub(super) fn is_within(&self, limit_ms: u64, now_ms: u64) -> bool {
        let was_quick = self
            .last_wait
            .is_some_and(|wait| wait.took_ms().max(now_ms - wait.ended_ms) <= limit_ms);
        self.matched.is_some() && (self.goal.is_none() || was_quick)
    }

    /// Whether the registration that sent the latest position is the one in the last layout.
    pub(super) fn is_registered(&self, context: &Context) -> bool {
        self.member.epoch > 0 && context.peer(self.node()).epoch == self.member.epoch
    }

    /// Whether the registration that sent the latest position is live in the last layout.
    pub(super) fn is_live(&self, context: &Context) -> bool {
        let peer = context.peer(self.node());
        peer.is_live && peer.epoch == self.member.epoch
    }

    /// Whether the follower has sent a position, and has not owed the next one for `limit_ms`.
    pub(super) fn is_responsive(&self, limit_ms: u64, context: &Context) -> bool {
        let owed_since_ms = self.goal.map(|goal| goal.since_ms.max(self.heard_ms));
        self.is_registered(context)
            && owed_since_ms.is_none_or(|since_ms| context.now_ms < since_ms + limit_ms)
    }

    /// Whether the follower's latest message says that it confirms no round.
    pub(super) fn declines_rounds(&self) -> bool {
        self.member.epoch > 0 && self.position.confirmed_round.is_none()
    }

    /// Whether the follower's broker is fit to join the ISR, however far its log is.
    pub(super) fn may_join(&self, context: &Context) -> bool {
        self.is_live(context)
            && !context.peer(self.node()).is_stopping
            && !self.is_failing()
            && !context.presence(self.node()).is_lost()
    }

    /// Whether the follower cannot keep the records that it needs, if its log ends at `end`. Such a follower is sent
    /// nothing, so it neither ends a copy nor joins the ISR.
    pub(super) fn is_excluded(&self, end: u64, log: &ReplicaLog, context: &Context) -> bool {
        self.cannot_take_batches(log, context) || self.cannot_take_gaps(end, log, context)
    }

    /// Whether the shard has had batches, which the follower cannot keep.
    pub(super) fn cannot_take_batches(&self, log: &ReplicaLog, context: &Context) -> bool {
        self.lacks_batches && log.has_had_batches(context) && !mutant!(SendsBatchesToAnyLog)
    }

    /// Has the next records take the bulk lane, because they are old or follow an oversized batch.
    pub(super) fn mark_bulk(&mut self, now_ms: u64) {
        self.bulk_until_ms = now_ms + BULK_MS;
    }

    /// Has the next records prefer the bulk lane, because they follow a full batch.
    pub(super) fn mark_full(&mut self, now_ms: u64) {
        self.full_until_ms = now_ms + BULK_MS;
    }

    fn is_bulk(&self, context: &Context) -> bool {
        let now_ms = context.now_ms;
        now_ms < self.bulk_until_ms
            || now_ms < self.full_until_ms
                && !context.outboxes.is_bulk_lane_blocked(self.node(), now_ms)
    }

    /// Queues the shard for the follower's next records. `is_awaited` says whether commits wait for the follower.
    pub(super) fn queue_records(&self, id: ShardId, is_awaited: bool, context: &mut Context) {
        let queue = if !self.is_bulk(context) {
            Queue::Main
        } else if is_awaited {
            Queue::Bulk
        } else {
            Queue::CatchingUp
        };
        context.outboxes.queue(self.link(), id, queue);
    }

    pub(super) fn link(&self) -> Link {
        Link::ToFollower(self.node())
    }

    /// The lane that the follower's next records take.
    pub(super) fn lane(&self, context: &Context) -> Lane {
        if self.is_bulk(context) && context.outboxes.has_bulk_lane(self.node()) {
            Lane::Bulk
        } else {
            Lane::Main
        }
    }

    /// Whether a message on `lane` could arrive before records that were sent earlier on the other lane.
    pub(super) fn would_overtake(&self, lane: Lane, context: &Context) -> bool {
        lane != self.sent.lane
            && self.matched < Some(self.sent.end)
            && context.outboxes.has_bulk_lane(self.node())
    }
}
