//! Names of clusters, groups and shards in paths, parameters and responses.

use crate::error::ServiceError;
use crate::server::http::ApiError;
use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use scheduler::State;
use scheduler::entity::{Cluster, ClusterId, Group, NodeId, NodeKey, Shard, ShardId};

/// The parameters extracted from a path.
pub(crate) type Named<T> = Result<Path<T>, PathRejection>;

const HINT_SHARD: &str = "write the group and the number of the shard, such as orders/17";

pub(crate) fn named<T>(name: Named<T>) -> Result<T, ApiError> {
    let Path(name) = name.map_err(|error| {
        ApiError::bad_request(
            format!("invalid path: {error}"),
            "percent-encode names, and refer to nodes, shards, operators and plans by number",
        )
    })?;
    Ok(name)
}

/// Finds a cluster by `kind:name`, or by the name alone if that is unambiguous.
pub(crate) fn find_cluster<'a>(state: &'a State, name: &str) -> Result<&'a Cluster, ApiError> {
    let with_kind = name.split_once(':');
    let exact = with_kind.and_then(|(kind, name)| state.cluster_named(kind, name));
    if let Some(cluster) = exact {
        return Ok(cluster);
    }
    let mut same = state.clusters().filter(|cluster| cluster.name == name);
    match (same.next(), same.next()) {
        (Some(cluster), None) => Ok(cluster),
        (None, _) => Err(missing(format!("there is no cluster {name:?}"))),
        (Some(one), Some(other)) => Err(ApiError::bad_request(
            format!("several clusters are named {name:?}"),
            format!("write {:?} or {:?}", full_name(one), full_name(other)),
        )),
    }
}

/// A cluster's full name: `kind:name`.
pub(super) fn full_name(cluster: &Cluster) -> String {
    format!("{}:{}", cluster.kind, cluster.name)
}

pub(super) fn find_group<'a>(
    state: &'a State,
    cluster: ClusterId,
    name: &str,
) -> Result<&'a Group, ApiError> {
    let group = state.group_named(cluster, name);
    group.ok_or_else(|| missing(format!("there is no group {name:?}")))
}

/// Finds a registered broker by cluster name and id.
pub(super) fn find_node(state: &State, cluster: &str, node: u32) -> Result<NodeKey, ApiError> {
    let key = NodeKey {
        cluster: find_cluster(state, cluster)?.id,
        node: NodeId(node),
    };
    let known = state.node(key).map(|_| key);
    known.ok_or_else(|| missing(format!("there is no node {node}")))
}

pub(super) fn find_shard<'a>(
    state: &'a State,
    cluster: &str,
    group: &str,
    number: u32,
) -> Result<(ShardId, &'a Shard), ApiError> {
    let cluster = find_cluster(state, cluster)?;
    let id = ShardId {
        group: find_group(state, cluster.id, group)?.id,
        number,
    };
    let shard = state.shard(id);
    let shard = shard.ok_or_else(|| missing(format!("group {group:?} has no shard {number}")))?;
    Ok((id, shard))
}

/// A shard's name: `group/number`. The group may have been deleted.
pub(super) fn shard_name(state: &State, id: ShardId) -> String {
    let group = state.group(id.group).map(|group| group.name.as_str());
    format!("{}/{}", group.unwrap_or("(deleted)"), id.number)
}

/// Parses `group/number`.
pub(super) fn shard_parts(text: &str) -> Result<(&str, u32), ApiError> {
    let parts = text.rsplit_once('/').and_then(|(group, number)| {
        let digits = number.bytes().all(|byte| byte.is_ascii_digit());
        Some((group, number.parse().ok().filter(|_| digits)?))
    });
    parts.ok_or_else(|| ApiError::bad_request(format!("the shard is {text:?}"), HINT_SHARD))
}

pub(crate) fn missing(message: String) -> ApiError {
    ServiceError::NotFound(message).into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use scheduler::Command;

    #[test]
    fn kind_is_required_only_for_ambiguous_names() {
        let mut state = State::default();
        for (index, (kind, name)) in (1..).zip([("mqtt", "main"), ("log", "main"), ("log", "x")]) {
            let (kind, name) = (kind.to_owned(), name.to_owned());
            state.apply(index, 0, Command::CreateCluster { name, kind });
        }
        let found = |name| find_cluster(&state, name).map(|cluster| cluster.id.0);
        assert_eq!(found("mqtt:main").ok(), Some(1));
        assert_eq!(found("log:main").ok(), Some(2));
        assert_eq!(found("x").ok(), Some(3));
        assert_eq!(found("main").expect_err("two").code(), "bad_request");
        for unknown in ["", ":", "mqtt:x", "mqtt"] {
            assert_eq!(found(unknown).expect_err("none").code(), "not_found");
        }
    }

    #[test]
    fn shard_name_parses_into_group_and_number() {
        assert_eq!(shard_parts("a/b/17").ok(), Some(("a/b", 17)));
        for wrong in ["", "a", "a/", "a/+1", "a/-1", "a/4294967296", "a/1 "] {
            assert!(shard_parts(wrong).is_err(), "{wrong:?}");
        }
    }
}
