//! The access rule of each RPC. An unlisted RPC requires `root`; a test checks that every RPC is listed.

use state::auth::Rule::{self, Broker, Public, Root, User};

/// The RPC that `auth.anonymous_status` opens to clients without a login.
pub(crate) const STATUS: &str = "/etcdserverpb.Maintenance/Status";

/// RPC paths and their rules, most frequently called first.
const TABLE: &[(&str, Rule)] = &[
    ("/etcdserverpb.KV/Range", User),
    ("/etcdserverpb.KV/Put", User),
    ("/etcdserverpb.KV/Txn", User),
    ("/etcdserverpb.KV/DeleteRange", User),
    ("/placement.v1.KvService/Get", User),
    ("/placement.v1.KvService/Set", User),
    ("/placement.v1.KvService/Delete", User),
    ("/placement.v1.KvService/Exists", User),
    ("/placement.v1.KvService/ListPrefix", User),
    ("/placement.v1.KvService/Pipeline", User),
    ("/etcdserverpb.KV/RangeStream", User),
    ("/etcdserverpb.KV/Compact", Root),
    ("/etcdserverpb.Watch/Watch", User),
    ("/etcdserverpb.Lease/LeaseGrant", User),
    ("/etcdserverpb.Lease/LeaseRevoke", User),
    ("/etcdserverpb.Lease/LeaseKeepAlive", User),
    ("/etcdserverpb.Lease/LeaseTimeToLive", User),
    ("/etcdserverpb.Lease/LeaseLeases", User),
    // Built on the RPCs above, and authorized like them.
    ("/v3lockpb.Lock/Lock", User),
    ("/v3lockpb.Lock/Unlock", User),
    ("/v3electionpb.Election/Campaign", User),
    ("/v3electionpb.Election/Proclaim", User),
    ("/v3electionpb.Election/Leader", User),
    ("/v3electionpb.Election/Observe", User),
    ("/v3electionpb.Election/Resign", User),
    // Broker RPCs need the broker role, reads need any user, and administration needs root.
    ("/placement.v1.PlacementService/RegisterNode", Broker),
    ("/placement.v1.PlacementService/Heartbeat", Broker),
    ("/placement.v1.PlacementService/RequestShutdown", Broker),
    ("/placement.v1.PlacementService/WatchCluster", User),
    ("/placement.v1.PlacementService/ReportIsr", Broker),
    ("/placement.v1.PlacementService/ReportReplica", Broker),
    ("/placement.v1.PlacementService/ReportLogEnds", Broker),
    ("/placement.v1.PlacementService/ReportStrayReplicas", Broker),
    ("/placement.v1.PlacementService/ReportRecovered", Broker),
    ("/placement.v1.PlacementService/GetConfig", User),
    ("/placement.v1.PlacementService/ListClusters", User),
    ("/placement.v1.PlacementService/ListNodes", User),
    ("/placement.v1.PlacementService/GetGroup", User),
    ("/placement.v1.PlacementService/ListGroups", User),
    ("/placement.v1.PlacementService/GetShard", User),
    ("/placement.v1.PlacementService/ListShards", User),
    ("/placement.v1.PlacementService/LocateKey", User),
    ("/placement.v1.PlacementService/LocateOwner", User),
    ("/placement.v1.PlacementService/ListOperators", User),
    ("/placement.v1.PlacementService/ExplainShard", User),
    ("/placement.v1.PlacementService/ListPlans", User),
    ("/placement.v1.PlacementService/GetPlan", User),
    ("/placement.v1.PlacementService/CreateCluster", Root),
    ("/placement.v1.PlacementService/SetLimits", Root),
    ("/placement.v1.PlacementService/UnregisterNode", Root),
    ("/placement.v1.PlacementService/UpdateNode", Root),
    ("/placement.v1.PlacementService/CreateGroup", Root),
    ("/placement.v1.PlacementService/UpdateGroup", Root),
    ("/placement.v1.PlacementService/DeleteGroup", Root),
    ("/placement.v1.PlacementService/TransferLeader", Root),
    ("/placement.v1.PlacementService/RecoverShard", Root),
    ("/placement.v1.PlacementService/MoveReplica", Root),
    ("/placement.v1.PlacementService/CancelOperator", Root),
    ("/placement.v1.PlacementService/SetConfig", Root),
    ("/placement.v1.PlacementService/DeleteCluster", Root),
    ("/placement.v1.PlacementService/SetBalance", Root),
    ("/placement.v1.PlacementService/Simulate", Root),
    ("/placement.v1.PlacementService/MakePlan", Root),
    ("/placement.v1.PlacementService/ApprovePlan", Root),
    ("/placement.v1.PlacementService/CancelPlan", Root),
    ("/placement.v1.PlacementService/RevertPlan", Root),
    // Operations on a process's own entries need any user; fleet-wide operations need root.
    ("/placement.v1.CoordinationService/Acquire", User),
    ("/placement.v1.CoordinationService/Release", User),
    ("/placement.v1.CoordinationService/RegisterInstance", User),
    ("/placement.v1.CoordinationService/UnregisterInstance", User),
    ("/placement.v1.CoordinationService/AddCounter", User),
    ("/placement.v1.CoordinationService/Acknowledge", User),
    ("/placement.v1.CoordinationService/ListRegistry", User),
    ("/placement.v1.CoordinationService/WatchRegistry", User),
    ("/placement.v1.CoordinationService/SetService", Root),
    ("/placement.v1.CoordinationService/Publish", Root),
    ("/placement.v1.CoordinationService/StartRestart", Root),
    ("/placement.v1.CoordinationService/StopRestart", Root),
    // Every client needs it to discover the other members.
    ("/etcdserverpb.Cluster/MemberList", User),
    ("/etcdserverpb.Cluster/MemberAdd", Root),
    ("/etcdserverpb.Cluster/MemberRemove", Root),
    ("/etcdserverpb.Cluster/MemberUpdate", Root),
    ("/etcdserverpb.Cluster/MemberPromote", Root),
    // etcdctl lists the alarms to report health. Changing one needs root, which the handler checks.
    ("/etcdserverpb.Maintenance/Alarm", User),
    (STATUS, User),
    ("/etcdserverpb.Maintenance/Defragment", Root),
    ("/etcdserverpb.Maintenance/Hash", Root),
    ("/etcdserverpb.Maintenance/HashKV", Root),
    ("/etcdserverpb.Maintenance/Snapshot", Root),
    ("/etcdserverpb.Maintenance/MoveLeader", Root),
    ("/etcdserverpb.Maintenance/Downgrade", Root),
    // Needed before logging in.
    ("/etcdserverpb.Auth/Authenticate", Public),
    ("/etcdserverpb.Auth/AuthStatus", Public),
    ("/etcdserverpb.Auth/AuthEnable", Root),
    ("/etcdserverpb.Auth/AuthDisable", Root),
    // Users may read their own record and roles; the handler denies the rest.
    ("/etcdserverpb.Auth/UserGet", User),
    ("/etcdserverpb.Auth/RoleGet", User),
    ("/etcdserverpb.Auth/UserAdd", Root),
    ("/etcdserverpb.Auth/UserList", Root),
    ("/etcdserverpb.Auth/UserDelete", Root),
    ("/etcdserverpb.Auth/UserChangePassword", Root),
    ("/etcdserverpb.Auth/UserGrantRole", Root),
    ("/etcdserverpb.Auth/UserRevokeRole", Root),
    ("/etcdserverpb.Auth/RoleAdd", Root),
    ("/etcdserverpb.Auth/RoleList", Root),
    ("/etcdserverpb.Auth/RoleDelete", Root),
    ("/etcdserverpb.Auth/RoleGrantPermission", Root),
    ("/etcdserverpb.Auth/RoleRevokePermission", Root),
    // Health probes have no user.
    ("/grpc.health.v1.Health/Check", Public),
    ("/grpc.health.v1.Health/Watch", Public),
    // The descriptors are public anyway.
    (
        "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
        Public,
    ),
    (
        "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
        Public,
    ),
];

/// The `root` RPCs that change nothing.
const READ_ONLY: [&str; 5] = [
    "/placement.v1.PlacementService/Simulate",
    "/etcdserverpb.Maintenance/Hash",
    "/etcdserverpb.Maintenance/HashKV",
    "/etcdserverpb.Auth/UserList",
    "/etcdserverpb.Auth/RoleList",
];

/// Whether `path` is a read-only `root` RPC.
pub(crate) fn is_read_only(path: &str) -> bool {
    READ_ONLY.contains(&path)
}

/// Returns the access rule of the RPC at `path`.
pub(crate) fn rule(path: &str) -> Rule {
    let row = TABLE.iter().find(|(listed, _)| *listed == path);
    row.map_or(Root, |(_, rule)| *rule)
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
                    let rows = TABLE.iter().filter(|(listed, _)| *listed == path);
                    assert_eq!(rows.count(), 1, "{path}: add its access rule to the table");
                    count += 1;
                }
            }
        }
        assert!(count > 50, "found only {count} methods");
    }

    #[test]
    fn read_only_rpcs_are_listed_as_root() {
        for path in READ_ONLY {
            assert!(TABLE.contains(&(path, Root)), "{path}");
        }
    }

    #[test]
    fn unlisted_paths_require_root() {
        for path in ["", "/", "/etcdserverpb.KV/range", "/etcdserverpb.KV/Range/"] {
            assert_eq!(rule(path), Root, "{path}");
        }
    }
}
