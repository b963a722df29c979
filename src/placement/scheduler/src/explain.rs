//! Explains a shard's placement: why each replica and the leader are where they are, what rules out each other broker,
//! and what the next move waits for. Calls the scheduler's own decision functions, so it cannot disagree with them.

use crate::load::Figures;
use crate::targets::Targets;
use placement_model::constraints::{TargetCheck, Usage};
use placement_model::entity::*;
use placement_model::unlogged::load::LoadExplanation;
use placement_model::{BrokerEntry, Constraint, Rejection, State};
use serde::{Deserialize, Serialize};

/// The explanation of one shard's placement.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Explanation {
    /// The current leader.
    pub leader: Option<Leader>,
    /// One entry per broker of the cluster, by id.
    pub nodes: Vec<Reason>,
    /// The running operator, and what its next step waits for (`None` if it can proceed).
    pub operator: Option<(OperatorId, Option<Rejection>)>,
    /// The cluster limit that prevents a move of this shard from starting.
    pub limit: Option<String>,
}

/// One broker's relation to a shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reason {
    pub node: BrokerId,
    /// The broker's replica of the shard, if it has one.
    pub replica: Option<Slot>,
    /// Why it cannot become leader. Set only for brokers with a replica.
    pub cannot_lead: Option<Constraint>,
    /// Why it cannot receive a replica. Set only for brokers without one.
    pub cannot_hold: Option<Constraint>,
    /// The explanation as text.
    pub text: String,
    /// Number of shards that it leads.
    pub leaders: u32,
    /// Number of replicas that it hosts.
    pub replicas: u32,
}

impl Explanation {
    /// Appends what load means for each broker to its text.
    pub fn add_load(&mut self, load: &LoadExplanation) {
        for reason in &mut self.nodes {
            if let Some(text) = load.nodes.get(&reason.node) {
                reason.text = format!("{}; {text}", reason.text);
            }
        }
    }
}

/// The filters name the effect first, and a broker that is down is always out of sync.
pub fn root_cause(state: &State, key: BrokerKey, constraint: Constraint) -> Constraint {
    match state
        .broker(key)
        .filter(|_| constraint == Constraint::NotInSync)
    {
        Some(broker) if broker.liveness != Liveness::Serving => Constraint::NotServing,
        Some(broker) if broker.stopping => Constraint::Stopping,
        _ => constraint,
    }
}

/// Explains a shard; `None` if it does not exist.
pub fn explain(state: &State, id: ShardId) -> Option<Explanation> {
    let (group, shard) = state.group(id.group).zip(state.shard(id))?;
    let cluster = group.cluster;
    let must_evacuate = |node: &BrokerId| must_evacuate(state, cluster, *node);
    let leaving = shard.removing().next();
    let leaving = leaving.or_else(|| shard.replicas().find(must_evacuate));
    let usage = Usage::of(state, cluster);
    let limit = usage.spent(state, cluster, leaving);
    let operator = state.operator_of(id);
    let case = Explainer {
        state,
        group,
        shard,
        operator,
        leaving,
        targets: TargetCheck::of(state, id, leaving)?,
        brokers: Targets::new(state, cluster, &Figures::Unmeasured),
        id,
        // A cluster-wide limit is reported once, not for each broker.
        usage: limit.is_none().then_some(usage),
    };
    let nodes = state
        .broker_entries(cluster)
        .map(|entry| case.reason(entry));
    Some(Explanation {
        leader: shard.leader,
        nodes: nodes.collect(),
        operator: operator.map(|operator| (operator.id, state.advanced(operator).err())),
        limit,
    })
}

/// Whether a broker's replicas must move regardless of any grace period.
fn must_evacuate(state: &State, cluster: ClusterId, node: BrokerId) -> bool {
    let goes = |node: &Broker| node.draining || node.liveness == Liveness::Removed;
    state.broker(BrokerKey { cluster, node }).is_none_or(goes)
}

/// The per-shard context shared by the explanations of all brokers.
struct Explainer<'a> {
    state: &'a State,
    group: &'a Group,
    shard: &'a Shard,
    operator: Option<&'a Operator>,
    /// The broker whose replica is being removed or must move.
    leaving: Option<BrokerId>,
    targets: TargetCheck<'a>,
    /// Without the load, which [`Explanation::add_load`] adds.
    brokers: Targets<'a>,
    id: ShardId,
    usage: Option<Usage>,
}

impl Explainer<'_> {
    fn reason(&self, entry: &BrokerEntry) -> Reason {
        let BrokerEntry {
            node,
            broker_counts,
        } = entry;
        let rules = &self.state.options(self.group.id).rules;
        let replica = self.shard.slot(node.id).copied();
        let cannot_lead = replica.and_then(|_| self.leader_constraint(node.id));
        let cannot_hold = match replica {
            Some(_) => None,
            None => (self.targets.constraint(node.id))
                .map(|cause| cause_by_rules(rules, cause, &node.labels)),
        };
        let mut text = match (replica, cannot_hold) {
            _ if self.state.options(self.group.id).is_assignment() => self.explain_owner(node),
            (Some(slot), _) if slot.role == Role::Learner => self.explain_replica(slot, node),
            (Some(slot), _) => {
                let lead = match cannot_lead {
                    Some(Constraint::LeadsAlready) => self.explain_leader(node.id),
                    Some(Constraint::NotServing) => "is down, so it cannot lead".to_owned(),
                    Some(constraint) => self
                        .explain_wait(slot, node)
                        .unwrap_or_else(|| format!("cannot take over the lead: {constraint}")),
                    None => "could take over the lead".to_owned(),
                };
                format!("{lead}; {}", self.explain_replica(slot, node))
            }
            (None, Some(constraint)) => {
                format!(
                    "ineligible target: {}",
                    rules.describe(constraint, &node.labels)
                )
            }
            (None, None) => match self.brokers.copy_obstacle(self.id, self.leaving, node.id) {
                Some(obstacle) => format!("ineligible target: {obstacle}"),
                None => self.explain_target(node),
            },
        };
        if let Some(suspicion) = node.suspicion {
            text += &format!(
                "; suspect, and so a last resort: {}",
                suspicion.symptom.reason()
            );
        }
        Reason {
            node: node.id,
            replica,
            cannot_lead,
            cannot_hold,
            text,
            leaders: broker_counts.leaders,
            replicas: broker_counts.replicas,
        }
    }

    fn leader_constraint(&self, node: BrokerId) -> Option<Constraint> {
        let cluster = self.group.cluster;
        let key = BrokerKey { cluster, node };
        let constraint = self.state.leader_constraint(self.group.id, self.shard, key);
        constraint.map(|constraint| root_cause(self.state, key, constraint))
    }

    /// Explains a broker's relation to a shard of an assignment group.
    fn explain_owner(&self, node: &Broker) -> String {
        let rules = &self.state.options(self.group.id).rules;
        match (self.leader_constraint(node.id), &self.shard.handover) {
            (Some(Constraint::LeadsAlready), Some(handover)) => {
                let old = handover.from.node;
                format!("owns the shard as soon as broker {old} has stopped it")
            }
            (Some(Constraint::LeadsAlready), None) => "owns the shard".to_owned(),
            (Some(constraint), _) => {
                let cause = rules.describe(
                    cause_by_rules(rules, constraint, &node.labels),
                    &node.labels,
                );
                format!("cannot own the shard: {cause}")
            }
            (None, _) => "could own the shard".to_owned(),
        }
    }

    /// Explains why an eligible replica that has returned from an outage is not elected yet, if another is still away.
    fn explain_wait(&self, slot: Slot, broker: &Broker) -> Option<String> {
        let waits = self.shard.leader.is_none()
            && slot.sync == InSync::Eligible
            && broker.compares_logs
            && broker.may_follow()
            && self.group.policy.min_isr > 1;
        let cluster = self.group.cluster;
        let eligible = self.shard.elr().filter(|_| waits);
        let absent = eligible
            .filter_map(|node| self.state.broker(BrokerKey { cluster, node }))
            .filter(|other| !other.may_follow() && !must_evacuate(self.state, cluster, other.id));
        let absent = Vec::from_iter(absent.map(|other| format!("broker {}", other.id)));
        (!absent.is_empty()).then(|| {
            format!(
                "waits for {}, whose log may be newer: \
                 start one, or drain each to give its records up",
                absent.join(" or ")
            )
        })
    }

    /// Explains the choice of leader.
    fn explain_leader(&self, leader: BrokerId) -> String {
        let preferred = self.shard.preferred;
        if self.shard.compares_logs() {
            return "leads as soon as it is known to have the newest records".to_owned();
        }
        if let Some(handover) = &self.shard.handover {
            let old = handover.from.node;
            return format!("leads as soon as broker {old} has stepped down");
        }
        if self.shard.recovering {
            return "leads after an unclean election; records may be missing".to_owned();
        }
        if leader == preferred {
            return "leads as the preferred replica".to_owned();
        }
        match self.leader_constraint(preferred) {
            Some(Constraint::NotServing) => {
                format!("leads in place of broker {preferred}, which is down")
            }
            Some(constraint) => format!("leads in place of broker {preferred}, which {constraint}"),
            None => format!("leads in place of broker {preferred}, which could take over"),
        }
    }

    /// Explains why a replica is where it is, or why it is moving.
    fn explain_replica(&self, slot: Slot, node: &Broker) -> String {
        match (slot.role, self.operator) {
            (Role::Learner | Role::Adding, Some(operator)) => {
                format!(
                    "its replica is being added by {}",
                    describe_operator(operator)
                )
            }
            (Role::Removing, Some(operator)) => format!(
                "its replica is being removed by {}",
                describe_operator(operator)
            ),
            _ if !self.state.options(self.group.id).rules.allows(&node.labels) => {
                "its replica must move, because the group's rules do not allow its labels"
                    .to_owned()
            }
            _ if self.leaving == Some(node.id) => {
                "its replica must move to another broker".to_owned()
            }
            _ => self.explain_spread(node),
        }
    }

    /// Describes how many replicas share a broker's failure domain.
    fn explain_spread(&self, node: &Broker) -> String {
        if self.shard.slots().len() == 1 {
            return "the only replica".to_owned();
        }
        let Some(place) = self.place(node) else {
            return "a replica in its own failure domain".to_owned();
        };
        match self.targets.near(node) {
            0 | 1 => format!("the only replica {place}"),
            replicas if replicas <= self.targets.allowed() => {
                format!("one of {replicas} replicas {place}, the fewest possible")
            }
            replicas => format!("one of {replicas} replicas {place}, more than necessary"),
        }
    }

    /// Describes a broker's failure domain; `None` if it is a domain of its own.
    fn place(&self, node: &Broker) -> Option<String> {
        let spread = self.group.policy.spread;
        Some(format!("{} {}", spread.place(), node.domain(spread)?))
    }

    /// Describes a broker that could receive a replica.
    fn explain_target(&self, node: &Broker) -> String {
        let (cluster, to) = (self.group.cluster, Some(node.id));
        let exceeded = |usage: &Usage| usage.exceeded(self.state, cluster, self.leaving, to);
        let mut text = "eligible target".to_owned();
        if let Some(limit) = self.usage.as_ref().and_then(exceeded) {
            text.push_str(&format!(" once there are fewer than {limit}"));
        }
        let place = self.place(node);
        if let Some(place) = place.filter(|_| self.targets.near(node) >= self.targets.allowed()) {
            text.push_str(&format!(", preferably replacing a replica {place}"));
        }
        text
    }
}

/// Describes an operator and its purpose.
fn describe_operator(operator: &Operator) -> String {
    let why = match (operator.kind, operator.from, operator.to) {
        (Kind::Repair, Some(from), Some(_)) => format!("the replica on broker {from} is lost"),
        (Kind::Repair, None, _) => "a replica is missing".to_owned(),
        (Kind::Repair, _, None) => "the shard has a surplus replica".to_owned(),
        (Kind::Drain, Some(from), _) => format!("broker {from} is being drained"),
        (Kind::Drain, None, _) => "a broker is being drained".to_owned(),
        (Kind::Spread, ..) => "replicas share a failure domain unnecessarily".to_owned(),
        (Kind::Balance, ..) => "rebalancing".to_owned(),
        (Kind::Rule, ..) => "the group's rules do not allow the source broker".to_owned(),
        (Kind::Disk, ..) => "the source broker is above the high disk watermark".to_owned(),
        (Kind::Memory, ..) => "the source broker is above the high memory watermark".to_owned(),
        (Kind::Manual, ..) => "requested by an administrator".to_owned(),
    };
    format!("operator {}: {why}", operator.id.0)
}

/// The constraint that keeps a shard from a broker with these labels. A rule outlasts an outage, a drain or a cap.
pub(crate) fn cause_by_rules(rules: &Rules, constraint: Constraint, labels: &Labels) -> Constraint {
    use Constraint::*;
    match constraint {
        NotServing | Stopping | Draining | Maintenance | Cordoned | ReplicaCap
            if !rules.allows(labels) =>
        {
            Constraint::Labels
        }
        _ => constraint,
    }
}
