//! Tracks the replicas that do not lead: whether the target of a move is copying or rejects its replica, and which
//! replicas have failed for good.

use super::evidence::Evidence;
use super::timing::RECENT_MS;
use placement_model::entity::*;
use placement_model::unlogged::health::ShardState;
use scheduler::Observations;
use std::collections::{BTreeMap, BTreeSet};

/// The recent history of a cluster's followers and learners.
#[derive(Debug, Default)]
pub struct Replicas {
    /// When the target of each move last reported that it is starting, or moves were last paused. The move counts as
    /// copying for [`RECENT_MS`] after that, because the target needs time to join the ISR.
    copying: BTreeMap<OperatorId, Millis>,
    /// When a broker last rejected a new replica of a shard, or had a failed replica of it.
    rejections: BTreeMap<(ShardId, BrokerId), Millis>,
    /// Since when each replica that is outside the ISR has been failing. A restart of the replica does not renew the
    /// time.
    failing_since: BTreeMap<(ShardId, BrokerId), Millis>,
    /// The replicas that have been failing for their cluster's `replace_after`, while their shard works elsewhere.
    pub failed: BTreeSet<(ShardId, BrokerId)>,
}

impl Replicas {
    /// Updates the history from the current reports, and adds the result to `observed` for the checkers.
    pub(super) fn update(&mut self, evidence: Evidence<'_>, observed: &mut Observations) {
        let Evidence { state, now, .. } = evidence;
        self.copying.retain(|_, last| now < *last + RECENT_MS);
        self.rejections.retain(|_, last| now < *last + RECENT_MS);
        for operator in state.running() {
            let id = operator.shard;
            let Some(to) = operator.to.filter(|_| evidence.contains(id)) else {
                continue;
            };
            let status = evidence.reports.status(evidence.key(to), id);
            if status.is_some_and(|status| status.needs_administrator) {
                self.rejections.insert((id, to), now);
            } else if evidence.reported(id, to) == Some(ShardState::Ready) {
                self.rejections.remove(&(id, to));
            }
            if evidence.is_starting(id, to) || state.are_moves_paused(evidence.cluster) {
                self.copying.insert(operator.id, now);
            }
            if self.copying.contains_key(&operator.id) || evidence.reports.due_in(now) > 0 {
                observed.copying.insert(id);
            }
        }

        let is_behind = |(id, node): (ShardId, BrokerId)| {
            let slot = state.shard(id).and_then(|shard| shard.slot(node));
            slot.is_some_and(|slot| slot.sync != InSync::Yes)
        };
        let cluster = state.cluster(evidence.cluster);
        let wait_ms = cluster.map_or(Millis::MAX, |cluster| cluster.limits.replace_after);
        self.failing_since.retain(|replica, _| is_behind(*replica));
        self.failed.clear();
        for replica @ (id, _) in evidence.failing_replicas() {
            if is_behind(replica)
                && evidence.works(id)
                && now.saturating_sub(*self.failing_since.entry(replica).or_insert(now)) >= wait_ms
            {
                self.failed.insert(replica);
                self.rejections.insert(replica, now);
            }
        }
        observed.failed_replicas.extend(&self.failed);
        observed.refusals.extend(self.rejections.keys());
        observed.rebuilding.extend(evidence.rebuilding_replicas());

        let is_capable = |id, node| {
            evidence.broker(node).is_some_and(Broker::may_follow)
                && !observed.verdicts.is_silent(evidence.key(node))
                && !evidence.is_failing(id, node)
        };
        // Without a capable replica, a failing leader is better than none: a returning replica catches up from it.
        let passed_over = Vec::from_iter(evidence.failing_in_sync().filter(|(id, _)| {
            let shard = state.shard(*id);
            shard.is_some_and(|shard| shard.isr().any(|node| is_capable(*id, node)))
        }));
        observed.failing.extend(passed_over);
    }
}
