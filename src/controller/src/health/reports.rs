//! What brokers report about their shards. Reports are optional, and not replicated.

use super::super::copies::CopyProgress;
use broker_contract::detail::Detail;
use placement_model::entity::*;
use placement_model::{Session, State};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// Whether a shard works on a broker. Later variants are worse.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ShardState {
    /// The replica works in its role, as leader or as follower.
    Ready,
    /// The replica does not work in its role yet, but is expected to.
    Starting,
    /// The replica cannot start to work in its role, or keeps stopping.
    Failing,
}

/// What a broker says about one shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardStatus {
    /// The leader epoch to which the status applies.
    pub leader_epoch: u64,
    /// Whether the shard works on the broker.
    pub state: ShardState,
    /// The cause of a failure or the progress of a start, for people. [`broker_contract::detail::Detail`] parses the few texts
    /// that have a meaning for the center.
    pub detail: String,
    /// Whether only an administrator can end the failure, so that another leader would not help. The old leader in a
    /// handover sets this if its successor may be unable to catch up.
    pub needs_administrator: bool,
    /// For how long the broker has been stopping a leadership that it has lost; 0 if it is not doing so.
    pub stopping_ms: Millis,
    /// How often the shard's program has ended by itself on this broker.
    pub restarts: u32,
}

/// A broker's report on all of its shards.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardReport {
    /// The number of the report, which increases whenever `shards` changes.
    pub sequence: u64,
    /// The newest revision that the broker has seen.
    pub revision: u64,
    /// The status of each shard; `None` if the statuses are those of the last report with this sequence.
    pub shards: Option<BTreeMap<ShardId, ShardStatus>>,
    /// The progress of the broker's learners; `None` unless the broker enforces the copy rate.
    pub copies: Option<BTreeMap<ShardId, CopyProgress>>,
}

/// The latest report of each broker's current registration.
#[derive(Debug, Default)]
pub struct Reports {
    /// When this member became the Raft leader.
    pub since: Millis,
    pub brokers: BTreeMap<NodeKey, Reported>,
}

/// The latest report of one broker.
#[derive(Debug, Default)]
pub struct Reported {
    pub epoch: NodeEpoch,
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
        let uses_library = state.node(node).is_some_and(Node::uses_library);
        let reported = Reported {
            epoch,
            sequence,
            rebuilding: select(&|status| uses_library && status.state == ShardState::Starting),
            lost: select(&|status| matches!(Detail::parse(&status.detail), Detail::Lost(_))),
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
    pub fn status(&self, broker: NodeKey, id: ShardId) -> Option<&ShardStatus> {
        self.brokers.get(&broker)?.shards.get(&id)
    }

    /// The state of a shard on a broker; `None` if it is not reported. A leader is starting until it has reported on
    /// the current leader epoch.
    pub fn state(&self, state: &State, broker: NodeKey, id: ShardId) -> Option<ShardState> {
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
