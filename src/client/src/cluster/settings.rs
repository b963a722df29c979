//! Reads the settings of a group, and changes a group.

use std::collections::BTreeMap;

use protocol::placement::v1::{GetGroupRequest, UpdateGroupRequest};

use super::{ClusterName, Group, Policy, Rules, placement};
use crate::client::CallOptions;
use crate::{Client, Error};

/// Values that the center stores with a group and sends to its brokers: at most 64, of 4,096 bytes in all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupSettings {
    /// Increases with each change. 0 if there never were any settings.
    pub version: u64,
    /// The values by name.
    pub values: BTreeMap<String, String>,
}

impl GroupSettings {
    pub(super) fn of(group: &Group) -> GroupSettings {
        GroupSettings {
            version: group.settings_version(),
            values: group.settings.clone().into_iter().collect(),
        }
    }
}

/// An atomic change for [`Client::update_group`]. What it does not name stays as it is.
#[derive(Clone, Debug, PartialEq)]
#[must_use]
pub struct GroupChange(UpdateGroupRequest);

impl GroupChange {
    /// A change of the group with this name.
    pub fn new(name: impl Into<String>) -> GroupChange {
        GroupChange(UpdateGroupRequest {
            name: name.into(),
            ..UpdateGroupRequest::default()
        })
    }

    /// Grows the group to this many shards, which maps some keys to other shards. If the group has a state machine or
    /// is compacted, that needs [`GroupChange::remap_keys`].
    pub fn shards(mut self, shards: u32) -> GroupChange {
        self.0.shards = Some(shards);
        self
    }

    /// Accepts that the keys which more shards map elsewhere lose their state, because no data moves.
    pub fn remap_keys(mut self) -> GroupChange {
        self.0.remap_keys = true;
        self
    }

    /// Replaces the whole policy. If that raises the replicas to three or more and its `min_isr` is 0, the min ISR
    /// rises to a majority once the new replicas are in sync.
    pub fn policy(mut self, policy: Policy) -> GroupChange {
        self.0.policy = Some(policy);
        self
    }

    /// Replaces the rules. The center then repairs the shards that violate them.
    pub fn rules(mut self, rules: Rules) -> GroupChange {
        self.0.rules = Some(rules);
        self
    }

    /// Sets a setting.
    pub fn setting(mut self, name: impl Into<String>, value: impl Into<String>) -> GroupChange {
        self.0.set_settings.insert(name.into(), value.into());
        self
    }

    /// Removes a setting.
    pub fn remove_setting(mut self, name: impl Into<String>) -> GroupChange {
        self.0.remove_settings.push(name.into());
        self
    }

    /// Requires that the settings have this version.
    pub fn if_version(mut self, version: u64) -> GroupChange {
        self.0.expected_settings_version = Some(version);
        self
    }
}

impl Client {
    /// Reads the settings of a group. A broker has them in its [`Layout`](super::Layout).
    ///
    /// # Errors
    /// As for any request, such as when the group does not exist.
    pub async fn group_settings(
        &self,
        cluster: &ClusterName,
        name: &str,
    ) -> Result<GroupSettings, Error> {
        Ok(GroupSettings::of(&self.group(cluster, name).await?))
    }

    pub(super) async fn group(&self, cluster: &ClusterName, name: &str) -> Result<Group, Error> {
        let message = GetGroupRequest {
            cluster: Some(cluster.clone()),
            name: name.to_owned(),
        };
        let calling = self.call(
            CallOptions::IDEMPOTENT,
            message,
            |channel, request| async move { placement(channel).get_group(request).await },
        );
        calling
            .await?
            .group
            .ok_or_else(|| Error::missing_field("group"))
    }

    /// Changes a group, and returns its settings afterwards.
    ///
    /// # Errors
    /// [`Error::Refused`] with [`Code::Aborted`](crate::Code::Aborted) if the settings have another version than
    /// required.
    pub async fn update_group(
        &self,
        cluster: &ClusterName,
        change: GroupChange,
    ) -> Result<GroupSettings, Error> {
        let message = UpdateGroupRequest {
            cluster: Some(cluster.clone()),
            ..change.0
        };
        let call = |channel, request| async move { placement(channel).update_group(request).await };
        let response = self.call(CallOptions::AT_MOST_ONCE, message, call).await?;
        let group = response.group.ok_or_else(|| Error::OutcomeUnknown {
            message: "the group was deleted meanwhile".to_owned(),
            leader: None,
        })?;
        Ok(GroupSettings::of(&group))
    }
}
