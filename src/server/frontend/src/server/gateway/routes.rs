//! Maps HTTP paths to RPCs. The paths are etcd's contract; the message types come from the descriptors compiled into
//! the binary.

use super::GatewayError;
use http::uri::PathAndQuery;
use prost_reflect::{DescriptorPool, MessageDescriptor};
use std::collections::HashMap;

/// Prefixes under which the paths are served. etcd 3.3 used the second.
const PREFIXES: [&str; 2] = ["/v3/", "/v3beta/"];

const KV: &str = "etcdserverpb.KV";
const WATCH: &str = "etcdserverpb.Watch";
const LEASE: &str = "etcdserverpb.Lease";
const CLUSTER: &str = "etcdserverpb.Cluster";
const MAINTENANCE: &str = "etcdserverpb.Maintenance";
const AUTH: &str = "etcdserverpb.Auth";
const LOCK: &str = "v3lockpb.Lock";
const ELECTION: &str = "v3electionpb.Election";

/// Path after the prefix, service, method.
pub const TABLE: [(&str, &str, &str); 52] = [
    ("kv/range", KV, "Range"),
    ("kv/put", KV, "Put"),
    ("kv/deleterange", KV, "DeleteRange"),
    ("kv/txn", KV, "Txn"),
    ("kv/compaction", KV, "Compact"),
    ("watch", WATCH, "Watch"),
    ("lease/grant", LEASE, "LeaseGrant"),
    ("lease/revoke", LEASE, "LeaseRevoke"),
    ("lease/keepalive", LEASE, "LeaseKeepAlive"),
    ("lease/timetolive", LEASE, "LeaseTimeToLive"),
    ("lease/leases", LEASE, "LeaseLeases"),
    ("kv/lease/revoke", LEASE, "LeaseRevoke"),
    ("kv/lease/timetolive", LEASE, "LeaseTimeToLive"),
    ("kv/lease/leases", LEASE, "LeaseLeases"),
    ("cluster/member/add", CLUSTER, "MemberAdd"),
    ("cluster/member/remove", CLUSTER, "MemberRemove"),
    ("cluster/member/update", CLUSTER, "MemberUpdate"),
    ("cluster/member/list", CLUSTER, "MemberList"),
    ("cluster/member/promote", CLUSTER, "MemberPromote"),
    ("maintenance/alarm", MAINTENANCE, "Alarm"),
    ("maintenance/status", MAINTENANCE, "Status"),
    ("maintenance/defragment", MAINTENANCE, "Defragment"),
    ("maintenance/hash", MAINTENANCE, "Hash"),
    ("maintenance/hashkv", MAINTENANCE, "HashKV"),
    ("maintenance/snapshot", MAINTENANCE, "Snapshot"),
    ("maintenance/transfer-leadership", MAINTENANCE, "MoveLeader"),
    ("maintenance/downgrade", MAINTENANCE, "Downgrade"),
    ("auth/enable", AUTH, "AuthEnable"),
    ("auth/disable", AUTH, "AuthDisable"),
    ("auth/status", AUTH, "AuthStatus"),
    ("auth/authenticate", AUTH, "Authenticate"),
    ("auth/user/add", AUTH, "UserAdd"),
    ("auth/user/get", AUTH, "UserGet"),
    ("auth/user/list", AUTH, "UserList"),
    ("auth/user/delete", AUTH, "UserDelete"),
    ("auth/user/changepw", AUTH, "UserChangePassword"),
    ("auth/user/grant", AUTH, "UserGrantRole"),
    ("auth/user/revoke", AUTH, "UserRevokeRole"),
    ("auth/role/add", AUTH, "RoleAdd"),
    ("auth/role/get", AUTH, "RoleGet"),
    ("auth/role/list", AUTH, "RoleList"),
    ("auth/role/delete", AUTH, "RoleDelete"),
    ("auth/role/grant", AUTH, "RoleGrantPermission"),
    ("auth/role/revoke", AUTH, "RoleRevokePermission"),
    ("lock/lock", LOCK, "Lock"),
    ("lock/unlock", LOCK, "Unlock"),
    ("election/campaign", ELECTION, "Campaign"),
    ("election/proclaim", ELECTION, "Proclaim"),
    ("election/leader", ELECTION, "Leader"),
    ("election/observe", ELECTION, "Observe"),
    ("election/resign", ELECTION, "Resign"),
    ("kv/lease/grant", LEASE, "LeaseGrant"),
];

/// The RPC that a path maps to.
#[derive(Debug)]
pub(super) struct Route {
    /// The RPC's gRPC path.
    pub(super) rpc: PathAndQuery,
    pub(super) messages: Messages,
}

/// The request and response types of an RPC.
#[derive(Debug)]
pub(super) struct Messages {
    pub(super) input: MessageDescriptor,
    pub(super) output: MessageDescriptor,
    /// Whether the RPC is client-streaming.
    pub(super) is_client_streaming: bool,
    /// Whether the RPC is server-streaming.
    pub(super) is_server_streaming: bool,
}

/// All paths.
#[derive(Debug)]
pub(super) struct Routes(HashMap<&'static str, Route>);

impl Routes {
    /// Resolves the table against the compiled-in descriptors.
    pub(super) fn new() -> Result<Routes, GatewayError> {
        let pool = DescriptorPool::decode(protocol::FILE_DESCRIPTOR_SET)?;
        let routes = TABLE.iter().map(|(path, service, method)| {
            let route = route(&pool, service, method).ok_or(GatewayError::Unserved(path));
            route.map(|route| (*path, route))
        });
        Ok(Routes(routes.collect::<Result<_, _>>()?))
    }

    /// Returns the route at an index into the table, modulo its length.
    pub(super) fn at(&self, index: usize) -> &Route {
        &self.0[TABLE[index % TABLE.len()].0]
    }

    /// Looks up the route of `path`.
    pub(super) fn find(&self, path: &str) -> Option<&Route> {
        let suffix = PREFIXES.iter().find_map(|prefix| path.strip_prefix(prefix));
        self.0.get(suffix?)
    }
}

/// The route of a method, if there is one.
fn route(pool: &DescriptorPool, service: &str, method: &str) -> Option<Route> {
    let described = pool.get_service_by_name(service)?;
    let described = described.methods().find(|found| found.name() == method)?;
    Some(Route {
        rpc: PathAndQuery::try_from(format!("/{service}/{method}")).ok()?,
        messages: Messages {
            input: described.input(),
            output: described.output(),
            is_client_streaming: described.is_client_streaming(),
            is_server_streaming: described.is_server_streaming(),
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_unique_and_cover_every_etcd_method() {
        let routes = Routes::new().expect("valid descriptors");
        assert_eq!(routes.0.len(), TABLE.len(), "a path is there twice");
        let pool = DescriptorPool::decode(protocol::FILE_DESCRIPTOR_SET).expect("the same");
        let etcds = pool.services().filter(|service| {
            let name = service.full_name();
            name.starts_with("etcdserverpb.") || name.starts_with("v3")
        });
        for method in etcds.flat_map(|service| service.methods().collect::<Vec<_>>()) {
            // etcd has no path for it either.
            if method.name() == "RangeStream" {
                continue;
            }
            let service = method.parent_service();
            let listed = TABLE
                .iter()
                .any(|row| row.1 == service.full_name() && row.2 == method.name());
            assert!(listed, "{} has no path", method.full_name());
        }
    }

    #[test]
    fn paths_match_exactly_under_both_prefixes() {
        let routes = Routes::new().expect("valid descriptors");
        for path in ["/v3/kv/range", "/v3beta/kv/range"] {
            let route = routes.find(path).expect(path);
            assert_eq!(route.rpc, "/etcdserverpb.KV/Range");
            assert!(!route.messages.is_server_streaming && !route.messages.is_client_streaming);
        }
        for path in [
            "/v3alpha/kv/range",
            "/v3/kv/range/",
            "/v3/kv",
            "/v3//kv/range",
            "/v3/KV/range",
            "/kv/range",
            "/",
            "*",
            "",
        ] {
            assert!(routes.find(path).is_none(), "{path}");
        }
    }

    #[test]
    fn unknown_method_has_no_route() {
        let pool = DescriptorPool::decode(protocol::FILE_DESCRIPTOR_SET).expect("descriptors");
        assert!(route(&pool, KV, "Range").is_some());
        assert!(route(&pool, KV, "C").is_none() && route(&pool, "a.B", "Range").is_none());
    }
}
