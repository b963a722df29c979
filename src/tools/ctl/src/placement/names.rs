//! Parsers for cluster, broker and shard names.

use super::ClusterApi;
use crate::api_paths::segment;
use crate::{Error, suggest};
use rest_types::brokers::Brokers;
use std::fmt;
use std::str::FromStr;

/// A broker id or alias.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BrokerName {
    Id(u32),
    Alias(String),
}

impl FromStr for BrokerName {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<BrokerName, &'static str> {
        match text.parse() {
            Ok(id) => Ok(BrokerName::Id(id)),
            Err(_) if text.is_empty() => Err("expected a number or an alias"),
            Err(_) => Ok(BrokerName::Alias(text.to_owned())),
        }
    }
}

impl fmt::Display for BrokerName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            BrokerName::Id(id) => write!(f, "{id}"),
            BrokerName::Alias(alias) => f.write_str(alias),
        }
    }
}

/// Kind and name of a new cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewCluster {
    /// The kind of broker.
    pub kind: String,
    /// Unique within the kind.
    pub name: String,
}

impl FromStr for NewCluster {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<NewCluster, &'static str> {
        match text.split_once(':') {
            Some((kind, name)) if !kind.is_empty() && !name.is_empty() => Ok(NewCluster {
                kind: kind.to_owned(),
                name: name.to_owned(),
            }),
            _ => Err("expected kind and name, such as mqtt:main"),
        }
    }
}

/// A shard name: `GROUP/N`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardName {
    /// Group name, which may contain slashes.
    pub group: String,
    /// Shard number within the group.
    pub number: u32,
}

impl FromStr for ShardName {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<ShardName, &'static str> {
        let parts = text.rsplit_once('/');
        let parts = parts.and_then(|(group, number)| Some((group, number.parse().ok()?)));
        match parts {
            Some((group, number)) if !group.is_empty() => Ok(ShardName {
                group: group.to_owned(),
                number,
            }),
            _ => Err("expected group and number, such as orders/17"),
        }
    }
}

/// Resolves a broker id or alias to an id.
pub(super) fn resolve_id(cluster_api: &ClusterApi<'_>, node: &BrokerName) -> Result<u32, Error> {
    let alias = match node {
        BrokerName::Id(id) => return Ok(*id),
        BrokerName::Alias(alias) => alias,
    };
    let brokers = cluster_api.get::<Brokers>("/nodes")?.nodes;
    let named: Vec<u32> = brokers
        .iter()
        .filter(|broker| broker.alias == *alias)
        .map(|broker| broker.id.0)
        .collect();
    if named.len() > 1 {
        return Err(Error::Center(format!(
            "the brokers {named:?} all have the alias {alias}: name one by its id"
        )));
    }
    named.first().copied().ok_or_else(|| {
        let aliases = brokers.iter().map(|broker| broker.alias.as_str());
        let near = suggest::nearest(alias, aliases);
        let hint = near.map_or_else(String::new, |near| format!("; did you mean {near}?"));
        Error::NoBroker(alias.clone(), hint)
    })
}

/// The API path of a shard, relative to its cluster.
pub(super) fn path(ShardName { group, number }: &ShardName, rest: &str) -> String {
    format!("/shards/{}/{number}{rest}", segment(group))
}
