//! What is known about one cluster at this moment: the replicated state and the brokers' reports.

use super::reports::{Reported, Reports};
use super::timing::EVIDENCE_VALID_MS;
use super::timing::FIRST_REPORTS_MS;
use conventions::detail::Detail;
use placement_model::State;
use placement_model::entity::*;
use placement_model::unlogged::health::ShardState;

/// A read-only view of one cluster, from which its health is judged.
#[derive(Clone, Copy)]
pub struct Evidence<'a> {
    pub state: &'a State,
    pub cluster: ClusterId,
    pub reports: &'a Reports,
    pub now: Millis,
}

impl Reports {
    /// The time until every broker has had the chance to report in this term. Until then, a missing report means
    /// nothing.
    pub fn due_in(&self, now: Millis) -> Millis {
        (self.since + FIRST_REPORTS_MS).saturating_sub(now)
    }
}

impl<'a> Evidence<'a> {
    pub fn key(self, node: BrokerId) -> BrokerKey {
        let cluster = self.cluster;
        BrokerKey { cluster, node }
    }

    pub fn broker(self, node: BrokerId) -> Option<&'a Broker> {
        self.state.broker(self.key(node))
    }

    /// Whether the shard belongs to this cluster.
    pub fn contains(self, id: ShardId) -> bool {
        self.state.cluster_of(id) == Some(self.cluster)
    }

    /// Whether the shard is a job: a shard of an assignment group, which has an owner and no replicated data.
    pub fn is_job(self, id: ShardId) -> bool {
        self.state.options(id.group).is_assignment()
    }

    pub fn leader(self, id: ShardId) -> Option<BrokerId> {
        Some(self.state.shard(id)?.leader?.node)
    }

    /// The brokers that report, each with its latest report.
    pub fn reporters(self) -> impl Iterator<Item = (BrokerId, &'a Reported)> {
        let keys = self.key(BrokerId(0))..=self.key(BrokerId(u32::MAX));
        let reports = self.reports.brokers.range(keys);
        reports.map(|(key, reported)| (key.node, reported))
    }

    /// The state that a broker has reported for a shard; see [`Reports::state`].
    pub fn reported(self, id: ShardId, node: BrokerId) -> Option<ShardState> {
        self.reports.state(self.state, self.key(node), id)
    }

    pub fn is_failing(self, id: ShardId, node: BrokerId) -> bool {
        self.reported(id, node) == Some(ShardState::Failing)
    }

    pub fn is_starting(self, id: ShardId, node: BrokerId) -> bool {
        self.reported(id, node) == Some(ShardState::Starting)
    }

    /// The cause or progress that a broker has last reported for a shard.
    pub fn detail(self, id: ShardId, node: BrokerId) -> &'a Detail {
        let status = self.reports.status(self.key(node), id);
        status.map_or(const { &Detail::NONE }, |status| &status.detail)
    }

    /// Whether a shard has a leader that is ready, or that sends no reports.
    pub fn works(self, id: ShardId) -> bool {
        self.leader(id)
            .is_some_and(|leader| self.reported(id, leader) <= Some(ShardState::Ready))
    }

    /// The replicas that are failing, and might work on another broker.
    pub fn failing_replicas(self) -> impl Iterator<Item = (ShardId, BrokerId)> {
        let reporters = self.reporters();
        reporters.flat_map(|(node, reported)| reported.failing.iter().map(move |id| (*id, node)))
    }

    /// The replicas that fail for a reason of their own. Only brokers of the library report no other failure: programs
    /// such as Redis also report one if their leader is at fault.
    pub fn failing_by_themselves(self) -> impl Iterator<Item = (ShardId, BrokerId)> {
        self.failing_replicas()
            .filter(move |(_, node)| self.broker(*node).is_some_and(Broker::uses_library))
    }

    /// The replicas that fail for a reason of their own and are in sync all the same, as an outdated one is.
    pub fn failing_in_sync(self) -> impl Iterator<Item = (ShardId, BrokerId)> {
        self.failing_by_themselves().filter(move |(id, node)| {
            let shard = self.state.shard(*id);
            shard.is_some_and(|shard| shard.isr().any(|member| member == *node))
        })
    }

    /// The [rebuilding](Reported::rebuilding) replicas of the brokers whose reports are recent.
    pub fn rebuilding_replicas(self) -> impl Iterator<Item = (ShardId, BrokerId)> {
        let recent = self
            .reporters()
            .filter(move |(_, reported)| self.now <= reported.received + EVIDENCE_VALID_MS);
        let all = recent
            .flat_map(|(node, reported)| reported.rebuilding.iter().map(move |id| (*id, node)));
        all.filter(move |(id, _)| self.contains(*id))
    }

    /// The shards that are failing on their leader and might work on another broker, each with that leader.
    pub fn failing_leaders(self) -> impl Iterator<Item = (ShardId, &'a Shard, &'a Broker)> {
        self.failing_replicas()
            .filter(move |(id, node)| self.leader(*id) == Some(*node))
            .filter(move |(id, node)| self.is_failing(*id, *node))
            .filter_map(move |(id, node)| Some((id, self.state.shard(id)?, self.broker(node)?)))
    }
}
