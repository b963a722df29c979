//! Snapshots of the placement state's broker records, so that heartbeats are handled without locking that state.

use conventions::labels::SERVES_WITHOUT_CENTER;
use placement_model::entity::{
    Broker, BrokerEpoch, BrokerKey, BrokerLifecycle, ConfigScope, Liveness, Millis,
};
use placement_model::{Session, State};

/// The replicated data about one broker that heartbeat handling needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct BrokerInfo {
    pub(super) epoch: BrokerEpoch,
    pub(super) liveness: Liveness,
    pub(super) state: BrokerLifecycle,
    pub(super) since: Millis,
    pub(super) leaders: u32,
    pub(super) config_version: u64,
    /// Heartbeats are refused, so that the process ends. A run that is being replaced could never serve again.
    pub(super) is_evicted: bool,
    pub(super) is_hidden: bool,
    /// Whether the broker may be serving although its lease has expired.
    pub(super) serves_without_center: bool,
}

/// The [`BrokerInfo`] of every broker at one revision. A snapshot is taken before the sessions are locked, so that
/// heartbeats do not wait for it.
#[derive(Clone, Debug)]
pub struct BrokerSnapshot {
    pub(super) revision: u64,
    /// The brokers of all clusters, sorted by key.
    pub(super) brokers: Vec<(BrokerKey, BrokerInfo)>,
    /// The leaders that have handovers pending; see [`State::deposed_leaders`].
    pub(super) deposed: Vec<(Session, u64)>,
}

impl BrokerSnapshot {
    /// Takes a snapshot of all brokers.
    pub fn take(state: &State) -> BrokerSnapshot {
        let nodes = state.all_brokers();
        let brokers = nodes.map(|(key, node)| (key, BrokerInfo::of(state, key, node)));
        BrokerSnapshot {
            revision: state.revision(),
            brokers: brokers.collect(),
            deposed: state.deposed_leaders().collect(),
        }
    }
}

impl BrokerInfo {
    pub(super) fn of(state: &State, key: BrokerKey, node: &Broker) -> BrokerInfo {
        BrokerInfo {
            epoch: node.epoch,
            liveness: node.liveness,
            state: node.state(),
            since: node.since,
            leaders: state.broker_counts(key).leaders,
            config_version: config_version(state, key),
            is_evicted: node.is_evicted() || node.stopping && state.is_being_replaced(key),
            is_hidden: node.run.hidden,
            serves_without_center: node.liveness == Liveness::Serving
                && !node.stopping
                && node.has_label(SERVES_WITHOUT_CENTER),
        }
    }

    /// Whether the broker is registered or serving, so that missed heartbeats lead to a fence.
    pub(super) fn is_alive(&self) -> bool {
        matches!(self.liveness, Liveness::Serving | Liveness::Registered)
    }
}

/// Newest configuration version of a broker: the greater of its own and its cluster's.
pub fn config_version(state: &State, key: BrokerKey) -> u64 {
    let version = |node| {
        let scope = ConfigScope {
            cluster: key.cluster,
            node,
        };
        state.config(scope).map_or(0, |config| config.version)
    };
    version(None).max(version(Some(key.node)))
}
