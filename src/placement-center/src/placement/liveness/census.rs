//! What the model says of brokers, put down for the time in which nobody looks at it.

use scheduler::entity::{ConfigScope, Liveness, Millis, Node, NodeEpoch, NodeKey, NodeState};
use scheduler::{Session, State};

/// What the model says of a broker, so that a heartbeat needs not wait for whoever changes the model.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Facts {
    pub(super) epoch: NodeEpoch,
    pub(super) liveness: Liveness,
    pub(super) state: NodeState,
    pub(super) since: Millis,
    pub(super) stopping: bool,
    pub(super) leaders: u32,
    pub(super) config_version: u64,
}

/// What the model says of every broker. Taken before the sessions are locked, so that no heartbeat waits for it.
#[derive(Clone, Debug)]
pub struct Census {
    pub(super) revision: u64,
    /// In the order of the keys.
    pub(super) facts: Vec<(NodeKey, Facts)>,
    /// See [`State::awaited`].
    pub(super) relieved: Vec<(Session, u64)>,
}

impl Census {
    /// Looks at all of them.
    pub fn take(state: &State) -> Census {
        let mut facts = Vec::new();
        for cluster in state.clusters() {
            for node in state.nodes(cluster.id) {
                let key = NodeKey {
                    cluster: cluster.id,
                    node: node.id,
                };
                facts.push((key, Facts::of(state, key, node)));
            }
        }
        Census {
            revision: state.revision(),
            facts,
            relieved: state.awaited().collect(),
        }
    }
}

impl Facts {
    pub(super) fn of(state: &State, key: NodeKey, node: &Node) -> Facts {
        Facts {
            epoch: node.epoch,
            liveness: node.liveness,
            state: node.state(),
            since: node.since,
            stopping: node.stopping,
            leaders: state.tally(key).leaders,
            config_version: config_version(state, key),
        }
    }

    pub(super) fn is_alive(&self) -> bool {
        matches!(self.liveness, Liveness::Serving | Liveness::Registered)
    }

    /// Would fencing it leave shards without their leader?
    pub(super) fn counts(&self) -> bool {
        self.liveness == Liveness::Serving && !self.stopping
    }
}

/// Newest version that a broker is told: of its own values, or of the cluster's.
pub fn config_version(state: &State, key: NodeKey) -> u64 {
    let version = |node| {
        let scope = ConfigScope {
            cluster: key.cluster,
            node,
        };
        state.config(scope).map_or(0, |config| config.version)
    };
    version(None).max(version(Some(key.node)))
}
