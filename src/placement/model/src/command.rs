//! Placement commands: observed facts, and requests from administrators and checkers. No command carries a whole shard,
//! so none can overwrite changes that it has not seen.

mod consumers;
mod group;

pub use consumers::{ConsumptionChange, NewConsumer, OffsetBatch, OffsetCommit};
pub use group::{GroupChange, NewGroup, Origin, SealReport};

use std::collections::BTreeMap;

use crate::entity::*;

/// A requested change. A rejected one (see [`Rejection`](crate::Rejection)) changes nothing, nor does one whose effect
/// is already in place.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    CreateCluster {
        /// Unique within `kind`.
        name: String,
        /// The type of its brokers.
        kind: String,
    },
    /// Changes the limits of a cluster.
    SetLimits {
        cluster: ClusterId,
        /// The complete new limits.
        limits: Limits,
    },
    /// Changes broker configuration.
    SetConfig(ConfigChange),
    /// Registers a broker. Idempotent for the same incarnation.
    RegisterBroker(Registration),
    /// Puts a registered or fenced broker that has caught up into service.
    ServeBroker(Session),
    /// Fences a broker whose lease has expired. It stops leading at once; `ElectBatch` elects its successors.
    FenceBroker(Session),
    /// Starts a controlled shutdown. The broker repeats it to learn how many shards still depend on it.
    RequestShutdown(Session),
    /// Removes a broker permanently.
    Unregister {
        node: BrokerKey,
        /// Even if it has replicas, which then count as lost.
        force: bool,
    },
    /// Purges a removed broker or a fenced ephemeral worker, after its last replica has been replaced.
    Forget(Session),
    /// Cordons or uncordons a broker. Uncordoning also lifts a suspicion.
    Cordon {
        node: BrokerKey,
        /// If true, the broker gets no new replicas.
        on: bool,
    },
    /// Starts or stops draining a broker.
    Drain {
        node: BrokerKey,
        /// If true, its replicas are moved away.
        on: bool,
    },
    /// Starts, extends or ends a broker's maintenance. Only one broker per cluster at a time.
    Maintenance {
        node: BrokerKey,
        /// When the maintenance expires; `None` ends it now.
        until: Option<Millis>,
    },
    /// Ends a broker's maintenance if it has expired.
    ExpireMaintenance { node: BrokerKey },
    /// Updates a broker's weight, labels or caps.
    DescribeBroker(Description),
    /// Creates a group and places its shards.
    CreateGroup(NewGroup),
    /// Changes the policy or the rules of a group, or adds shards.
    UpdateGroup(GroupChange),
    /// Removes a group and its shards. Refused for a consumer group that has [`Consumption::stored`], since its proposer
    /// has not seen that store.
    DeleteGroup { group: GroupId },
    /// Elects new leaders for at most [`BATCH_MAX`] shards whose leader may no longer lead, highest group priority
    /// first.
    ElectBatch {
        /// The broker that gives up its leaderships.
        node: BrokerKey,
        /// The cursor to resume after; `None` starts at the beginning.
        after: Option<Cursor>,
    },
    /// Removes a broker from the ISR of at most [`BATCH_MAX`] shards that it follows.
    ShrinkBatch {
        /// The broker that is no longer in sync.
        node: BrokerKey,
        /// As in `ElectBatch`.
        after: Option<Cursor>,
    },
    /// Elects leaders for shards that have none. Shards without a candidate stay as they are.
    Elect {
        /// At most [`BATCH_MAX`].
        shards: Vec<ShardId>,
    },
    /// A shard's leader proposes a new ISR.
    ReportIsr(IsrReport),
    /// A shard's leader reports that a learner has caught up.
    ReportReplica(ReplicaReport),
    /// Transfers leadership to another in-sync replica.
    TransferLeader {
        shard: ShardId,
        /// The new leader; `None` means the preferred replica.
        to: Option<BrokerId>,
        /// Required shard epoch; `None` matches any.
        expected: Option<u64>,
    },
    /// Unclean election: elects a leader among replicas that may lack acknowledged records.
    ApproveUnclean(Recovery),
    /// The leader elected by `ApproveUnclean` has truncated its log and is serving.
    Recovered {
        leader: Session,
        shard: ShardId,
        /// The leader epoch that was recovered.
        leader_epoch: u64,
    },
    /// Starts an operator that adds, replaces or removes a replica.
    StartMove(MoveRequest),
    /// Advances an operator.
    StepOperator {
        operator: OperatorId,
        /// Required shard epoch.
        expected: u64,
    },
    /// Cancels an operator and removes the replica that it was adding.
    CancelOperator {
        operator: OperatorId,
        /// Human-readable reason.
        reason: String,
    },
    /// Ends an operator whose deadline has passed.
    ExpireOperator { operator: OperatorId },
    /// Stores a plan for approval.
    StorePlan(NewPlan),
    /// Activates a plan, if the cluster's layout is unchanged since it was computed.
    ApprovePlan { plan: PlanId },
    /// Starts the next moves of an active plan, as the limits allow.
    AdvancePlan { plan: PlanId },
    /// Cancels a plan. Moves that have started run to completion.
    CancelPlan { plan: PlanId },
    /// Switches a cluster between automatic and manual rebalancing.
    SetBalance {
        cluster: ClusterId,
        /// The new mode.
        balance: Balance,
    },
    /// Starts an automatic plan, unless another plan is active.
    Rebalance(NewPlan),
    /// A deposed leader has applied all changes up to a revision, or its lease has expired. Lets the new leaders of at
    /// most [`BATCH_MAX`] shards start.
    FinishHandovers {
        /// The deposed leader.
        from: Session,
        /// Handovers up to this revision finish.
        revision: u64,
        /// The shards that it has stopped, while it is still stopping others; `None` means all.
        only: Option<Vec<ShardId>>,
    },
    /// Gives a cluster its UUID, unless it has one.
    IdentifyCluster {
        cluster: ClusterId,
        /// Drawn at random by the member that proposes the command.
        uuid: String,
    },
    /// Deletes a cluster and everything in it.
    DeleteCluster {
        cluster: ClusterId,
        /// Even if it has brokers or groups.
        force: bool,
    },
    /// Marks the state as restored from a backup: every recorded leader and ISR may be outdated.
    MarkRestored,
    /// Adds a broker's unassigned replicas to shards that wait for their logs after a restore.
    ClaimReplicas {
        /// The broker.
        session: Session,
        shards: Vec<ShardId>,
    },
    /// Changes the load settings of a cluster. Even an empty change stores them, which lets the Raft leader propose the
    /// following commands.
    SetLoadSettings(ClusterId, LoadSettingsChange),
    /// Switches a cluster from balancing counts to balancing load, unless its settings disable that.
    StartLoadBalancing(ClusterId),
    /// Sets [`ClusterLoad::has_memory`].
    NoteMemory(ClusterId),
    /// Records that a broker's disk has crossed a watermark.
    SetWatermark(BrokerKey, Watermark),
    /// Stores a plan that balances load.
    StoreLoadPlan(Box<LoadPlan>),
    /// Stores where clients reach a broker's replicas.
    PublishAddresses {
        /// The broker.
        session: Session,
        /// See [`ReplicaAddress::sequence`].
        sequence: u64,
        /// At most [`BATCH_MAX`].
        addresses: Vec<NewAddress>,
    },
    /// Makes a broker suspect, with the length of its probation, or trusts it again.
    SetSuspicion(BrokerKey, Option<(Symptom, Millis)>),
    /// Sets [`Broker::is_asynchronous`].
    MarkAsynchronous(Session),
    /// Elects at most [`BATCH_MAX`] leaders that the Raft leader has chosen. Outdated choices are skipped.
    ChooseLeaders(Vec<LeaderChoice>),
    /// Sets [`Cluster::enforces_caps`].
    EnforceCaps(ClusterId),
    /// Takes an assignment shard from its owner, if it has this shard epoch. It then waits for a broker with room.
    Preempt(ShardId, u64),
    /// Begins to maintain [`Cluster::plans_valid_from`].
    KeepPlans(ClusterId),
    /// Adds a member to a consumer group, which it creates if need be. `FenceBroker` removes the member.
    JoinConsumers(NewConsumer),
    /// Stores how far the holder of a consumer group's shard has read. It does not advance the revision.
    CommitOffset(OffsetCommit),
    /// A holder resets its own shard.
    SeekOffset(OffsetCommit),
    /// Changes the settings of a consumer group.
    SetConsumption(GroupId, ConsumptionChange),
    /// Sets or clears offsets of a consumer group, by shard number. Their holders start over.
    ResetOffsets(GroupId, BTreeMap<u32, Option<u64>>),
    /// Sets all offsets of a batch or none, in consumer groups without members, which it creates if need be. Like a
    /// commit, it does not usually advance the revision.
    StoreOffsets(OffsetBatch),
    /// Removes a consumer group that has [`Consumption::stored`]. With a time, only if that is still its
    /// [`Consumption::idle_since`].
    DeleteStored(GroupId, Option<Millis>),
    /// Begins to seal shards of an elastic group. A broker must lead them, in this leader epoch.
    Reshard(GroupId, Reshard, Option<(Session, u64)>),
    /// Records the end of a shard. The last parent's report seals them all, and creates the children.
    Seal(SealReport),
    /// Gives up the change for which a shard has been sealing since this time.
    Reopen(ShardId, Millis),
    /// Deletes a sealed shard. A broker must lead it, in this leader epoch.
    DeleteShard(ShardId, Option<(Session, u64)>),
    /// Sets [`Lineage::obstacle`].
    NoteObstacle(ShardId, Option<String>),
    /// Like `ReportIsr`, but begins a new shard epoch even if the ISR stays, which voids every earlier proposal.
    ReplaceIsr(IsrReport),
}

/// A live replica with every committed record that is to lead, whatever its caps and the group's rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderChoice {
    pub shard: ShardId,
    /// Required shard epoch.
    pub expected: u64,
    /// The new leader.
    pub to: BrokerId,
    /// The deposed leader has stepped down, and the logs have been compared.
    pub ends_handover: bool,
}

/// The address of one replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewAddress {
    pub shard: ShardId,
    /// The address is ignored in any other leader epoch: the replica may have left the broker and returned.
    pub leader_epoch: u64,
    /// `host:port`; empty withdraws it.
    pub address: String,
}

/// A plan that balances load.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoadPlan {
    /// The moves.
    pub plan: NewPlan,
    /// The load on which they were decided.
    pub effect: LoadEffect,
    /// Whether it starts at once, in place of a running automatic plan. Otherwise it waits for approval.
    pub is_automatic: bool,
}

/// A change of broker configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigChange {
    /// The cluster or broker that it applies to.
    pub scope: ConfigScope,
    /// Required [`Config::version`]; `None` matches any.
    pub expected: Option<u64>,
    /// Names and their new values; `None` removes the setting.
    pub values: Vec<(String, Option<String>)>,
}

/// An update of a broker's weight, labels or caps. Fields that are `None` stay unchanged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Description {
    pub node: BrokerKey,
    /// At least 1.
    pub weight: Option<u32>,
    /// Replaces all labels.
    pub labels: Option<Labels>,
    /// Replaces all caps.
    pub caps: Option<Caps>,
}

/// A leader's report that a learner has caught up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaReport {
    pub leader: Session,
    pub shard: ShardId,
    /// The leader epoch that the report is about.
    pub leader_epoch: u64,
    /// The learner.
    pub replica: BrokerId,
    /// The learner's broker epoch when it caught up.
    pub replica_epoch: BrokerEpoch,
}

/// A request to add, replace or remove a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MoveRequest {
    pub shard: ShardId,
    /// Required shard epoch.
    pub expected: u64,
    /// The reason for the move.
    pub kind: Kind,
    /// The replica to remove; `None` only adds one.
    pub from: Option<BrokerId>,
    /// The replica to add; `None` only removes one.
    pub to: Option<BrokerId>,
    /// The plan that it belongs to.
    pub plan: Option<PlanId>,
}

/// A plan to be stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewPlan {
    pub cluster: ClusterId,
    /// See [`Plan::base`].
    pub base: u64,
    /// At most [`MOVES_MAX`].
    pub moves: Vec<Move>,
    /// See [`Plan::lower_bound`].
    pub lower_bound: u64,
}

/// Most shards in one election or ISR shrink command. A concurrent key write waits for one such command (several if
/// elections are behind), which should take no longer than the write itself.
pub const BATCH_MAX: usize = 128;
/// Most shards that one command creates.
pub const SHARDS_MAX: u32 = 10_000;
/// Most moves in a plan; a longer plan is executed in parts.
pub const MOVES_MAX: usize = 10_000;

/// Position in the walk over a cluster's shards, which goes by descending priority, then by id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cursor {
    /// Priority of the group of `shard`.
    pub priority: u8,
    /// The last shard visited.
    pub shard: ShardId,
}

/// A broker and the epoch that it acts under.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Session {
    pub node: BrokerKey,
    /// See [`Broker::epoch`].
    pub epoch: BrokerEpoch,
}

/// What a broker reports when it starts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Registration {
    pub node: BrokerKey,
    /// Chosen at random when the process starts.
    pub incarnation: Incarnation,
    /// Human-readable name.
    pub alias: String,
    /// The broker's addresses: at most 8, each at most 256 bytes.
    pub addresses: Vec<String>,
    /// See [`Broker::listeners`].
    pub listeners: BTreeMap<String, String>,
    /// See [`Broker::peer_key`].
    pub peer_key: String,
    /// See [`Broker::compares_logs`].
    pub compares_logs: bool,
    /// See [`Broker::seals_shards`].
    pub seals_shards: bool,
    /// The broker's location and other labels.
    pub labels: Labels,
    /// Initial weight, at least 1. Ignored if the broker is already known; `DescribeBroker` changes it.
    pub weight: u32,
    /// Initial caps. Ignored if the broker is already known.
    pub caps: Caps,
    /// The epoch that last shut down cleanly, as the broker recorded it on disk.
    pub clean_shutdown_of: Option<BrokerEpoch>,
    /// Further details of the process.
    pub run: Run,
    /// The broker's data directory and user, if it presents them.
    pub identity: Option<Box<IdentityClaim>>,
    /// See [`Broker::is_ephemeral`]. The id in `node` is then ignored.
    pub is_ephemeral: bool,
}

/// A leader's proposal of a new ISR.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IsrReport {
    pub leader: Session,
    pub shard: ShardId,
    /// The leader epoch that it leads in.
    pub leader_epoch: u64,
    /// The shard epoch that the proposal is based on.
    pub shard_epoch: u64,
    /// The new ISR, each member with the broker epoch under which it caught up.
    pub isr: Vec<(BrokerId, BrokerEpoch)>,
}

/// A request for an unclean election.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recovery {
    pub shard: ShardId,
    /// Shard epoch that the reports are about.
    pub expected: u64,
    /// Log ends of the live replicas. The greatest last epoch wins, then the longest log.
    pub reports: Vec<LogReport>,
    /// Whether the wait for reports from the last known ISR has timed out.
    pub waited: bool,
    /// Whether an administrator approved; required if the policy is [`Unclean::Ask`].
    pub approved: bool,
}

/// The end of a replica's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogReport {
    /// The reporting broker.
    pub node: BrokerId,
    pub node_epoch: BrokerEpoch,
    /// Leader epoch of the last record.
    pub last_epoch: u64,
    /// Offset after the last record.
    pub end: u64,
}

impl Command {
    /// Gives a shard to a broker, unless the shard changes first.
    pub fn transfer(id: ShardId, shard: &Shard, to: BrokerId) -> Command {
        Command::TransferLeader {
            shard: id,
            to: Some(to),
            expected: Some(shard.shard_epoch),
        }
    }

    /// Deletes a consumer group. As an expiry, it spares offsets that are stored before it is applied.
    pub fn delete_consumers(group: crate::ConsumerGroup<'_>, is_expiry: bool) -> Command {
        let idle_since = is_expiry.then(|| group.consumption.idle_since());
        match group.consumption.stored {
            // A store implies the data format of this command.
            Some(_) => Command::DeleteStored(group.id, idle_since),
            None => Command::DeleteGroup { group: group.id },
        }
    }
}
