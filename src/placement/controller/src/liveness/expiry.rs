//! Brokers whose lease has expired and that are not fenced yet.

use super::Sessions;
use placement_model::Session;
use placement_model::entity::{BrokerKey, ClusterId, Liveness};
use placement_model::unlogged::liveness::ExpiredLease;

impl Sessions {
    /// The expired leases of a cluster.
    pub fn expired_leases(&self, cluster: ClusterId, now: u64) -> Vec<ExpiredLease> {
        let expired = self.brokers.iter().filter(|(key, broker)| {
            let is_over = broker.pending_fence || now + self.config.drift_ms >= broker.leased_until;
            key.cluster == cluster && broker.info.liveness == Liveness::Serving && is_over
        });
        let expired_leases = expired.map(|(key, broker)| ExpiredLease {
            session: Session {
                node: *key,
                epoch: broker.info.epoch,
            },
            frozen: false,
        });
        expired_leases.collect()
    }

    /// Records that a new process of this broker tried to register. The old process is then fenced as soon as its lease
    /// expires, without a grace period.
    pub fn restarted(&mut self, key: BrokerKey) {
        if let Some(broker) = self.brokers.get_mut(&key) {
            broker.restarted = true;
        }
    }
}
