//! Forecasts what further failures of brokers would do to the shards, once their failovers have ended.

use crate::availability::{Availability, DownBrokers};
use crate::simulate::remove_lost;
use mutants::mutant;
use placement_model::State;
use placement_model::entity::*;
use placement_model::unlogged::health::Readiness;
use placement_model::unlogged::what_if::WhatIf;
use std::collections::{BTreeMap, BTreeSet};

/// The effect of one broker's failure, before any replica is copied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Loss {
    /// The shards that take writes now, and would stop.
    pub unwritable: u64,
    /// The shards that it leads, and that no other broker could lead.
    pub leaderless: u64,
}

/// The [`Loss`] of each broker of a cluster, summed up shard by shard.
#[derive(Debug, Default)]
pub struct Exposure {
    losses: BTreeMap<BrokerId, Loss>,
    /// For each assignment group, two of the live brokers that may own its shards.
    owners: BTreeMap<GroupId, Vec<BrokerId>>,
}

impl Exposure {
    /// Counts a shard `times` times. A replica that is failing can be in sync, but is no successor.
    pub fn add(
        &mut self,
        state: &State,
        down: &DownBrokers,
        readiness: &Readiness,
        id: ShardId,
        shard: &Shard,
        times: u64,
    ) {
        let Some((group, leader)) = state.group(id.group).zip(shard.leader) else {
            return;
        };
        let is_up = |node: &BrokerId| !down.contains(*node);
        let has_successor = if group.options.is_assignment() {
            let owners = self.owners.entry(id.group).or_insert_with(|| {
                let brokers = state.brokers(group.cluster);
                let eligible = brokers.filter(|broker| broker.may_own(&group.options.rules));
                let live = eligible.map(|broker| broker.id).filter(is_up);
                live.take(2).collect()
            });
            owners.iter().any(|node| *node != leader.node)
        } else {
            let mut complete = shard.isr().chain(shard.elr()).filter(is_up);
            complete.any(|node| node != leader.node && !readiness.is_failing(id, node))
        };
        if !has_successor && is_up(&leader.node) {
            self.losses.entry(leader.node).or_default().leaderless += times;
        }
        let takes_writes = matches!(
            down.availability(id, shard, &group.policy),
            Availability::Writable | Availability::Stalled
        );
        let has_spare = if group.options.is_assignment() || mutant!(ForecastIgnoresMinIsr) {
            has_successor
        } else {
            shard.isr().filter(is_up).count() > group.policy.min_isr.into()
        };
        if takes_writes && !has_spare {
            for node in shard.isr().filter(is_up) {
                self.losses.entry(node).or_default().unwritable += times;
            }
        } else if takes_writes && !has_successor {
            self.losses.entry(leader.node).or_default().unwritable += times;
        }
    }

    /// The effect of losing one broker.
    pub fn of(&self, node: BrokerId) -> Loss {
        self.losses.get(&node).copied().unwrap_or_default()
    }

    /// The first of the brokers whose failure would stop the most shards; `None` if no failure would harm any.
    pub fn worst(&self) -> Option<(BrokerId, Loss)> {
        let losses = self.losses.iter().rev();
        let (node, loss) = losses.max_by_key(|(_, loss)| **loss)?;
        Some((*node, *loss))
    }
}

/// The replicated shards that take writes now, and that `events` would leave with fewer than min ISR replicas.
pub fn unwritable_after(
    state: &State,
    cluster: ClusterId,
    spread: Domain,
    events: &[WhatIf],
) -> u64 {
    let mut brokers = Vec::from_iter(state.brokers(cluster).cloned());
    for event in events {
        remove_lost(event, spread, &mut brokers);
    }
    brokers.retain(|broker| broker.liveness == Liveness::Serving);
    let survivors = BTreeSet::from_iter(brokers.iter().map(|broker| broker.id));
    let groups = state.groups().filter(|group| group.cluster == cluster);
    let mut count = 0;
    for group in groups.filter(|group| !group.options.is_assignment()) {
        let min_isr = usize::from(group.policy.min_isr);
        for shard in state.shards(group.id) {
            let left = shard.isr().filter(|node| survivors.contains(node));
            count += u64::from(shard.isr().count() >= min_isr && left.count() < min_isr);
        }
    }
    count
}
