//! What can be asked of the placement model: facts that somebody observed and intents of administrators
//! and checkers. No command carries a whole shard, so none can overwrite what it has not seen.

use crate::entity::*;
use serde::{Deserialize, Serialize};

/// A change that is asked for. Each may be refused (see [`Refusal`](crate::Refusal)), and a refused one
/// changes nothing; so does one that asks for what already is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Makes a cluster.
    CreateCluster {
        /// Unique within `kind`.
        name: String,
        /// What its brokers are.
        kind: String,
    },
    /// Changes the limits of a cluster.
    SetLimits {
        /// The cluster.
        cluster: ClusterId,
        /// The new limits, all of them.
        limits: Limits,
    },
    /// Changes what brokers are told.
    SetConfig(ConfigChange),
    /// A broker has started, or asks again whether it is known.
    RegisterNode(Registration),
    /// A registered or fenced broker has caught up and may serve.
    ServeNode(Session),
    /// The lease of a broker ended. Its leaderships are void at once; who follows is decided by `ElectBatch`.
    FenceNode(Session),
    /// A broker wants to stop. Asked again, the reply says how much it still has.
    RequestShutdown(Session),
    /// A broker is gone for good.
    Unregister {
        /// The broker.
        node: NodeKey,
        /// Even if it has replicas, which then count as lost.
        force: bool,
    },
    /// Forgets a removed broker whose last replica was replaced.
    Forget(Session),
    /// Whether a broker gets new replicas.
    Cordon {
        /// The broker.
        node: NodeKey,
        /// True: it gets none.
        on: bool,
    },
    /// Whether a broker is emptied.
    Drain {
        /// The broker.
        node: NodeKey,
        /// True: it is emptied.
        on: bool,
    },
    /// Begins, prolongs or ends the maintenance of a broker. One broker of a cluster at a time.
    Maintenance {
        /// The broker.
        node: NodeKey,
        /// When it ends by itself; none: now.
        until: Option<Millis>,
    },
    /// Ends the maintenance of a broker if its time has come.
    ExpireMaintenance {
        /// The broker.
        node: NodeKey,
    },
    /// Changes what a broker can carry and where it stands. What is not given stays.
    DescribeNode(Description),
    /// Makes a group and places its shards.
    CreateGroup(NewGroup),
    /// Changes the policy of a group, or adds shards.
    UpdateGroup {
        /// The group.
        group: GroupId,
        /// All of it; none: as it is.
        policy: Option<Policy>,
        /// How many it has afterwards: not fewer than before, at most [`SHARDS_MAX`] more; none: as many.
        shards: Option<u32>,
    },
    /// Removes a group and its shards.
    DeleteGroup {
        /// The group.
        group: GroupId,
    },
    /// Gives new leaders to at most [`BATCH_MAX`] shards that a broker leads and no longer should, greatest
    /// group priority first.
    ElectBatch {
        /// The broker that should lead less.
        node: NodeKey,
        /// Where the reply to the last batch said to go on; none: from the start.
        after: Option<Cursor>,
    },
    /// Takes a broker out of the in-sync sets of at most [`BATCH_MAX`] shards that it only follows.
    ShrinkBatch {
        /// The broker that is no longer in sync.
        node: NodeKey,
        /// As in `ElectBatch`.
        after: Option<Cursor>,
    },
    /// Elects leaders for shards that have none. Shards without a candidate stay as they are.
    Elect {
        /// At most [`BATCH_MAX`].
        shards: Vec<ShardId>,
    },
    /// The leader of a shard proposes another in-sync set.
    ReportIsr(IsrReport),
    /// The leader of a shard says that a learner has caught up.
    ReportReplica(ReplicaReport),
    /// Another in-sync copy takes over the lead.
    TransferLeader {
        /// The shard.
        shard: ShardId,
        /// Who is to lead; none: the preferred copy.
        to: Option<NodeId>,
        /// Shard epoch that the decision was made on; none: any.
        expected: Option<u64>,
    },
    /// Elects a leader among copies that may lack records.
    ApproveUnclean(Recovery),
    /// The leader chosen by `ApproveUnclean` has cut its log and serves.
    Recovered {
        /// Who leads.
        leader: Session,
        /// The shard.
        shard: ShardId,
        /// The leader epoch that was recovered.
        leader_epoch: u64,
    },
    /// Starts to add, replace or remove a copy.
    StartMove(MoveRequest),
    /// Does the next step of an operator.
    StepOperator {
        /// The operator.
        operator: OperatorId,
        /// Shard epoch that the decision was made on.
        expected: u64,
    },
    /// Ends an operator and removes the copy it was making.
    CancelOperator {
        /// The operator.
        operator: OperatorId,
        /// Why, for people.
        reason: String,
    },
    /// Ends an operator whose deadline has passed.
    ExpireOperator {
        /// The operator.
        operator: OperatorId,
    },
    /// Stores a plan for approval.
    StorePlan(NewPlan),
    /// Has a plan carried out, if the cluster is still as the plan saw it.
    ApprovePlan {
        /// The plan.
        plan: PlanId,
    },
    /// Does the next moves of a plan under way that the limits allow.
    AdvancePlan {
        /// The plan.
        plan: PlanId,
    },
    /// Ends a plan; moves under way are finished.
    CancelPlan {
        /// The plan.
        plan: PlanId,
    },
    /// Changes who evens out the load of a cluster.
    SetBalance {
        /// The cluster.
        cluster: ClusterId,
        /// Who.
        balance: Balance,
    },
    /// Carries a plan out that the center made by itself, if nobody else's is under way.
    Rebalance(NewPlan),
    /// Changes a group, if its policy is still the one that the change was decided on.
    ReviseGroup(GroupChange),
    /// A relieved leader has heard of everything that was taken from it up to a revision, or its lease is over: who
    /// comes next begins to lead, in at most [`BATCH_MAX`] shards.
    FinishHandovers {
        /// Who led.
        from: Session,
        /// The revision.
        revision: u64,
    },
    /// Gives a cluster its UUID, unless it has one. Version 0.1.0 cannot decode this command or those after it.
    IdentifyCluster {
        /// The cluster.
        cluster: ClusterId,
        /// Drawn at random by the member that proposes the command.
        uuid: String,
    },
    /// [`Command::RegisterNode`] of a broker that presents its data directory or its user.
    RegisterIdentified(Box<IdentityClaim>, Registration),
    /// Deletes a cluster and everything in it.
    DeleteCluster {
        /// The cluster.
        cluster: ClusterId,
        /// Even if it has brokers or groups.
        force: bool,
    },
    /// The state continues after changes were lost: every leader and in-sync set on record may be outdated.
    MarkRestored,
    /// Adds a broker's unassigned replicas to shards that wait for their logs after a restore.
    ClaimReplicas {
        /// The broker.
        session: Session,
        /// The shards.
        shards: Vec<ShardId>,
    },
    /// Recreates a group, or its later shards, that a restored center does not know, under the id that brokers store.
    RecoverGroup(GroupId, NewGroup),
}

/// A change of what brokers are told.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigChange {
    /// Whom it is for.
    pub scope: ConfigScope,
    /// [`Config::version`] that the change was made on; none: any.
    pub expected: Option<u64>,
    /// Names and their new values; no value removes the name.
    pub values: Vec<(String, Option<String>)>,
}

/// What a broker can carry and where it stands. What is not given stays.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Description {
    /// The broker.
    pub node: NodeKey,
    /// At least 1.
    pub weight: Option<u32>,
    /// All of them.
    pub labels: Option<Labels>,
    /// All of them.
    pub caps: Option<Caps>,
}

/// A group to be made.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewGroup {
    /// Where.
    pub cluster: ClusterId,
    /// Unique there.
    pub name: String,
    /// How its shards are kept.
    pub policy: Policy,
    /// How many. From 1 to [`SHARDS_MAX`].
    pub shards: u32,
    /// The copies of each shard, the leader first; none: the planner chooses.
    pub assignment: Option<Vec<Vec<NodeId>>>,
}

/// A change of a group that must not undo what somebody else has changed meanwhile.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupChange {
    /// The group.
    pub group: GroupId,
    /// The policy that the change was decided on.
    pub expected: Policy,
    /// All of the new one; none: as it is.
    pub policy: Option<Policy>,
    /// As in [`Command::UpdateGroup`].
    pub shards: Option<u32>,
    /// How many shards the change was decided on; none: any number.
    #[serde(default, deserialize_with = "late", skip_serializing_if = "is_unsaid")]
    pub expected_shards: Option<u32>,
}

/// A leader's report that a learner has all that it has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaReport {
    /// Who leads.
    pub leader: Session,
    /// The shard.
    pub shard: ShardId,
    /// The leader epoch that the report is about.
    pub leader_epoch: u64,
    /// The learner.
    pub replica: NodeId,
    /// The registration under which it caught up.
    pub replica_epoch: NodeEpoch,
}

/// A copy to be added, replaced or removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveRequest {
    /// The shard.
    pub shard: ShardId,
    /// Shard epoch that the decision was made on.
    pub expected: u64,
    /// Why.
    pub kind: Kind,
    /// The copy that goes; none: one is missing.
    pub from: Option<NodeId>,
    /// The copy that comes; none: there is one too many.
    pub to: Option<NodeId>,
    /// The plan that it belongs to.
    pub plan: Option<PlanId>,
}

/// A plan to be stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewPlan {
    /// The cluster.
    pub cluster: ClusterId,
    /// See [`Plan::base`].
    pub base: u64,
    /// At most [`MOVES_MAX`].
    pub moves: Vec<Move>,
    /// See [`Plan::lower_bound`].
    pub lower_bound: u64,
}

/// Most shards that one command elects leaders for, or takes a broker out of. Whoever writes keys meanwhile waits for
/// one such command, which should take no longer than the write itself; for several when elections are late.
pub const BATCH_MAX: usize = 128;
/// Most shards that one command creates.
pub const SHARDS_MAX: u32 = 10_000;
/// Most moves of a plan; a longer one is made in parts.
pub const MOVES_MAX: usize = 10_000;

/// Where a walk over the shards of a cluster stands: greatest priority first, then by id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    /// Priority of the group of `shard`.
    pub priority: u8,
    /// The last shard that was looked at.
    pub shard: ShardId,
}

/// A broker and the registration it acts under.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session {
    /// The broker.
    pub node: NodeKey,
    /// See [`Node::epoch`].
    pub epoch: NodeEpoch,
}

/// What a broker says of itself when it starts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Registration {
    /// The broker.
    pub node: NodeKey,
    /// Drawn at random by this run of the process.
    pub incarnation: Incarnation,
    /// A name for people.
    pub alias: String,
    /// Where it is reached. At most 8, each at most 256 bytes.
    pub addresses: Vec<String>,
    /// Where it stands.
    pub labels: Labels,
    /// Its weight if the center does not know the broker yet; later `DescribeNode` changes it. At least 1.
    pub weight: u32,
    /// Its caps if the center does not know the broker yet.
    pub caps: Caps,
    /// The registration whose run closed its logs cleanly, as the broker wrote it down when it stopped.
    pub clean_shutdown_of: Option<NodeEpoch>,
    /// What else it says of its run.
    #[serde(default, deserialize_with = "late", skip_serializing_if = "is_unsaid")]
    pub run: Run,
}

/// A leader's proposal of an in-sync set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IsrReport {
    /// Who leads.
    pub leader: Session,
    /// The shard.
    pub shard: ShardId,
    /// The leader epoch that it leads in.
    pub leader_epoch: u64,
    /// The shard epoch that the proposal is based on.
    pub shard_epoch: u64,
    /// The new set, each with the registration under which it caught up.
    pub isr: Vec<(NodeId, NodeEpoch)>,
}

/// A request to go on with a copy that may lack records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recovery {
    /// The shard.
    pub shard: ShardId,
    /// Shard epoch that the reports are about.
    pub expected: u64,
    /// What the live copies have. The one with the greatest last epoch, then the longest log, leads.
    pub reports: Vec<LogReport>,
    /// Those who were in sync last and have not answered had their time.
    pub waited: bool,
    /// An administrator has agreed; needed where the policy is [`Unclean::Ask`].
    pub approved: bool,
}

/// How far the log of a copy goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogReport {
    /// Whose log.
    pub node: NodeId,
    /// The registration that answered.
    pub node_epoch: NodeEpoch,
    /// Leader epoch of the last record.
    pub last_epoch: u64,
    /// Offset after the last record.
    pub end: u64,
}
