//! Creates a group.

use super::{ClusterName, Group, GroupMode, Policy, Rules, placement};
use crate::Error;
use crate::client::{CallOptions, Client};
use protocol::placement::v1::CreateGroupRequest;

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

    /// Lets the shards be [split and merged](Client::reshard).
    pub fn elastic(mut self) -> NewGroup {
        self.request.elastic = true;
        self
    }

    /// Sets where the shards may be.
    pub fn rules(mut self, rules: Rules) -> NewGroup {
        self.request.rules = Some(rules);
        self
    }

    /// Adds a [setting](super::GroupSettings).
    pub fn setting(mut self, name: impl Into<String>, value: impl Into<String>) -> NewGroup {
        self.request.settings.insert(name.into(), value.into());
        self
    }

    /// Names the broker that already has the data. It leads every shard, and the other replicas are copied from it.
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
    /// brokers cannot host it. Retry after [`Error::OutcomeUnknown`].
    pub async fn create(&self, cluster: &ClusterName, group: NewGroup) -> Result<Group, Error> {
        let message = group.into_request(cluster)?;
        let call = |channel, request| async move { placement(channel).create_group(request).await };
        let response = self.call(CallOptions::AT_MOST_ONCE, message, call).await?;
        response.group.ok_or_else(|| Error::missing_field("group"))
    }
}
