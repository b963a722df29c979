//! Caveats: what accepted work leaves undone or puts at risk. An operator has chosen that work, so a caveat is not a
//! health problem.

use super::domains::noun;
use super::problems::brokers;
use placement_model::State;
use placement_model::entity::{BrokerKey, ClusterId, Liveness, Policy};
use registry::entity::Restart;
use std::collections::{BTreeMap, BTreeSet};

/// Names the brokers that are down, and have no turn in a restart.
pub(crate) fn left_out(state: &State, cluster: ClusterId, restart: &Restart) -> Option<String> {
    let down = state.brokers(cluster).filter(|broker| {
        let is_expected =
            !broker.run.hidden && !broker.is_ephemeral && broker.liveness != Liveness::Removed;
        is_expected && broker.liveness != Liveness::Serving && !restart.includes(broker.id)
    });
    let ids = Vec::from_iter(down.map(|broker| broker.id));
    let (verb, pronoun) = if ids.len() == 1 {
        ("is", "it")
    } else {
        ("are", "them")
    };
    let named = brokers("the restart leaves out", &ids)?;
    Some(format!(
        "{named}, which {verb} down: start or restart {pronoun} yourself"
    ))
}

/// The caveat of a broker's drain, if the drain empties a failure domain without which some group no longer outlasts
/// the loss of another.
pub(crate) fn drain_caveat(state: &State, key: BrokerKey) -> Option<String> {
    let drained = state.broker(key)?;
    let mut groups = state.groups().filter(|group| group.cluster == key.cluster);
    let mut remaining = BTreeMap::new();
    groups.find_map(|group| {
        let Policy {
            spread,
            replicas,
            min_isr,
            ..
        } = group.policy;
        let own = drained.domain(spread)?;
        let others = remaining.entry(spread).or_insert_with(|| {
            let staying = state
                .brokers(key.cluster)
                .filter(|broker| !broker.draining && broker.liveness != Liveness::Removed);
            BTreeSet::from_iter(staying.filter_map(|broker| broker.domain(spread)))
        });
        let outlasts_one = |domains: usize| {
            usize::from(replicas).div_ceil(domains) <= usize::from(replicas.saturating_sub(min_isr))
        };
        let count = others.len();
        let is_weakened =
            count > 0 && !others.contains(own) && outlasts_one(count + 1) && !outlasts_one(count);
        let noun = noun(spread);
        is_weakened.then(|| {
            format!(
                "this leaves no broker {} {own}, so the loss of one more {noun} \
                 can stop the writes to group {}; add a broker in a {noun} of its own",
                spread.place(),
                group.name
            )
        })
    })
}
