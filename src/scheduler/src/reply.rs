//! What a command is answered with. A refusal is a reply, not an error: the log goes on.

use crate::command::Cursor;
use crate::entity::*;
use crate::record::Key;
use serde::{Deserialize, Serialize};

/// What became of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// For whoever asked.
    pub reply: Reply,
    /// What the command changed, created or removed, each once, in order: what to store and to tell.
    /// Empty if nothing changed.
    pub changes: Vec<Key>,
    /// Nodes that lost a copy by it, and of which shard: they are told, too, although the shard does not name them
    /// any more. Without those of deleted groups.
    pub parted: Vec<(ShardId, NodeId)>,
}

/// The answer to a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// Nothing was changed, and why.
    Refused(Refusal),
    /// It is as asked for.
    Done,
    /// The cluster was made.
    Cluster(ClusterId),
    /// The broker is registered.
    Registered {
        /// To be sent along with everything the broker asks for from now on.
        epoch: NodeEpoch,
        /// Whether it may serve.
        liveness: Liveness,
    },
    /// The broker may stop once both are zero.
    Shutdown {
        /// Shards that it leads.
        leaders: u32,
        /// Shards that count it as in sync.
        in_sync: u32,
    },
    /// The group was made.
    Group(GroupId),
    /// A batch was worked on.
    Batch {
        /// Shards that were changed.
        changed: u32,
        /// Among them those without any live candidate, which now have no leader.
        unavailable: u32,
        /// Where to go on; none: the end was reached.
        next: Option<Cursor>,
    },
    /// The shard after the change.
    Shard {
        /// See [`Shard::leader_epoch`].
        leader_epoch: u64,
        /// See [`Shard::shard_epoch`].
        shard_epoch: u64,
    },
    /// The operator was started.
    Operator(OperatorId),
    /// The plan was stored.
    Plan(PlanId),
}

/// Why a command changed nothing. Each names what stands in the way.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal {
    /// A value no command may have.
    #[error("invalid: {0}")]
    Invalid(String),
    /// The name is in use.
    #[error("the name {0:?} is taken")]
    NameTaken(String),
    /// There is no such thing (any more).
    #[error("there is no {0}")]
    Unknown(Missing),
    /// Another run of the broker may be alive until its lease ends.
    #[error("node {0} is alive in another process; its lease has to end first")]
    AlreadyAlive(NodeId),
    /// The broker registered again since.
    #[error("node {node} is at epoch {current} by now")]
    StaleNodeEpoch {
        /// The broker.
        node: NodeId,
        /// Its registration.
        current: NodeEpoch,
    },
    /// The broker may not serve.
    #[error("node {node} does not serve: {}", word(liveness))]
    NotServing {
        /// The broker.
        node: NodeId,
        /// How it stands.
        liveness: Liveness,
    },
    /// Shards still count on the last run of the broker; leaders have to be elected first.
    #[error("{shards} shards still count on the last run of node {node}")]
    ElectionsPending {
        /// The broker.
        node: NodeId,
        /// How many.
        shards: u32,
    },
    /// The asker knows a later state than this one: it reached the wrong center, or lies.
    #[error("epoch {claimed} has not been given yet, the newest is {current}")]
    EpochAhead {
        /// What the command said.
        claimed: u64,
        /// What is.
        current: u64,
    },
    /// The shard has had another leader, or another set of copies, since.
    #[error("leader epoch {current} has begun")]
    StaleLeaderEpoch {
        /// What is.
        current: u64,
    },
    /// The shard has changed since.
    #[error("the shard is at epoch {current} by now")]
    StaleShardEpoch {
        /// What is.
        current: u64,
    },
    /// The settings have changed since.
    #[error("the settings are at version {current}, not {claimed}")]
    StaleConfig {
        /// What the command said.
        claimed: u64,
        /// What is.
        current: u64,
    },
    /// The asker does not lead.
    #[error("node {0} does not lead the shard")]
    NotLeader(NodeId),
    /// A node cannot be in sync, lead, or go.
    #[error("node {node}: {obstacle}")]
    Node {
        /// The node.
        node: NodeId,
        /// What speaks against it.
        obstacle: Obstacle,
    },
    /// No set of nodes satisfies the policy.
    #[error("{wanted} copies need as many nodes, {eligible} may take one")]
    TooFewNodes {
        /// Copies of a shard.
        wanted: u32,
        /// Nodes that may get a copy.
        eligible: u32,
    },
    /// The policy is strict, and the racks, zones or hosts are too few or too small.
    #[error(
        "{wanted} copies cannot be spread evenly over {domains} of {}: {possible} have a place",
        word(domain)
    )]
    TooFewDomains {
        /// Copies of a shard.
        wanted: u32,
        /// Copies that find a place.
        possible: u32,
        /// Racks, zones or hosts with a node that may get a copy.
        domains: u32,
        /// What they are spread over.
        domain: Domain,
    },
    /// The nodes' caps leave no place.
    #[error("the caps of the nodes leave no place for a copy of shard {0}")]
    CapsReached(u32),
    /// A limit of the cluster is reached.
    #[error("limit reached: {0}")]
    Limit(String),
    /// Another operator works on the shard.
    #[error("operator {} works on the shard", .0.0)]
    Busy(OperatorId),
    /// The operator or plan has ended.
    #[error("it has ended already")]
    Ended,
    /// Its next step is not possible yet.
    #[error("waiting: {0}")]
    Waiting(String),
    /// Another node of the cluster is under maintenance.
    #[error("node {0} is under maintenance")]
    MaintenanceTaken(NodeId),
    /// The node has replicas, or is still wanted.
    #[error("node {node} has {replicas} replicas: drain it first")]
    NotEmpty {
        /// The node.
        node: NodeId,
        /// How many.
        replicas: u32,
    },
    /// Too few complete copies would be left.
    #[error("{left} copies in sync would be left, {needed} are needed")]
    TooFewInSync {
        /// How many.
        left: u32,
        /// See [`Policy::min_isr`].
        needed: u32,
    },
    /// The shard has a leader, or can have one that has every record.
    #[error("no record has to be given up")]
    NotLost,
    /// The policy forbids it, or wants an administrator to agree.
    #[error("the policy for incomplete copies is {}", word(.0))]
    UncleanForbidden(Unclean),
    /// A copy that may know more has not answered.
    #[error("node {0} was in sync last and has not answered")]
    ReportMissing(NodeId),
    /// The cluster is not as the plan saw it.
    #[error("the plan was made on revision {base}, the cluster is at {layout}")]
    StalePlan {
        /// See [`Plan::base`].
        base: u64,
        /// See [`Cluster::layout`].
        layout: u64,
    },
    /// Somebody else has changed the policy since.
    #[error("the policy of the group has changed since")]
    StalePolicy,
    /// The center would undo it.
    #[error("the center balances the cluster by itself: make its balance manual first")]
    Automatic,
    /// The broker registered to look alone.
    #[error("node {0} is hidden: it may look and watch, and owns nothing")]
    Hidden(NodeId),
    /// The broker's data belongs to another cluster or broker.
    #[error(
        "{0}; check the cluster name, the node id and the data directories of broker and center, or adopt the broker \
         on purpose (docs/operations.md, Broker identity)"
    )]
    IdentityMismatch(String),
    /// The cluster is still in use; the text says what it has.
    #[error("the cluster is not empty: it has {0}")]
    ClusterNotEmpty(String),
}

/// A variant without fields, as the HTTP API and the CLI spell it.
fn word(variant: &impl std::fmt::Debug) -> String {
    format!("{variant:?}").to_lowercase()
}

/// What was not found.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Missing {
    /// A cluster.
    #[error("cluster {}", .0.0)]
    Cluster(ClusterId),
    /// A node.
    #[error("node {0}")]
    Node(NodeId),
    /// A group.
    #[error("group {}", .0.0)]
    Group(GroupId),
    /// A shard.
    #[error("shard {0}")]
    Shard(ShardId),
    /// An operator.
    #[error("operator {}", .0.0)]
    Operator(OperatorId),
    /// A plan.
    #[error("plan {}", .0.0)]
    Plan(PlanId),
}

/// What speaks against a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Obstacle {
    /// Not known, or forgotten.
    #[error("unknown")]
    Unknown,
    /// Registered, fenced or removed.
    #[error("does not serve")]
    NotServing,
    /// Its registration is not the one named.
    #[error("registered again since")]
    StaleEpoch,
    /// About to shut down.
    #[error("is shutting down")]
    Stopping,
    /// Being emptied.
    #[error("is being drained")]
    Draining,
    /// Gets no new replicas.
    #[error("is cordoned")]
    Cordoned,
    /// Under maintenance.
    #[error("is under maintenance")]
    Maintenance,
    /// Has a copy already.
    #[error("has a copy")]
    HasCopy,
    /// Has no copy that counts.
    #[error("has no copy that counts")]
    NoCopy,
    /// Is not in sync.
    #[error("is not in sync")]
    NotInSync,
    /// Leads, and would not be in its own in-sync set.
    #[error("leads and must be in sync")]
    Leads,
    /// Leads already.
    #[error("leads already")]
    LeadsAlready,
    /// Its limit of replicas is reached.
    #[error("carries as many replicas as it may")]
    ReplicaCap,
    /// Its limit of leaderships is reached.
    #[error("leads as many shards as it may")]
    LeaderCap,
    /// Its rack, zone or host has its share of the copies.
    #[error("its rack, zone or host has enough copies")]
    Domain,
    /// The leader is still recovering, and has to stay alone in the in-sync set until it is done.
    #[error("has to wait until the leader has recovered")]
    Recovering,
    /// Registered to look alone.
    #[error("is hidden")]
    Hidden,
}
