//! Placement constraints: which brokers may host or lead a replica, failure domain spread, and limits on moves.

mod absent;
mod eligibility;
mod filters;
mod place;
mod planner_input;
mod rank;
mod spread;
mod usage;

pub(crate) use absent::place_with_absent;
pub use eligibility::TargetCheck;
pub use filters::{Candidate, Duty, Relation, Spare};
pub use place::{Booked, place, place_weighted};
pub use planner_input::{planner_broker, planner_cap, racks, racks_of};
pub use rank::Rank;
pub use spread::Spread;
pub use usage::Usage;

use crate::entity::*;
use crate::state::State;
use std::collections::BTreeMap;

/// How many replicas of one shard each failure domain may hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DomainLimit {
    /// Number of racks, zones or hosts with a broker that is not removed, draining, hidden or ephemeral.
    pub(crate) domains: u32,
    /// Maximum replicas per domain.
    pub max_replicas: u32,
}

impl DomainLimit {
    /// Spreads the policy's replicas evenly over the domains of the brokers that the rules allow.
    pub(crate) fn of(
        state: &State,
        cluster: ClusterId,
        policy: &Policy,
        rules: &Rules,
    ) -> DomainLimit {
        DomainLimit::among(
            state.brokers(cluster),
            policy.spread,
            policy.replicas,
            rules,
        )
    }

    /// The limit per failure domain among the given brokers.
    pub fn among<'a>(
        brokers: impl Iterator<Item = &'a Broker>,
        spread: Domain,
        replicas: u8,
        rules: &Rules,
    ) -> DomainLimit {
        let usable = brokers.filter(|broker| counts_for_spread(broker, rules));
        let mut domains: Vec<FailureDomain<'_>> = usable
            .map(|broker| FailureDomain::of(broker, spread))
            .collect();
        domains.sort_unstable();
        domains.dedup();
        let domains = u32::try_from(domains.len()).unwrap_or(u32::MAX).max(1);
        DomainLimit {
            domains,
            max_replicas: u32::from(replicas).div_ceil(domains),
        }
    }
}

/// Whether a broker can hold replicas under these rules in the long run, even if it is down now.
pub fn counts_for_spread(broker: &Broker, rules: &Rules) -> bool {
    broker.liveness != Liveness::Removed
        && !broker.draining
        && !broker.run.hidden
        && !broker.is_ephemeral
        && rules.allows(&broker.labels)
}

/// The failure domain of a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FailureDomain<'a> {
    /// All brokers with this label.
    Named(&'a str),
    /// A broker without the label, which is a domain of its own.
    Alone(BrokerId),
}

impl FailureDomain<'_> {
    /// The rack, zone or host of a broker.
    pub fn of(node: &Broker, domain: Domain) -> FailureDomain<'_> {
        node.domain(domain)
            .map_or(FailureDomain::Alone(node.id), FailureDomain::Named)
    }
}

/// Counts a shard's replicas per domain, excluding `from` and any that is being removed.
pub fn spread<'a>(
    state: &'a State,
    group: &Group,
    shard: &Shard,
    from: Option<BrokerId>,
) -> BTreeMap<FailureDomain<'a>, u32> {
    let mut counts = BTreeMap::new();
    let staying = shard
        .slots()
        .iter()
        .filter(|slot| slot.role != Role::Removing && Some(slot.node) != from);
    for slot in staying {
        if let Some(node) = state.broker(BrokerKey {
            cluster: group.cluster,
            node: slot.node,
        }) {
            *counts
                .entry(FailureDomain::of(node, group.policy.spread))
                .or_insert(0) += 1;
        }
    }
    counts
}
