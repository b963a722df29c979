//! Converts brokers and policies for the planner, which knows only numbers.

use super::{FailureDomain, Spare};
use crate::entity::*;
use planner::{Racks, UNLIMITED, WEIGHT_MAX};
use std::collections::BTreeMap;

/// Converts a broker for the planner. One that has been down for `wait` counts as lost.
pub fn planner_broker(node: &Broker, rack: u32, now: Millis, wait: Millis) -> planner::BrokerInput {
    let serves = node.liveness == Liveness::Serving;
    let waited = now.saturating_sub(node.since) >= wait && node.maintenance.is_none();
    let spare = Spare::of(node.caps, 0, 0);
    planner::BrokerInput {
        weight: node.weight.clamp(1, WEIGHT_MAX),
        rack,
        host: None,
        replicas_max: planner_cap(spare.replicas),
        leaders_max: planner_cap(spare.leaders),
        accepts: !node.cordoned,
        leaves: node.draining
            || node.run.hidden
            || node.liveness == Liveness::Removed
            || (!serves && waited),
        live: serves && !node.stopping && node.maintenance.is_none(),
    }
}

/// Converts what a cap leaves for the planner.
pub fn planner_cap(spare: i64) -> u32 {
    u32::try_from(spare.max(0)).unwrap_or(UNLIMITED)
}

/// Maps the failure domain of each broker to a rack index.
pub fn racks(nodes: &[&Broker], domain: Domain) -> Vec<u32> {
    let mut numbers = BTreeMap::new();
    let places = nodes.iter().map(|node| FailureDomain::of(node, domain));
    let number = places.map(|place| {
        let next = numbers.len() as u32;
        *numbers.entry(place).or_insert(next)
    });
    number.collect()
}

/// Converts a policy's strictness for the planner.
pub fn racks_of(policy: &Policy) -> Racks {
    match policy.strictness {
        Strictness::Strict => Racks::Strict,
        Strictness::Preferred => Racks::Preferred,
    }
}
