//! Creating and deleting clusters and shard groups, as a broker does when its clients create a topic or queue.

use super::{ClusterName, Group, NewGroup, Policy, placement};
use crate::client::{CallOptions, Client};
use crate::{Code, Error};
use protocol::placement::v1::{
    CreateClusterRequest, CreateGroupsRequest, DeleteGroupRequest, DeleteGroupsRequest, GroupResult,
};

impl Client {
    /// Creates a cluster if it does not exist. The first broker registration also creates it.
    ///
    /// # Errors
    /// [`Error::Refused`] for an invalid name, and [`Error::Unavailable`].
    pub async fn create_cluster(&self, cluster: &ClusterName) -> Result<(), Error> {
        let message = CreateClusterRequest {
            cluster: Some(cluster.clone()),
        };
        let pending = self.call(
            CallOptions::IDEMPOTENT,
            message,
            |channel, request| async move { placement(channel).create_cluster(request).await },
        );
        match pending.await {
            Err(error) if error.code() == Some(Code::AlreadyExists) => Ok(()),
            response => response.map(drop),
        }
    }

    /// Creates a group and places its shards on serving brokers. Policy fields that are 0 use the defaults: three
    /// replicas, and a majority as the minimum ISR.
    ///
    /// # Errors
    /// [`Error::Refused`] with [`Code::AlreadyExists`] if the group exists, or with [`Code::FailedPrecondition`] if the
    /// brokers cannot host it. Retry after [`Error::OutcomeUnknown`].
    pub async fn create_group(
        &self,
        cluster: &ClusterName,
        name: &str,
        policy: Policy,
        shards: u32,
    ) -> Result<Group, Error> {
        self.create(cluster, NewGroup::new(name, shards).policy(policy))
            .await
    }

    /// Removes a group and its shards.
    ///
    /// # Errors
    /// [`Error::Refused`] with [`Code::NotFound`] if the group does not exist. Retry after [`Error::OutcomeUnknown`].
    pub async fn delete_group(&self, cluster: &ClusterName, name: &str) -> Result<(), Error> {
        let message = DeleteGroupRequest {
            cluster: Some(cluster.clone()),
            name: name.to_owned(),
        };
        let pending = self.call(
            CallOptions::AT_MOST_ONCE,
            message,
            |channel, request| async move { placement(channel).delete_group(request).await },
        );
        pending.await.map(drop)
    }

    /// Creates up to 1,000 groups with 100,000 shards in all. Returns the result of [`Client::create`] for each, in
    /// order.
    ///
    /// # Errors
    /// As for any request. After [`Error::OutcomeUnknown`], any of the groups may exist.
    pub async fn create_groups(
        &self,
        cluster: &ClusterName,
        groups: impl IntoIterator<Item = NewGroup>,
    ) -> Result<Vec<Result<Group, Error>>, Error> {
        let message = CreateGroupsRequest {
            cluster: Some(cluster.clone()),
            groups: groups
                .into_iter()
                .map(|group| group.into_request(cluster))
                .collect::<Result<_, _>>()?,
        };
        let pending = self.call(
            CallOptions::AT_MOST_ONCE,
            message,
            |channel, request| async move { placement(channel).create_groups(request).await },
        );
        Ok(pending.await?.results.into_iter().map(outcome).collect())
    }

    /// Deletes up to 1,000 groups. Returns the result of [`Client::delete_group`] for each, in order.
    ///
    /// # Errors
    /// As [`Client::create_groups`].
    pub async fn delete_groups(
        &self,
        cluster: &ClusterName,
        names: impl IntoIterator<Item = impl Into<String>>,
    ) -> Result<Vec<Result<(), Error>>, Error> {
        let message = DeleteGroupsRequest {
            cluster: Some(cluster.clone()),
            names: names.into_iter().map(Into::into).collect(),
        };
        let pending = self.call(
            CallOptions::AT_MOST_ONCE,
            message,
            |channel, request| async move { placement(channel).delete_groups(request).await },
        );
        Ok(pending
            .await?
            .results
            .into_iter()
            .map(|result| outcome(result).map(drop))
            .collect())
    }
}

fn outcome(result: GroupResult) -> Result<Group, Error> {
    Error::check_item(result.code, result.message, result.outcome_unknown)?;
    Ok(result.group.unwrap_or_default())
}
