//! Whether a replica's shard may be compacted, and what to report if it is not.

use conventions::compaction::{MAX_LAG, MIN_LAG, lag_ms};

use super::Replica;
use crate::cause::CompactionFault;
use crate::core::context::Context;
use crate::core::message::GapSupport;
use crate::core::node::disks::Room;
use crate::core::node::settings::Settings;
use crate::core::shard::log::Hold;

/// A replica whose pass has been due for this long is reported as behind.
const BEHIND_MS: u64 = 600_000;
/// A replica is reported once its pass has been due for the greatest lag, and for at least this long.
const OVERDUE_MS_MIN: u64 = 10_000;
/// A pass that has been due for this long has had to wait, for other passes or for its own steps.
const DELAYED_MS: u64 = 2_000;
/// The cleaner hurries once a pass has been due for this long, or for an eighth of the greatest lag.
const HURRY_MS: u64 = 60_000;

impl Replica {
    /// Checks each second what stands against compaction, and has a leader direct it. The times are those by which
    /// records expire. Returns whether the replica is or was subject to compaction.
    pub(crate) fn plan_compaction(
        &mut self,
        settings: &Settings,
        time_ms: u64,
        confirmed_ms: u64,
        context: &mut Context,
    ) -> bool {
        let compaction = &self.log.compaction;
        let had_plan = compaction.target.is_some() || compaction.obstacle.is_some();
        let is_wanted = context.compactor.is_some()
            && self.is_assigned()
            && !settings.compaction(self.log.id().group).is_empty();
        let obstacle = is_wanted
            .then(|| self.obstacle(settings, context))
            .flatten();
        let unheard = is_wanted
            .then(|| self.unheard_replica(settings, context))
            .flatten();
        let lifetime_ms = self.log.compaction.lifetime_ms;
        let lifetime_ms =
            lifetime_ms.filter(|_| is_wanted && obstacle.is_none() && unheard.is_none());
        // A live follower is heard within moments.
        let absent = unheard.filter(|node| self.leader().is_some() && !context.peer(*node).is_live);
        let obstacle = obstacle.or(absent.map(CompactionFault::Unheard));
        let hold = if is_wanted {
            self.hold(context)
        } else {
            Hold::default()
        };
        self.log
            .measure_recent(hold, time_ms, confirmed_ms, context);
        if let Some(mut leading) = self.leading(context) {
            match lifetime_ms {
                Some(lifetime_ms) => leading.direct_compaction(lifetime_ms, time_ms, confirmed_ms),
                None => leading.log.compaction.target = None,
            }
        }
        let is_due = context.compactor.is_some() && self.log.due_goal().is_some();
        if is_due && self.log.compaction.due_since_ms.is_none() {
            self.log.compaction.bytes_when_due = self.log.bytes(context);
        }
        let compaction = &mut self.log.compaction;
        compaction.obstacle = obstacle;
        compaction.due_since_ms = is_due.then(|| compaction.due_since_ms.unwrap_or(context.now_ms));
        compaction.failure.take_if(|_| !is_due);
        is_wanted || had_plan
    }

    /// Which records the least lag keeps from the cleaner. Unlike a lag in the group's settings, the default one yields
    /// to the greatest lag, and to the disk of each live replica.
    fn hold(&self, context: &Context) -> Hold {
        let (compaction, disks) = (&self.log.compaction, &context.disks);
        let (None, Some(default)) = (compaction.least_lag_ms, disks.default_lag) else {
            return Hold {
                lag_ms: compaction.least_lag_ms.unwrap_or(0),
                bytes_max: u64::MAX,
            };
        };
        let others = self
            .other_replicas(context)
            .filter(|node| context.peer(*node).is_live);
        let rooms = others.map(|node| disks.peer(node)).chain([disks.own]);
        let bytes_max = rooms
            .map(Room::recent_bytes_max)
            .fold(default.shard_bytes_max, u64::min);
        if bytes_max == 0 {
            return Hold::default();
        }
        let greatest_ms = compaction.greatest_lag_ms.unwrap_or(u64::MAX);
        Hold {
            lag_ms: default.lag_ms.min(greatest_ms / 2),
            bytes_max,
        }
    }

    fn other_replicas(&self, context: &Context) -> impl Iterator<Item = u32> {
        let (shard, me) = (&self.assignment.shard, context.me.node);
        let all = shard.replicas.iter().chain(&shard.learners).copied();
        all.filter(move |node| *node != me)
    }

    fn obstacle(&self, settings: &Settings, context: &Context) -> Option<CompactionFault> {
        let id = self.log.id();
        if self.log.compaction.lifetime_ms.is_none() {
            let value = settings.compaction(id.group).to_owned();
            return Some(CompactionFault::Malformed(value));
        }
        let malformed = |name: &'static str, value: Option<&str>| {
            let value = value.filter(|value| lag_ms(value).is_none())?;
            Some(CompactionFault::MalformedLag(name, value.to_owned()))
        };
        if let Some(fault) = malformed(MIN_LAG, settings.least_lag(id.group))
            .or_else(|| malformed(MAX_LAG, settings.greatest_lag(id.group)))
        {
            return Some(fault);
        }
        if self.assignment.lineage.is_some() || self.machine.has_state(id, context) {
            return Some(CompactionFault::UnfitGroup);
        }
        if context.gap_support() != GapSupport::Compacts {
            return Some(CompactionFault::Unsupported(context.me.node));
        }
        let mut others = self.other_replicas(context);
        let unable = others.find(|node| settings.compacts.get(node) == Some(&false));
        unable.map(CompactionFault::Unsupported)
    }

    /// A replica whose support for compaction this broker has never learned. It delays only the shard's first pass.
    fn unheard_replica(&self, settings: &Settings, context: &Context) -> Option<u32> {
        let mut others = self.other_replicas(context);
        others.find(|node| self.log.marks().basis == 0 && !settings.compacts.contains_key(node))
    }

    /// Why the replica's log is not compacted as its group asks, if that is so.
    pub(super) fn compaction_fault(&self, context: &Context) -> Option<CompactionFault> {
        let compaction = &self.log.compaction;
        let excluded = self
            .leader()
            .and_then(|leader| leader.follower_without_gaps(&self.assignment, &self.log, context));
        let wait_ms = self.compaction_wait_ms(context);
        let is_behind = wait_ms >= BEHIND_MS;
        let is_overdue = (compaction.greatest_lag_ms)
            .is_some_and(|greatest_ms| wait_ms >= greatest_ms.max(OVERDUE_MS_MIN));
        (excluded.map(CompactionFault::Excluded))
            .or_else(|| compaction.obstacle.clone())
            .or_else(|| compaction.failure.clone().map(|(fault, _)| fault))
            .or(compaction
                .is_outgrowing
                .then_some(CompactionFault::Outgrown))
            .or(is_overdue.then_some(CompactionFault::Overdue))
            .or(is_behind.then_some(CompactionFault::Behind))
    }

    /// Whether the pass that is due should also take the records that have arrived since. In a log that is mostly
    /// clean, they would not be worth the further pass by which the other replicas follow.
    pub(crate) fn has_outgrown_target(&self, context: &Context) -> bool {
        self.compaction_wait_ms(context) >= DELAYED_MS
            && self.log.cleanable_bytes(context) >= 2 * self.log.clean_bytes()
    }

    /// Whether the cleaner should pause less in the replica's pass: the disk is full, or the pass is overdue, or half
    /// of the records for the next one have arrived already.
    pub(crate) fn is_pass_urgent(&self, context: &Context) -> bool {
        let (log, wait_ms) = (&self.log, self.compaction_wait_ms(context));
        let has_grown = log.bytes(context) >= log.compaction.bytes_when_due + log.due_bytes() / 2;
        let hurry_ms = HURRY_MS.min(log.compaction.greatest_lag_ms.unwrap_or(u64::MAX) / 8);
        context.disks.own.is_full || wait_ms >= hurry_ms || wait_ms >= DELAYED_MS && has_grown
    }

    /// For how long a pass has been due.
    pub(crate) fn compaction_wait_ms(&self, context: &Context) -> u64 {
        let due_since_ms = self.log.compaction.due_since_ms;
        due_since_ms.map_or(0, |since_ms| context.now_ms - since_ms)
    }
}
