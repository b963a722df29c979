//! Puts the model together from its records. What no command could have left behind is refused: going on
//! with it would let replicas of the center diverge.

use super::{Carrier, State, Tally};
use crate::entity::*;
use crate::record::{Key, Record};

/// Stored records that do not make a state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RestoreError {
    /// Records come in the order of their keys, each once.
    #[error("{0:?} comes after a greater key, or twice")]
    OutOfOrder(Key),
    /// A record belongs to another that is missing.
    #[error("{0:?} belongs to something that is missing")]
    Orphan(Key),
}

impl State {
    /// The state that these records were taken from: all that [`State::record`] gave last for each key.
    ///
    /// # Errors
    /// When records are missing, doubled or out of order.
    pub fn restore(records: impl IntoIterator<Item = Record>) -> Result<State, RestoreError> {
        let mut state = State::default();
        let mut last = None;
        for record in records {
            let key = record.key();
            if last.is_some_and(|last| last >= key) {
                return Err(RestoreError::OutOfOrder(key));
            }
            last = Some(key);
            state.take(record).ok_or(RestoreError::Orphan(key))?;
        }
        Ok(state)
    }

    /// Adds a record; none if that which it belongs to is missing.
    fn take(&mut self, record: Record) -> Option<()> {
        match record {
            Record::Counters(counters) => self.counters = counters,
            Record::Cluster(cluster) => drop(self.clusters.insert(cluster.id, cluster)),
            Record::Config(scope, config) => {
                self.cluster(scope.cluster)?;
                self.configs.insert(scope, config);
            }
            Record::Node(cluster, node) => {
                self.cluster(cluster)?;
                let key = NodeKey {
                    cluster,
                    node: node.id,
                };
                let tally = Tally::default();
                self.nodes.insert(key, Carrier { node, tally });
            }
            Record::Group(group) => {
                self.cluster(group.cluster)?;
                self.insert_group(group);
            }
            Record::Shard(id, shard) => {
                let cluster = self.group(id.group)?.cluster;
                for slot in shard.slots() {
                    self.node(NodeKey {
                        cluster,
                        node: slot.node,
                    })?;
                }
                self.push_shard(id.group, shard)
                    .filter(|pushed| *pushed == id)?;
            }
            Record::Operator(operator) => {
                if operator.progress == Progress::Running {
                    self.shard(operator.shard)?;
                }
                self.put_operator(operator);
            }
            Record::Plan(plan) => {
                self.cluster(plan.cluster)?;
                self.plans.insert(plan.id, plan);
            }
            Record::Balance(cluster, balance) => {
                self.cluster(cluster)?;
                self.balances.insert(cluster, balance);
            }
            Record::ClusterIdentity(cluster, identity) => {
                self.cluster(cluster)?;
                self.identities.clusters.insert(cluster, identity);
            }
            Record::NodeIdentity(key, identity) => {
                self.node(key)?;
                self.identities.nodes.insert(key, identity);
            }
            Record::DeletedGroup(cluster, group) => {
                self.cluster(cluster)?;
                let deleted = self.identities.deleted.entry(cluster).or_default();
                deleted.insert(group);
            }
        }
        Some(())
    }
}
