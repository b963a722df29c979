//! The calls that are counted, by the names of the .proto files.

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
    /// etcd: compare and operate.
    Txn,
    /// etcd: forget history.
    Compact,
    /// etcd: add a member.
    MemberAdd,
    /// etcd: remove a member.
    MemberRemove,
    /// etcd: change where a member is reached.
    MemberUpdate,
    /// etcd: make a learner a voter.
    MemberPromote,
    /// etcd: watch keys.
    Watch,
    /// etcd: make a lease.
    LeaseGrant,
    /// etcd: end a lease.
    LeaseRevoke,
    /// etcd: renew leases.
    LeaseKeepAlive,
    /// etcd: what is left of a lease.
    LeaseTimeToLive,
    /// etcd: list leases.
    LeaseLeases,
    /// etcd: list the members.
    MemberList,
    /// etcd: list alarms.
    Alarm,
    /// etcd: state of this member.
    Status,
    /// etcd: give disk space back.
    Defragment,
    /// etcd: hash of everything.
    Hash,
    /// etcd: hash of the keys and their history.
    HashKV,
    /// etcd: make a backup.
    Snapshot,
    /// etcd: hand leadership over.
    MoveLeader,
    /// etcd: go back to an older version.
    Downgrade,
    /// etcd: take a lock.
    Lock,
    /// etcd: give up a lock.
    Unlock,
    /// etcd: become the leader.
    Campaign,
    /// etcd: change what the leader says.
    Proclaim,
    /// etcd: who leads.
    Leader,
    /// etcd: follow the leaders.
    Observe,
    /// etcd: give up leadership.
    Resign,
    /// etcd: restrict access.
    AuthEnable,
    /// etcd: let everybody in.
    AuthDisable,
    /// etcd: whether access is restricted.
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
    /// Placement: make a cluster.
    CreateCluster,
    /// Placement: list the clusters.
    ListClusters,
    /// Placement: change what moves at once.
    SetLimits,
    /// Placement: a broker has started.
    RegisterNode,
    /// Placement: a broker wants to stop.
    RequestShutdown,
    /// Placement: a broker is gone for good.
    UnregisterNode,
    /// Placement: list brokers.
    ListNodes,
    /// Placement: change what a broker carries.
    UpdateNode,
    /// Placement: make a group of shards.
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
    /// Placement: a copy has caught up.
    ReportReplica,
    /// Placement: hand a shard over.
    TransferLeader,
    /// Placement: how far copies without leader go.
    ReportLogEnds,
    /// Placement: go on with incomplete copies.
    RecoverShard,
    /// Placement: a leader has cut its log.
    ReportRecovered,
    /// Placement: list changes of shards.
    ListOperators,
    /// Placement: end a change of a shard.
    CancelOperator,
    /// Placement: what brokers are told.
    GetConfig,
    /// Placement: change what brokers are told.
    SetConfig,
    /// Placement: heartbeats of a broker.
    Heartbeat,
    /// Placement: watch a cluster.
    WatchCluster,
    /// Placement: change who evens out the load.
    SetBalance,
    /// Placement: delete a cluster.
    DeleteCluster,
    /// Placement: which unassigned replicas may be deleted.
    ReportStrayReplicas,
    /// Placement: why a shard is where it is.
    ExplainShard,
    /// Placement: what would happen if.
    Simulate,
    /// Placement: compute the fewest moves.
    MakePlan,
    /// Placement: list plans.
    ListPlans,
    /// Placement: read a plan.
    GetPlan,
    /// Placement: have a plan carried out.
    ApprovePlan,
    /// Placement: end a plan.
    CancelPlan,
    /// Placement: plan the way back.
    RevertPlan,
    /// Placement: from a key without a shard to its owners.
    LocateOwner,
    /// Placement: move a copy of a shard.
    MoveReplica,
    /// Coordination: take a name, a lock or a lead.
    Acquire,
    /// Coordination: give it back.
    Release,
    /// Coordination: add an instance to a service.
    RegisterInstance,
    /// Coordination: take an instance out.
    UnregisterInstance,
    /// Coordination: say how the health of a service is found out.
    SetService,
    /// Coordination: add to a counter.
    AddCounter,
    /// Coordination: tell all brokers something.
    Publish,
    /// Coordination: answer a broadcast.
    Acknowledge,
    /// Coordination: restart brokers one after the other.
    StartRestart,
    /// Coordination: end a restart.
    StopRestart,
    /// Coordination: list a registry.
    ListRegistry,
    /// Coordination: watch a registry.
    WatchRegistry,
}

/// How many there are.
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

    /// The one with this path.
    pub(in crate::service) fn at(path: &str) -> Option<Rpc> {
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
            // All others belong to cluster control.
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
