//! Disk loss and cluster-wide power loss.

use super::World;
use super::world::NODES;
use crate::tests::fixture::key;
use placement_model::entity::*;

impl World {
    /// A broker crashes and returns with an empty disk, or with a snapshot from before its last run.
    pub(super) fn lose_disk(&mut self, node: BrokerId, is_empty: bool) {
        self.stop(node, false, 0);
        let broker = self.brokers.entry(node).or_default();
        broker.clean_shutdown_of = None;
        if let Some(claim) = &mut broker.claim {
            claim.last_epoch = 0;
            if is_empty {
                claim.directory = format!("disk-{node}-{}", self.index);
                claim.cluster_uuid.clear();
            }
        }
        for log in self
            .data
            .values_mut()
            .filter_map(|it| it.logs.get_mut(&node))
        {
            log.truncate(if is_empty { 0 } else { log.len() / 2 });
        }
    }

    /// All brokers lose power and return. A shard whose in-sync replicas are all durable needs no recovery.
    pub(super) fn power_loss(&mut self, lost: u8) {
        let is_safe = |node: BrokerId| {
            let (broker, known) = (&self.brokers[&node], self.state.broker(key(node.0)));
            let serves = |it: &Broker| it.liveness == Liveness::Serving && it.epoch == broker.epoch;
            broker.up && broker.is_durable() && known.is_some_and(serves)
        };
        let mut safe = self.shard_ids();
        safe.retain(|id| {
            let shard = self.state.shard(*id);
            shard.is_some_and(|shard| shard.leader.is_some() && shard.isr().all(is_safe))
        });
        self.wire.clear();
        for node in (1..=NODES).map(BrokerId) {
            self.stop(node, false, usize::from(lost >> node.0 & 3));
            self.reach(node, true);
        }
        self.tick(false);
        (0..3).for_each(|_| self.come_back());
        for id in safe {
            let shard = self.state.shard(id);
            assert!(
                shard.is_some_and(|shard| shard.leader.is_some()),
                "shard {id} has no leader after a power loss: {shard:?}"
            );
        }
    }
}
