//! Rebuilds the placement state from its records. Inconsistent records are rejected, because continuing with them would
//! let the members diverge.

use super::{BrokerCounts, BrokerEntry, State};
use crate::entity::*;
use crate::record::{Key, Record};

/// The stored records do not form a valid state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RestoreError {
    /// Records must be in key order, without duplicates.
    #[error("{0:?} is out of order or duplicated")]
    OutOfOrder(Key),
    /// A record refers to another that is missing.
    #[error("{0:?} refers to a missing record")]
    Orphan(Key),
}

impl State {
    /// Rebuilds a state from the latest [`State::record`] of each key.
    ///
    /// # Errors
    /// When records are missing, duplicated or out of order.
    pub fn restore(records: impl IntoIterator<Item = Record>) -> Result<State, RestoreError> {
        let mut state = State::default();
        let mut last = None;
        for record in records {
            let key = record.key();
            if last.is_some_and(|last| last >= key) {
                return Err(RestoreError::OutOfOrder(key));
            }
            last = Some(key);
            state
                .insert_record(record)
                .ok_or(RestoreError::Orphan(key))?;
        }
        Ok(state)
    }

    /// Adds a record; `None` if it refers to a missing one.
    fn insert_record(&mut self, record: Record) -> Option<()> {
        match record {
            Record::Counters(counters) => self.counters = counters,
            Record::Cluster(cluster) => drop(self.clusters.insert(cluster.id, cluster)),
            Record::Config(scope, config) => {
                self.cluster(scope.cluster)?;
                self.configs.insert(scope, config);
            }
            Record::Broker(cluster, node) => {
                self.cluster(cluster)?;
                let key = BrokerKey {
                    cluster,
                    node: node.id,
                };
                let broker_counts = BrokerCounts::default();
                self.nodes.insert(
                    key,
                    BrokerEntry {
                        node,
                        broker_counts,
                    },
                );
            }
            Record::Group(group) => {
                self.cluster(group.cluster)?;
                self.insert_group(group);
            }
            Record::Shard(id, shard) => {
                let cluster = self.group(id.group)?.cluster;
                for slot in shard.slots() {
                    self.broker(BrokerKey {
                        cluster,
                        node: slot.node,
                    })?;
                }
                if !self.options(id.group).is_elastic
                    && id.number as usize != self.shards(id.group).len()
                {
                    return None;
                }
                self.replace_shard(id, shard);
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
            Record::BrokerIdentity(key, identity) => {
                self.broker(key)?;
                self.identities.nodes.insert(key, identity);
            }
            Record::DeletedGroup(cluster, group) => {
                self.cluster(cluster)?;
                let deleted = self.identities.deleted.entry(cluster).or_default();
                deleted.insert(group);
            }
            Record::ClusterLoad(cluster, load) => {
                self.cluster(cluster)?;
                self.scheduling.clusters.insert(cluster, load);
            }
            Record::DiskPressure(key, pressure) => {
                self.broker(key)?;
                self.scheduling.disks.insert(key, pressure);
            }
            Record::PlanLoad(plan, effect) => {
                self.plan(plan)?;
                self.scheduling.plans.insert(plan, effect);
            }
            Record::Offset(id, offset) => {
                self.shard(id)?;
                self.set_offset(id, Some(offset));
            }
            Record::Address(shard, node, address) => {
                self.shard(shard)?.slot(node)?;
                self.addresses.insert((shard, node), address);
            }
        }
        Some(())
    }
}
