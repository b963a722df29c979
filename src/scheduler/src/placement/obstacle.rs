//! The constraints that rule out a broker as a replica target or as a leader. The first one found is reported.

use super::{Allowance, Place, spread};
use crate::entity::*;
use crate::reply::Obstacle;
use crate::state::{Carrier, State};
use std::cell::OnceCell;
use std::collections::BTreeMap;

impl Node {
    /// Why the broker takes no new replicas or leaderships at all.
    fn state_constraint(&self) -> Option<Obstacle> {
        let reasons = [
            (self.run.hidden, Obstacle::Hidden),
            (self.liveness != Liveness::Serving, Obstacle::NotServing),
            (self.stopping, Obstacle::Stopping),
            (self.draining, Obstacle::Draining),
            (self.maintenance.is_some(), Obstacle::Maintenance),
        ];
        reasons
            .into_iter()
            .find(|(holds, _)| *holds)
            .map(|(_, obstacle)| obstacle)
    }

    /// Why the broker takes no new replicas, ignoring its caps.
    pub(crate) fn home_obstacle(&self) -> Option<Obstacle> {
        self.state_constraint()
            .or(self.cordoned.then_some(Obstacle::Cordoned))
    }
}

impl Carrier {
    /// Why the broker takes no new replicas, including its caps.
    pub(crate) fn home_obstacle(&self) -> Option<Obstacle> {
        let Carrier { node, tally } = self;
        let full = node.caps.replicas.is_some_and(|cap| tally.replicas >= cap);
        node.home_obstacle()
            .or(full.then_some(Obstacle::ReplicaCap))
    }
}

impl State {
    /// Why a broker cannot become the leader of a shard; `None` if it can.
    pub fn lead_obstacle(&self, shard: &Shard, key: NodeKey) -> Option<Obstacle> {
        let Some(node) = self.node(key) else {
            return Some(Obstacle::Unknown);
        };
        let Some(slot) = shard
            .slot(key.node)
            .filter(|slot| slot.role != Role::Learner)
        else {
            return Some(Obstacle::NoCopy);
        };
        if shard.is_led_by(key.node) {
            return Some(Obstacle::LeadsAlready);
        }
        if slot.sync != InSync::Yes {
            return Some(Obstacle::NotInSync);
        }
        let full = node
            .caps
            .leaders
            .is_some_and(|cap| self.tally(key).leaders >= cap);
        node.state_constraint().or(full.then_some(Obstacle::LeaderCap))
    }

    /// Why `to` cannot receive a replica of a shard to replace the one on `from`; `None` if it can.
    pub fn copy_obstacle(&self, id: ShardId, from: Option<NodeId>, to: NodeId) -> Option<Obstacle> {
        Homes::of(self, id, from)?.obstacle(to)
    }

    /// Picks the target for a new replica: a broker in the domain with the fewest replicas of the shard, then the least
    /// loaded for its weight. If `fits` rejects all brokers in the best domains, returns `None` rather than a worse
    /// target, from which the replica would have to move again.
    pub(crate) fn best_home(
        &self,
        id: ShardId,
        from: Option<NodeId>,
        fits: impl Fn(&Node) -> bool,
    ) -> Option<NodeId> {
        let homes = Homes::of(self, id, from)?;
        let open = self.carriers(homes.group.cluster).filter_map(|carrier| {
            let has_copy = homes.shard.slot(carrier.node.id).is_some();
            let open = !has_copy && carrier.home_obstacle().is_none();
            let open = open && homes.domain_obstacle(&carrier.node).is_none();
            open.then(|| (homes.near(&carrier.node), carrier))
        });
        let homes: Vec<(u32, &Carrier)> = open.collect();
        let nearest = homes.iter().map(|(near, _)| *near).min()?;
        let apart = homes.into_iter().filter(|(near, _)| *near == nearest);
        let fitting = apart.filter(|(_, carrier)| fits(&carrier.node));
        let best = fitting.min_by(|(_, a), (_, b)| {
            let load = |carrier: &Carrier| u64::from(carrier.tally.replicas) + 1;
            let left = load(a) * u64::from(b.node.weight);
            left.cmp(&(load(b) * u64::from(a.node.weight)))
        });
        best.map(|(_, carrier)| carrier.node.id)
    }
}

/// Evaluates brokers as targets for a replica of one shard, computing the shared inputs once.
pub(crate) struct Homes<'a> {
    state: &'a State,
    group: &'a Group,
    shard: &'a Shard,
    /// Replicas per domain, excluding the one that leaves.
    copies: BTreeMap<Place<'a>, u32>,
    /// Maximum replicas per domain. Computed lazily, because it visits every broker.
    allowed: OnceCell<u32>,
}

impl<'a> Homes<'a> {
    /// Prepares to replace the replica on `from`. `None` if the shard does not exist.
    pub(crate) fn of(state: &'a State, id: ShardId, from: Option<NodeId>) -> Option<Homes<'a>> {
        let (group, shard) = state.group(id.group).zip(state.shard(id))?;
        Some(Homes {
            state,
            group,
            shard,
            copies: spread(state, group, shard, from),
            allowed: OnceCell::new(),
        })
    }

    /// Why a broker cannot receive the replica; `None` if it can.
    pub(crate) fn obstacle(&self, to: NodeId) -> Option<Obstacle> {
        let cluster = self.group.cluster;
        let Some(carrier) = self.state.nodes.get(&NodeKey { cluster, node: to }) else {
            return Some(Obstacle::Unknown);
        };
        if self.shard.slot(to).is_some() {
            return Some(Obstacle::HasCopy);
        }
        let own = carrier.home_obstacle();
        own.or_else(|| self.domain_obstacle(&carrier.node))
    }

    fn domain_obstacle(&self, node: &Node) -> Option<Obstacle> {
        let strict = self.group.policy.strictness == Strictness::Strict;
        (strict && self.near(node) >= self.allowed()).then_some(Obstacle::Domain)
    }

    /// Number of the shard's replicas in a broker's domain.
    pub(crate) fn near(&self, node: &Node) -> u32 {
        let place = Place::of(node, self.group.policy.spread);
        self.copies.get(&place).copied().unwrap_or_default()
    }

    /// Maximum replicas per domain when they are spread as evenly as possible.
    pub(crate) fn allowed(&self) -> u32 {
        let allowance = || Allowance::of(self.state, self.group.cluster, &self.group.policy);
        *self.allowed.get_or_init(|| allowance().copies)
    }
}
