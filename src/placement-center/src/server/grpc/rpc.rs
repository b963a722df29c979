//! The RPCs that have metrics, named as in the .proto files.

/// The RPCs this server counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rpc {
    /// etcd: read a range.
    Range,
    /// etcd: read a range in chunks.
    RangeStream,
    /// etcd: write a key.
    Put,
    /// etcd: delete a range.
    DeleteRange,
    /// etcd: run a transaction.
    Txn,
    /// etcd: compact history.
    Compact,
    /// etcd: add a member.
    MemberAdd,
    /// etcd: remove a member.
    MemberRemove,
    /// etcd: change a member's peer URL.
    MemberUpdate,
    /// etcd: make a learner a voter.
    MemberPromote,
    /// etcd: watch keys.
    Watch,
    /// etcd: grant a lease.
    LeaseGrant,
    /// etcd: revoke a lease.
    LeaseRevoke,
    /// etcd: renew leases.
    LeaseKeepAlive,
    /// etcd: remaining time of a lease.
    LeaseTimeToLive,
    /// etcd: list leases.
    LeaseLeases,
    /// etcd: list the members.
    MemberList,
    /// etcd: list alarms.
    Alarm,
    /// etcd: state of this member.
    Status,
    /// etcd: reclaim disk space.
    Defragment,
    /// etcd: hash of everything.
    Hash,
    /// etcd: hash of the keys and their history.
    HashKV,
    /// etcd: make a backup.
    Snapshot,
    /// etcd: transfer Raft leadership.
    MoveLeader,
    /// etcd: downgrade the cluster.
    Downgrade,
    /// etcd: take a lock.
    Lock,
    /// etcd: give up a lock.
    Unlock,
    /// etcd: become the leader.
    Campaign,
    /// etcd: update the leader's value.
    Proclaim,
    /// etcd: get an election's leader.
    Leader,
    /// etcd: follow the leaders.
    Observe,
    /// etcd: give up leadership.
    Resign,
    /// etcd: enable authentication.
    AuthEnable,
    /// etcd: disable authentication.
    AuthDisable,
    /// etcd: whether authentication is enabled.
    AuthStatus,
    /// etcd: log in.
    Authenticate,
    /// etcd: add a user.
    UserAdd,
    /// etcd: roles of a user.
    UserGet,
    /// etcd: list users.
    UserList,
    /// etcd: delete a user.
    UserDelete,
    /// etcd: set a password.
    UserChangePassword,
    /// etcd: grant a role.
    UserGrantRole,
    /// etcd: revoke a role.
    UserRevokeRole,
    /// etcd: add a role.
    RoleAdd,
    /// etcd: permissions of a role.
    RoleGet,
    /// etcd: list roles.
    RoleList,
    /// etcd: delete a role.
    RoleDelete,
    /// etcd: grant a permission.
    RoleGrantPermission,
    /// etcd: revoke a permission.
    RoleRevokePermission,
    /// Native: write a key.
    Set,
    /// Native: read a key.
    Get,
    /// Native: delete a key.
    Delete,
    /// Native: whether a key exists.
    Exists,
    /// Native: list keys a page at a time.
    ListPrefix,
    /// Native: many operations on one stream.
    Pipeline,
    /// Placement: create a cluster.
    CreateCluster,
    /// Placement: list the clusters.
    ListClusters,
    /// Placement: set the limits on concurrent moves.
    SetLimits,
    /// Placement: register a broker.
    RegisterNode,
    /// Placement: request a controlled shutdown.
    RequestShutdown,
    /// Placement: remove a broker.
    UnregisterNode,
    /// Placement: list brokers.
    ListNodes,
    /// Placement: update a broker.
    UpdateNode,
    /// Placement: create a shard group.
    CreateGroup,
    /// Placement: read a group.
    GetGroup,
    /// Placement: list groups.
    ListGroups,
    /// Placement: change a group.
    UpdateGroup,
    /// Placement: remove a group.
    DeleteGroup,
    /// Placement: read a shard.
    GetShard,
    /// Placement: list shards.
    ListShards,
    /// Placement: from a key to its shard.
    LocateKey,
    /// Placement: a leader proposes an in-sync set.
    ReportIsr,
    /// Placement: report a replica's progress.
    ReportReplica,
    /// Placement: transfer a shard's leadership.
    TransferLeader,
    /// Placement: report the log ends of leaderless shards.
    ReportLogEnds,
    /// Placement: approve an unclean election.
    RecoverShard,
    /// Placement: report a finished log recovery.
    ReportRecovered,
    /// Placement: list operators.
    ListOperators,
    /// Placement: cancel an operator.
    CancelOperator,
    /// Placement: read the broker configuration.
    GetConfig,
    /// Placement: change the broker configuration.
    SetConfig,
    /// Placement: heartbeats of a broker.
    Heartbeat,
    /// Placement: watch a cluster.
    WatchCluster,
    /// Placement: set the balance mode.
    SetBalance,
    /// Placement: delete a cluster.
    DeleteCluster,
    /// Placement: which unassigned replicas may be deleted.
    ReportStrayReplicas,
    /// Placement: explain a shard's placement.
    ExplainShard,
    /// Placement: simulate a scenario.
    Simulate,
    /// Placement: compute a move plan.
    MakePlan,
    /// Placement: list plans.
    ListPlans,
    /// Placement: read a plan.
    GetPlan,
    /// Placement: approve a plan.
    ApprovePlan,
    /// Placement: cancel a plan.
    CancelPlan,
    /// Placement: plan the reverse of a plan.
    RevertPlan,
    /// Placement: from a key without a shard to its owners.
    LocateOwner,
    /// Placement: move a replica.
    MoveReplica,
    /// Coordination: acquire a name, a lock or leadership.
    Acquire,
    /// Coordination: release a name, a lock or leadership.
    Release,
    /// Coordination: add an instance to a service.
    RegisterInstance,
    /// Coordination: remove an instance.
    UnregisterInstance,
    /// Coordination: configure a service's health check.
    SetService,
    /// Coordination: add to a counter.
    AddCounter,
    /// Coordination: broadcast to all brokers.
    Publish,
    /// Coordination: acknowledge a broadcast.
    Acknowledge,
    /// Coordination: start a rolling restart.
    StartRestart,
    /// Coordination: stop a rolling restart.
    StopRestart,
    /// Coordination: list a registry.
    ListRegistry,
    /// Coordination: watch a registry.
    WatchRegistry,
}

/// The number of RPCs.
pub(super) const RPC_COUNT: usize = 108;

impl Rpc {
    /// Every RPC, in the order of the enum.
    pub const ALL: [Rpc; RPC_COUNT] = [
        Rpc::Range,
        Rpc::RangeStream,
        Rpc::Put,
        Rpc::DeleteRange,
        Rpc::Txn,
        Rpc::Compact,
        Rpc::MemberAdd,
        Rpc::MemberRemove,
        Rpc::MemberUpdate,
        Rpc::MemberPromote,
        Rpc::Watch,
        Rpc::LeaseGrant,
        Rpc::LeaseRevoke,
        Rpc::LeaseKeepAlive,
        Rpc::LeaseTimeToLive,
        Rpc::LeaseLeases,
        Rpc::MemberList,
        Rpc::Alarm,
        Rpc::Status,
        Rpc::Defragment,
        Rpc::Hash,
        Rpc::HashKV,
        Rpc::Snapshot,
        Rpc::MoveLeader,
        Rpc::Downgrade,
        Rpc::Lock,
        Rpc::Unlock,
        Rpc::Campaign,
        Rpc::Proclaim,
        Rpc::Leader,
        Rpc::Observe,
        Rpc::Resign,
        Rpc::AuthEnable,
        Rpc::AuthDisable,
        Rpc::AuthStatus,
        Rpc::Authenticate,
        Rpc::UserAdd,
        Rpc::UserGet,
        Rpc::UserList,
        Rpc::UserDelete,
        Rpc::UserChangePassword,
        Rpc::UserGrantRole,
        Rpc::UserRevokeRole,
        Rpc::RoleAdd,
        Rpc::RoleGet,
        Rpc::RoleList,
        Rpc::RoleDelete,
        Rpc::RoleGrantPermission,
        Rpc::RoleRevokePermission,
        Rpc::Set,
        Rpc::Get,
        Rpc::Delete,
        Rpc::Exists,
        Rpc::ListPrefix,
        Rpc::Pipeline,
        Rpc::CreateCluster,
        Rpc::ListClusters,
        Rpc::SetLimits,
        Rpc::RegisterNode,
        Rpc::RequestShutdown,
        Rpc::UnregisterNode,
        Rpc::ListNodes,
        Rpc::UpdateNode,
        Rpc::CreateGroup,
        Rpc::GetGroup,
        Rpc::ListGroups,
        Rpc::UpdateGroup,
        Rpc::DeleteGroup,
        Rpc::GetShard,
        Rpc::ListShards,
        Rpc::LocateKey,
        Rpc::ReportIsr,
        Rpc::ReportReplica,
        Rpc::TransferLeader,
        Rpc::ReportLogEnds,
        Rpc::RecoverShard,
        Rpc::ReportRecovered,
        Rpc::ListOperators,
        Rpc::CancelOperator,
        Rpc::GetConfig,
        Rpc::SetConfig,
        Rpc::Heartbeat,
        Rpc::WatchCluster,
        Rpc::SetBalance,
        Rpc::DeleteCluster,
        Rpc::ReportStrayReplicas,
        Rpc::ExplainShard,
        Rpc::Simulate,
        Rpc::MakePlan,
        Rpc::ListPlans,
        Rpc::GetPlan,
        Rpc::ApprovePlan,
        Rpc::CancelPlan,
        Rpc::RevertPlan,
        Rpc::LocateOwner,
        Rpc::MoveReplica,
        Rpc::Acquire,
        Rpc::Release,
        Rpc::RegisterInstance,
        Rpc::UnregisterInstance,
        Rpc::SetService,
        Rpc::AddCounter,
        Rpc::Publish,
        Rpc::Acknowledge,
        Rpc::StartRestart,
        Rpc::StopRestart,
        Rpc::ListRegistry,
        Rpc::WatchRegistry,
    ];

    /// Looks up an RPC by its gRPC path.
    pub(crate) fn from_path(path: &str) -> Option<Rpc> {
        let (service, method) = path.strip_prefix('/')?.split_once('/')?;
        let mut all = Rpc::ALL.into_iter();
        all.find(|rpc| rpc.service() == service && rpc.method() == method)
    }

    /// Full name of the service.
    pub fn service(self) -> &'static str {
        match self {
            Rpc::Range
            | Rpc::RangeStream
            | Rpc::Put
            | Rpc::DeleteRange
            | Rpc::Txn
            | Rpc::Compact => "etcdserverpb.KV",
            Rpc::MemberAdd
            | Rpc::MemberRemove
            | Rpc::MemberUpdate
            | Rpc::MemberPromote
            | Rpc::MemberList => "etcdserverpb.Cluster",
            Rpc::Watch => "etcdserverpb.Watch",
            Rpc::LeaseGrant
            | Rpc::LeaseRevoke
            | Rpc::LeaseKeepAlive
            | Rpc::LeaseTimeToLive
            | Rpc::LeaseLeases => "etcdserverpb.Lease",
            Rpc::Alarm
            | Rpc::Status
            | Rpc::Defragment
            | Rpc::Hash
            | Rpc::HashKV
            | Rpc::Snapshot
            | Rpc::MoveLeader
            | Rpc::Downgrade => "etcdserverpb.Maintenance",
            Rpc::Lock | Rpc::Unlock => "v3lockpb.Lock",
            Rpc::Campaign | Rpc::Proclaim | Rpc::Leader | Rpc::Observe | Rpc::Resign => {
                "v3electionpb.Election"
            }
            Rpc::AuthEnable
            | Rpc::AuthDisable
            | Rpc::AuthStatus
            | Rpc::Authenticate
            | Rpc::UserAdd
            | Rpc::UserGet
            | Rpc::UserList
            | Rpc::UserDelete
            | Rpc::UserChangePassword
            | Rpc::UserGrantRole
            | Rpc::UserRevokeRole
            | Rpc::RoleAdd
            | Rpc::RoleGet
            | Rpc::RoleList
            | Rpc::RoleDelete
            | Rpc::RoleGrantPermission
            | Rpc::RoleRevokePermission => "etcdserverpb.Auth",
            Rpc::Set | Rpc::Get | Rpc::Delete | Rpc::Exists | Rpc::ListPrefix | Rpc::Pipeline => {
                "placement.v1.KvService"
            }
            Rpc::Acquire
            | Rpc::Release
            | Rpc::RegisterInstance
            | Rpc::UnregisterInstance
            | Rpc::SetService
            | Rpc::AddCounter
            | Rpc::Publish
            | Rpc::Acknowledge
            | Rpc::StartRestart
            | Rpc::StopRestart
            | Rpc::ListRegistry
            | Rpc::WatchRegistry => "placement.v1.CoordinationService",
            // All others are placement RPCs.
            _ => "placement.v1.PlacementService",
        }
    }

    /// Name of the method; the enum uses the names of the .proto files.
    pub fn method(self) -> String {
        format!("{self:?}")
    }

    /// `unary`, `server_stream` or `bidi_stream`, as Prometheus labels of gRPC servers have it.
    pub fn kind(self) -> &'static str {
        match self {
            Rpc::RangeStream
            | Rpc::Observe
            | Rpc::Snapshot
            | Rpc::WatchCluster
            | Rpc::WatchRegistry => "server_stream",
            Rpc::LeaseKeepAlive | Rpc::Pipeline | Rpc::Watch | Rpc::Heartbeat => "bidi_stream",
            _ => "unary",
        }
    }
}
