//! Finds the brokers that have registered the same address.

use super::State;
use crate::entity::*;
use std::collections::BTreeMap;

impl State {
    /// The live brokers that share an address with another one, each with the lowest id among those that do. A follower
    /// could not tell such a leader from itself, so no shard is placed on two of them.
    pub fn address_clashes(&self, cluster: ClusterId) -> BTreeMap<NodeId, NodeId> {
        let (mut owners, mut clashes) = (BTreeMap::new(), BTreeMap::new());
        let is_live = |node: &&Node| {
            matches!(node.liveness, Liveness::Serving | Liveness::Registered) && !node.run.hidden
        };
        for node in self.nodes(cluster).filter(is_live) {
            for address in &node.addresses {
                let owner = *owners.entry(address.as_str()).or_insert(node.id);
                if owner != node.id {
                    let first = *clashes.entry(owner).or_insert(owner);
                    clashes.insert(node.id, first);
                }
            }
        }
        clashes
    }
}
