//! Evacuation of a broker that is down, stopping or draining: it gives up its leaderships and its ISR memberships.

use super::State;
use crate::entity::*;

/// What the broker gives up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EvacuationKind {
    /// See `State::after_leader_leaves`.
    Leaderships,
    /// See `State::after_follower_leaves`.
    IsrMemberships,
}

/// One kind of evacuation for one broker.
#[derive(Clone, Copy, Debug)]
pub struct Evacuation {
    node: BrokerId,
    kind: EvacuationKind,
    is_down: bool,
}

impl Evacuation {
    /// Captures the broker's current liveness.
    pub fn new(state: &State, key: BrokerKey, kind: EvacuationKind) -> Evacuation {
        let serves = |node: &Broker| node.liveness == Liveness::Serving;
        Evacuation {
            node: key.node,
            kind,
            is_down: !state.broker(key).is_some_and(serves),
        }
    }

    /// Returns the shard after the broker's evacuation; `None` if there is nothing to do, or it is not possible yet.
    pub(crate) fn evacuated(&self, state: &State, id: ShardId, shard: &Shard) -> Option<Shard> {
        match self.kind {
            EvacuationKind::Leaderships => state.after_leader_leaves(id, shard, self.node),
            EvacuationKind::IsrMemberships => state.after_follower_leaves(id, shard, self.node),
        }
    }

    /// Whether `evacuated` would return a shard. For a leader that is down it skips the candidate search, which keeps a
    /// scan of the whole cluster cheap.
    pub fn is_pending(&self, state: &State, id: ShardId, shard: &Shard) -> bool {
        match self.kind {
            EvacuationKind::Leaderships if self.is_down => shard.is_led_by(self.node),
            _ => self.evacuated(state, id, shard).is_some(),
        }
    }
}
