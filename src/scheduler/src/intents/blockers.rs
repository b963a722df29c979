//! What keeps a replica or a leadership from moving, and what an administrator can do about it.

use super::IntentContext;
use crate::constraints::TargetCheck;
use crate::entity::*;
use crate::reply::{Constraint, Rejection};

/// A constraint and its remedy.
pub(super) type Blocker = (String, String);

/// Shards that are examined for one intent. Each costs a pass over all brokers while commands wait. If a later shard
/// could move, its operator would be running, and operators are examined first.
pub(super) const SHARDS_MAX: usize = 64;
/// Brokers that a reason names.
const NAMED_MAX: usize = 5;

/// The first blocker, if every part has one.
pub(super) fn first_of_all(mut parts: impl Iterator<Item = Option<Blocker>>) -> Option<Blocker> {
    let first = parts.next()??;
    parts.all(|part| part.is_some()).then_some(first)
}

impl IntentContext<'_> {
    /// The first blocker, if no operator and no shard can proceed. A shard comes with the broker that it has to leave.
    pub(super) fn first_if_all_blocked<'a>(
        &self,
        running: impl Iterator<Item = &'a Operator>,
        shards: impl Iterator<Item = (ShardId, Option<NodeId>)>,
    ) -> Option<Blocker> {
        let shards = shards.take(SHARDS_MAX);
        let shards = shards.map(|(id, from)| match self.state.operator_of(id) {
            Some(operator) => self.operator_blocker(operator),
            None if self.state.options(id.group).is_assignment() => self.target_blocker(id, from),
            None => self
                .leader_blocker(id)
                .or_else(|| self.target_blocker(id, from)),
        });
        first_of_all(running.map(|it| self.operator_blocker(it)).chain(shards))
    }

    pub(super) fn leader_blocker(&self, id: ShardId) -> Option<Blocker> {
        let (_, shard) = self.shard(id)?;
        let is_led = shard.leader.is_some_and(|it| !self.down.contains(it.node));
        (!is_led).then(|| {
            let reason = format!("shard {} has no live leader to copy from", self.name(id));
            let remedy = "start the brokers that are down; `placement-ctl shard recover --all --dry-run` shows the rest";
            (reason, remedy.to_owned())
        })
    }

    pub(super) fn operator_blocker(&self, operator: &Operator) -> Option<Blocker> {
        let name = self.name(operator.shard);
        if let Some(to) = operator.to.filter(|to| self.down.contains(*to)) {
            let reason = format!("broker {to}, the target of shard {name}, is down");
            return Some((reason, format!("start broker {to}")));
        }
        let (_, shard) = self.shard(operator.shard)?;
        let is_copying = operator.to.is_some_and(|to| shard.isr().all(|it| it != to));
        self.leader_blocker(operator.shard).or_else(|| {
            let reason = match self
                .state
                .advanced(operator)
                .err()
                .filter(|_| !is_copying)?
            {
                Rejection::Waiting(reason) => reason,
                rejection => rejection.to_string(),
            };
            let remedy = "start the brokers that are down, or lower the group's --min-isr";
            Some((format!("shard {name}: {reason}"), remedy.to_owned()))
        })
    }

    /// Why no broker can take a replica of the shard in place of the one on `from`.
    fn target_blocker(&self, id: ShardId, from: Option<NodeId>) -> Option<Blocker> {
        let (group, shard) = self.shard(id)?;
        if shard.slots().len() > usize::from(group.policy.replicas) {
            return None;
        }
        let targets = TargetCheck::of(self.state, id, from)?;
        let mut others = Vec::new();
        for node in self.state.nodes(self.cluster.id) {
            match targets.constraint(node.id) {
                Some(Constraint::HasReplica | Constraint::Hidden) => {}
                Some(constraint) => others.push((node.id, constraint)),
                None if self.down.contains(node.id) => {
                    others.push((node.id, Constraint::NotServing))
                }
                None => return None,
            }
        }
        let named = others.iter().take(NAMED_MAX);
        let named: Vec<_> = named
            .map(|(node, why)| format!("broker {node}: {why}"))
            .collect();
        let why = match others.len().saturating_sub(NAMED_MAX) {
            _ if named.is_empty() => "every broker has one already".to_owned(),
            0 => named.join(", "),
            more => format!("{}, and {more} more", named.join(", ")),
        };
        let reason = format!(
            "no broker can take a replica of shard {}: {why}",
            self.name(id)
        );
        let freed = others.iter().find_map(|(node, why)| remedy(*node, *why));
        let add = freed.map_or("add a broker".to_owned(), |it| {
            format!("{it}, add a broker")
        });
        let fewer = shard.slots().len() - usize::from(from.is_some());
        let remedy = match fewer {
            0 => add,
            _ if fewer < usize::from(group.policy.min_isr) => {
                format!(
                    "{add}, or update group {} to --replicas {fewer} --min-isr {fewer}",
                    group.name
                )
            }
            _ => format!(
                "{add}, or update group {} to --replicas {fewer}",
                group.name
            ),
        };
        Some((reason, remedy))
    }

    /// Why none of a broker's leaderships can move.
    pub(super) fn transfer_blocker(&self, node: &Node) -> Option<Blocker> {
        let id = node.id;
        if node.liveness == Liveness::Serving && self.down.contains(id) {
            let reason = format!("broker {id} does not respond and is not fenced yet");
            return Some((reason, format!("start broker {id}, or wait for the fence")));
        }
        let led = self.shards().filter(|(_, shard)| shard.is_led_by(id));
        first_of_all(led.map(|(shard_id, shard)| {
            self.state.after_leader_leaves(shard_id, shard, id).is_none().then(|| {
                let reason = format!("no other in-sync replica can lead shard {}", self.name(shard_id));
                let remedy = "start the brokers that are down, raise their leader caps, or raise the group's --replicas";
                (reason, remedy.to_owned())
            })
        }))
    }
}

fn remedy(node: NodeId, constraint: Constraint) -> Option<String> {
    Some(match constraint {
        Constraint::NotServing | Constraint::Stopping => format!("start broker {node}"),
        Constraint::Draining => format!("undrain broker {node}"),
        Constraint::Cordoned => format!("uncordon broker {node}"),
        Constraint::Maintenance => format!("end the maintenance of broker {node}"),
        Constraint::ReplicaCap => format!("raise the replica cap of broker {node}"),
        Constraint::Labels => format!("change the group's rules or the labels of broker {node}"),
        Constraint::DiskFull => format!("free disk space on broker {node}"),
        Constraint::Domain => "set the group's --strictness to preferred".to_owned(),
        _ => return None,
    })
}
