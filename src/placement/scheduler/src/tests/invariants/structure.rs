//! Invariants on a single state.

use super::{Rule, Violation};
use placement_model::State;
use placement_model::entity::*;
use std::collections::BTreeSet;

pub(super) fn check(state: &State, violations: &mut Vec<Violation>) {
    for cluster in state.clusters() {
        let plans = state.plans().filter(|plan| plan.cluster == cluster.id);
        let under_way = plans.filter(|plan| plan.is_active()).count();
        if under_way > 1 {
            violations.push(Violation {
                rule: Rule::OnePlan,
                found: format!("{under_way} plans of cluster {}", cluster.id.0),
            });
        }
    }
    for group in state.groups() {
        for (number, shard) in (0..).zip(state.shards(group.id)) {
            let id = ShardId {
                group: group.id,
                number,
            };
            let mut require = |rule, holds: bool, what: &str| {
                if !holds {
                    let found = format!("shard {id}: {what}: {shard:?}");
                    violations.push(Violation { rule, found });
                }
            };
            replicas(state, group, id, shard, &mut require);
            in_sync(group, shard, &mut require);
        }
    }
}

fn replicas(
    state: &State,
    group: &Group,
    id: ShardId,
    shard: &Shard,
    require: &mut impl FnMut(Rule, bool, &str),
) {
    let nodes: BTreeSet<BrokerId> = shard.slots().iter().map(|slot| slot.node).collect();
    require(
        Rule::Replicas,
        nodes.len() == shard.slots().len(),
        "two replicas on one broker",
    );
    let waits = state.waits_for_room(group) && shard.leader.is_none();
    require(
        Rule::Replicas,
        nodes.is_empty() == waits,
        "only a waiting shard has no replicas",
    );
    let is_ephemeral = |node: &BrokerId| {
        state
            .broker(BrokerKey {
                cluster: group.cluster,
                node: *node,
            })
            .is_some_and(|broker| broker.is_ephemeral)
    };
    require(
        Rule::Replicas,
        group.options.is_assignment() || !nodes.iter().any(is_ephemeral),
        "a worker without data has a replica",
    );
    let has_one_owner = nodes.len() <= 1 && state.operator_of(id).is_none();
    require(
        Rule::OneOwner,
        has_one_owner || !state.options(group.id).is_assignment(),
        "an assignment shard has several replicas or an operator",
    );
    let pending = state.is_unhealthy(id);
    let complete = nodes.len() == usize::from(group.policy.replicas);
    require(
        Rule::Replicas,
        complete || pending,
        "wrong replica count, but not marked unhealthy",
    );
    let works = |slot: &Slot| match (state.operator_of(id), slot.role) {
        (_, Role::Member) => true,
        (Some(operator), Role::Learner | Role::Adding) => operator.to == Some(slot.node),
        (Some(operator), Role::Removing) => operator.from == Some(slot.node),
        (None, _) => false,
    };
    require(
        Rule::Replicas,
        shard.slots().iter().all(works),
        "a replica is added or removed without an operator",
    );
}

fn in_sync(group: &Group, shard: &Shard, require: &mut impl FnMut(Rule, bool, &str)) {
    let count = shard.isr().count();
    let learner = |slot: &Slot| slot.role == Role::Learner && slot.sync != InSync::No;
    require(
        Rule::Isr,
        !shard.slots().iter().any(learner),
        "a learner counts as complete",
    );
    match shard.leader {
        Some(leader) => {
            let led = shard.isr().any(|node| node == leader.node);
            require(Rule::Isr, led, "the leader is not in sync");
            let settled = count < usize::from(group.policy.min_isr) || shard.elr().next().is_none();
            require(
                Rule::Isr,
                settled,
                "the ELR is not empty although the ISR meets min_isr",
            );
            let alone = !shard.recovering || count == 1;
            require(Rule::Isr, alone, "a recovering leader is not alone");
        }
        None => require(
            Rule::Isr,
            count == 0,
            "a leaderless shard has a non-empty ISR",
        ),
    }
}
