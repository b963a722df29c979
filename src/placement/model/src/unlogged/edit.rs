//! Edits of single labels, caps and limits. The commands replace them as a whole, so the Raft leader turns one edit at
//! a time into a command. Members of every version can apply that, and no data format is raised.

use crate::command::{Command, Description};
use crate::entity::*;
use crate::reply::{Missing, Rejection};
use crate::state::State;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// A change that keeps concurrent changes to other fields.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PartialUpdate {
    Broker(BrokerKey, BrokerEdit),
    Limits(ClusterId, LimitsChange),
}

/// A change of a broker. Fields that are `None` stay unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BrokerEdit {
    /// At least 1.
    pub weight: Option<u32>,
    /// Replaces all labels, before `set_labels`.
    pub labels: Option<Labels>,
    /// Replaces all caps, before the single ones.
    pub caps: Option<Caps>,
    /// Sets `rack`, `zone`, `host` or any other label; `None` removes it.
    pub set_labels: BTreeMap<String, Option<String>>,
    /// Sets or removes the cap on replicas.
    pub replica_cap: Option<Option<u32>>,
    /// Sets or removes the cap on leaderships.
    pub leader_cap: Option<Option<u32>>,
}

/// A change of a cluster's limits; omitted fields are unchanged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct LimitsChange {
    pub node_in: Option<u32>,
    pub node_out: Option<u32>,
    pub rack_in: Option<u32>,
    pub cluster: Option<u32>,
    #[serde(rename = "replace_after_ms")]
    pub replace_after: Option<Millis>,
    #[serde(rename = "operator_timeout_ms")]
    pub operator_timeout: Option<Millis>,
}

impl PartialUpdate {
    /// The command that makes this change to `state`.
    ///
    /// # Errors
    /// When the broker or the cluster does not exist.
    pub fn command(&self, state: &State) -> Result<Command, Rejection> {
        Ok(match self {
            PartialUpdate::Broker(key, edit) => {
                let broker = state
                    .broker(*key)
                    .ok_or(Rejection::Unknown(Missing::Broker(key.node)))?;
                Command::DescribeBroker(Description {
                    node: *key,
                    weight: edit.weight,
                    labels: edit.new_labels(&broker.labels),
                    caps: edit.new_caps(broker.caps),
                })
            }
            PartialUpdate::Limits(id, change) => {
                let cluster = state
                    .cluster(*id)
                    .ok_or(Rejection::Unknown(Missing::Cluster(*id)))?;
                Command::SetLimits {
                    cluster: *id,
                    limits: change.applied_to(&cluster.limits),
                }
            }
        })
    }
}

impl BrokerEdit {
    /// The labels after the edit; `None` if it names none.
    pub fn new_labels(&self, old: &Labels) -> Option<Labels> {
        let mut edited = self.labels.clone();
        for (name, value) in &self.set_labels {
            let labels = edited.get_or_insert_with(|| old.clone());
            match (name.as_str(), value.clone()) {
                ("rack", value) => labels.rack = value.unwrap_or_default(),
                ("zone", value) => labels.zone = value.unwrap_or_default(),
                ("host", value) => labels.host = value.unwrap_or_default(),
                (_, Some(value)) => drop(labels.others.insert(name.clone(), value)),
                (_, None) => drop(labels.others.remove(name)),
            }
        }
        edited
    }

    /// The caps after the edit; `None` if it names none.
    pub fn new_caps(&self, old: Caps) -> Option<Caps> {
        if self.replica_cap.is_none() && self.leader_cap.is_none() {
            return self.caps;
        }
        let caps = self.caps.unwrap_or(old);
        Some(Caps {
            replicas: self.replica_cap.unwrap_or(caps.replicas),
            leaders: self.leader_cap.unwrap_or(caps.leaders),
        })
    }
}

impl LimitsChange {
    /// The limits after the change.
    pub fn applied_to(&self, old: &Limits) -> Limits {
        Limits {
            node_in: self.node_in.unwrap_or(old.node_in),
            node_out: self.node_out.unwrap_or(old.node_out),
            rack_in: self.rack_in.unwrap_or(old.rack_in),
            cluster: self.cluster.unwrap_or(old.cluster),
            replace_after: self.replace_after.unwrap_or(old.replace_after),
            operator_timeout: self.operator_timeout.unwrap_or(old.operator_timeout),
        }
    }
}

impl From<Limits> for LimitsChange {
    fn from(limits: Limits) -> LimitsChange {
        LimitsChange {
            node_in: Some(limits.node_in),
            node_out: Some(limits.node_out),
            rack_in: Some(limits.rack_in),
            cluster: Some(limits.cluster),
            replace_after: Some(limits.replace_after),
            operator_timeout: Some(limits.operator_timeout),
        }
    }
}
