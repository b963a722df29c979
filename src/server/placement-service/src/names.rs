//! The names by which requests refer to clusters, brokers, groups and shards. They display as in the audit log.

use crate::Result;
use frontend::error::ServiceError;
use frontend::raft::Caller;
use frontend::server::cluster_name::check_cluster;
use placement_model::entity::{BrokerEpoch, BrokerId, Cluster, ClusterId, Group, Shard, ShardId};
use placement_model::{ConsumerGroup, State};
use std::fmt;

#[derive(Clone, Debug)]
pub enum ClusterName {
    Full {
        kind: String,
        name: String,
    },
    /// As people write it: `kind:name`, or the name alone if that is unambiguous.
    Text(String),
}

impl ClusterName {
    /// Validates a kind and a name.
    pub fn full(kind: String, name: String) -> Result<ClusterName> {
        check_cluster(&kind, &name)?;
        Ok(ClusterName::Full { kind, name })
    }

    /// The kind and the name, if both were given.
    pub(crate) fn parts(&self) -> Option<(&str, &str)> {
        match self {
            ClusterName::Full { kind, name } => Some((kind, name)),
            ClusterName::Text(text) => text.split_once(':'),
        }
    }

    /// Looks up the cluster, and checks the caller's access to it. Every request that names a cluster comes through
    /// here.
    pub(crate) fn find<'a>(&self, state: &'a State) -> Result<&'a Cluster> {
        let found = self.resolve(state);
        match (&found, self) {
            (Ok(Cluster { kind, name, .. }), _) | (_, ClusterName::Full { kind, name }) => {
                Caller::admit_to(kind, name)?
            }
            (Err(_), ClusterName::Text(_)) => {}
        }
        found
    }

    /// Like [`ClusterName::find`], but a grant on the consumer group `consumer` is enough for a consumer's request.
    pub(crate) fn find_for_consumer<'a>(
        &self,
        state: &'a State,
        consumer: &str,
    ) -> Result<&'a Cluster> {
        if let Some((kind, name)) = self.parts()
            && Caller::has_consumer_grant(kind, name, consumer)
        {
            return find_cluster(state, kind, name);
        }
        self.find(state).map_err(|error| match (error, self) {
            // Only consumers give a cluster's full name. A grant on their consumer group would have been enough.
            (ServiceError::Denied(reason), ClusterName::Full { .. }) => {
                ServiceError::Denied(format!("{reason}, and to its consumer group {consumer:?}"))
            }
            (other, _) => other,
        })
    }

    fn resolve<'a>(&self, state: &'a State) -> Result<&'a Cluster> {
        let text = match self {
            ClusterName::Text(text) => text,
            ClusterName::Full { kind, name } => return find_cluster(state, kind, name),
        };
        let with_kind = text.split_once(':');
        if let Some(cluster) = with_kind.and_then(|(kind, name)| state.cluster_named(kind, name)) {
            return Ok(cluster);
        }
        let mut same = state
            .clusters()
            .filter(|cluster| cluster.name == *text && Caller::may_read(&full_name(cluster)));
        match (same.next(), same.next()) {
            (Some(cluster), None) => Ok(cluster),
            (None, _) => Err(missing(self)),
            (Some(one), Some(other)) => Err(ServiceError::Unclear {
                message: format!("several clusters are named {text:?}"),
                hint: format!("write {:?} or {:?}", full_name(one), full_name(other)),
            }),
        }
    }
}

impl fmt::Display for ClusterName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (ClusterName::Full { name, .. } | ClusterName::Text(name)) = self;
        write!(f, "cluster {name:?}")
    }
}

/// A broker's registration.
pub struct SessionName {
    pub cluster: ClusterName,
    pub broker: BrokerId,
    pub epoch: BrokerEpoch,
}

pub struct ShardName {
    pub cluster: ClusterName,
    pub group: String,
    pub number: u32,
}

impl ShardName {
    pub(crate) fn find<'a>(&self, state: &'a State) -> Result<(ShardId, &'a Shard)> {
        let (name, number) = (&self.group, self.number);
        let group = find_group(state, self.cluster.find(state)?.id, name)?.id;
        let id = ShardId { group, number };
        let unknown = || ServiceError::NotFound(format!("group {name:?} has no shard {number}"));
        Ok((id, state.shard(id).ok_or_else(unknown)?))
    }
}

impl fmt::Display for ShardName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "shard {}/{} of {}",
            self.group, self.number, self.cluster
        )
    }
}

pub struct ConsumerGroupName {
    pub cluster: ClusterName,
    pub group: String,
    pub name: String,
}

impl ConsumerGroupName {
    pub(crate) fn topic<'a>(&self, state: &'a State) -> Result<&'a Group> {
        let cluster = self.cluster.find_for_consumer(state, &self.name)?;
        find_group(state, cluster.id, &self.group)
    }

    pub(crate) fn find<'a>(&self, state: &'a State) -> Result<ConsumerGroup<'a>> {
        state
            .consumer_group(self.topic(state)?.id, &self.name)
            .ok_or_else(|| missing(self))
    }
}

impl fmt::Display for ConsumerGroupName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "consumer group {:?} of group {:?} in {}",
            self.name, self.group, self.cluster
        )
    }
}

fn find_cluster<'a>(state: &'a State, kind: &str, name: &str) -> Result<&'a Cluster> {
    let cluster = state.cluster_named(kind, name);
    cluster.ok_or_else(|| missing(format_args!("cluster {kind}/{name}")))
}

pub(crate) fn find_group<'a>(
    state: &'a State,
    cluster: ClusterId,
    name: &str,
) -> Result<&'a Group> {
    let group = state.group_named(cluster, name);
    group.ok_or_else(|| missing(format_args!("group {name:?}")))
}

/// The refusal of a request that expects another id than the one that `what` has.
pub(crate) fn replaced(what: impl fmt::Display) -> ServiceError {
    ServiceError::Harmful(format!(
        "{what} was deleted and created again in the meantime; nothing was changed"
    ))
}

pub(crate) fn is_in_cluster(state: &State, shard: ShardId, cluster: ClusterId) -> bool {
    (state.group(shard.group)).is_some_and(|group| group.cluster == cluster)
}

/// Validates a broker id.
pub fn broker_id(broker: u32) -> Result<BrokerId> {
    any_broker(broker).ok_or(ServiceError::Invalid("node ids start at 1"))
}

/// Converts an optional broker id; 0 is `None`.
pub fn any_broker(broker: u32) -> Option<BrokerId> {
    (broker != 0).then_some(BrokerId(broker))
}

/// A cluster's full name: `kind:name`.
pub fn full_name(cluster: &Cluster) -> String {
    format!("{}:{}", cluster.kind, cluster.name)
}

/// A shard's name: `group/number`. The group may have been deleted.
pub fn shard_name(state: &State, id: ShardId) -> String {
    let group = state.group(id.group).map(|group| group.name.as_str());
    format!("{}/{}", group.unwrap_or("(deleted)"), id.number)
}

pub fn missing(what: impl fmt::Display) -> ServiceError {
    ServiceError::NotFound(format!("there is no {what}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use placement_model::Command;

    #[test]
    fn kind_is_required_only_for_ambiguous_names() {
        let mut state = State::default();
        for (index, (kind, name)) in (1..).zip([("mqtt", "main"), ("log", "main"), ("log", "x")]) {
            let (kind, name) = (kind.to_owned(), name.to_owned());
            state.apply(index, 0, Command::CreateCluster { name, kind });
        }
        let found = |name: &str| {
            let found = ClusterName::Text(name.to_owned()).find(&state);
            (found.map(|cluster| cluster.id.0)).map_err(|error| error.info().error_code)
        };
        assert_eq!(found("mqtt:main"), Ok(1));
        assert_eq!(found("log:main"), Ok(2));
        assert_eq!(found("x"), Ok(3));
        assert_eq!(found("main"), Err("bad_request"));
        for unknown in ["", ":", "mqtt:x", "mqtt"] {
            assert_eq!(found(unknown), Err("not_found"));
        }
    }
}
