//! The mode of a group, and the rules for where its shards may be.

use super::Labels;
use crate::reply::Constraint;
use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The mode and rules of a group. The planners treat the groups with equal options as one class.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct GroupOptions {
    /// Fixed when the group is created.
    pub mode: GroupMode,
    /// Where its shards may be.
    pub rules: Rules,
    /// Whether its shards are split, merged and deleted. Fixed when the group is created.
    pub is_elastic: bool,
}

/// What the shards of a group are.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Serialize,
    Deserialize,
    ToSchema,
    ValueEnum,
)]
#[serde(rename_all = "snake_case")]
pub enum GroupMode {
    /// Replicated logs.
    #[default]
    Replicated,
    /// Work without data: each shard has one owner, and any broker can take it over.
    Assignment,
}

/// Where the shards of a group may be. A label is written `name=value`; the names `rack`, `zone` and `host` select the
/// broker's location.
#[derive(
    Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema,
)]
#[serde(default, deny_unknown_fields)]
pub struct Rules {
    /// A broker must have these labels. Several values of one name are alternatives.
    pub require: Vec<String>,
    /// A broker must have none of these labels.
    pub forbid: Vec<String>,
    /// Leaders are in these zones whenever possible.
    pub leader_zones: Vec<String>,
}

impl GroupOptions {
    /// Whether the group is an assignment group.
    pub fn is_assignment(&self) -> bool {
        self.mode == GroupMode::Assignment
    }
}

impl Rules {
    /// Whether a broker with these labels may hold a shard.
    pub fn allows(&self, labels: &Labels) -> bool {
        self.unmet(labels).is_none()
    }

    /// The first label that a broker must have (true) or must not have (false).
    pub fn unmet(&self, labels: &Labels) -> Option<(&String, bool)> {
        let is_met = |rule: &String| {
            let mut alternatives = self.require.iter();
            alternatives.any(|other| name_of(other) == name_of(rule) && labels.matches(other))
        };
        let lacking = self.require.iter().find(|rule| !is_met(rule));
        let forbidden = || self.forbid.iter().find(|rule| labels.matches(rule));
        (lacking.map(|rule| (rule, true))).or_else(|| Some((forbidden()?, false)))
    }

    /// The text of a constraint on a broker with these labels. It names the label, if that is the cause.
    pub fn describe(&self, constraint: Constraint, labels: &Labels) -> String {
        match self
            .unmet(labels)
            .filter(|_| constraint == Constraint::Labels)
        {
            Some((label, true)) => format!("{constraint} (it lacks {label})"),
            Some((label, false)) => format!("{constraint} (it has {label})"),
            None => constraint.to_string(),
        }
    }

    /// Whether a broker with these labels is in a preferred zone. Without preferences, every broker is.
    pub fn prefers(&self, labels: &Labels) -> bool {
        self.leader_zones.is_empty() || self.leader_zones.contains(&labels.zone)
    }
}

impl Labels {
    /// Whether the broker has the label `name=value`.
    fn matches(&self, label: &str) -> bool {
        match label.split_once('=') {
            Some(("rack", value)) => self.rack == value,
            Some(("zone", value)) => self.zone == value,
            Some(("host", value)) => self.host == value,
            Some((name, value)) => self.others.get(name).is_some_and(|own| own == value),
            None => false,
        }
    }
}

fn name_of(label: &str) -> &str {
    label.split_once('=').map_or(label, |(name, _)| name)
}
