//! Stores the addresses of replicas, for as long as the replicas exist.

use super::{ApplyResult, Edit};
use crate::entity::*;
use crate::{Key, NewAddress, Reply, Session};

impl Edit<'_> {
    pub(super) fn publish_addresses(
        &mut self,
        session: Session,
        sequence: u64,
        addresses: Vec<NewAddress>,
    ) -> ApplyResult {
        let (node, epoch) = (self.session(session)?.id, session.epoch);
        for new in addresses {
            if self.state.is_new_address(session, sequence, &new) {
                let NewAddress { shard, address, .. } = new;
                self.state.addresses.insert(
                    (shard, node),
                    ReplicaAddress {
                        epoch,
                        sequence,
                        address,
                    },
                );
                self.touched.push(Key::Address(shard, node));
            }
        }
        Ok(Reply::Done)
    }

    /// Removes the addresses of the replicas that this command has removed, alone or with their group.
    pub(super) fn remove_stale_addresses(&mut self) {
        if self.state.addresses.is_empty() {
            return;
        }
        let mut stale = self.removed_replicas.clone();
        for key in &self.touched {
            if let Key::Group(group) = *key
                && self.state.group(group).is_none()
            {
                let rest = self
                    .state
                    .addresses
                    .range((ShardId { group, number: 0 }, BrokerId(0))..);
                stale.extend(
                    rest.map(|(replica, _)| *replica)
                        .take_while(|(shard, _)| shard.group == group),
                );
            }
        }
        for (shard, node) in stale {
            if self.state.addresses.remove(&(shard, node)).is_some() {
                self.touched.push(Key::Address(shard, node));
            }
        }
    }
}
