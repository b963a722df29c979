//! Keeps the replicas of a shard off a shared host, whatever the group's `spread`. That spread comes first, and `apply`
//! knows only it, so a shared host is avoided by the choices that commands name, and never refuses anything.

use placement_model::State;
use placement_model::constraints::{FailureDomain, counts_for_spread, racks};
use placement_model::entity::*;
use std::collections::BTreeSet;

/// How a cluster's brokers share hosts, as far as a group's rules allow those brokers.
pub struct Hosts<'a>(Vec<&'a Broker>);

impl<'a> Hosts<'a> {
    /// `None` if the hosts leave no choice: each broker has its own, or all have the same. Also while a broker of
    /// the library names no host, as in an upgrade: it would pass for a machine of its own, and attract copies.
    pub fn among(brokers: impl Iterator<Item = &'a Broker>, rules: &Rules) -> Option<Hosts<'a>> {
        let brokers = Vec::from_iter(brokers.filter(|broker| counts_for_spread(broker, rules)));
        let hosts = BTreeSet::from_iter(brokers.iter().map(|broker| host(broker)));
        let is_unknown =
            |broker: &&Broker| broker.uses_library() && broker.domain(Domain::Host).is_none();
        ((2..brokers.len()).contains(&hosts.len()) && !brokers.iter().any(is_unknown))
            .then_some(Hosts(brokers))
    }

    /// The hosts for a group; see [`Hosts::among`].
    pub fn of(state: &'a State, group: &Group) -> Option<Hosts<'a>> {
        let has_copies = group.policy.replicas > 1;
        has_copies.then(|| Hosts::among(state.brokers(group.cluster), &group.options.rules))?
    }

    /// The domain that separates replicas in practice: the host, if `spread` has one label for all brokers, or none.
    pub fn domain(&self, spread: Domain) -> Domain {
        let mut labels = self.0.iter().map(|broker| broker.domain(spread));
        let first = labels.next();
        if labels.all(|label| Some(label) == first) {
            Domain::Host
        } else {
            spread
        }
    }

    /// The number of each broker's host, for the planners.
    pub(crate) fn numbers(brokers: &[&Broker]) -> Vec<u32> {
        racks(brokers, Domain::Host)
    }

    /// The brokers that could replace the replica on `from` on a host with fewer of the other `replicas`, and without
    /// making the group's spread worse.
    pub(crate) fn better_than<'s>(
        &'s self,
        from: &'s Broker,
        replicas: &'s [&Broker],
        spread: Domain,
    ) -> impl Iterator<Item = &'a Broker> + 's {
        let beside = move |broker: &Broker, domain| {
            let others = replicas.iter().copied().filter(|other| other.id != from.id);
            count_beside(broker, others, domain)
        };
        let (on_host, in_domain) = (beside(from, Domain::Host), beside(from, spread));
        let brokers = self.0.iter().copied().take_while(move |_| on_host > 0);
        brokers.filter(move |to| {
            beside(to, Domain::Host) < on_host
                && beside(to, spread) <= in_domain
                && replicas.iter().all(|replica| replica.id != to.id)
        })
    }

    /// Whether some replicas of a shard share a host although they need not.
    pub fn is_crowded(&self, state: &State, group: &Group, shard: &Shard) -> bool {
        let replicas = staying(state, group.cluster, shard, None);
        replicas.iter().any(|from| {
            let mut better = self.better_than(from, &replicas, group.policy.spread);
            better.next().is_some()
        })
    }
}

fn host(broker: &Broker) -> FailureDomain<'_> {
    FailureDomain::of(broker, Domain::Host)
}

/// How many of the `others` are in the same `domain` as a broker.
pub(crate) fn count_beside<'a>(
    broker: &Broker,
    others: impl IntoIterator<Item = &'a Broker>,
    domain: Domain,
) -> usize {
    let own = FailureDomain::of(broker, domain);
    let others = others.into_iter();
    others
        .filter(|other| FailureDomain::of(other, domain) == own)
        .count()
}

/// The brokers of a shard's replicas, without `from` and any that is being removed.
pub(crate) fn staying<'a>(
    state: &'a State,
    cluster: ClusterId,
    shard: &Shard,
    from: Option<BrokerId>,
) -> Vec<&'a Broker> {
    let slots = shard.slots().iter();
    slots
        .filter(|slot| slot.role != Role::Removing && Some(slot.node) != from)
        .filter_map(|&Slot { node, .. }| state.broker(BrokerKey { cluster, node }))
        .collect()
}
