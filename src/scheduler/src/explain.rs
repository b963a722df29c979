//! Explains a shard's placement: why each replica and the leader are where they are, what rules out each other broker,
//! and what the next move waits for. Calls the scheduler's own decision functions, so it cannot disagree with them.

use crate::entity::*;
use crate::placement::{Homes, Usage};
use crate::reply::{Obstacle, Refusal};
use crate::state::{Carrier, State};
use serde::{Deserialize, Serialize};

/// The explanation of one shard's placement.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Explanation {
    /// The current leader.
    pub leader: Option<Leader>,
    /// One entry per broker of the cluster, by id.
    pub nodes: Vec<Reason>,
    /// The running operator, and what its next step waits for (`None` if it can proceed).
    pub operator: Option<(OperatorId, Option<Refusal>)>,
    /// The cluster limit that prevents a move of this shard from starting.
    pub limit: Option<String>,
}

/// One broker's relation to a shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reason {
    /// The broker.
    pub node: NodeId,
    /// Its replica, if it has one.
    pub copy: Option<Slot>,
    /// Why it cannot become leader. Set only for brokers with a replica.
    pub cannot_lead: Option<Obstacle>,
    /// Why it cannot receive a replica. Set only for brokers without one.
    pub cannot_hold: Option<Obstacle>,
    /// The explanation as text.
    pub words: String,
    /// Number of shards that it leads.
    pub leaders: u32,
    /// Number of replicas that it hosts.
    pub replicas: u32,
}

impl State {
    /// Explains a shard; `None` if it does not exist.
    pub fn explain(&self, id: ShardId) -> Option<Explanation> {
        let (group, shard) = self.group(id.group).zip(self.shard(id))?;
        let cluster = group.cluster;
        let must_evacuate = |node: &NodeId| self.must_evacuate(cluster, *node);
        let leaving = shard.removing().next();
        let leaving = leaving.or_else(|| shard.replicas().find(must_evacuate));
        let usage = Usage::of(self, cluster);
        let limit = usage.spent(self, cluster, leaving);
        let operator = self.operator_of(id);
        let case = Case {
            state: self,
            group,
            shard,
            operator,
            leaving,
            homes: Homes::of(self, id, leaving)?,
            // A cluster-wide limit is reported once, not for each broker.
            usage: limit.is_none().then_some(usage),
        };
        let nodes = self.carriers(cluster).map(|carrier| case.reason(carrier));
        Some(Explanation {
            leader: shard.leader,
            nodes: nodes.collect(),
            operator: operator.map(|operator| (operator.id, self.advanced(operator).err())),
            limit,
        })
    }

    /// Whether a broker's replicas must move regardless of any grace period.
    fn must_evacuate(&self, cluster: ClusterId, node: NodeId) -> bool {
        let goes = |node: &Node| node.draining || node.liveness == Liveness::Removed;
        self.node(NodeKey { cluster, node }).is_none_or(goes)
    }
}

/// The per-shard context shared by the explanations of all brokers.
struct Case<'a> {
    state: &'a State,
    group: &'a Group,
    shard: &'a Shard,
    operator: Option<&'a Operator>,
    /// The broker whose replica is being removed or must move.
    leaving: Option<NodeId>,
    homes: Homes<'a>,
    usage: Option<Usage>,
}

impl Case<'_> {
    fn reason(&self, carrier: &Carrier) -> Reason {
        let Carrier { node, tally } = carrier;
        let copy = self.shard.slot(node.id).copied();
        let cannot_lead = copy.and_then(|_| self.lead_obstacle(node.id));
        let cannot_hold = match copy {
            Some(_) => None,
            None => self.homes.obstacle(node.id),
        };
        let words = match (copy, cannot_hold) {
            (Some(slot), _) if slot.role == Role::Learner => self.explain_replica(slot, node),
            (Some(slot), _) => {
                let lead = match cannot_lead {
                    Some(Obstacle::LeadsAlready) => self.explain_leader(node.id),
                    Some(obstacle) => format!("cannot take over the lead: {obstacle}"),
                    None => "could take over the lead".to_owned(),
                };
                format!("{lead}; {}", self.explain_replica(slot, node))
            }
            (None, Some(obstacle)) => format!("cannot get a copy: {obstacle}"),
            (None, None) => self.explain_target(node),
        };
        Reason {
            node: node.id,
            copy,
            cannot_lead,
            cannot_hold,
            words,
            leaders: tally.leaders,
            replicas: tally.replicas,
        }
    }

    fn lead_obstacle(&self, node: NodeId) -> Option<Obstacle> {
        let cluster = self.group.cluster;
        self.state
            .lead_obstacle(self.shard, NodeKey { cluster, node })
    }

    /// Explains the choice of leader.
    fn explain_leader(&self, leader: NodeId) -> String {
        let preferred = self.shard.preferred;
        if let Some(handover) = &self.shard.handover {
            let old = handover.from.node;
            return format!("leads as soon as node {old} knows that it no longer does");
        }
        if self.shard.recovering {
            return "was chosen to lead although records may be missing".to_owned();
        }
        if leader == preferred {
            return "leads, as is preferred".to_owned();
        }
        match self.lead_obstacle(preferred) {
            Some(obstacle) => format!("leads in place of node {preferred}, which {obstacle}"),
            None => format!("leads in place of node {preferred}, which could take over"),
        }
    }

    /// Explains why a replica is where it is, or why it is moving.
    fn explain_replica(&self, slot: Slot, node: &Node) -> String {
        match (slot.role, self.operator) {
            (Role::Learner | Role::Adding, Some(operator)) => {
                format!("its copy is being made by {}", describe_operator(operator))
            }
            (Role::Removing, Some(operator)) => format!("its copy goes by {}", describe_operator(operator)),
            _ if self.leaving == Some(node.id) => "its copy has to go elsewhere".to_owned(),
            _ => self.explain_spread(node),
        }
    }

    /// Describes how many replicas share a broker's failure domain.
    fn explain_spread(&self, node: &Node) -> String {
        if self.shard.slots().len() == 1 {
            return "the only copy".to_owned();
        }
        let Some(place) = self.place(node) else {
            return "a copy apart from the others".to_owned();
        };
        match self.homes.near(node) {
            0 | 1 => format!("the only copy {place}"),
            copies if copies <= self.homes.allowed() => {
                format!("one of {copies} copies {place}, as few as can be")
            }
            copies => format!("one of {copies} copies {place}, more than necessary"),
        }
    }

    /// Describes a broker's failure domain; `None` if it is a domain of its own.
    fn place(&self, node: &Node) -> Option<String> {
        let spread = self.group.policy.spread;
        let kind = match spread {
            Domain::Host => "on host",
            Domain::Rack => "in rack",
            Domain::Zone => "in zone",
        };
        Some(format!("{kind} {}", node.domain(spread)?))
    }

    /// Describes a broker that could receive a replica.
    fn explain_target(&self, node: &Node) -> String {
        let (cluster, to) = (self.group.cluster, Some(node.id));
        let exceeded = |usage: &Usage| usage.exceeded(self.state, cluster, self.leaving, to);
        let mut words = "could get a copy".to_owned();
        if let Some(limit) = self.usage.as_ref().and_then(exceeded) {
            words.push_str(&format!(" once there are fewer than {limit}"));
        }
        let place = self.place(node);
        if let Some(place) = place.filter(|_| self.homes.near(node) >= self.homes.allowed()) {
            words.push_str(&format!(
                ", best instead of one {place}, where there are enough"
            ));
        }
        words
    }
}

/// Describes an operator and its purpose.
fn describe_operator(operator: &Operator) -> String {
    let why = match (operator.kind, operator.from, operator.to) {
        (Kind::Repair, Some(from), Some(_)) => format!("the copy of node {from} is lost"),
        (Kind::Repair, None, _) => "a copy is missing".to_owned(),
        (Kind::Repair, _, None) => "there is a copy too many".to_owned(),
        (Kind::Drain, Some(from), _) => format!("node {from} is being drained"),
        (Kind::Drain, None, _) => "a node is being drained".to_owned(),
        (Kind::Spread, ..) => "copies stand closer together than necessary".to_owned(),
        (Kind::Balance, ..) => "the load is evened out".to_owned(),
        (Kind::Manual, ..) => "an administrator asked for it".to_owned(),
    };
    format!("operator {}: {why}", operator.id.0)
}
