//! Evacuation of a broker that is down, stopping or draining: it gives up its leaderships and its ISR memberships.

use super::State;
use crate::entity::*;

/// What the broker gives up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Debt {
    /// See `State::relieved`.
    Leaderships,
    /// See `State::withdrawn`.
    Places,
}

/// One kind of evacuation for one broker.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Debtor {
    node: NodeId,
    debt: Debt,
    is_down: bool,
}

impl Debtor {
    /// Captures the broker's current liveness.
    pub(crate) fn new(state: &State, key: NodeKey, debt: Debt) -> Debtor {
        let serves = |node: &Node| node.liveness == Liveness::Serving;
        Debtor {
            node: key.node,
            debt,
            is_down: !state.node(key).is_some_and(serves),
        }
    }

    /// Returns the shard after the broker's evacuation; `None` if there is nothing to do, or it is not possible yet.
    pub(crate) fn settled(&self, state: &State, id: ShardId, shard: &Shard) -> Option<Shard> {
        match self.debt {
            Debt::Leaderships => state.relieved(id, shard, self.node),
            Debt::Places => state.withdrawn(id, shard, self.node),
        }
    }

    /// Whether `settled` would return a shard. For a leader that is down this skips the candidate search, which keeps a
    /// scan of the whole cluster cheap.
    pub(crate) fn owes(&self, state: &State, id: ShardId, shard: &Shard) -> bool {
        match self.debt {
            Debt::Leaderships if self.is_down => shard.is_led_by(self.node),
            _ => self.settled(state, id, shard).is_some(),
        }
    }
}
