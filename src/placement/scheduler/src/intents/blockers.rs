//! Finds what keeps a replica or a leadership from moving.

use super::IntentContext;
use crate::blocker::*;
use crate::explain::cause_by_rules;
use crate::load::Unknown;
use crate::targets::{NoTarget, Obstacle};
use placement_model::Constraint;
use placement_model::entity::*;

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
        shards: impl Iterator<Item = (ShardId, Option<BrokerId>)>,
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
            let shard = self.name(id);
            return Some(Blocker::UnreachableLeader { shard, leader });
        }
        let is_led = shard.leader.is_some_and(|it| !self.down.contains(it.node));
        (!is_led && !shard.is_waiting()).then(|| Blocker::NoLeader {
            shard: self.name(id),
        })
    }

    pub(super) fn operator_blocker(&self, operator: &Operator) -> Option<Blocker> {
        let name = self.name(operator.shard);
        if let Some(to) = operator.to.filter(|to| self.down.contains(*to)) {
            return Some(Blocker::TargetDown {
                shard: name,
                broker: to,
            });
        }
        if let Some(to) = operator.to
            && self.failed_replicas.contains(&(operator.shard, to))
        {
            return Some(Blocker::ReplicaFails {
                shard: name,
                broker: to,
            });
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
                let rejection = self.state.advanced(operator).err();
                Some(Blocker::StepRejected {
                    shard: name,
                    rejection: rejection.filter(|_| !is_copying)?,
                    suspect: self.suspect_follower(shard),
                })
            })
    }

    /// A new replica that has been copied cannot join the ISR while replication fails on its broker or its leader.
    fn catch_up_blocker(&self, operator: &Operator, shard: &Shard) -> Option<Blocker> {
        let slot = shard.slot(operator.to?)?;
        if slot.role == Role::Learner || slot.sync == InSync::Yes {
            return None;
        }
        let ends = [slot.node, shard.leader?.node];
        let mut suspects = ends.into_iter().filter_map(|broker| self.suspect(broker));
        let suspect = suspects.find(|suspect| suspect.suspicion.symptom >= Symptom::Isolated)?;
        let shard = self.name(operator.shard);
        Some(Blocker::SuspectCopy { shard, suspect })
    }

    /// The action that removes an obstacle. A broker that was full counts as full until it reports on its usage again.
    pub(super) fn fix(&self, node: BrokerId, obstacle: Obstacle) -> Option<Fix> {
        let lacking = match obstacle {
            Obstacle::Constraint(Constraint::DiskFull) => Some(Resource::Disk),
            Obstacle::NoRoom(size) => Some(size),
            _ => None,
        };
        if lacking.is_some_and(|size| self.targets.ledger.excess(node, size).is_none()) {
            return Fix::of(node, Obstacle::Unknown(Unknown::Silent));
        }
        Fix::of(node, obstacle)
    }

    fn suspect(&self, broker: BrokerId) -> Option<Suspect> {
        let key = BrokerKey {
            cluster: self.cluster.id,
            node: broker,
        };
        let suspicion = self.state.broker(key)?.suspicion?;
        Some(Suspect { broker, suspicion })
    }

    fn suspect_follower(&self, shard: &Shard) -> Option<Suspect> {
        shard
            .replicas()
            .filter(|node| !shard.is_led_by(*node) && !self.down.contains(*node))
            .find_map(|node| self.suspect(node))
    }

    /// Why no broker can take a replica of the shard in place of the one on `from`.
    pub(super) fn target_blocker(
        &self,
        id: ShardId,
        kind: Kind,
        from: Option<BrokerId>,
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
        let labels = |node| Some(&self.state.broker(BrokerKey { cluster, node })?.labels);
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
            .map(|&(broker, obstacle)| PassedOver {
                broker,
                obstacle,
                labels: labels(broker).cloned(),
            });
        // Fewer replicas would not meet a rule either.
        let way_out = match from.and_then(|broker| rules.unmet(labels(broker)?)) {
            Some(unmet) => WayOut::Label(unmet.into()),
            None => self.way_out((group, shard), kind, from, &others),
        };
        Some(Blocker::NoTarget {
            shard: self.name(id),
            rules: Box::new(rules.clone()),
            passed_over: named.collect(),
            unnamed: others.len().saturating_sub(NAMED_MAX),
            way_out,
        })
    }

    /// How a replica that leaves `from` can get a target. The most promising of the `others` comes first.
    fn way_out(
        &self,
        (group, shard): (&Group, &Shard),
        kind: Kind,
        from: Option<BrokerId>,
        others: &[(BrokerId, Obstacle)],
    ) -> WayOut {
        let replicas = shard.slots().len() - usize::from(from.is_some());
        let otherwise = match others.first().map(|(_, obstacle)| *obstacle) {
            Some(obstacle) if obstacle.passes() => return WayOut::Wait,
            Some(Obstacle::NoRoom(Resource::Memory)) => Some(Alternative::RaiseWatermarks),
            _ if kind == Kind::Memory => Some(Alternative::RaiseWatermarks),
            Some(Obstacle::Unknown(_)) if self.state.is_balanced_by_load(self.cluster.id) => {
                Some(Alternative::DisableLoad)
            }
            _ if kind == Kind::Disk => Some(Alternative::FreeDisk(from)),
            _ => (replicas > 0).then(|| Alternative::FewerReplicas {
                group: group.name.clone(),
                replicas,
                lowers_min_isr: replicas < usize::from(group.policy.min_isr),
            }),
        };
        let fix = others.iter().find_map(|(node, why)| self.fix(*node, *why));
        WayOut::AddBroker { fix, otherwise }
    }

    /// Why none of a broker's leaderships can move.
    pub(super) fn transfer_blocker(&self, node: &Broker) -> Option<Blocker> {
        let id = node.id;
        if node.liveness == Liveness::Serving && self.down.contains(id) {
            return Some(Blocker::Unresponsive(id));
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
                .then(|| Blocker::NoSuccessor {
                    shard: self.name(shard_id),
                    has_followers: shard.slots().len() != 1,
                    suspect: self.suspect_follower(shard),
                })
                .or_else(|| self.memory_blocker(shard_id, |_| node.may_follow()))
        }))
    }

    /// Why none of the `wanted` brokers that pass the filters has the memory to lead or own a shard.
    pub(super) fn memory_blocker(
        &self,
        id: ShardId,
        wanted: impl Fn(BrokerId) -> bool,
    ) -> Option<Blocker> {
        let (_, shard) = self
            .shard(id)
            .filter(|_| self.targets.ledger.has_memory())?;
        let cluster = self.cluster.id;
        let passes = |node| {
            self.state
                .leader_constraint(id.group, shard, BrokerKey { cluster, node })
                .is_none()
        };
        let brokers = self.state.brokers(cluster).map(|broker| broker.id);
        first_of_all(
            brokers
                .filter(|broker| wanted(*broker) && passes(*broker))
                .map(|broker| {
                    let obstacle = self.targets.ledger.lead_obstacle(id, broker)?;
                    let fix = if obstacle.passes() {
                        None
                    } else {
                        Some(self.fix(broker, obstacle)?)
                    };
                    Some(Blocker::NoMemory {
                        shard: self.name(id),
                        broker,
                        obstacle,
                        fix,
                    })
                }),
        )
    }
}
