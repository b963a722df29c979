//! What brokers report about their shards. Reports are optional, and not replicated.

use conventions::detail::Detail;
use placement_model::entity::*;
use placement_model::unlogged::health::{ShardState, ShardStatus};
use placement_model::{Session, State};
use std::collections::BTreeMap;

/// The latest report of each broker's current registration.
#[derive(Debug, Default)]
pub struct Reports {
    /// When this member became the Raft leader.
    pub since: Millis,
    pub brokers: BTreeMap<BrokerKey, Reported>,
}

/// The latest report of one broker.
#[derive(Debug, Default)]
pub struct Reported {
    pub epoch: BrokerEpoch,
    /// When the broker last reported, even if its statuses were unchanged.
    pub received: Millis,
    pub revision: u64,
    pub sequence: u64,
    pub shards: BTreeMap<ShardId, ShardStatus>,
    /// The failing shards that might work on another broker, listed so that a pass need not read every status.
    pub failing: Vec<ShardId>,
    /// The replicas that a broker of the library cannot lead yet, because it copies them or rebuilds their state.
    pub rebuilding: Vec<ShardId>,
    /// The shards whose detail is [`Detail::Lost`].
    pub lost: Vec<ShardId>,
    /// A revision of the center that the broker has yet to see, if there is one.
    pub(super) unseen: Option<Unseen>,
}

/// A revision that a broker did not have when it reported at `since`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Unseen {
    pub(super) revision: u64,
    pub(super) since: Millis,
}

impl Reported {
    /// For how long the broker's reports have shown that it lacks one and the same revision.
    pub(super) fn behind_ms(&self) -> Millis {
        self.unseen
            .map_or(0, |unseen| self.received.saturating_sub(unseen.since))
    }

    /// Whether the broker had a layout when it reported. Before that, it has nothing to say about any shard.
    pub fn is_informed(&self) -> bool {
        self.revision >= self.epoch
    }
}

impl Reports {
    /// Replaces a broker's statuses. Returns the previous report, if it came from the same registration.
    pub(super) fn replace(
        &mut self,
        state: &State,
        Session { node, epoch }: Session,
        sequence: u64,
        shards: BTreeMap<ShardId, ShardStatus>,
    ) -> Option<Reported> {
        let failing = shards.iter().filter(|(id, status)| {
            status.state == ShardState::Failing
                && !status.needs_administrator
                && state.cluster_of(**id) == Some(node.cluster)
        });
        let select = |wanted: &dyn Fn(&ShardStatus) -> bool| {
            Vec::from_iter(
                shards
                    .iter()
                    .filter(|(_, status)| wanted(status))
                    .map(|(id, _)| *id),
            )
        };
        let uses_library = state.broker(node).is_some_and(Broker::uses_library);
        let reported = Reported {
            epoch,
            sequence,
            rebuilding: select(&|status| uses_library && status.state == ShardState::Starting),
            lost: select(&|status| matches!(status.detail, Detail::Lost(_))),
            failing: failing.map(|(id, _)| *id).collect(),
            shards,
            unseen: self
                .brokers
                .get(&node)
                .filter(|known| known.epoch == epoch)
                .and_then(|known| known.unseen),
            ..Reported::default()
        };
        let previous = self.brokers.insert(node, reported);
        previous.filter(|previous| previous.epoch == epoch)
    }

    /// The status that a broker has last reported for a shard, in whichever leader epoch.
    pub fn status(&self, broker: BrokerKey, id: ShardId) -> Option<&ShardStatus> {
        self.brokers.get(&broker)?.shards.get(&id)
    }

    /// The state of a shard on a broker; `None` if it is not reported. A leader is starting until it has reported on
    /// the current leader epoch.
    pub fn state(&self, state: &State, broker: BrokerKey, id: ShardId) -> Option<ShardState> {
        let shard = state.shard(id)?;
        let status = self.brokers.get(&broker)?.shards.get(&id);
        if !shard.is_led_by(broker.node) {
            return status.map(|status| status.state);
        }
        let current = status
            .filter(|status| status.leader_epoch == shard.leader_epoch && shard.handover.is_none());
        Some(current.map_or(ShardState::Starting, |status| status.state))
    }
}
