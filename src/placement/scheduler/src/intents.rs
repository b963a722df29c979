//! The status of long-running work in a cluster: progressing, done, or blocked with the constraint and the remedy.
//! Derived from the state on request, with the functions that the checkers decide by.

mod blockers;
mod rules;

use crate::availability::DownBrokers;
use crate::blocker::Blocker;
use crate::checkers::plans::first_obstacle;
use crate::disruption::stop_blocker;
use crate::load::Figures;
use crate::steady::is_stable;
use crate::targets::Targets;
use mutants::mutant;
use placement_model::constraints::{Candidate, Duty};
use placement_model::entity::*;
use placement_model::unlogged::intents::{Intent, IntentKind, IntentState};
use placement_model::{BrokerEntry, Session, State, counted};
use std::collections::{BTreeMap, BTreeSet};

/// The inputs from which a cluster's intents are derived.
struct IntentContext<'a> {
    state: &'a State,
    cluster: &'a Cluster,
    down: &'a DownBrokers,
    targets: Targets<'a>,
    failed_replicas: &'a BTreeSet<(ShardId, BrokerId)>,
    now: Millis,
}

/// Lists the work in a cluster. Repairs and replica count changes are listed until they are done; of finished plans
/// and manual moves, only the newest is listed. The `failed_replicas` are due for replacement, and the
/// `failing_replicas` are in sync, but get no leadership.
pub fn intents(
    state: &State,
    cluster: ClusterId,
    down: &DownBrokers,
    figures: &Figures,
    failed_replicas: &BTreeSet<(ShardId, BrokerId)>,
    failing_replicas: &BTreeSet<(ShardId, BrokerId)>,
    now: Millis,
) -> Vec<Intent> {
    let Some(cluster) = state.cluster(cluster) else {
        return Vec::new();
    };
    let figures = if mutant!(StatusIgnoresRoom) {
        &Figures::Unmeasured
    } else {
        figures
    };
    let mut targets = Targets::new(state, cluster.id, figures);
    targets.failing.clone_from(failing_replicas);
    (targets.down).extend(
        state
            .brokers(cluster.id)
            .map(|it| it.id)
            .filter(|it| down.contains(*it)),
    );
    let context = IntentContext {
        targets,
        failed_replicas,
        state,
        cluster,
        down,
        now,
    };
    let nodes = state.broker_entries(cluster.id);
    let nodes = nodes.flat_map(|entry| {
        let evacuation = context
            .evacuation(entry)
            .or_else(|| context.replacement(&entry.node));
        [evacuation, context.maintenance(entry)]
    });
    let mut intents: Vec<Intent> = nodes.flatten().collect();
    intents.extend(context.replica_counts());
    intents.extend(context.rules());
    intents.extend(context.reliefs());
    intents.extend(context.rebalance());
    intents.extend(context.postponed_rebalance());
    intents.extend(context.moves());
    intents
}

impl IntentContext<'_> {
    /// The drain of a broker, or the repair of one that is down.
    fn evacuation(
        &self,
        BrokerEntry {
            node,
            broker_counts,
        }: &BrokerEntry,
    ) -> Option<Intent> {
        let id = node.id;
        let is_gone = node.liveness == Liveness::Removed;
        let is_down = node.liveness != Liveness::Serving && node.maintenance.is_none();
        let (kind, title) = match node.draining {
            true => (IntentKind::Drain, format!("drain broker {id}")),
            false if broker_counts.replicas == 0 || !(is_down || is_gone) => return None,
            false => (
                IntentKind::Repair,
                format!("replace the replicas of broker {id}"),
            ),
        };
        // The next owner of a shard starts only once this broker has stopped it.
        let remaining = (broker_counts.replicas as usize).max(self.handovers(node));
        let mut intent = Intent::new(kind, id.0.into(), title, remaining);
        intent.node = Some(id);
        let running = self.operators().filter(|it| it.from == Some(id));
        let shards = self.shards().filter(|(_, shard)| shard.slot(id).is_some());
        let is_lost = node.liveness != Liveness::Serving;
        let why = if is_lost { Kind::Repair } else { Kind::Drain };
        let blocker = self.first_if_all_blocked(running, why, shards.map(|(it, _)| (it, Some(id))));
        let is_dead = kind == IntentKind::Repair && node.liveness == Liveness::Fenced;
        let blocker = match blocker {
            Some(cause) if is_dead => Some(Blocker::Repair {
                dead: id,
                cause: Box::new(cause),
            }),
            other => other,
        };
        let is_moving = self.operators().any(|it| it.from == Some(id));
        let blocker = blocker.or_else(|| self.grace_period(node).filter(|_| !is_moving));
        Some(intent.blocked_by(blocker))
    }

    /// The repair of the replicas that have failed for good on a broker that serves.
    fn replacement(&self, node: &Broker) -> Option<Intent> {
        let failed = self
            .failed_replicas
            .iter()
            .filter(|(id, broker)| *broker == node.id && self.shard(*id).is_some());
        let remaining = failed.clone().count();
        if remaining == 0 || !node.may_lead() {
            return None;
        }
        let title = format!("replace the failed replicas of broker {}", node.id);
        let mut intent = Intent::new(IntentKind::Repair, node.id.0.into(), title, remaining);
        intent.node = Some(node.id);
        let running = self
            .operators()
            .filter(|operator| operator.from == intent.node);
        let blocker = self.first_if_all_blocked(
            running,
            Kind::Repair,
            failed.map(|(id, _)| (*id, intent.node)),
        );
        Some(intent.blocked_by(blocker))
    }

    fn maintenance(
        &self,
        BrokerEntry {
            node,
            broker_counts,
        }: &BrokerEntry,
    ) -> Option<Intent> {
        node.maintenance?;
        let (id, left) = (
            node.id,
            broker_counts.leaders as usize + self.handovers(node),
        );
        let title = format!("prepare broker {id} for maintenance");
        // Done means that the broker may be stopped.
        let key = BrokerKey {
            cluster: self.cluster.id,
            node: id,
        };
        let needed = (left == 0)
            .then(|| stop_blocker(self.state, key, self.down))
            .flatten();
        let mut intent = Intent::new(IntentKind::Maintenance, id.0.into(), title, left);
        intent.node = Some(id);
        if needed.is_some() {
            intent.state = IntentState::Progressing;
        }
        Some(intent.blocked_by(needed.or_else(|| self.transfer_blocker(node))))
    }

    /// The number of shards whose new leader waits for this broker to step down.
    fn handovers(&self, node: &Broker) -> usize {
        let session = Session {
            node: BrokerKey {
                cluster: self.cluster.id,
                node: node.id,
            },
            epoch: node.epoch,
        };
        self.state.handovers_from(session, u64::MAX).count()
    }

    fn replica_counts(&self) -> impl Iterator<Item = Intent> {
        let mut groups: BTreeMap<GroupId, (usize, Vec<ShardId>)> = BTreeMap::new();
        // A shard is not urgent while its last replica is being added.
        let growing = self
            .operators()
            .filter(|it| it.from.is_none())
            .map(|it| it.shard);
        for id in self.state.urgent().chain(growing).collect::<BTreeSet<_>>() {
            let Some((group, shard)) = self.shard(id) else {
                continue;
            };
            let members = shard.slots().len() - shard.adding().count();
            let off = members.abs_diff(group.policy.replicas.into());
            if off > 0 && !shard.is_waiting() {
                let (remaining, shards) = groups.entry(id.group).or_default();
                *remaining += off;
                shards.push(id);
            }
        }
        // The work includes the min ISR that follows the replicas.
        let own = self
            .state
            .groups()
            .filter(|group| group.cluster == self.cluster.id);
        for change in own.filter_map(|group| crate::min_isr::due_change(self.state, group)) {
            groups.entry(change.group).or_insert((1, Vec::new()));
        }
        groups.into_iter().filter_map(|(id, (remaining, shards))| {
            let Group { name, policy, .. } = self.state.group(id)?;
            let title = format!(
                "bring group {name} to {}",
                counted(policy.replicas, "replica")
            );
            let running = self.operators().filter(|it| it.shard.group == id);
            let blocker = self.first_if_all_blocked(
                running,
                Kind::Repair,
                shards.iter().map(|it| (*it, None)),
            );
            let intent = Intent::new(IntentKind::ReplicaCount, id.0.into(), title, remaining);
            Some(intent.blocked_by(blocker))
        })
    }

    fn rebalance(&self) -> Option<Intent> {
        let cluster = self.cluster.id;
        let mut plans = self.state.plans().rev();
        let ended = plans.find(|it| it.cluster == cluster && it.state != PlanState::Proposed);
        let plan = self.state.active_plan(cluster).or(ended)?;
        let running = || self.operators().filter(|it| it.plan == Some(plan.id));
        let title = format!("rebalance by plan {}", plan.id.0);
        // A copy that the checkers have started stays in the plan for a while.
        let has_started = |step: &&Move| match **step {
            Move::Replica { shard, from, to } => self.shard(shard).is_some_and(|(_, shard)| {
                shard.slot(to).is_some()
                    && shard.slot(from).is_none_or(|it| it.role == Role::Removing)
            }),
            Move::Leader { .. } => false,
        };
        let pending = plan.moves.iter().filter(|it| !has_started(it)).count();
        let remaining = (pending + running().count()).max(plan.moves.len().min(1));
        let intent = Intent::new(IntentKind::Rebalance, plan.id.0, title, remaining);
        if plan.state == PlanState::Cancelled {
            let reason = "an administrator has cancelled it, or the brokers have changed";
            return Some(intent.cancelled(reason.to_owned()));
        }
        // A pending move waits for its shard to get a leader, or for the operators that use up the limits.
        let leaders = plan.moves.iter().map(|it| self.leader_blocker(it.shard()));
        let mut operators = self.operators().map(|it| self.operator_blocker(it));
        let held = first_obstacle(self.state, plan, self.targets.clone())
            .filter(|_| running().next().is_none());
        if let Some((broker, obstacle)) = held {
            let fix = self.fix(broker, obstacle);
            return Some(intent.blocked_by(Some(Blocker::PlanTarget {
                broker,
                obstacle,
                fix,
            })));
        }
        let blocker = match plan.moves.is_empty() {
            true => blockers::first_of_all(running().map(|it| self.operator_blocker(it))),
            false if self.state.can_advance(plan) || operators.any(|it| it.is_none()) => None,
            false => {
                let operators = self.operators().map(|it| self.operator_blocker(it));
                operators.chain(leaders).flatten().next()
            }
        };
        Some(intent.blocked_by(blocker))
    }

    /// Says why a broker stays empty during the maintenance of another.
    fn postponed_rebalance(&self) -> Option<Intent> {
        let cluster = self.cluster.id;
        let brokers = || self.state.broker_entries(cluster);
        let absent = brokers()
            .find(|entry| {
                entry.node.maintenance.is_some() && !is_stable(entry, self.cluster, self.now)
            })?
            .node
            .id;
        if self.state.balance(cluster) == Balance::Manual
            || self.state.active_plan(cluster).is_some()
            || brokers().all(|entry| entry.broker_counts.replicas < 2)
        {
            return None;
        }
        let is_wanted = |broker| {
            self.state.groups().any(|group| {
                group.cluster == cluster
                    && !group.options.is_assignment()
                    && Candidate::for_group(broker, &group.options).passes(Duty::Replica)
            })
        };
        let empty = Vec::from_iter(
            brokers().filter(|entry| entry.broker_counts.replicas == 0 && is_wanted(&entry.node)),
        );
        let title = format!("rebalance to the empty broker {}", empty.first()?.node.id);
        let mut intent = Intent::new(IntentKind::Rebalance, 0, title, empty.len());
        "brokers".clone_into(&mut intent.unit);
        Some(intent.blocked_by(Some(Blocker::Maintenance(absent))))
    }

    fn moves(&self) -> impl Iterator<Item = Intent> {
        let manual = self.state.operators().rev();
        let manual = manual.filter(|it| it.kind == Kind::Manual && self.shard(it.shard).is_some());
        let listed = manual
            .enumerate()
            .filter(|(age, it)| *age == 0 || it.progress == Progress::Running);
        listed.map(|(_, operator)| {
            let title = format!("move a replica of {}", self.name(operator.shard));
            let remaining = usize::from(operator.progress != Progress::Done);
            let mut intent = Intent::new(IntentKind::Move, operator.id.0, title, remaining);
            intent.node = operator.from;
            match &operator.progress {
                Progress::Done => intent,
                Progress::Running => intent.blocked_by(self.operator_blocker(operator)),
                Progress::Expired => intent.cancelled("it timed out".to_owned()),
                Progress::Cancelled(reason) | Progress::Obsolete(reason) => {
                    intent.cancelled(reason.clone())
                }
            }
        })
    }

    /// Why a broker that is down keeps its replicas for now.
    fn grace_period(&self, node: &Broker) -> Option<Blocker> {
        let id = node.id;
        let is_waited_for = match node.liveness {
            Liveness::Fenced => !node.draining,
            Liveness::Registered => true,
            Liveness::Serving | Liveness::Removed => false,
        };
        let delay = self.down.delays.get(&BrokerKey {
            cluster: self.cluster.id,
            node: id,
        });
        let end =
            (node.since + delay.unwrap_or(&0)).saturating_add(self.cluster.limits.replace_after);
        let seconds = end.saturating_sub(self.now).div_ceil(1_000);
        (is_waited_for && seconds > 0).then_some(Blocker::GracePeriod {
            broker: id,
            seconds,
            is_fenced: node.liveness == Liveness::Fenced,
        })
    }

    fn operators(&self) -> impl Iterator<Item = &Operator> {
        self.state
            .running()
            .filter(|it| self.shard(it.shard).is_some())
    }

    fn shards(&self) -> impl Iterator<Item = (ShardId, &Shard)> {
        let shards = self.state.walk(self.cluster.id, None);
        shards.map(|(cursor, shard)| (cursor.shard, shard))
    }

    /// A shard, if it is in this cluster.
    fn shard(&self, id: ShardId) -> Option<(&Group, &Shard)> {
        let group = self.state.group(id.group)?;
        let shard = self.state.shard(id)?;
        (group.cluster == self.cluster.id).then_some((group, shard))
    }

    fn name(&self, id: ShardId) -> String {
        let group = self.state.group(id.group).map_or("", |group| &group.name);
        format!("{group}/{}", id.number)
    }
}
