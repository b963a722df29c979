//! What brokers report about their shards. Reports are optional, and not replicated.

use super::super::copies::CopyProgress;
use crate::entity::*;
use crate::{Session, State};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// Whether a shard works on a broker. Later variants are worse.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ShardState {
    /// It works in its role.
    Ready,
    /// It is on its way there.
    Starting,
    /// It does not get there, or does not stay.
    Failing,
}

/// What a broker says about one shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardStatus {
    /// The leader epoch that it is about.
    pub leader_epoch: u64,
    /// Whether it works.
    pub state: ShardState,
    /// The cause or the progress, for people.
    pub detail: String,
    /// Another leader would not help. From the old leader in a handover: its successor may be unable to catch up.
    pub needs_administrator: bool,
    /// Not 0: for how long the broker has been stopping a leadership that it has lost.
    pub stopping_ms: Millis,
    /// How often its program has ended by itself on this broker.
    pub restarts: u32,
}

/// A broker's report on all of its shards.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardReport {
    /// Increases whenever `shards` changes.
    pub sequence: u64,
    /// The newest revision that the broker has seen.
    pub revision: u64,
    /// `None`: as in the last report with this sequence.
    pub shards: Option<BTreeMap<ShardId, ShardStatus>>,
    /// Its learners; `None` unless the broker enforces the copy rate.
    pub copies: Option<BTreeMap<ShardId, CopyProgress>>,
}

/// The latest report of each broker's current registration.
#[derive(Debug, Default)]
pub struct Reports {
    /// When this member became the leader.
    pub since: Millis,
    pub brokers: BTreeMap<NodeKey, Reported>,
}

#[derive(Debug, Default)]
pub struct Reported {
    pub epoch: NodeEpoch,
    pub received: Millis,
    pub revision: u64,
    pub sequence: u64,
    pub shards: BTreeMap<ShardId, ShardStatus>,
    /// The failing shards that might work on another broker, so that a pass need not look at the others.
    pub failing: Vec<ShardId>,
}

impl Reports {
    /// Replaces a broker's statuses. Returns the previous ones, if they are of the same registration.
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
        let reported = Reported {
            epoch,
            sequence,
            failing: failing.map(|(id, _)| *id).collect(),
            shards,
            ..Reported::default()
        };
        let previous = self.brokers.insert(node, reported);
        previous.filter(|previous| previous.epoch == epoch)
    }

    /// What a broker has last said about a shard, in whichever leader epoch.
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
