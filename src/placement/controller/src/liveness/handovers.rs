//! Tracks leaders that were deposed while they still held a lease. The new leader of a shard starts only after the old
//! leader has applied the change or lost its lease.

use super::Sessions;
use mutants::mutant;
use placement_model::Session;
use placement_model::entity::{BrokerEpoch, BrokerKey, ClusterId, Liveness};
use placement_model::unlogged::liveness::Heartbeat;
use placement_model::unlogged::settings::LivenessConfig;
use std::collections::BTreeMap;

/// Leases that a deposed leader gets to apply the change; enough to detect a dead connection and reconnect. After that
/// its lease is no longer renewed, because the shards would otherwise stay leaderless.
const LEASES_TO_STEP_DOWN: u64 = 2;

/// Pending handovers, by the session of the deposed leader.
#[derive(Debug, Default)]
pub(super) struct PendingHandovers(BTreeMap<(BrokerKey, BrokerEpoch), PendingHandover>);

#[derive(Clone, Copy, Debug)]
struct PendingHandover {
    /// The first revision that took a shard from the deposed leader.
    revision: u64,
    /// When this member started to wait for the deposed leader.
    since: u64,
}

impl PendingHandovers {
    /// Replaces the pending handovers with those of a snapshot. An unchanged handover keeps its start time.
    pub(super) fn update(&mut self, deposed: Vec<(Session, u64)>, now: u64) {
        let old = std::mem::take(&mut self.0);
        let pending = deposed
            .into_iter()
            .map(|(Session { node, epoch }, revision)| {
                let known = old
                    .get(&(node, epoch))
                    .filter(|known| known.revision == revision);
                let since = known.map_or(now, |known| known.since);
                ((node, epoch), PendingHandover { revision, since })
            });
        self.0 = pending.collect();
    }

    /// Whether this heartbeat may renew the sender's lease.
    pub(super) fn may_renew(
        &self,
        heartbeat: &Heartbeat,
        now: u64,
        config: &LivenessConfig,
    ) -> bool {
        // A consumer keeps its lease while it finishes a record. Its poll limit bounds that time instead.
        if heartbeat.session.node.cluster == ClusterId::CONSUMERS && !mutant!(ConsumersStepDown) {
            return true;
        }
        self.pending(heartbeat.session).is_none_or(|pending| {
            let waited = now.saturating_sub(pending.since);
            heartbeat.applied_revision >= pending.revision
                || waited < LEASES_TO_STEP_DOWN * config.lease_ms
        })
    }

    fn pending(&self, Session { node, epoch }: Session) -> Option<&PendingHandover> {
        self.0.get(&(node, epoch))
    }
}

impl Sessions {
    /// Records that a deposed leader has seen the changes up to `revision`, and is busy stopping. The wait for that
    /// leader starts over, so it keeps its lease meanwhile.
    pub fn extend_handover(&mut self, Session { node, epoch }: Session, revision: u64, now: u64) {
        let pending = self.handovers.0.get_mut(&(node, epoch));
        if let Some(pending) = pending.filter(|pending| pending.revision <= revision) {
            pending.since = now;
        }
    }

    /// Whether this heartbeat completes a pending handover.
    pub fn completes_handover(&self, heartbeat: &Heartbeat) -> bool {
        let pending = self.handovers.pending(heartbeat.session);
        pending.is_some_and(|pending| heartbeat.applied_revision >= pending.revision)
    }

    /// Deposed leaders whose handovers can finish, each with the revision up to which it has stepped down.
    pub(super) fn stepped_down_leaders(&self, now: u64) -> Vec<(Session, u64)> {
        let pending = self.handovers.0.iter();
        let stepped_down = pending.filter_map(|((node, epoch), pending)| {
            let session = Session {
                node: *node,
                epoch: *epoch,
            };
            let until = self.stepped_down_through(session, now);
            (until >= pending.revision).then_some((session, until))
        });
        stepped_down.collect()
    }

    /// The revision up to which a registration no longer acts on leaderships that were taken from it; `u64::MAX` once
    /// it can hold no lease.
    fn stepped_down_through(&self, session: Session, now: u64) -> u64 {
        let all_if = |over: bool| if over { u64::MAX } else { 0 };
        let Some(broker) = self.brokers.get(&session.node) else {
            return u64::MAX;
        };
        if broker.info.epoch != session.epoch {
            return all_if(now >= broker.earlier_until);
        }
        match broker.info.liveness {
            // Missed heartbeats prove nothing until the fence: the next heartbeat may still renew the lease.
            Liveness::Serving => broker
                .heartbeat
                .map_or(0, |heartbeat| heartbeat.applied_revision),
            Liveness::Fenced => u64::MAX,
            Liveness::Registered | Liveness::Removed => all_if(now >= broker.leased_until),
        }
    }
}
