//! Groups with rules, assignment groups, and the load of a cluster.

use super::{ClusterName, GetLoadResponse, Group, LoadSettings, Policy, Rules};
use crate::Error;
use crate::client::{CallOptions, Client, RESPONSE_BYTES_MAX};
use protocol::placement::v1::scheduling_service_client::SchedulingServiceClient;
use protocol::placement::v1::{
    CreateGroupRequest, CreateGroupWithRulesRequest, GetLoadRequest, GetRulesRequest, GroupMode,
    SetLoadSettingsRequest, SetRulesRequest,
};
use tonic::transport::Channel;

pub(crate) fn scheduling(channel: Channel) -> SchedulingServiceClient<Channel> {
    SchedulingServiceClient::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX)
}

/// Whether the shards of a group are work with one owner, and not replicated logs.
pub fn is_assignment_group(group: &Group) -> bool {
    // Only an assignment group has no ISR.
    group.policy.is_some_and(|policy| policy.min_isr == 0)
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
        let group = new_group(cluster, name, Policy::default(), shards);
        self.create_group_in_mode(group, GroupMode::Assignment, rules)
            .await
    }

    /// [`Client::create_group`] on the brokers that `rules` allow.
    ///
    /// # Errors
    /// As [`Client::create_group`]. Also [`Error::Refused`] while a member of the center is too old.
    pub async fn create_group_with_rules(
        &self,
        cluster: &ClusterName,
        name: &str,
        policy: Policy,
        shards: u32,
        rules: Rules,
    ) -> Result<Group, Error> {
        let group = new_group(cluster, name, policy, shards);
        self.create_group_in_mode(group, GroupMode::Replicated, rules)
            .await
    }

    async fn create_group_in_mode(
        &self,
        group: CreateGroupRequest,
        mode: GroupMode,
        rules: Rules,
    ) -> Result<Group, Error> {
        let message = CreateGroupWithRulesRequest {
            group: Some(group),
            mode: mode.into(),
            rules: Some(rules),
        };
        let pending =
            self.call(
                CallOptions::AT_MOST_ONCE,
                message,
                |channel, request| async move {
                    scheduling(channel).create_group_with_rules(request).await
                },
            );
        let group = pending.await?.group;
        group.ok_or_else(|| Error::missing_field("group"))
    }

    /// The rules of a group.
    ///
    /// # Errors
    /// [`Error::Refused`] if the group does not exist, and [`Error::Unavailable`].
    pub async fn rules(&self, cluster: &ClusterName, group: &str) -> Result<Rules, Error> {
        let message = GetRulesRequest {
            cluster: Some(cluster.clone()),
            group: group.to_owned(),
        };
        let pending = self.call(
            CallOptions::IDEMPOTENT,
            message,
            |channel, request| async move { scheduling(channel).get_rules(request).await },
        );
        Ok(pending.await?.rules.unwrap_or_default())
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
        let message = SetRulesRequest {
            cluster: Some(cluster.clone()),
            group: group.to_owned(),
            rules: Some(rules),
        };
        let pending = self.call(
            CallOptions::AT_MOST_ONCE,
            message,
            |channel, request| async move { scheduling(channel).set_rules(request).await },
        );
        pending.await.map(drop)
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

fn new_group(cluster: &ClusterName, name: &str, policy: Policy, shards: u32) -> CreateGroupRequest {
    CreateGroupRequest {
        cluster: Some(cluster.clone()),
        name: name.to_owned(),
        policy: Some(policy),
        shards,
        assignment: Vec::new(),
    }
}
