//! The table of all RPCs: path, access rule and kind. Metrics are labelled from it. A test checks it against the .proto
//! files, and a path that is not listed requires `root`.

use state::auth::Rule;

/// How an RPC behaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Unary,
    /// Unary, for `root`, and read-only. A denied call is not audited, so that a polling client cannot fill the log.
    Query,
    /// Unary, but may wait for another client. It does not count against the limit of requests per connection.
    Waiting,
    ServerStream,
    BidiStream,
}

macro_rules! rpcs {
    ($($service:literal { $($method:ident: $rule:ident, $kind:ident;)* })*) => {
        /// An RPC, named as in its .proto file.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum Rpc {
            $($($method,)*)*
        }

        /// Service, method, rule and kind, in the order of [`Rpc`].
        const TABLE: &[(&str, &str, Rule, Kind)] = &[$($(($service, stringify!($method), Rule::$rule, Kind::$kind),)*)*];

        impl Rpc {
            pub(crate) const ALL: [Rpc; TABLE.len()] = [$($(Rpc::$method,)*)*];

            pub(crate) fn from_path(path: &str) -> Option<Rpc> {
                match path {
                    $($(concat!("/", $service, "/", stringify!($method)) => Some(Rpc::$method),)*)*
                    _ => None,
                }
            }
        }
    };
}

rpcs! {
    "etcdserverpb.KV" {
        Range: User, Unary;
        Put: User, Unary;
        Txn: User, Unary;
        DeleteRange: User, Unary;
        RangeStream: User, ServerStream;
        Compact: Root, Unary;
    }
    "placement.v1.KvService" {
        Get: User, Unary;
        Set: User, Unary;
        Delete: User, Unary;
        Exists: User, Unary;
        ListPrefix: User, Unary;
        Pipeline: User, BidiStream;
    }
    "etcdserverpb.Watch" {
        Watch: User, BidiStream;
    }
    "etcdserverpb.Lease" {
        LeaseGrant: User, Unary;
        LeaseRevoke: User, Unary;
        LeaseKeepAlive: User, BidiStream;
        LeaseTimeToLive: User, Unary;
        LeaseLeases: User, Unary;
    }
    "v3lockpb.Lock" {
        Lock: User, Waiting;
        Unlock: User, Unary;
    }
    "v3electionpb.Election" {
        Campaign: User, Waiting;
        Proclaim: User, Unary;
        Leader: User, Unary;
        Observe: User, ServerStream;
        Resign: User, Unary;
    }
    "placement.v1.PlacementService" {
        RegisterNode: Broker, Unary;
        Heartbeat: Broker, BidiStream;
        RequestShutdown: Broker, Unary;
        WatchCluster: User, ServerStream;
        ReportIsr: Broker, Unary;
        ReportReplica: Broker, Unary;
        ReportLogEnds: Broker, Unary;
        ReportStrayReplicas: Broker, Unary;
        ReportRecovered: Broker, Unary;
        GetConfig: User, Unary;
        GetApiLevel: User, Unary;
        ListClusters: User, Unary;
        ListNodes: User, Unary;
        GetGroup: User, Unary;
        ListGroups: User, Unary;
        GetShard: User, Unary;
        ListShards: User, Unary;
        LocateKey: User, Unary;
        LocateOwner: User, Unary;
        ListOperators: User, Unary;
        ExplainShard: User, Unary;
        ListPlans: User, Unary;
        GetPlan: User, Unary;
        CreateCluster: Root, Unary;
        SetLimits: Root, Unary;
        UnregisterNode: Root, Unary;
        UpdateNode: Root, Unary;
        CreateGroup: Root, Unary;
        UpdateGroup: Root, Unary;
        DeleteGroup: Root, Unary;
        TransferLeader: Root, Unary;
        RecoverShard: Root, Unary;
        MoveReplica: Root, Unary;
        CancelOperator: Root, Unary;
        SetConfig: Root, Unary;
        DeleteCluster: Root, Unary;
        SetBalance: Root, Unary;
        Simulate: Root, Query;
        MakePlan: Root, Unary;
        ApprovePlan: Root, Unary;
        CancelPlan: Root, Unary;
        RevertPlan: Root, Unary;
    }
    "placement.v1.SchedulingService" {
        ReportLoad: Broker, Unary;
        GetRules: User, Unary;
        GetLoad: User, Unary;
        GetPlanLoad: User, Unary;
        CreateGroupWithRules: Root, Unary;
        SetRules: Root, Unary;
        SetLoadSettings: Root, Unary;
        SimulateLoad: Root, Query;
    }
    "placement.v1.ShardService" {
        ReportShards: Broker, Unary;
        Locate: User, Unary;
        WatchLeaders: User, ServerStream;
    }
    "placement.v1.CoordinationService" {
        Acquire: User, Waiting;
        Release: User, Unary;
        RegisterInstance: User, Unary;
        UnregisterInstance: User, Unary;
        AddCounter: User, Unary;
        Acknowledge: User, Unary;
        ListRegistry: User, Unary;
        WatchRegistry: User, ServerStream;
        SetService: Root, Unary;
        Publish: Root, Unary;
        StartRestart: Root, Unary;
        StopRestart: Root, Unary;
    }
    "etcdserverpb.Cluster" {
        MemberList: User, Unary;
        MemberAdd: Root, Unary;
        MemberRemove: Root, Unary;
        MemberUpdate: Root, Unary;
        MemberPromote: Root, Unary;
    }
    "etcdserverpb.Maintenance" {
        Alarm: User, Unary;
        Status: User, Unary;
        Defragment: Root, Unary;
        Hash: Root, Query;
        HashKV: Root, Query;
        Snapshot: Root, ServerStream;
        MoveLeader: Root, Unary;
        Downgrade: Root, Unary;
    }
    "etcdserverpb.Auth" {
        Authenticate: Public, Unary;
        AuthStatus: Public, Unary;
        AuthEnable: Root, Unary;
        AuthDisable: Root, Unary;
        UserGet: User, Unary;
        RoleGet: User, Unary;
        UserAdd: Root, Unary;
        UserList: Root, Query;
        UserDelete: Root, Unary;
        UserChangePassword: Root, Unary;
        UserGrantRole: Root, Unary;
        UserRevokeRole: Root, Unary;
        RoleAdd: Root, Unary;
        RoleList: Root, Query;
        RoleDelete: Root, Unary;
        RoleGrantPermission: Root, Unary;
        RoleRevokePermission: Root, Unary;
    }
}

/// The standard gRPC services, which need no user and have no metrics.
const PUBLIC: [&str; 4] = [
    "/grpc.health.v1.Health/Check",
    "/grpc.health.v1.Health/Watch",
    "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
    "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
];

impl Rpc {
    pub(crate) fn service(self) -> &'static str {
        TABLE[self as usize].0
    }

    pub(crate) fn method(self) -> &'static str {
        TABLE[self as usize].1
    }

    pub(crate) fn kind(self) -> Kind {
        TABLE[self as usize].3
    }

    /// Whether a broker or a lease would expire while the RPC waits for memory.
    pub(crate) fn keeps_alive(self) -> bool {
        self == Rpc::LeaseKeepAlive || TABLE[self as usize].2 == Rule::Broker
    }

    /// The value of the metric label `grpc_type`.
    pub(crate) fn type_label(self) -> &'static str {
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
        Some(rpc) => TABLE[rpc as usize].2,
        None if PUBLIC.contains(&path) => Rule::Public,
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
            wire::FILE_DESCRIPTOR_SET,
            tonic_health::pb::FILE_DESCRIPTOR_SET,
            tonic_reflection::pb::v1::FILE_DESCRIPTOR_SET,
            tonic_reflection::pb::v1alpha::FILE_DESCRIPTOR_SET,
        ] {
            let pool = DescriptorPool::decode(set).expect("descriptors of this program");
            for service in pool.services() {
                for method in service.methods() {
                    let path = format!("/{}/{}", service.full_name(), method.name());
                    let is_listed = Rpc::from_path(&path).is_some() || PUBLIC.contains(&&*path);
                    assert!(is_listed, "{path}: add it to the table");
                    count += 1;
                }
            }
        }
        assert_eq!(count, TABLE.len() + PUBLIC.len());
    }

    #[test]
    fn unlisted_paths_require_root() {
        for path in ["", "/", "/etcdserverpb.KV/range", "/etcdserverpb.KV/Range/"] {
            assert_eq!(rule(path), Rule::Root, "{path}");
        }
    }
}
