//! Invariants on state transitions and on the whole history, such as monotonic epochs.

use super::{Rule, Violation};
use placement_model::State;
use placement_model::entity::*;
use std::collections::BTreeMap;
use std::fmt::Arguments;

/// A shard's identity as brokers see it: a group recreated under the same name looks the same to them.
type Name = (ClusterId, String, u32);

/// The previous state, and the epochs and leaders seen so far.
#[derive(Clone, Debug, Default)]
pub struct Previous {
    state: State,
    nodes: BTreeMap<BrokerKey, BrokerEpoch>,
    shards: BTreeMap<Name, (u64, u64)>,
    leaders: BTreeMap<(Name, u64), Leader>,
}

impl Previous {
    /// The previous state.
    pub fn state(&self) -> &State {
        &self.state
    }

    /// Advances to the next state. Call it once per command, after [`check`](super::check).
    pub fn advance(&mut self, state: &State) {
        for cluster in state.clusters() {
            let nodes = state.brokers(cluster.id);
            self.nodes.extend(nodes.map(|node| {
                (
                    BrokerKey {
                        cluster: cluster.id,
                        node: node.id,
                    },
                    node.epoch,
                )
            }));
        }
        for (name, _, shard) in named(state) {
            if let Some(leader) = shard.acting_leader() {
                self.leaders
                    .insert((name.clone(), shard.leader_epoch), leader);
            }
            self.shards
                .insert(name, (shard.leader_epoch, shard.shard_epoch));
        }
        self.state = state.clone();
    }

    pub(super) fn check(&self, state: &State, violations: &mut Vec<Violation>) {
        let mut require = |rule, holds: bool, found: Arguments<'_>| {
            if !holds {
                violations.push(Violation {
                    rule,
                    found: found.to_string(),
                });
            }
        };
        self.nodes(state, &mut require);
        for (name, id, shard) in named(state) {
            let epochs = (shard.leader_epoch, shard.shard_epoch);
            if let Some(last) = self.shards.get(&name) {
                let grown = epochs.0 >= last.0 && epochs.1 >= last.1;
                let created = self.state.shard(id).is_none();
                let fresh = !created || epochs.0 > last.0 && epochs.1 > last.1;
                require(
                    Rule::EpochsGrow,
                    grown && fresh,
                    format_args!("shard {name:?}: {last:?}, then {epochs:?}"),
                );
            }
            let known = self.leaders.get(&(name, shard.leader_epoch));
            let acting = shard.acting_leader();
            let one = acting.is_none() || known.is_none_or(|known| Some(*known) == acting);
            require(
                Rule::OneLeader,
                one,
                format_args!("shard {id}: {known:?} led in this epoch of {shard:?}"),
            );
            arrivals(state, id, self.state.shard(id), shard, &mut require);
            if let Some(old) = self.state.shard(id) {
                compare(state, id, old, shard, &mut require);
            }
        }
        for old in self
            .state
            .operators()
            .filter(|operator| operator.progress != Progress::Running)
        {
            let same = state
                .operator(old.id)
                .is_none_or(|operator| operator == old);
            require(
                Rule::EndsOnce,
                same,
                format_args!("operator {} changed after its end", old.id.0),
            );
        }
        for operator in state
            .running()
            .filter(|operator| self.state.operator(operator.id).is_none())
        {
            limits(state, operator, &mut require);
        }
    }

    fn nodes(&self, state: &State, require: &mut impl FnMut(Rule, bool, Arguments<'_>)) {
        for (key, epoch) in &self.nodes {
            let now = state.broker(*key).map_or(*epoch, |node| node.epoch);
            require(
                Rule::EpochsGrow,
                now >= *epoch,
                format_args!("node {} went back from {epoch} to {now}", key.node),
            );
        }
        for cluster in state.clusters() {
            for node in state.brokers(cluster.id) {
                let old = self.state.broker(BrokerKey {
                    cluster: cluster.id,
                    node: node.id,
                });
                let alive = old.filter(|old| old.liveness == Liveness::Serving && !old.stopping);
                let same = alive.is_none_or(|old| old.epoch == node.epoch);
                require(
                    Rule::OneProcess,
                    same,
                    format_args!("node {} was replaced alive", node.id),
                );
            }
        }
    }
}

fn named(state: &State) -> impl Iterator<Item = (Name, ShardId, &Shard)> {
    state.groups().flat_map(|group| {
        (0..).zip(state.shards(group.id)).map(|(number, shard)| {
            let id = ShardId {
                group: group.id,
                number,
            };
            ((group.cluster, group.name.clone(), number), id, shard)
        })
    })
}

/// Checks the brokers that a shard has gained. Logs that brokers claim after a restore are already on their disks.
fn arrivals(
    state: &State,
    id: ShardId,
    old: Option<&Shard>,
    new: &Shard,
    require: &mut impl FnMut(Rule, bool, Arguments<'_>),
) {
    let (Some(group), options) = (state.group(id.group), state.options(id.group)) else {
        return;
    };
    let is_new = |slot: &&Slot| old.is_none_or(|old| old.slot(slot.node).is_none());
    let placed = new
        .slots()
        .iter()
        .filter(|it| it.sync != InSync::Unverified);
    for slot in placed.filter(is_new) {
        let (cluster, node) = (group.cluster, slot.node);
        let key = BrokerKey { cluster, node };
        let found = format_args!("shard {id} came to node {node}");
        let is_allowed = state
            .broker(key)
            .is_some_and(|it| options.rules.allows(&it.labels));
        require(Rule::Labels, is_allowed, found);
        let has_room = options.is_assignment() || state.watermark(key) == Watermark::None;
        require(Rule::Watermark, has_room, found);
    }
}

/// Checks the transition of one shard.
fn compare(
    state: &State,
    id: ShardId,
    old: &Shard,
    new: &Shard,
    require: &mut impl FnMut(Rule, bool, Arguments<'_>),
) {
    let Some(group) = state.group(id.group) else {
        return;
    };
    let gone = old.slots().iter().any(|slot| new.slot(slot.node).is_none());
    let led = u64::from(gone || old.acting_leader() != new.acting_leader());
    let changed = u64::from(old != new);
    let counted =
        new.leader_epoch == old.leader_epoch + led && new.shard_epoch == old.shard_epoch + changed;
    require(
        Rule::EpochsCount,
        counted,
        format_args!("shard {id}: {old:?} became {new:?}"),
    );
    let serves = |node: BrokerId| {
        let node = state.broker(BrokerKey {
            cluster: group.cluster,
            node,
        });
        node.filter(|node| node.liveness == Liveness::Serving)
    };
    if let Some(leader) = new.leader.filter(|leader| old.leader != Some(*leader)) {
        let alive = serves(leader.node).is_some_and(|node| node.epoch == leader.epoch);
        require(
            Rule::LeaderAlive,
            alive,
            format_args!("shard {id} is led by {leader:?}"),
        );
    }
    if let Some((from, to)) = old.acting_leader().zip(new.acting_leader()) {
        require(
            Rule::Handover,
            from == to || serves(from.node).is_none_or(|node| node.epoch != from.epoch),
            format_args!("shard {id}: {to:?} leads at once after {from:?}"),
        );
    }
    for node in new
        .isr()
        .filter(|node| !old.isr().any(|member| member == *node))
    {
        require(
            Rule::JoinsAlive,
            serves(node).is_some(),
            format_args!("shard {id}: node {node} joined"),
        );
    }
    if state.options(group.id).is_assignment() {
        return;
    }
    elr_preserved(state, group, id, old, new, require);
    let before = old.isr().count();
    let left = old.isr().filter(|node| new.slot(*node).is_some()).count();
    let enough = left >= before.min(usize::from(group.policy.min_isr));
    require(
        Rule::EnoughInSync,
        !gone || enough,
        format_args!("shard {id}: {left} of {before} in sync are left"),
    );
}

/// Checks that a shard that loses its leader keeps every complete replica eligible.
fn elr_preserved(
    state: &State,
    group: &Group,
    id: ShardId,
    old: &Shard,
    new: &Shard,
    require: &mut impl FnMut(Rule, bool, Arguments<'_>),
) {
    if new.leader.is_none() {
        let intact = |node: &BrokerId| {
            let node = state.broker(BrokerKey {
                cluster: group.cluster,
                node: *node,
            });
            node.is_some_and(|node| !node.unclean)
        };
        let complete = old
            .isr()
            .chain(old.elr())
            .filter(|node| new.slot(*node).is_some());
        let kept = complete
            .filter(intact)
            .all(|node| new.elr().any(|kept| kept == node));
        require(
            Rule::ElrPreserved,
            kept,
            format_args!("shard {id}: {old:?} became {new:?}"),
        );
    }
}

/// Checks the move limits when an operator starts, counting independently of the scheduler.
fn limits(state: &State, started: &Operator, require: &mut impl FnMut(Rule, bool, Arguments<'_>)) {
    let Some((group, to)) = state.group(started.shard.group).zip(started.to) else {
        return;
    };
    let Some(limits) = state.cluster(group.cluster).map(|cluster| &cluster.limits) else {
        return;
    };
    let node = |node: BrokerId| {
        state.broker(BrokerKey {
            cluster: group.cluster,
            node,
        })
    };
    let rack = |id: BrokerId| {
        node(id)
            .map(|node| node.labels.rack.as_str())
            .filter(|rack| !rack.is_empty())
    };
    let here = |operator: &&Operator| {
        let there = state.group(operator.shard.group).map(|group| group.cluster);
        operator.to.is_some() && there == Some(group.cluster)
    };
    let count = |wanted: &dyn Fn(&Operator) -> bool| {
        let operators = state
            .running()
            .filter(here)
            .filter(|operator| wanted(operator));
        u32::try_from(operators.count()).unwrap_or(u32::MAX)
    };
    let serving = started
        .from
        .is_some_and(|from| node(from).is_some_and(|node| node.liveness == Liveness::Serving));
    let racked = rack(to).is_some();
    let within = count(&|_| true) <= limits.cluster
        && count(&|operator| operator.to == Some(to)) <= limits.node_in
        && (!racked || count(&|operator| operator.to.and_then(rack) == rack(to)) <= limits.rack_in)
        && (!serving || count(&|operator| operator.from == started.from) <= limits.node_out);
    require(
        Rule::Limits,
        within,
        format_args!("{started:?} began although a limit was reached"),
    );
}
