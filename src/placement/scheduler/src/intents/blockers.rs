//! What keeps a replica or a leadership from moving, and what an administrator can do about it.

use super::IntentContext;
use crate::explain::cause_by_rules;
use crate::load::Unknown;
use crate::targets::{NoTarget, Obstacle};
use placement_model::entity::*;
use placement_model::{Constraint, Rejection};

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
        kind: Kind,
        shards: impl Iterator<Item = (ShardId, Option<NodeId>)>,
    ) -> Option<Blocker> {
        let shards = shards.take(SHARDS_MAX);
        let shards = shards.map(|(id, from)| match self.state.operator_of(id) {
            Some(operator) => self.operator_blocker(operator),
            None if self.state.options(id.group).is_assignment() => {
                self.target_blocker(id, kind, from)
            }
            None => self
                .leader_blocker(id)
                .or_else(|| self.target_blocker(id, kind, from)),
        });
        first_of_all(running.map(|it| self.operator_blocker(it)).chain(shards))
    }

    pub(super) fn leader_blocker(&self, id: ShardId) -> Option<Blocker> {
        let (_, shard) = self.shard(id)?;
        if let Some(leader) = self.down.unreachable_leader(shard) {
            let reason = format!(
                "broker {leader} is unreachable, and the only in-sync replica of shard {}",
                self.name(id)
            );
            return Some((reason, UNREACHABLE_REMEDY.to_owned()));
        }
        let is_led = shard.leader.is_some_and(|it| !self.down.contains(it.node));
        (!is_led && !shard.is_waiting()).then(|| {
            let reason = format!("shard {} has no live leader to copy from", self.name(id));
            (reason, LEADERLESS_REMEDY.to_owned())
        })
    }

    pub(super) fn operator_blocker(&self, operator: &Operator) -> Option<Blocker> {
        let name = self.name(operator.shard);
        if let Some(to) = operator.to.filter(|to| self.down.contains(*to)) {
            let reason = format!("broker {to}, the target of shard {name}, is down");
            return Some((reason, format!("start broker {to}")));
        }
        if let Some(to) = operator.to
            && self.failed_replicas.contains(&(operator.shard, to))
        {
            return Some((
                format!("the new replica of shard {name} fails on broker {to}"),
                format!("see the log of broker {to}, or add a broker"),
            ));
        }
        let (_, shard) = self.shard(operator.shard)?;
        let is_copying = operator.to.is_some_and(|to| shard.isr().all(|it| it != to));
        let blocker = self.leader_blocker(operator.shard);
        blocker
            .or_else(|| self.catch_up_blocker(operator, shard))
            .or_else(|| {
                if shard.compares_logs() {
                    return None;
                }
                if self
                    .state
                    .advanced(operator)
                    .is_ok_and(|(_, after)| after.leader != shard.leader)
                {
                    return self.memory_blocker(operator.shard, |_| true);
                }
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
                Some((
                    format!("shard {name}: {reason}"),
                    self.remedy_for(shard, remedy),
                ))
            })
    }

    /// A new replica that has been copied cannot join the ISR while replication fails on its broker or its leader.
    fn catch_up_blocker(&self, operator: &Operator, shard: &Shard) -> Option<Blocker> {
        let slot = shard.slot(operator.to?)?;
        if slot.role == Role::Learner || slot.sync == InSync::Yes {
            return None;
        }
        let cluster = self.cluster.id;
        let ends = [slot.node, shard.leader?.node];
        ends.into_iter().find_map(|node| {
            let suspicion = self.state.node(NodeKey { cluster, node })?.suspicion?;
            let reason = format!(
                "the new replica of shard {} does not catch up, and broker {node} is suspect: {}",
                self.name(operator.shard),
                suspicion.symptom.reason()
            );
            (suspicion.symptom >= Symptom::Isolated).then(|| (reason, suspicion.remedy(node)))
        })
    }

    /// What removes an obstacle. A broker that was full counts as full until it reports on its usage again.
    pub(super) fn remedy(&self, node: NodeId, obstacle: Obstacle) -> Option<String> {
        let lacking = match obstacle {
            Obstacle::Constraint(Constraint::DiskFull) => Some(Resource::Disk),
            Obstacle::NoRoom(size) => Some(size),
            _ => None,
        };
        if lacking.is_some_and(|size| self.targets.ledger.excess(node, size).is_none()) {
            return remedy(node, Obstacle::Unknown(Unknown::Silent));
        }
        remedy(node, obstacle)
    }

    /// The remedy for a suspect follower of the shard, or else the `usual` one.
    fn remedy_for(&self, shard: &Shard, usual: &str) -> String {
        let cluster = self.cluster.id;
        let mut followers = shard
            .replicas()
            .filter(|node| !shard.is_led_by(*node) && !self.down.contains(*node));
        let remedy = followers.find_map(|node| {
            let suspicion = self.state.node(NodeKey { cluster, node })?.suspicion?;
            Some(format!(
                "broker {node} is suspect: {}",
                suspicion.remedy(node)
            ))
        });
        remedy.unwrap_or_else(|| usual.to_owned())
    }

    /// Why no broker can take a replica of the shard in place of the one on `from`.
    pub(super) fn target_blocker(
        &self,
        id: ShardId,
        kind: Kind,
        from: Option<NodeId>,
    ) -> Option<Blocker> {
        let (group, shard) = self.shard(id)?;
        if shard.slots().len() > usize::from(group.policy.replicas) {
            return None;
        }
        let mut others = match self.targets.replica(id, kind, from).err()? {
            NoTarget::Blocked(others) => others,
            NoTarget::Busy => {
                return first_of_all(self.operators().map(|it| self.operator_blocker(it)));
            }
        };
        let is_obvious = |it| {
            matches!(
                it,
                Obstacle::Constraint(Constraint::HasReplica | Constraint::Hidden)
            )
        };
        others.retain(|(_, obstacle)| !is_obvious(*obstacle));
        let (rules, cluster) = (&self.state.options(id.group).rules, self.cluster.id);
        let labels = |node| Some(&self.state.node(NodeKey { cluster, node })?.labels);
        for (node, obstacle) in &mut others {
            if let (Obstacle::Constraint(constraint), Some(labels)) = (obstacle, labels(*node)) {
                *constraint = cause_by_rules(rules, *constraint, labels);
            }
        }
        // The brokers that the replica waits for, or that lack only room, come first.
        others.sort_by_key(|(_, obstacle)| match obstacle {
            _ if obstacle.passes() => 0,
            Obstacle::Constraint(Constraint::DiskFull)
            | Obstacle::NoRoom(_)
            | Obstacle::Unknown(_) => 1,
            Obstacle::Constraint(Constraint::ReplicaCap | Constraint::LeaderCap) => 2,
            _ => 3,
        });
        let named = others
            .iter()
            .take(NAMED_MAX)
            .map(|(node, why)| match (why, labels(*node)) {
                (Obstacle::Constraint(why), Some(labels)) => {
                    format!("broker {node}: {}", rules.describe(*why, labels))
                }
                _ => format!("broker {node}: {why}"),
            });
        let named: Vec<String> = named.collect();
        let why = match others.len().saturating_sub(NAMED_MAX) {
            _ if named.is_empty() => "every broker has one already".to_owned(),
            0 => named.join(", "),
            more => format!("{}, and {more} more", named.join(", ")),
        };
        let mut reason = format!(
            "no broker can take a replica of shard {}: {why}",
            self.name(id)
        );
        // Fewer replicas would not meet the rule either.
        if let Some(unmet) = from.and_then(|it| rules.unmet(labels(it)?)) {
            if named.is_empty() {
                reason = format!("{reason}, and the rule for {} needs another one", unmet.0);
            }
            return Some((reason, label_remedy(unmet)));
        }
        let freed = others
            .iter()
            .find_map(|(node, why)| self.remedy(*node, *why));
        let first = freed
            .as_ref()
            .map_or(String::new(), |step| format!("{step}, "));
        let add = format!("{first}add a broker");
        let fewer = shard.slots().len() - usize::from(from.is_some());
        let update = format!(
            "{add}, or update group {} to --replicas {fewer}",
            group.name
        );
        let remedy = match fewer {
            _ if others.first().is_some_and(|(_, why)| why.passes()) => {
                "wait for the next load reports".to_owned()
            }
            _ if kind == Kind::Memory
                || matches!(
                    others.first(),
                    Some((_, Obstacle::NoRoom(Resource::Memory)))
                ) =>
            {
                format!("{add}, or raise the watermarks")
            }
            _ if matches!(others.first(), Some((_, Obstacle::Unknown(_))))
                && self.state.is_balanced_by_load(cluster) =>
            {
                format!(
                    "{add}, or copy without figures: `placement-ctl load settings --enabled false`"
                )
            }
            _ if kind == Kind::Disk => {
                let full = from.map_or(String::new(), |node| format!(" on broker {node}"));
                format!("{add}, free disk space{full}, or raise the watermarks")
            }
            0 if freed.is_some() => format!("{first}or add a broker"),
            0 => add,
            _ if fewer < usize::from(group.policy.min_isr) => format!("{update} --min-isr {fewer}"),
            _ => update,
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
            let stays = self
                .state
                .after_leader_leaves(shard_id, shard, id)
                .is_none();
            if stays && self.state.options(shard_id.group).is_assignment() {
                return self.target_blocker(shard_id, Kind::Drain, Some(id));
            }
            stays
                .then(|| {
                    let reason = format!(
                        "no other in-sync replica can lead shard {}",
                        self.name(shard_id)
                    );
                    let remedy = match shard.slots() {
                        [_] => {
                            "raise the group's --replicas, or accept that the shard stops \
                                with its broker"
                        }
                        _ => {
                            "start the brokers that are down, raise their leader caps, or \
                              raise the group's --replicas"
                        }
                    };
                    (reason, self.remedy_for(shard, remedy))
                })
                .or_else(|| self.memory_blocker(shard_id, |_| node.may_follow()))
        }))
    }

    /// Why none of the `wanted` brokers that pass the filters has the memory to lead or own a shard.
    pub(super) fn memory_blocker(
        &self,
        id: ShardId,
        wanted: impl Fn(NodeId) -> bool,
    ) -> Option<Blocker> {
        let (_, shard) = self
            .shard(id)
            .filter(|_| self.targets.ledger.has_memory())?;
        let cluster = self.cluster.id;
        let passes = |node| {
            self.state
                .leader_constraint(id.group, shard, NodeKey { cluster, node })
                .is_none()
        };
        let brokers = self.state.nodes(cluster).map(|broker| broker.id);
        first_of_all(
            brokers
                .filter(|broker| wanted(*broker) && passes(*broker))
                .map(|broker| {
                    let obstacle = self.targets.ledger.lead_obstacle(id, broker)?;
                    let reason = format!(
                        "no broker can take over shard {}: broker {broker}: {obstacle}",
                        self.name(id)
                    );
                    let remedy = if obstacle.passes() {
                        "wait for the next load reports".to_owned()
                    } else {
                        format!(
                            "{}, or raise the watermarks",
                            self.remedy(broker, obstacle)?
                        )
                    };
                    Some((reason, remedy))
                }),
        )
    }
}

/// The remedy for a label that brokers must have (true) or must not have (false).
pub(super) fn label_remedy((label, is_required): (&String, bool)) -> String {
    let with = if is_required { "with" } else { "without" };
    format!(
        "provide enough serving brokers {with} the label {label} that have room, or change the group's rules"
    )
}

/// What an administrator frees of a size.
pub(super) fn space(size: Resource) -> &'static str {
    if size == Resource::Disk {
        "disk space"
    } else {
        size.name()
    }
}

fn remedy(node: NodeId, obstacle: Obstacle) -> Option<String> {
    let constraint = match obstacle {
        Obstacle::Constraint(constraint) => constraint,
        Obstacle::NoRoom(size) => return Some(format!("free {} on broker {node}", space(size))),
        Obstacle::SameAddress(_) => {
            return Some(format!("restart broker {node} with an address of its own"));
        }
        Obstacle::Unknown(unknown) => {
            let who = match unknown {
                Unknown::Size => "the shard's brokers".to_owned(),
                Unknown::Unsized => "the brokers that send none".to_owned(),
                _ => format!("broker {node}"),
            };
            return Some(format!("fix the load reports of {who}"));
        }
    };
    Some(match constraint {
        Constraint::NotServing | Constraint::Stopping => format!("start broker {node}"),
        Constraint::Draining => format!("undrain broker {node}"),
        Constraint::Suspect => format!("fix broker {node} and uncordon it"),
        Constraint::Cordoned => format!("uncordon broker {node}"),
        Constraint::Maintenance => format!("end the maintenance of broker {node}"),
        Constraint::ReplicaCap => {
            format!("raise the replica cap of broker {node} (`placement-ctl broker caps`)")
        }
        Constraint::LeaderCap => {
            format!("raise the leader cap of broker {node} (`placement-ctl broker caps`)")
        }
        Constraint::LeaderZone | Constraint::Labels => {
            format!("change the group's rules or the labels of broker {node}")
        }
        Constraint::DiskFull => format!("free disk space on broker {node}"),
        Constraint::Domain => "set the group's --strictness to preferred".to_owned(),
        _ => return None,
    })
}
