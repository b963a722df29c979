//! The one table of access rules, for gRPC, the gateway and REST. A row has an RPC, its rule, its kind, and the ids of
//! the REST operations that do the same. Metrics are labelled from it. Tests check it against the .proto files and the
//! routes, and whatever is not listed requires `root`.

use state_machine::auth::{ClusterAccess, Rule};

const PUBLIC: Rule = Rule::Public;
const USER: Rule = Rule::User;
const READ: Rule = Rule::Cluster(ClusterAccess::Read);
const CONSUME: Rule = Rule::Cluster(ClusterAccess::Consume);
const REGISTRY: Rule = Rule::Cluster(ClusterAccess::Registry);
const BROKER: Rule = Rule::Cluster(ClusterAccess::Broker);
const ADMIN: Rule = Rule::Cluster(ClusterAccess::Admin);
const CREATE: Rule = Rule::CreateGroup;
const ROOT: Rule = Rule::Root;

/// How an RPC behaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Unary,
    /// Unary, for administrators, and read-only. A denied call is not audited, so that a polling client cannot fill the
    /// log.
    Query,
    /// Unary, but may wait for another client. It does not count against the limit of requests per connection.
    Waiting,
    ServerStream,
    BidiStream,
}

/// The name in the .proto file of a row `Variant` or `Variant as Name`.
macro_rules! method_name {
    ($name:ident) => {
        stringify!($name)
    };
    ($variant:ident $name:ident) => {
        stringify!($name)
    };
}

macro_rules! rpcs {
    (
        $($service:literal { $($method:ident $(as $name:ident)?: $rule:ident, $kind:ident $(, $($operation:ident)+)?;)* })*
        REST only { $($rest_rule:ident: $($rest_operation:ident)+;)* }
    ) => {
        /// The access rule of the REST operation with this id.
        pub fn operation_rule(id: &str) -> Option<Rule> {
            match id {
                $($($($(stringify!($operation))|+ => Some($rule),)?)*)*
                $($(stringify!($rest_operation))|+ => Some($rest_rule),)*
                _ => None,
            }
        }

        /// An RPC, named as in its .proto file unless another service has that name too.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Rpc {
            $($($method,)*)*
        }

        /// Service, method, rule and kind, in the order of [`Rpc`].
        const TABLE: &[(&str, &str, Rule, Kind)] = &[$($(($service, method_name!($method $($name)?), $rule, Kind::$kind),)*)*];

        impl Rpc {
            pub const ALL: [Rpc; TABLE.len()] = [$($(Rpc::$method,)*)*];

            pub(crate) fn from_path(path: &str) -> Option<Rpc> {
                match path {
                    $($(concat!("/", $service, "/", method_name!($method $($name)?)) => Some(Rpc::$method),)*)*
                    _ => None,
                }
            }
        }
    };
}

rpcs! {
    "etcdserverpb.KV" {
        Range: USER, Unary, list_keys get_key;
        Put: USER, Unary, put_key;
        Txn: USER, Unary;
        DeleteRange: USER, Unary, delete_keys delete_key;
        RangeStream: USER, ServerStream;
        Compact: ROOT, Unary;
    }
    "placement.v1.KvService" {
        Get: USER, Unary;
        Set: USER, Unary;
        Delete: USER, Unary;
        Exists: USER, Unary;
        ListPrefix: USER, Unary;
        Pipeline: USER, BidiStream;
        NativePut as Put: USER, Unary;
        SetDeadline: USER, Unary, set_deadline;
        Search: USER, Unary;
        Count: USER, Unary;
        NativeTxn as Txn: USER, Unary, run_txn;
        NativeWatch as Watch: USER, ServerStream;
    }
    "etcdserverpb.Watch" {
        Watch: USER, BidiStream, watch_keys;
    }
    "etcdserverpb.Lease" {
        LeaseGrant: USER, Unary, grant_lease;
        LeaseRevoke: USER, Unary, revoke_lease;
        LeaseKeepAlive: USER, BidiStream, renew_lease;
        LeaseTimeToLive: USER, Unary, get_lease;
        LeaseLeases: USER, Unary;
    }
    "v3lockpb.Lock" {
        Lock: USER, Waiting;
        Unlock: USER, Unary;
    }
    "v3electionpb.Election" {
        Campaign: USER, Waiting;
        Proclaim: USER, Unary;
        Leader: USER, Unary;
        Observe: USER, ServerStream;
        Resign: USER, Unary;
    }
    "placement.v1.PlacementService" {
        RegisterNode: BROKER, Unary;
        Heartbeat: BROKER, BidiStream;
        RequestShutdown: BROKER, Unary;
        WatchCluster: READ, ServerStream;
        ReportIsr: BROKER, Unary;
        ReportReplica: BROKER, Unary;
        ReportLogEnds: BROKER, Unary;
        ReportStrayReplicas: BROKER, Unary;
        ReportRecovered: BROKER, Unary;
        GetConfig: READ, Unary, get_settings;
        GetApiLevel: USER, Unary;
        ListClusters: USER, Unary, list_clusters;
        ListNodes: READ, Unary, list_nodes get_node;
        GetGroup: READ, Unary, get_group;
        ListGroups: READ, Unary, list_groups;
        GetShard: READ, Unary, get_shard;
        ListShards: READ, Unary, list_shards;
        LocateKey: READ, Unary, locate_key;
        LocateOwner: READ, Unary, find_owners;
        ListOperators: READ, Unary, list_operators get_operator;
        ExplainShard: READ, Unary, explain_shard;
        ListPlans: READ, Unary, list_plans;
        GetPlan: READ, Unary, get_plan;
        CreateCluster: ADMIN, Unary, create_cluster;
        SetLimits: ADMIN, Unary, set_limits change_limits;
        UnregisterNode: ADMIN, Unary, remove_node;
        UpdateNode: ADMIN, Unary, change_node mark_node begin_maintenance end_maintenance;
        CreateGroup: CREATE, Unary, create_group;
        UpdateGroup: ADMIN, Unary, change_group;
        DeleteGroup: ADMIN, Unary, delete_group;
        CreateGroups: ADMIN, Unary, create_groups;
        DeleteGroups: ADMIN, Unary, delete_groups;
        TransferLeader: ADMIN, Unary, transfer_shard;
        RecoverShard: ADMIN, Unary, recover_shard recover_shards;
        MoveReplica: ADMIN, Unary, move_copy;
        CancelOperator: ADMIN, Unary, cancel_operator;
        SetConfig: ADMIN, Unary, change_settings;
        DeleteCluster: ADMIN, Unary, delete_cluster;
        SetBalance: ADMIN, Unary, set_balance;
        Simulate: ADMIN, Query, simulate;
        MakePlan: ADMIN, Unary, make_plan;
        ApprovePlan: ADMIN, Unary, approve_plan;
        CancelPlan: ADMIN, Unary, cancel_plan;
        RevertPlan: ADMIN, Unary, revert_plan;
    }
    "placement.v1.SchedulingService" {
        ReportLoad: BROKER, Unary;
        GetRules: READ, Unary;
        GetLoad: READ, Unary, get_load;
        CreateGroupWithRules: CREATE, Unary;
        SetRules: ADMIN, Unary, set_rules;
        SetLoadSettings: ADMIN, Unary, change_load_settings;
    }
    "placement.v1.ShardService" {
        ReportShards: BROKER, Unary;
        ReportCrashes: BROKER, Unary;
        Locate: READ, Unary;
        WatchLeaders: READ, ServerStream, list_leaders watch_leaders;
        FollowLeaders: READ, BidiStream, follow_leaders;
        Reshard: ADMIN, Unary, reshard;
        DeleteShard: ADMIN, Unary, delete_shard;
        SealShard: BROKER, Unary;
        RollShard: BROKER, Unary;
        ExpireShard: BROKER, Unary;
    }
    "placement.v1.ConsumerService" {
        Consume: CONSUME, Unary;
        CommitOffset: CONSUME, Unary;
        LeaveConsumerGroup: CONSUME, Unary;
        ConsumeMany: CONSUME, Unary;
        CommitOffsets: CONSUME, Unary;
        LeaveConsumerGroups: CONSUME, Unary;
        SeekOffset: CONSUME, Unary;
        StoreOffsets: CONSUME, Unary, store_offsets;
        GetOffsets: CONSUME, Query, get_offsets;
        ReportExtents: BROKER, Unary;
    }
    "placement.v1.CoordinationService" {
        Acquire: REGISTRY, Waiting, take_name take_lock take_election;
        Release: REGISTRY, Unary, free_name free_lock free_election;
        RegisterInstance: REGISTRY, Unary, register_instance;
        UnregisterInstance: REGISTRY, Unary, unregister_instance;
        AddCounter: REGISTRY, Unary, add_to_counter;
        Acknowledge: REGISTRY, Unary;
        ListRegistry: READ, Unary, list_names get_name list_locks get_lock list_elections get_election
            list_services get_service list_instances list_counters get_counter list_broadcasts get_broadcast
            list_restarts get_restart;
        WatchRegistry: READ, ServerStream;
        SetService: ADMIN, Unary, set_service;
        Publish: ADMIN, Unary, publish;
        StartRestart: ADMIN, Unary, start_restart;
        StopRestart: ADMIN, Unary, stop_restart;
    }
    "etcdserverpb.Cluster" {
        MemberList: USER, Unary, list_members get_member;
        MemberAdd: ROOT, Unary, add_member;
        MemberRemove: ROOT, Unary, remove_member;
        MemberUpdate: ROOT, Unary;
        MemberPromote: ROOT, Unary, promote_member demote_member;
    }
    "etcdserverpb.Maintenance" {
        Alarm: USER, Unary;
        Status: USER, Unary, get_status get_leader;
        Defragment: ROOT, Unary;
        Hash: ROOT, Query;
        HashKV: ROOT, Query;
        Snapshot: ROOT, ServerStream, get_backup;
        MoveLeader: ROOT, Unary, transfer_leadership;
        Downgrade: ROOT, Unary;
    }
    "etcdserverpb.Auth" {
        Authenticate: PUBLIC, Unary, log_in;
        AuthStatus: PUBLIC, Unary, get_access;
        AuthEnable: ROOT, Unary, set_access;
        AuthDisable: ROOT, Unary;
        UserGet: USER, Unary;
        RoleGet: USER, Unary;
        UserAdd: ROOT, Unary, add_user;
        UserList: ROOT, Query, list_users get_user;
        UserDelete: ROOT, Unary, delete_user;
        UserChangePassword: ROOT, Unary, set_password;
        UserGrantRole: ROOT, Unary, grant_role;
        UserRevokeRole: ROOT, Unary, revoke_role;
        RoleAdd: ROOT, Unary, add_role;
        RoleList: ROOT, Query, list_roles get_role;
        RoleDelete: ROOT, Unary, delete_role;
        RoleGrantPermission: ROOT, Unary, grant_permission grant_cluster;
        RoleRevokePermission: ROOT, Unary, revoke_permission revoke_cluster;
    }
    REST only {
        // Probes and metrics collectors have no user.
        PUBLIC: get_health get_liveness get_liveness_check get_readiness get_readiness_check get_metrics;
        PUBLIC: get_version get_openapi;
        USER: get_status_history follow_events check_member log_out get_own_access;
        READ: get_cluster get_cluster_health list_intents preview_recovery list_consumer_groups get_consumer_group;
        READ: list_lease_entries;
        ADMIN: reset_consumer_group update_consumer_group evict_consumer delete_consumer_group;
        ADMIN: reset_consumer_group_exactly delete_consumer_groups preview_group_change;
        ROOT: list_audit get_config get_log_level set_log_level raise_data_format set_cluster_access;
        // Unlike `LeaseLeases`, it shows the leases of other users.
        ROOT: list_leases;
    }
}

/// The standard gRPC services, which need no user and have no metrics.
const STANDARD: [&str; 4] = [
    "/grpc.health.v1.Health/Check",
    "/grpc.health.v1.Health/Watch",
    "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
    "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
];

impl Rpc {
    pub fn service(self) -> &'static str {
        TABLE[self as usize].0
    }

    pub fn method(self) -> &'static str {
        TABLE[self as usize].1
    }

    pub fn rule(self) -> Rule {
        TABLE[self as usize].2
    }

    pub fn kind(self) -> Kind {
        TABLE[self as usize].3
    }

    /// Whether a denied call is audited. Reads are not, so that a polling client cannot fill the log.
    pub(crate) fn is_change(self) -> bool {
        use Rpc::*;
        let reads_as_user = matches!(
            self,
            Range
                | RangeStream
                | Get
                | Exists
                | ListPrefix
                | Search
                | Count
                | NativeWatch
                | Watch
                | LeaseTimeToLive
                | LeaseLeases
                | Leader
                | Observe
        ) || matches!(
            self,
            GetApiLevel | ListClusters | MemberList | Alarm | Status | UserGet | RoleGet
        );
        !reads_as_user && self.kind() != Kind::Query && self.rule() != READ
    }

    /// Whether a broker or a lease would expire while the RPC waits for memory.
    pub(crate) fn keeps_alive(self) -> bool {
        self == Rpc::LeaseKeepAlive || self.rule() == BROKER
    }

    /// The value of the metric label `grpc_type`.
    pub fn type_label(self) -> &'static str {
        match self.kind() {
            Kind::Unary | Kind::Query | Kind::Waiting => "unary",
            Kind::ServerStream => "server_stream",
            Kind::BidiStream => "bidi_stream",
        }
    }
}

/// The kind of the RPC at `path`. The standard services, which are not listed, mostly stream.
pub(super) fn kind(path: &str) -> Kind {
    Rpc::from_path(path).map_or(Kind::BidiStream, Rpc::kind)
}

/// The access rule of the RPC at `path`.
pub(super) fn rule(path: &str) -> Rule {
    match Rpc::from_path(path) {
        Some(rpc) => rpc.rule(),
        None if STANDARD.contains(&path) => Rule::Public,
        None => Rule::Root,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost_reflect::DescriptorPool;

    #[test]
    fn every_rpc_has_a_row() {
        let mut count = 0;
        for set in [
            protocol::FILE_DESCRIPTOR_SET,
            tonic_health::pb::FILE_DESCRIPTOR_SET,
            tonic_reflection::pb::v1::FILE_DESCRIPTOR_SET,
            tonic_reflection::pb::v1alpha::FILE_DESCRIPTOR_SET,
        ] {
            let pool = DescriptorPool::decode(set).expect("descriptors of this program");
            for service in pool.services() {
                for method in service.methods() {
                    let path = format!("/{}/{}", service.full_name(), method.name());
                    let is_listed = Rpc::from_path(&path).is_some() || STANDARD.contains(&&*path);
                    assert!(is_listed, "{path}: add it to the table");
                    count += 1;
                }
            }
        }
        assert_eq!(count, TABLE.len() + STANDARD.len());
    }

    #[test]
    fn unlisted_paths_require_root() {
        for path in ["", "/", "/etcdserverpb.KV/range", "/etcdserverpb.KV/Range/"] {
            assert_eq!(rule(path), Rule::Root, "{path}");
        }
    }
}
