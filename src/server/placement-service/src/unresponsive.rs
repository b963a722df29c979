//! What health, the APIs and the metrics take from the Raft leader's verdicts on brokers.

use std::collections::BTreeSet;

use controller::Host;
use placement_model::State;
use placement_model::entity::{Broker, BrokerEpoch, BrokerId, BrokerKey, ClusterId, Liveness};
use placement_model::unlogged::liveness::ExpiredLease;
use placement_model::unlogged::settings::Freeze;
use scheduler::DownBrokers;

use crate::controller::Controller;

/// The brokers of one cluster that the [verdict](scheduler::verdict::Verdict) of the Raft leader calls
/// unresponsive.
#[derive(Debug)]
pub struct UnresponsiveBrokers {
    cluster: ClusterId,
    unresponsive: BTreeSet<(BrokerId, BrokerEpoch)>,
    freeze: Freeze,
    /// See [`scheduler::frozen_brokers`].
    frozen: Vec<BrokerId>,
    /// The brokers that are stopping only because a new process is to replace their crashed one.
    replaced: Vec<BrokerId>,
}

impl UnresponsiveBrokers {
    /// Reads the placement state, which must not be locked.
    pub fn new(
        controller: &Controller,
        cluster: ClusterId,
        leases: impl IntoIterator<Item = ExpiredLease>,
    ) -> UnresponsiveBrokers {
        let entry = |ExpiredLease { session, .. }| (session.node.node, session.epoch);
        let unresponsive = leases.into_iter().map(entry).collect();
        let host = &controller.core.host;
        let freeze = controller.core.settings.freeze;
        let frozen = host
            .read(|state| scheduler::frozen_brokers(freeze, state, cluster, host.log_time_ms()));
        let replaced = host.read(|state| {
            let stopping = state
                .brokers(cluster)
                .filter(|broker| broker.stopping)
                .map(|broker| broker.id);
            stopping
                .filter(|&node| state.is_being_replaced(BrokerKey { cluster, node }))
                .collect()
        });
        UnresponsiveBrokers {
            cluster,
            unresponsive,
            freeze,
            frozen,
            replaced,
        }
    }

    /// Whether a broker is unresponsive, and not fenced yet.
    pub fn contains(&self, broker: &Broker) -> bool {
        broker.liveness == Liveness::Serving
            && self.unresponsive.contains(&(broker.id, broker.epoch))
    }

    /// Whether a broker that is marked as stopping has crashed, and so has not stopped in order.
    pub fn is_replaced(&self, broker: &Broker) -> bool {
        self.replaced.contains(&broker.id)
    }

    /// Whether the broker is down, and `fence_percent` delays the replacement of its replicas.
    pub fn is_frozen(&self, broker: &Broker) -> bool {
        self.frozen.binary_search(&broker.id).is_ok()
    }

    pub fn down(&self, state: &State) -> DownBrokers {
        DownBrokers::of(state, self.cluster, |broker| self.contains(broker)).frozen_by(
            self.freeze,
            state,
            self.cluster,
        )
    }
}
