//! Where the shards of a class may go, in the indexes of the load model.

use super::layout::Class;
use crate::hosts::Hosts;
use placement_model::constraints::{Candidate, DomainLimit, Duty, racks};
use placement_model::entity::Broker;

/// The filters and rules of a [`Class`], evaluated for each broker.
#[derive(Clone)]
pub(super) struct Eligibility {
    pub(super) is_assignment: bool,
    pub(super) may_hold: Vec<bool>,
    pub(super) may_lead: Vec<bool>,
    pub(super) is_allowed: Vec<bool>,
    pub(super) is_preferred: Vec<bool>,
    pub(super) domains: Vec<u32>,
    /// Most replicas of a shard in one domain.
    pub(super) per_domain: usize,
    /// Whether `per_domain` binds even a replica that fits nowhere else.
    pub(super) is_strict: bool,
    /// The host of each broker. Empty if the hosts leave no choice.
    pub(super) hosts: Vec<u32>,
}

impl Eligibility {
    pub(super) fn new(class: &Class, brokers: &[Broker]) -> Eligibility {
        let rules = &class.options.rules;
        let candidates = || {
            brokers
                .iter()
                .map(|broker| Candidate::for_group(broker, &class.options))
        };
        let mask = |duty| {
            candidates()
                .map(|candidate| candidate.passes(duty))
                .collect()
        };
        let hosts = Hosts::among(brokers.iter(), rules).filter(|_| class.replicas > 1);
        let spread = (hosts.as_ref()).map_or(class.spread, |hosts| hosts.domain(class.spread));
        let limit = DomainLimit::among(brokers.iter(), spread, class.replicas, rules);
        let all = Vec::from_iter(brokers);
        Eligibility {
            is_assignment: class.options.is_assignment(),
            may_hold: mask(Duty::Replica),
            may_lead: mask(Duty::leading(&class.options)),
            is_allowed: brokers
                .iter()
                .map(|broker| rules.allows(&broker.labels))
                .collect(),
            is_preferred: candidates()
                .map(|candidate| candidate.is_preferred())
                .collect(),
            domains: racks(&all, spread),
            per_domain: limit.max_replicas as usize,
            is_strict: class.is_strict && spread == class.spread,
            hosts: hosts.map_or_else(Vec::new, |_| Hosts::numbers(&all)),
        }
    }
}
