//! Keeps the copies to and from this broker within its copy rate. Only learners are throttled, because commits wait for
//! the other followers.
//!
//! A batch needs a grant from the leader and a credit from the learner. Each side serves the shards that are down to
//! their min ISR first, and then the copy that is closest to its end, so that one that can never finish holds up no
//! other.

use placement_client::broker::CopyProgress;
use placement_client::cluster::Layout;

use super::message::{Update, entry_bytes};
use super::node::copy_rate::MS_PER_SECOND;
use super::replica::Replica;
use super::{Context, Core};

/// A shard's write rate is an average over this time.
const WINDOW_MS: u64 = 3_000;
/// A learner that hears nothing from its leader for this long does not count as copying.
const SILENCE_MS: u64 = 10_000;

/// A learner's side of its copy.
#[derive(Default)]
pub(super) struct Intake {
    pub(super) credit: u64,
    leader_bytes: u64,
    latest: Totals,
    window_start: Option<Totals>,
    /// What its leader appends, in bytes per second.
    write_rate: Option<u64>,
}

#[derive(Clone, Copy, Default)]
struct Totals {
    time_ms: u64,
    appended: u64,
}

impl Intake {
    pub(super) fn record(&mut self, update: &Update, context: &mut Context) {
        if !update.records.is_empty() {
            context
                .copy_rate
                .incoming
                .settle(&mut self.credit, entry_bytes(&update.records));
        }
        self.leader_bytes = update.log_bytes;
        self.latest = Totals {
            time_ms: context.now_ms,
            appended: self.latest.appended.max(update.appended_bytes),
        };
        let start = *self.window_start.get_or_insert(self.latest);
        let elapsed_ms = context.now_ms - start.time_ms;
        if elapsed_ms >= WINDOW_MS {
            self.write_rate =
                Some((self.latest.appended - start.appended) * MS_PER_SECOND / elapsed_ms);
            self.window_start = Some(self.latest);
        }
    }
}

impl Replica {
    /// `None` unless this is a learner that hears from its leader.
    pub(super) fn copy_progress(&self, context: &Context) -> Option<CopyProgress> {
        let intake = &self.follower.as_ref()?.intake;
        let is_copying = intake.window_start.is_some()
            && context.now_ms < intake.latest.time_ms + SILENCE_MS
            && self.assignment.shard.learners.contains(&context.me.node);
        is_copying.then(|| {
            let mut progress =
                CopyProgress::new(self.id, self.log.bytes(context), intake.leader_bytes);
            progress.write_bytes_per_second = intake.write_rate;
            progress
        })
    }

    /// Smaller goes first.
    fn copy_order(&self, context: &Context) -> (bool, u64) {
        let bytes = self.log.bytes(context);
        let left = match (&self.leader, &self.follower) {
            (Some(leader), _) => {
                let learners = leader.followers.iter().filter(|progress| {
                    self.assignment
                        .shard
                        .learners
                        .contains(&progress.member.node)
                });
                let records =
                    self.log.end() - learners.map(|learner| learner.sent.end).max().unwrap_or(0);
                bytes / (self.log.end() - self.log.start()).max(1) * records
            }
            (_, follower) => follower.as_ref().map_or(0, |follower| {
                follower.intake.leader_bytes.saturating_sub(bytes)
            }),
        };
        (
            self.assignment.shard.isr.len() > self.assignment.min_isr,
            left,
        )
    }

    fn take_turn(&mut self, rate: u64, context: &mut Context) {
        if let Some(follower) = &mut self.follower
            && follower.intake.credit == 0
            && self.assignment.shard.learners.contains(&context.me.node)
            && let Some(credit) = context.copy_rate.incoming.reserve(rate)
        {
            follower.intake.credit = credit;
            self.tell_leader(context);
        }
        let mut followers = self
            .leader
            .iter_mut()
            .flat_map(|leader| &mut leader.followers);
        if let Some(learner) = followers.find(|progress| {
            progress.grant == 0
                && self
                    .assignment
                    .shard
                    .learners
                    .contains(&progress.member.node)
        }) && let Some(grant) = context.copy_rate.outgoing.reserve(rate)
        {
            learner.grant = grant;
            self.wake_followers(context);
        }
    }
}

impl Core {
    pub(super) fn configure_copies(&mut self, layout: &Layout) {
        let rate = layout.copy_rate(self.context.me.node);
        if !self
            .context
            .copy_rate
            .configure(rate, layout.are_moves_paused())
        {
            return;
        }
        for replica in self
            .replicas
            .values_mut()
            .filter(|replica| !replica.assignment.shard.learners.is_empty())
        {
            replica
                .follower
                .iter_mut()
                .for_each(|follower| follower.intake.credit = 0);
            replica
                .leader
                .iter_mut()
                .flat_map(|leader| &mut leader.followers)
                .for_each(|progress| progress.grant = 0);
            replica.tell_leader(&mut self.context);
            replica.wake_followers(&mut self.context);
        }
    }

    pub(super) fn schedule_copies(&mut self) {
        let context = &mut self.context;
        let Some(rate) = context.copy_rate.active_rate() else {
            return;
        };
        let mut keys = Vec::from_iter(context.copy_rate.shards.iter().copied());
        keys.sort_by_cached_key(|key| {
            self.replicas
                .get(key)
                .map(|replica| replica.copy_order(context))
        });
        for key in keys {
            self.replicas
                .entry(key)
                .and_modify(|replica| replica.take_turn(rate, context));
        }
    }
}
