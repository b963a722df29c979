//! Groups with rules, assignment groups, and the load of a cluster.

use super::{
    ClusterName, GetLoadResponse, Group, GroupChange, LoadSettings, NewGroup, Policy, Resource,
    Rules,
};
use crate::Error;
use crate::client::{CallOptions, Client, RESPONSE_BYTES_MAX};
use protocol::placement::v1::scheduling_service_client::SchedulingServiceClient;
use protocol::placement::v1::{GetLoadRequest, GroupMode, SetLoadSettingsRequest};
use protocol::resource::Amounts;
use tonic::transport::Channel;

pub(crate) fn scheduling(channel: Channel) -> SchedulingServiceClient<Channel> {
    SchedulingServiceClient::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX)
}

/// Amounts of the resources that a broker with logs measures. [`LoadReport`](crate::broker::LoadReport) has methods for
/// every [`Resource`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Resources {
    /// Disk space.
    pub disk_bytes: u64,
    /// Inbound network bandwidth.
    pub bytes_in_per_second: u64,
    /// Outbound network bandwidth.
    pub bytes_out_per_second: u64,
    /// The rate of requests.
    pub requests_per_second: u64,
}

/// The load of a broker. See [`Client::broker_loads`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BrokerLoad {
    /// The broker's id.
    pub broker: u32,
    /// Whether its reports are recent, and enough to decide by.
    pub is_fresh: bool,
    capacity: Amounts,
    used: Amounts,
}

impl BrokerLoad {
    /// How much of a resource it can sustain; `None` if the center does not know.
    pub fn capacity(&self, resource: Resource) -> Option<u64> {
        Some(self.capacity[resource as usize]).filter(|capacity| *capacity > 0)
    }

    /// How much of a resource it uses; `None` if the center knows no capacity for it.
    pub fn used(&self, resource: Resource) -> Option<u64> {
        self.capacity(resource)
            .map(|_| self.used[resource as usize])
    }
}

/// Whether the shards of a group are work with one owner, and not replicated logs.
pub fn is_assignment_group(group: &Group) -> bool {
    group.mode() == GroupMode::Assignment
}

impl Client {
    /// Creates a group whose shards have one owner each and no data. See
    /// [`Broker::assignments`](crate::broker::Broker::assignments).
    ///
    /// # Errors
    /// As [`Client::create_group_with_rules`].
    pub async fn create_assignment_group(
        &self,
        cluster: &ClusterName,
        name: &str,
        shards: u32,
        rules: Rules,
    ) -> Result<Group, Error> {
        self.create(
            cluster,
            NewGroup::new(name, shards)
                .mode(GroupMode::Assignment)
                .rules(rules),
        )
        .await
    }

    /// [`Client::create_group`] on the brokers that `rules` allow.
    ///
    /// # Errors
    /// As [`Client::create_group`].
    pub async fn create_group_with_rules(
        &self,
        cluster: &ClusterName,
        name: &str,
        policy: Policy,
        shards: u32,
        rules: Rules,
    ) -> Result<Group, Error> {
        self.create(
            cluster,
            NewGroup::new(name, shards).policy(policy).rules(rules),
        )
        .await
    }

    /// The rules of a group.
    ///
    /// # Errors
    /// [`Error::Refused`] if the group does not exist, and [`Error::Unavailable`].
    pub async fn rules(&self, cluster: &ClusterName, group: &str) -> Result<Rules, Error> {
        Ok(self.group(cluster, group).await?.rules.unwrap_or_default())
    }

    /// Replaces the rules of a group. The center then repairs the shards that violate them.
    ///
    /// # Errors
    /// [`Error::Refused`] if the group does not exist or a rule is malformed. Retry after [`Error::OutcomeUnknown`].
    pub async fn set_rules(
        &self,
        cluster: &ClusterName,
        group: &str,
        rules: Rules,
    ) -> Result<(), Error> {
        let change = GroupChange::new(group).rules(rules);
        self.update_group(cluster, change).await.map(drop)
    }

    /// The utilization of a cluster's brokers, its 20 hottest shards and its load settings.
    ///
    /// # Errors
    /// [`Error::Refused`] if the cluster does not exist, and [`Error::Unavailable`].
    pub async fn load(&self, cluster: &ClusterName) -> Result<GetLoadResponse, Error> {
        let message = GetLoadRequest {
            cluster: Some(cluster.clone()),
            limit: 0,
        };
        let pending = self.call(
            CallOptions::IDEMPOTENT,
            message,
            |channel, request| async move { scheduling(channel).get_load(request).await },
        );
        pending.await
    }

    /// The capacity and the use of every [`Resource`] on each serving broker.
    ///
    /// # Errors
    /// As [`Client::load`].
    pub async fn broker_loads(&self, cluster: &ClusterName) -> Result<Vec<BrokerLoad>, Error> {
        let message = GetLoadRequest {
            cluster: Some(cluster.clone()),
            limit: 1,
        };
        let pending = self.call(
            CallOptions::IDEMPOTENT,
            message,
            |channel, request| async move { scheduling(channel).get_load(request).await },
        );
        let loads = pending.await?.nodes.into_iter().map(|usage| BrokerLoad {
            broker: usage.node,
            is_fresh: usage.reports == "fresh",
            capacity: protocol::resource::amounts(usage.capacity.unwrap_or_default()),
            used: protocol::resource::amounts(usage.used.unwrap_or_default()),
        });
        Ok(loads.collect())
    }

    /// Changes the load settings of a cluster. Fields that are `None` are unchanged.
    ///
    /// # Errors
    /// [`Error::Refused`] for a value out of range. Retry after [`Error::OutcomeUnknown`].
    pub async fn set_load_settings(
        &self,
        cluster: &ClusterName,
        settings: LoadSettings,
    ) -> Result<(), Error> {
        let message = SetLoadSettingsRequest {
            cluster: Some(cluster.clone()),
            settings: Some(settings),
        };
        let pending = self.call(
            CallOptions::AT_MOST_ONCE,
            message,
            |channel, request| async move { scheduling(channel).set_load_settings(request).await },
        );
        pending.await.map(drop)
    }
}
