//! Judges a follower by its progress. A `follow` hook that has succeeded says nothing about the hours after it.

use super::*;
use crate::model::sample::ShardStatus;

/// The wait for progress doubles with every second repair, at most this often, so that a long copy can finish.
const DOUBLINGS_MAX: u32 = 8;
/// An asynchronous leader goes on taking writes without its eligible replicas. After this many leases without progress,
/// electing one of those would lose too much.
const ELIGIBLE_LEASES: u32 = 10;

/// The time under one leader.
#[derive(Debug)]
pub(super) struct Following {
    pub(super) goal: Goal,
    /// `None` while nothing speaks against it.
    pub(super) verdict: Option<(Condition, String)>,
    began: Time,
    position: Option<u64>,
    progressed_at: Time,
    /// When the last `follow` hook ended.
    hook_ended_at: Time,
    was_in_sync: bool,
    /// Since it was last in sync.
    repairs: u32,
    wants_offline: bool,
}

impl Following {
    pub(super) fn take_offline_request(&mut self) -> bool {
        std::mem::take(&mut self.wants_offline)
    }
}

impl Step<'_> {
    pub(super) fn begin_following(&mut self, goal: &Goal) {
        let now = self.core.now;
        let status = self.core.sample.status.shard(&self.shard.name);
        let is_in_isr = self
            .shard
            .current()
            .is_some_and(|assignment| assignment.shard.isr.contains(&self.core.me.node));
        let awaits_evidence = status.is_some_and(|status| {
            status.following.is_some() || status.position.is_some() && !is_in_isr
        });
        let following = self.shard.following.get_or_insert_with(|| Following {
            goal: goal.clone(),
            verdict: awaits_evidence.then(|| {
                (
                    Condition::Starting,
                    format!("catching up with {}", goal.leader()),
                )
            }),
            began: now,
            position: status.and_then(|status| status.position),
            progressed_at: now,
            hook_ended_at: now,
            was_in_sync: false,
            repairs: 0,
            wants_offline: false,
        });
        following.hook_ended_at = now;
    }

    pub(super) fn judge_following(&mut self, assignment: &Assignment, status: &ShardStatus) {
        let core = &*self.core;
        let timing = &core.settings.timing;
        let Some(following) = &mut self.shard.following else {
            return;
        };
        let is_in_isr = assignment.shard.isr.contains(&core.me.node);
        let is_unknown =
            status.position.or(following.position).is_none() && status.following.is_none();
        // The replicas of a new group are in its ISR before they have connected.
        let is_in_sync = is_in_isr && (following.was_in_sync || status.following != Some(false));
        let has_moved = status
            .position
            .is_some_and(|position| following.position.replace(position) != Some(position));
        // Without the center, the ISR that it knows is outdated.
        if is_in_sync
            || is_unknown
            || has_moved
            || status.following == Some(true)
            || !core.lease.is_exclusive
        {
            following.progressed_at = core.now;
        }
        if is_in_sync || is_unknown {
            following.was_in_sync = is_in_sync;
            following.repairs = 0;
            following.verdict = None;
            return;
        }
        let leader = following.goal.leader();
        let stall_timeout = timing.lag + timing.failure;
        let stalled = core.since(following.progressed_at);
        let is_slow = core.since(following.began) >= timing.start
            && !assignment.shard.learners.contains(&core.me.node);
        following.verdict = Some(if stalled >= stall_timeout {
            (
                Condition::Failing,
                format!("it makes no progress in following {leader}"),
            )
        } else if following.was_in_sync || is_slow {
            (Condition::Failing, format!("it has fallen behind {leader}"))
        } else {
            (Condition::Starting, format!("catching up with {leader}"))
        });
        let is_eligible = assignment.shard.elr.contains(&core.me.node);
        if stalled.min(core.since(following.hook_ended_at))
            >= stall_timeout * (1 << DOUBLINGS_MAX.min(following.repairs / 2))
        {
            following.repairs += 1;
            // Redis copies everything by itself when it has to.
            let can_repair = core.has_hook(Kind::Offline) && !core.settings.has_driver;
            // A replica that can be elected must stay ready for that.
            following.wants_offline =
                following.repairs.is_multiple_of(2) && can_repair && !is_eligible && !is_in_isr;
            self.shard.reached = None;
            self.shard.condition = Condition::Failing;
        }
        let is_outdated =
            is_eligible && core.is_asynchronous && stalled >= core.lease.length * ELIGIBLE_LEASES;
        if is_outdated && core.shards.is_empty() && self.is_volatile() {
            self.retire("it is too far behind to be elected");
        }
    }
}
