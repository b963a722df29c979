//! Decides whether a broker that has been asked to stop may go. The decision does no I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use conventions::stop::missing_replica;
use placement_client::cluster::{
    Group, IsrMember, Layout, Node, NodeState, Shard, is_assignment_group,
};

use crate::ShardId;

/// How many shards a line of the log names.
const NAMED_SHARDS_MAX: usize = 3;

/// What the brokers have announced in the center's registry.
#[derive(Clone, Debug, Default)]
pub(super) struct Announcements {
    /// The brokers that want to stop, each with the revision at which it has said so.
    pub(super) stopping: BTreeMap<u32, u64>,
    /// The brokers whose state machines have not all caught up since their start, or are failing.
    pub(super) rebuilding: BTreeSet<u32>,
}

/// The broker's contact with the center.
#[derive(Clone, Debug)]
pub(super) enum Center {
    Reachable(Announcements),
    /// The center does not respond, and the broker still serves.
    Away,
    /// The broker has no lease, and serves no shard.
    Lost,
}

/// The inputs of one check.
#[derive(Clone, Copy)]
pub(super) struct Facts<'a> {
    pub(super) layout: &'a Layout,
    pub(super) center: &'a Center,
    /// The brokers whose process seems to have ended, although the center may still list them as live.
    pub(super) crashed: &'a [IsrMember],
    /// The brokers that this one does not hear, although they may still be listed as in sync.
    pub(super) unheard: &'a BTreeSet<u32>,
    /// The ids of the groups that have a state machine.
    pub(super) machine_groups: &'a BTreeSet<u32>,
    /// The shards whose state machine is failing on this broker, by group and number.
    pub(super) failing: &'a BTreeSet<(u32, u32)>,
}

/// The result of one check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Need {
    /// No shard needs the broker.
    Spare,
    /// Shards need the broker, but all brokers are being stopped.
    WholeCluster,
    Shards(Blockers),
}

/// The shards that need the broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Blockers {
    count: usize,
    /// The first few shards, by name.
    named: Vec<(String, Cause)>,
}

/// Why a shard cannot do without the broker at the moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cause {
    Down(u32),
    Stopping(u32),
    Silent(u32),
    OutOfSync(u32),
    Rebuilding(u32),
    CenterAway,
}

/// What one broker remembers from check to check.
pub(super) struct Waiter {
    node: u32,
    /// The registrations that were running at some time since this broker was asked to stop, by id and epoch.
    seen_running: BTreeSet<(u32, u64)>,
}

impl Waiter {
    /// `layout` is the view at the moment of the request to stop.
    pub(super) fn new(node: u32, layout: &Layout) -> Waiter {
        let mut waiter = Waiter {
            node,
            seen_running: BTreeSet::new(),
        };
        waiter.observe(layout);
        waiter
    }

    fn observe(&mut self, layout: &Layout) {
        let running = layout.nodes.values().filter(|broker| is_running(broker));
        self.seen_running
            .extend(running.map(|broker| (broker.id, broker.epoch)));
    }

    pub(super) fn check(&mut self, facts: Facts<'_>) -> Need {
        let layout = facts.layout;
        self.observe(layout);
        let cause = |id: &ShardId, shard: &Shard| {
            let group = layout.groups.get(&id.group)?;
            let cause = self.cause(group, id.number, shard, facts)?;
            Some(((group.name.as_str(), id.number), cause))
        };
        let shards = layout.shards.iter();
        let causes = BTreeMap::from_iter(shards.filter_map(|(id, shard)| cause(id, shard)));
        if causes.is_empty() {
            return Need::Spare;
        }
        if self.is_whole_cluster_stopping(facts) {
            return Need::WholeCluster;
        }
        let first = causes.iter().take(NAMED_SHARDS_MAX);
        let named = first.map(|((group, number), cause)| (format!("{group}/{number}"), *cause));
        Need::Shards(Blockers {
            count: causes.len(),
            named: named.collect(),
        })
    }

    /// Why `shard` needs this broker. A shard that always needs all its replicas does not count, since no wait would
    /// help it.
    fn cause(&self, group: &Group, number: u32, shard: &Shard, facts: Facts<'_>) -> Option<Cause> {
        let min_isr = group.policy.as_ref()?.min_isr as usize;
        let holders = || shard.replicas.iter().chain(&shard.learners).copied();
        if is_assignment_group(group) || holders().count() <= min_isr {
            return None;
        }
        let announced = match facts.center {
            Center::Reachable(announced) => announced,
            // Only the center can take a replica out of the ISR, or elect a successor.
            Center::Away if shard.replicas.contains(&self.node) => return Some(Cause::CenterAway),
            Center::Away | Center::Lost => return None,
        };
        if !shard.isr.contains(&self.node) {
            return None;
        }
        let others = || holders().filter(|node| *node != self.node);
        let absence = |node| self.absence(node, shard, announced, facts);
        let staying = || others().filter(|node| absence(*node).is_none());
        // A shard without any working state is down already, and this stop may be the one that repairs it.
        let may_work = |node| {
            let is_running = facts
                .layout
                .nodes
                .get(&node)
                .is_some_and(|broker| is_up(broker, facts));
            is_running && shard.isr.contains(&node) && !announced.rebuilding.contains(&node)
        };
        if facts.failing.contains(&(group.id, number)) && !others().any(may_work) {
            return None;
        }
        if let Some(cause) = missing_replica(min_isr, others().map(absence)) {
            return Some(cause);
        }
        let lacks_successor = facts.machine_groups.contains(&group.id)
            && staying().all(|node| announced.rebuilding.contains(&node));
        let rebuilding = staying().next().filter(|_| lacks_successor);
        rebuilding.map(Cause::Rebuilding)
    }

    /// Why `shard` cannot count on its replica on the broker `node`.
    fn absence(
        &self,
        node: u32,
        shard: &Shard,
        announced: &Announcements,
        facts: Facts<'_>,
    ) -> Option<Cause> {
        // Of two brokers that want to stop, the later one sees the earlier one's announcement, and yields.
        let position = |node| announced.stopping.get(&node).map(|at| (*at, node));
        let goes_first =
            position(node).is_some_and(|theirs| position(self.node).is_none_or(|own| theirs < own));
        match facts.layout.nodes.get(&node) {
            Some(broker) if is_up(broker, facts) && (broker.stopping || goes_first) => {
                Some(Cause::Stopping(node))
            }
            Some(broker) if is_up(broker, facts) && facts.unheard.contains(&node) => {
                Some(Cause::Silent(node))
            }
            Some(broker) if is_up(broker, facts) => {
                (!shard.isr.contains(&node)).then_some(Cause::OutOfSync(node))
            }
            _ => Some(Cause::Down(node)),
        }
    }

    /// Whether no other broker stays, and at least one was asked to stop while this one waited. A broker that had
    /// stopped before is no such sign: in a rolling update, it is the one to wait for.
    fn is_whole_cluster_stopping(&self, facts: Facts<'_>) -> bool {
        let Center::Reachable(announced) = facts.center else {
            return false;
        };
        let brokers = facts.layout.nodes.values();
        let mut others = brokers.filter(|broker| broker.id != self.node);
        let leaves = |broker: &Node| broker.stopping || announced.stopping.contains_key(&broker.id);
        let was_running = |broker: &Node| self.seen_running.contains(&(broker.id, broker.epoch));
        (others.clone()).all(|broker| leaves(broker) || !is_up(broker, facts))
            && others.any(|broker| leaves(broker) && was_running(broker))
    }
}

fn is_registered(broker: &Node) -> bool {
    matches!(
        broker.state(),
        NodeState::Registered | NodeState::Serving | NodeState::Draining
    )
}

fn is_running(broker: &Node) -> bool {
    is_registered(broker) && !broker.stopping
}

fn is_up(broker: &Node, facts: Facts<'_>) -> bool {
    let is_this_run = |run: &IsrMember| (run.node, run.epoch) == (broker.id, broker.epoch);
    is_registered(broker) && !facts.crashed.iter().any(is_this_run)
}

impl fmt::Display for Cause {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Cause::Down(node) => write!(formatter, "broker {node} is down"),
            Cause::Stopping(node) => write!(formatter, "broker {node} is stopping"),
            Cause::Silent(node) => write!(formatter, "broker {node} is silent"),
            Cause::OutOfSync(node) => write!(formatter, "broker {node} is not in sync"),
            Cause::Rebuilding(node) => write!(
                formatter,
                "a state on broker {node} is rebuilding or failing"
            ),
            Cause::CenterAway => write!(formatter, "the center does not respond"),
        }
    }
}

impl fmt::Display for Blockers {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, (shard, cause)) in self.named.iter().enumerate() {
            let separator = if index == 0 { "" } else { ", " };
            write!(formatter, "{separator}{shard} ({cause})")?;
        }
        match self.count - self.named.len() {
            0 => Ok(()),
            rest => write!(formatter, " and {rest} more"),
        }
    }
}

#[cfg(test)]
mod tests;
