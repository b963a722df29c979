//! Places new shards while brokers that they need are away.

use super::{Candidate, Duty, FailureDomain, place};
use crate::State;
use crate::entity::*;

/// Like [`place()`], with the missing replicas on brokers that are expected back. At least `min_isr` replicas of each
/// shard are on serving brokers, and come first. Assignment shards get no broker.
pub(crate) fn place_with_absent(
    state: &State,
    group: &Group,
    first: u32,
    count: u32,
) -> Option<Vec<Vec<BrokerId>>> {
    let Group {
        cluster,
        policy,
        options,
        ..
    } = group;
    if policy.strictness == Strictness::Strict {
        return None;
    }
    if options.is_assignment() {
        return Some(vec![Vec::new(); count as usize]);
    }

    let mut shards = (policy.min_isr..policy.replicas)
        .rev()
        .find_map(|replicas| {
            place(
                state,
                *cluster,
                &Policy {
                    replicas,
                    ..policy.clone()
                },
                options,
                first,
                count,
            )
            .ok()
        })?;
    let mut absent: Vec<(Broker, u32)> = state
        .broker_entries(*cluster)
        .filter(|entry| !entry.node.may_lead() && entry.node.liveness != Liveness::Removed)
        .map(|entry| (returned(&entry.node), entry.broker_counts.replicas))
        .collect();
    let domain = |node: &BrokerId| {
        state
            .broker(BrokerKey {
                cluster: *cluster,
                node: *node,
            })
            .map(|broker| FailureDomain::of(broker, policy.spread))
    };
    for shard in &mut shards {
        while shard.len() < policy.replicas.into() {
            let fitting = absent.iter_mut().filter(|(broker, held)| {
                !shard.contains(&broker.id)
                    && Candidate::for_group(broker, options)
                        .if_need_be()
                        .holding(*held, 0)
                        .passes(Duty::Replica)
            });
            let (broker, held) = fitting.min_by_key(|(broker, held)| {
                let neighbors = shard
                    .iter()
                    .filter(|other| domain(other) == domain(&broker.id));
                (neighbors.count(), *held)
            })?;
            shard.push(broker.id);
            *held += 1;
        }
    }
    Some(shards)
}

fn returned(broker: &Broker) -> Broker {
    Broker {
        liveness: Liveness::Serving,
        stopping: false,
        maintenance: None,
        ..broker.clone()
    }
}
