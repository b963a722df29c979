//! Creates a group so that no member can ignore a part of the request.

use super::layout::split_group;
use super::{ClusterName, Group, GroupMode, Policy, Rules, scheduling};
use crate::Error;
use crate::client::{CallOptions, Client};
use crate::level::Level;
use native_api::placement_service_client::PlacementServiceClient;
use native_api::{CreateGroupRequest, CreateGroupResponse, CreateGroupWithRulesRequest};
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

/// A group to create with [`Client::create`].
#[derive(Clone, Debug, PartialEq)]
#[must_use]
pub struct NewGroup {
    request: CreateGroupRequest,
    source: Option<u32>,
}

impl NewGroup {
    /// A replicated group with the default policy and without rules.
    pub fn new(name: impl Into<String>, shards: u32) -> NewGroup {
        let request = CreateGroupRequest {
            name: name.into(),
            shards,
            ..CreateGroupRequest::default()
        };
        NewGroup {
            request,
            source: None,
        }
    }

    /// The name that it was given.
    pub fn name(&self) -> &str {
        &self.request.name
    }

    /// Sets the policy. Fields that are 0 use the defaults: three replicas, and a majority as the minimum ISR.
    pub fn policy(mut self, policy: Policy) -> NewGroup {
        self.request.policy = Some(policy);
        self
    }

    /// Sets whether the shards are replicated logs, or work with one owner.
    pub fn mode(mut self, mode: GroupMode) -> NewGroup {
        self.request.set_mode(mode);
        self
    }

    /// Lets the shards be [split and merged](Client::reshard). Needs version 0.5.0 of the center.
    pub fn elastic(mut self) -> NewGroup {
        self.request.elastic = true;
        self
    }

    /// Sets where the shards may be.
    pub fn rules(mut self, rules: Rules) -> NewGroup {
        self.request.rules = Some(rules);
        self
    }

    /// Adds a [setting](super::GroupSettings). Needs version 0.5.0 of the center.
    pub fn setting(mut self, name: impl Into<String>, value: impl Into<String>) -> NewGroup {
        self.request.settings.insert(name.into(), value.into());
        self
    }

    /// Names the broker that already has the data. It leads every shard, and the other replicas are copied from it.
    /// Needs version 0.4.0 of the center.
    pub fn adopt_from(mut self, broker: u32) -> NewGroup {
        self.source = Some(broker);
        self
    }

    pub(super) fn into_request(self, cluster: &ClusterName) -> Result<CreateGroupRequest, Error> {
        if self.source == Some(0) {
            return Err(Error::Invalid(
                "adopt_from needs a broker id, and those begin at 1".to_owned(),
            ));
        }
        Ok(CreateGroupRequest {
            cluster: Some(cluster.clone()),
            adopt_from: self.source.unwrap_or_default(),
            ..self.request
        })
    }
}

impl Client {
    /// Creates a group and places its shards on serving brokers.
    ///
    /// # Errors
    /// [`Error::Refused`] with `AlreadyExists` if the group exists, or with `FailedPrecondition` if the
    /// brokers cannot host it or the center is too old for it. Retry after [`Error::OutcomeUnknown`].
    pub async fn create(&self, cluster: &ClusterName, group: NewGroup) -> Result<Group, Error> {
        let adopts = group.source.is_some();
        let message = group.into_request(cluster)?;
        let has_settings = !message.settings.is_empty();
        let is_elastic = message.elastic;
        let response = self.call(CallOptions::AT_MOST_ONCE, message, send).await?;
        let created = response
            .group
            .ok_or_else(|| Error::missing_field("group"))?;
        // A proxy may have sent the two calls to members of different versions.
        let message = if adopts && created.mode.is_none() {
            "an older member created the group with empty shards, and adopted no data"
        } else if is_elastic && created.ranges.is_empty() {
            "an older member created a group that is not elastic"
        } else if has_settings && created.settings_version.is_none() {
            "an older member created the group without its settings"
        } else {
            return Ok(split_group(created).0);
        };
        Err(Error::OutcomeUnknown {
            message: message.to_owned(),
            leader: None,
        })
    }
}

async fn send(
    channel: Channel,
    request: Request<CreateGroupRequest>,
) -> Result<Response<CreateGroupResponse>, Status> {
    let mut placement = PlacementServiceClient::new(channel.clone());
    let group = request.get_ref();
    if group.elastic {
        Level::TWO
            .require(super::elastic::FEATURE, &channel, request.metadata())
            .await?;
    } else if !group.settings.is_empty() {
        Level::TWO
            .require("a group setting", &channel, request.metadata())
            .await?;
    } else if group.adopt_from != 0 {
        Level::ONE
            .require("adopt_from", &channel, request.metadata())
            .await?;
    } else if group.rules.is_some() || group.mode() != GroupMode::Replicated {
        let request = request.map(|group| CreateGroupWithRulesRequest {
            mode: group.mode,
            rules: group.rules.clone(),
            group: Some(group),
        });
        #[expect(
            deprecated,
            reason = "no member ignores the mode and the rules of this RPC"
        )]
        return scheduling(channel).create_group_with_rules(request).await;
    }
    placement.create_group(request).await
}
