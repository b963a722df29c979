//! The core's figures for monitoring. None is kept by shard, so their number does not grow with the replicas.

use std::collections::BTreeMap;

use super::Core;
use super::node::totals::Totals;

/// Of one follower, over all shards that this broker leads.
#[derive(Clone, Copy, Default)]
pub(crate) struct Lag {
    pub(crate) records: u64,
    pub(crate) longest_ms: u64,
    pub(crate) is_slow: bool,
}

#[derive(Clone, Default)]
pub(crate) struct Snapshot {
    pub(crate) totals: Totals,
    pub(crate) replicas: u64,
    pub(crate) leaders: u64,
    pub(crate) failing: u64,
    pub(crate) corrupt: u64,
    pub(crate) log_bytes: u64,
    pub(crate) waiting_bytes: u64,
    pub(crate) unsynced_bytes: u64,
    pub(crate) uncommitted_bytes: u64,
    pub(crate) followers: BTreeMap<u32, Lag>,
}

impl Core {
    pub(crate) fn snapshot(&self) -> Snapshot {
        let context = &self.context;
        let mut snapshot = Snapshot {
            totals: context.totals,
            waiting_bytes: context.admission.waiting_bytes(),
            unsynced_bytes: self.unsynced_bytes(),
            ..Snapshot::default()
        };
        for replica in self.replicas.values().filter(|replica| replica.is_assigned) {
            snapshot.replicas += 1;
            snapshot.leaders += u64::from(replica.leader.is_some());
            snapshot.failing += u64::from(replica.log.is_failing());
            snapshot.corrupt += u64::from(replica.log.is_corrupt());
            snapshot.log_bytes += context.storage.extent(replica.id).bytes;
            snapshot.uncommitted_bytes += replica.pending.bytes();
            for progress in replica.followers().filter(|progress| {
                replica
                    .assignment
                    .shard
                    .replicas
                    .contains(&progress.member.node)
            }) {
                let lag = snapshot.followers.entry(progress.member.node).or_default();
                // One that has not been heard in this epoch lacks at least the records of that.
                let inherited = replica.leader.as_ref().map_or(0, |leader| leader.inherited);
                lag.records += replica.log.end() - progress.matched.unwrap_or(inherited);
                lag.longest_ms = lag.longest_ms.max(progress.behind_ms(context.now_ms));
                lag.is_slow = context
                    .contacts
                    .is_slow(progress.member.node, context.now_ms);
            }
        }
        snapshot
    }
}
