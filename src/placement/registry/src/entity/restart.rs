//! Rolling restarts of the brokers of a cluster.

use super::{BrokerEpoch, BrokerId, Millis};
use crate::trailing::{is_default, trailing_optional};
use serde::{Deserialize, Serialize};

/// A rolling restart: each broker stops and comes back before the next one starts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restart {
    pub state: RestartState,
    /// Brokers that have restarted.
    pub done: Vec<BrokerId>,
    /// Brokers still to restart, in order.
    pub waiting: Vec<BrokerId>,
    /// Time allowed per broker.
    pub timeout: Millis,
    /// How it treats the brokers.
    #[serde(
        default,
        deserialize_with = "trailing_optional",
        skip_serializing_if = "is_default"
    )]
    pub mode: RestartMode,
}

/// How a rolling restart treats the brokers. Data format 3 has a boolean here, which the first two variants encode as.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestartMode {
    /// The restart watches each broker for the soak time of the cluster.
    #[default]
    Watched,
    /// The restart watches no broker, and stops each even if shards then refuse writes. Data format 3.
    Forced,
    /// The restart watches each broker for this time. Data format 5.
    Soak(Millis),
}

/// The progress of a rolling restart.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestartState {
    /// A broker is restarting.
    Running {
        node: BrokerId,
        /// The broker's epoch before the restart.
        epoch: BrokerEpoch,
        /// When its restart began.
        since: Millis,
    },
    /// All brokers have restarted.
    Done,
    /// Stopped early, for this reason.
    Stopped(String),
    /// The restart waits until its first broker can be stopped. Data format 3.
    Queued,
}

impl Restart {
    /// Most bytes in the reason for a stop.
    pub const REASON_MAX: usize = 1_024;

    /// When the current broker times out.
    pub(super) fn due(&self) -> Option<Millis> {
        match self.state {
            RestartState::Running { since, .. } => Some(since.saturating_add(self.timeout)),
            _ => None,
        }
    }

    /// See [`RestartMode::Forced`].
    pub fn is_forced(&self) -> bool {
        self.mode == RestartMode::Forced
    }

    /// Whether it has not ended.
    pub fn is_active(&self) -> bool {
        matches!(
            self.state,
            RestartState::Running { .. } | RestartState::Queued
        )
    }

    /// The broker that is restarting, with its epoch before the restart.
    pub fn turn(&self) -> Option<(BrokerId, BrokerEpoch)> {
        match self.state {
            RestartState::Running { node, epoch, .. } => Some((node, epoch)),
            _ => None,
        }
    }

    /// Whether a broker has had its turn, has it now, or waits for it.
    pub fn includes(&self, node: BrokerId) -> bool {
        let current = self.turn().map(|(node, _)| node);
        current == Some(node) || self.done.contains(&node) || self.waiting.contains(&node)
    }

    pub(super) fn size(&self) -> usize {
        let reason = match &self.state {
            RestartState::Stopped(reason) => reason.len(),
            _ => 0,
        };
        reason + 4 * (self.done.len() + self.waiting.len())
    }
}
