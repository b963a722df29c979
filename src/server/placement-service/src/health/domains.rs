//! Forecasts what the loss of a rack, zone or host would do to the shards that outlast the loss of any one broker.

use super::alike::Alike;
use placement_model::State;
use placement_model::entity::{BrokerKey, Domain};
use rest_types::health::DomainLoss;
use scheduler::{Availability, DownBrokers};
use std::collections::BTreeMap;

/// The shards that would stop taking writes without each failure domain, by its kind and its label.
#[derive(Default)]
pub(crate) struct DomainForecast(BTreeMap<(Domain, String), u64>);

/// The name of a kind of failure domain in a sentence.
pub(crate) fn noun(domain: Domain) -> &'static str {
    match domain {
        Domain::Host => "host",
        Domain::Rack => "rack",
        Domain::Zone => "zone",
    }
}

impl DomainForecast {
    /// Counts shards against each domain of this `kind` that holds too many of their in-sync replicas.
    pub(crate) fn add(&mut self, state: &State, down: &DownBrokers, kind: Domain, alike: &Alike) {
        let (id, shard) = (alike.id, &alike.shard);
        let Some(group) = state.group(id.group) else {
            return;
        };
        let (cluster, policy) = (group.cluster, &group.policy);
        let min_isr = usize::from(policy.min_isr);
        let live = || shard.isr().filter(|node| !down.contains(*node));
        let count = live().count();
        let takes_writes = matches!(
            down.availability(id, shard, policy),
            Availability::Writable | Availability::Stalled
        );
        if !takes_writes || count <= min_isr {
            return;
        }
        let label = |node| state.broker(BrokerKey { cluster, node })?.domain(kind);
        let mut labels = Vec::from_iter(live().filter_map(label));
        labels.sort_unstable();
        for together in labels.chunk_by(PartialEq::eq) {
            if count - together.len() < min_isr {
                *self.0.entry((kind, together[0].to_owned())).or_default() += alike.count;
            }
        }
    }

    /// The first of the domains whose loss would stop the most shards.
    pub(crate) fn worst(self) -> Option<DomainLoss> {
        let ((domain, name), unwritable) =
            self.0.into_iter().rev().max_by_key(|(_, count)| *count)?;
        Some(DomainLoss {
            domain: domain.into(),
            name,
            unwritable,
        })
    }
}
