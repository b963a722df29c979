//! Records when shards stop working on their leaders, and when they have worked for long enough to be trusted again.
//! A job that crashes after a while is ready most of the time, so its current state says little.

use super::readiness::{ShardState, ShardStatus};
use crate::State;
use crate::entity::*;
use crate::mutation::mutant;
use std::collections::{BTreeMap, BTreeSet};

/// A shard that has worked for this long has a clean record.
const MEMORY_MS: Millis = 600_000;
const BRIEF_MS: Millis = 120_000;
const PROOF_MIN_MS: Millis = 3_000;
/// The length of a run whose start was not seen.
const ASSUMED_RUN_MS: Millis = 30_000;
/// Lapses that begin on two brokers within this time probably have a common cause.
const COINCIDENCE_MS: Millis = 30_000;
/// Until a shard has worked for this long, its load reports may be from before its restart.
const UNMEASURED_MS: Millis = 15_000;
/// This many lapses in a row are reported.
const UNSTABLE_MIN: u32 = 3;
/// Bound the size of [`Runs`].
const UNSTABLE_MAX: usize = 1_000;
const CAUSE_CHARS_MAX: usize = 200;

/// What has happened to a cluster's shards under this leader of the center.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Runs {
    /// How often each shard was restarted after a crash or a failure.
    pub restarts: BTreeMap<ShardId, u32>,
    /// The shards that keep failing after a while, each with a description.
    pub unstable: BTreeMap<ShardId, String>,
    /// The brokers on which shards have failed that work elsewhere.
    pub blamed: BTreeSet<NodeId>,
    /// Why a rolling restart does not trust the broker that it has restarted.
    pub failed_restart: Option<String>,
    /// The shards that were failing before that restart.
    pub excused: BTreeSet<ShardId>,
}

#[derive(Debug, Default)]
pub(super) struct Lapses {
    pub(super) shards: BTreeMap<ShardId, Lapse>,
    /// See [`Runs::restarts`].
    restarts: BTreeMap<ShardId, u32>,
    /// When a trusted shard has last lapsed on each broker.
    onsets: BTreeMap<NodeKey, Millis>,
    /// When a follower has last lapsed on each broker.
    pub(super) of_followers: BTreeMap<NodeKey, Millis>,
}

/// The last time that a shard has stopped working, or has failed to start.
#[derive(Debug)]
pub(super) struct Lapse {
    pub(super) broker: NodeKey,
    /// When it was last trusted.
    pub(super) onset: Millis,
    ready_since: Option<Millis>,
    /// Whether it has since worked for twice as long as before.
    pub(super) is_over: bool,
    /// Whether it was failing, or has lapsed before.
    pub(super) is_serious: bool,
    time: Millis,
    run_ms: Millis,
    in_a_row: u32,
    cause: String,
}

impl Lapse {
    /// Whether it has ended soon. Otherwise its cause may have been fixed meanwhile.
    pub(super) fn is_brief(&self) -> bool {
        self.time < self.onset + BRIEF_MS
    }

    pub(super) fn describe(&self, state: &State, id: ShardId) -> String {
        let group = state.group(id.group).map_or("", |group| &group.name);
        let times = if self.in_a_row > 1 {
            format!(" {} times in a row, last", self.in_a_row)
        } else {
            String::new()
        };
        let separator = if self.cause.is_empty() { "" } else { ": " };
        format!(
            "shard {group}/{} has failed{times} on broker {}{separator}{}",
            id.number, self.broker.node, self.cause
        )
    }
}

impl Lapses {
    /// Compares a broker's report with its previous one, if this term has seen any.
    pub(super) fn compare(
        &mut self,
        state: &State,
        broker: NodeKey,
        previous: Option<&BTreeMap<ShardId, ShardStatus>>,
        current: &BTreeMap<ShardId, ShardStatus>,
        now: Millis,
    ) {
        for (id, status) in current {
            let is_current = |shard: &&Shard| {
                shard.leader_epoch == status.leader_epoch
                    && state
                        .group(id.group)
                        .is_some_and(|group| group.cluster == broker.cluster)
            };
            if status.state == ShardState::Ready && status.restarts == 0
                || status.state != ShardState::Failing && mutant!(LateCrashesIgnored)
            {
                continue;
            }
            let Some(shard) = state.shard(*id).filter(is_current) else {
                continue;
            };
            let known = previous.and_then(|statuses| statuses.get(id));
            let before = known
                .filter(|known| known.leader_epoch == status.leader_epoch)
                .map_or(ShardState::Starting, |known| known.state);
            let fails = status.state == ShardState::Failing && before != ShardState::Failing;
            let restarts = match status.restarts {
                0 => u32::from(fails && state.options(id.group).is_assignment()),
                count => count.saturating_sub(known.map_or(0, |known| known.restarts)),
            };
            if restarts > 0 {
                let total = self.restarts.entry(*id).or_default();
                *total = total.saturating_add(restarts);
            }
            if status.state > before || restarts > 0 && previous.is_some() {
                if shard.is_led_by(broker.node) {
                    self.record(*id, broker, status, before, now);
                } else {
                    self.of_followers.insert(broker, now);
                }
            }
        }
    }

    fn record(
        &mut self,
        id: ShardId,
        broker: NodeKey,
        status: &ShardStatus,
        before: ShardState,
        now: Millis,
    ) {
        let last = self.shards.get(&id);
        let run_ms = match last {
            Some(Lapse {
                ready_since: Some(since),
                ..
            }) => now.saturating_sub(*since),
            Some(last) if !last.is_over => ASSUMED_RUN_MS.min(now.saturating_sub(last.time)),
            _ if before == ShardState::Ready => ASSUMED_RUN_MS,
            _ => 0,
        };
        let earlier = last.filter(|last| !last.is_over);
        if earlier.is_none() {
            self.onsets.insert(broker, now);
        }
        let lapse = Lapse {
            broker,
            onset: earlier.map_or(now, |earlier| earlier.onset),
            ready_since: None,
            is_over: false,
            is_serious: earlier.is_some() || status.state == ShardState::Failing,
            time: now,
            run_ms,
            // Of a series that is over, one lapse counts, because its run may have been longer than assumed.
            in_a_row: 1 + earlier.map_or(last.is_some().into(), |earlier| earlier.in_a_row),
            cause: status.detail.chars().take(CAUSE_CHARS_MAX).collect(),
        };
        self.shards.insert(id, lapse);
    }

    pub(super) fn update(&mut self, state: &State, works: impl Fn(ShardId) -> bool, now: Millis) {
        self.restarts.retain(|id, _| state.shard(*id).is_some());
        self.onsets.retain(|key, _| state.node(*key).is_some());
        self.of_followers
            .retain(|key, _| state.node(*key).is_some());
        self.shards.retain(|id, lapse| {
            lapse.ready_since = works(*id).then(|| lapse.ready_since.unwrap_or(now));
            let worked = lapse.ready_since.map(|since| now.saturating_sub(since));
            let is_forgotten = lapse.is_over && worked >= Some(MEMORY_MS);
            lapse.is_over |= worked >= Some((2 * lapse.run_ms).clamp(PROOF_MIN_MS, MEMORY_MS));
            state.shard(*id).is_some() && !is_forgotten
        });
    }

    /// When a shard was last trusted; 0 if it has not lapsed.
    pub(super) fn onset(&self, id: ShardId) -> Millis {
        self.shards.get(&id).map_or(0, |lapse| lapse.onset)
    }

    /// Whether a trusted shard has lapsed on a broker shortly before this shard did, or since.
    pub(super) fn coincides(&self, id: ShardId, broker: NodeKey) -> bool {
        let both = self.shards.get(&id).zip(self.onsets.get(&broker));
        both.is_some_and(|(lapse, onset)| {
            lapse.broker.cluster == broker.cluster && onset + COINCIDENCE_MS >= lapse.onset
        })
    }

    /// Whether a shard's lapse coincides with none on another broker.
    pub(super) fn is_isolated(&self, id: ShardId) -> bool {
        self.onsets
            .keys()
            .filter(|broker| self.coincides(id, **broker))
            .count()
            <= 1
    }

    /// A shard's lapse and its leader, if it is trusted there. A replica was running before it took over.
    pub(super) fn recovery(&self, state: &State, id: ShardId) -> Option<(&Lapse, NodeKey)> {
        let lapse = self
            .shards
            .get(&id)
            .filter(|lapse| lapse.ready_since.is_some())?;
        let leader = NodeKey {
            node: state.shard(id)?.leader?.node,
            ..lapse.broker
        };
        (lapse.is_over || !state.options(id.group).is_assignment()).then_some((lapse, leader))
    }

    pub(super) fn just_restarted(&self, now: Millis) -> BTreeSet<ShardId> {
        let recent = self.shards.iter().filter(|(_, lapse)| {
            lapse
                .ready_since
                .is_none_or(|since| now < since + UNMEASURED_MS)
        });
        recent.map(|(id, _)| *id).collect()
    }

    pub(super) fn summary(&self, state: &State, cluster: ClusterId) -> Runs {
        let mut restarts = self.restarts.clone();
        restarts.retain(|id, _| {
            state
                .group(id.group)
                .is_some_and(|group| group.cluster == cluster)
        });
        let unstable = self
            .open(cluster)
            .filter(|(_, lapse)| lapse.in_a_row >= UNSTABLE_MIN);
        Runs {
            restarts,
            unstable: unstable
                .take(UNSTABLE_MAX)
                .map(|(id, lapse)| (id, lapse.describe(state, id)))
                .collect(),
            ..Runs::default()
        }
    }

    /// The shards of a cluster that are not trusted.
    pub(super) fn open(&self, cluster: ClusterId) -> impl Iterator<Item = (ShardId, &Lapse)> {
        let all = self.shards.iter().map(|(id, lapse)| (*id, lapse));
        all.filter(move |(_, lapse)| !lapse.is_over && lapse.broker.cluster == cluster)
    }
}
