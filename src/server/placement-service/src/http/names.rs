//! Names of clusters, groups and shards in paths, parameters and responses.

use crate::names::{ClusterName, ShardName};
use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use frontend::server::http::ApiError;

/// The parameters extracted from a path.
pub type Named<T> = Result<Path<T>, PathRejection>;

const HINT_SHARD: &str = "write the group and the number of the shard, such as orders/17";

pub fn named<T>(name: Named<T>) -> Result<T, ApiError> {
    let Path(name) = name.map_err(|error| {
        ApiError::bad_request(
            format!("invalid path: {error}"),
            "percent-encode names, and refer to brokers, shards, operators and plans by number",
        )
    })?;
    Ok(name)
}

pub fn cluster(name: Named<String>) -> Result<ClusterName, ApiError> {
    named(name).map(ClusterName::Text)
}

/// A cluster, and the name or number of something in it.
pub fn in_cluster<T>(name: Named<(String, T)>) -> Result<(ClusterName, T), ApiError> {
    named(name).map(|(cluster, rest)| (ClusterName::Text(cluster), rest))
}

pub(crate) fn shard(name: Named<(String, String, u32)>) -> Result<ShardName, ApiError> {
    let (cluster, group, number) = named(name)?;
    Ok(ShardName {
        cluster: ClusterName::Text(cluster),
        group,
        number,
    })
}

/// Parses `group/number`.
pub(crate) fn shard_parts(text: &str) -> Result<(&str, u32), ApiError> {
    let parts = text.rsplit_once('/').and_then(|(group, number)| {
        let digits = number.bytes().all(|byte| byte.is_ascii_digit());
        Some((group, number.parse().ok().filter(|_| digits)?))
    });
    parts.ok_or_else(|| ApiError::bad_request(format!("the shard is {text:?}"), HINT_SHARD))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shard_name_parses_into_group_and_number() {
        assert_eq!(shard_parts("a/b/17").ok(), Some(("a/b", 17)));
        for wrong in ["", "a", "a/", "a/+1", "a/-1", "a/4294967296", "a/1 "] {
            assert!(shard_parts(wrong).is_err(), "{wrong:?}");
        }
    }
}
