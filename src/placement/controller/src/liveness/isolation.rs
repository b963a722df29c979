//! A center that hears no broker of a cluster. The fault is then probably its own, and it has no successor to elect.
//!
//! A broker that serves without the center is not fenced in that time, because a fence would make it step down when it
//! is heard again. The delay is safe: a fence only allows a successor. It ends for a broker whose port refuses a probe,
//! or whose next process tries to register.

use super::{BrokerSession, Probe, Sessions};
use placement_model::entity::{ClusterId, Liveness};
use placement_model::unlogged::settings::LivenessConfig;
use std::collections::BTreeSet;

/// Once the center hears a broker again, the others get this many leases to reconnect.
const LEASES_TO_RECONNECT: u64 = 2;

impl Sessions {
    /// Delays the fences in the clusters where all brokers have missed their heartbeats for half a lease.
    pub(super) fn delay_fences(&mut self, now: u64) {
        let lease_ms = self.config.lease_ms;
        let mut brokers = self.brokers.values();
        if !brokers.any(|broker| broker.info.serves_without_center) {
            return;
        }
        let heard = self.brokers.iter().filter(|(_, broker)| {
            !broker.info.is_hidden
                && broker.info.liveness != Liveness::Removed
                && now.saturating_sub(broker.renewed_at) <= lease_ms / 2
        });
        let heard: BTreeSet<ClusterId> = heard.map(|(key, _)| key.cluster).collect();
        for (key, broker) in &mut self.brokers {
            if broker.info.serves_without_center && !heard.contains(&key.cluster) {
                broker.spared_until = now + LEASES_TO_RECONNECT * lease_ms;
            }
        }
    }
}

impl BrokerSession {
    /// Whether the fence of a broker whose lease has expired is delayed.
    pub(super) fn is_spared(&self, now: u64) -> bool {
        now < self.spared_until
            && self.info.serves_without_center
            && !self.restarted
            && self.probe != Probe::Refused
    }

    /// Has a spared broker probed once in each lease, because it may die while it is not heard.
    pub(super) fn repeat_probe(&mut self, now: u64, config: &LivenessConfig) {
        if self.probe != Probe::Pending && now >= self.probed_at + config.lease_ms {
            self.probe = Probe::NotStarted;
        }
    }
}
