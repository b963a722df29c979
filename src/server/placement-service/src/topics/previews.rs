//! Says what a change of a group would mean and what it would harm. `placement-ctl` and the console ask before a harm.

use super::ignored_settings;
use super::service::Groups;
use super::updates::change_of;
use crate::Result;
use crate::names::{ClusterName, find_group};
use conventions::compaction::{self, COMPACTION};
use conventions::retention::{Limit, RETENTION};
use placement_model::entity::{ClusterId, Group, GroupOptions, Liveness, Policy, Unclean};
use placement_model::unlogged::requests::Update;
use placement_model::{State, counted};
use rest_types::groups::GroupPreview;
use rest_types::setting_warnings;

impl Groups<'_> {
    /// Previews an update of a group. If the group `is_new`, the update changes the defaults of a replicated group.
    pub async fn preview(
        self,
        cluster: &ClusterName,
        name: &str,
        update: &Update,
        is_new: bool,
    ) -> Result<GroupPreview> {
        let read = |state: &State, cluster| {
            if is_new {
                of_creation(state, cluster, update)
            } else {
                of_update(state, find_group(state, cluster, name)?, update)
            }
        };
        Ok(self.store.read_cluster(cluster, read).await?.0)
    }
}

fn of_creation(state: &State, cluster: ClusterId, update: &Update) -> Result<GroupPreview> {
    let options = GroupOptions {
        rules: update.rules.clone().unwrap_or_default(),
        ..GroupOptions::default()
    };
    ignored_settings::check(state, (cluster, &options), set_by(update), |_| false)?;
    let patch = update.policy.clone().unwrap_or_default();
    let policy = patch.new_policy(options.mode);
    let mut preview = of_settings(state, cluster, update);
    let brokers = eligible_brokers(state, cluster, &options);
    preview.harms.extend(shortage(&policy, brokers, true));
    preview.meanings.extend(no_spare_replica(&policy));
    Ok(preview)
}

fn of_update(state: &State, group: &Group, update: &Update) -> Result<GroupPreview> {
    let change = change_of(state, group, update, false)?;
    let (old, new) = (
        &group.policy,
        change.policy.as_ref().unwrap_or(&group.policy),
    );
    let mut preview = of_settings(state, group.cluster, update);
    if !group.options.is_assignment() {
        let deletions = set_by(update).filter_map(|(name, text)| {
            deletion(
                name,
                group.settings.values.get(name).map(String::as_str),
                text,
            )
        });
        preview.harms.extend(deletions);
    }
    let count = state.shards(group.id).len();
    if let Some(wanted) = update.shards.filter(|wanted| *wanted as usize > count)
        && !group.options.is_elastic
    {
        preview.harms.push(format!(
            "going from {} to {wanted} cannot be undone: \
             keys then map to other shards, and no data moves",
            counted(count, "shard")
        ));
    }
    let options = GroupOptions {
        rules: update
            .rules
            .as_ref()
            .unwrap_or(&group.options.rules)
            .clone(),
        ..group.options
    };
    let raises_min_isr = new.min_isr > old.min_isr;
    if raises_min_isr || new.replicas > old.replicas || options.rules != group.options.rules {
        let brokers = eligible_brokers(state, group.cluster, &options);
        preview.harms.extend(shortage(new, brokers, raises_min_isr));
    }
    if (new.replicas, new.min_isr) != (old.replicas, old.min_isr) {
        preview.meanings.extend(no_spare_replica(new));
    }
    preview.harms.extend(of_policy(state, group, new));
    Ok(preview)
}

/// The settings that an update sets, and does not remove.
fn set_by(update: &Update) -> impl Iterator<Item = (&String, &String)> + Clone {
    let settings = update.settings.iter();
    settings.filter_map(|(name, value)| Some((name, value.as_ref()?)))
}

fn of_settings(state: &State, cluster: ClusterId, update: &Update) -> GroupPreview {
    let meanings = set_by(update).filter_map(|(name, text)| setting_warnings::meaning(name, text));
    GroupPreview {
        meanings: meanings.collect(),
        harms: setting_warnings::warnings(set_by(update), |name| {
            state.is_own_setting(cluster, name)
        }),
    }
}

/// The records that a new value of a setting deletes, and the `old` one keeps. A retention of zero has its own warning.
fn deletion(name: &str, old: Option<&str>, new: &str) -> Option<String> {
    let records = match name {
        RETENTION if !setting_warnings::keeps_nothing(new) => {
            let (old, new) = (
                old.and_then(Limit::parse).unwrap_or_default(),
                Limit::parse(new)?,
            );
            let is_lower = |new: Option<u64>, old: Option<u64>| {
                new.is_some_and(|new| old.is_none_or(|old| new < old))
            };
            (is_lower(new.age_ms, old.age_ms) || is_lower(new.bytes, old.bytes))
                .then_some("the records beyond that limit")
        }
        COMPACTION if old.and_then(compaction::lifetime_ms).is_none() => {
            compaction::lifetime_ms(new).map(|_| "all records but the last of each key")
        }
        _ => None,
    }?;
    Some(format!(
        "{name}={new} deletes {records} for good, whether or not they were read"
    ))
}

/// The number of brokers that may hold the shards of a group, now or once they are back.
fn eligible_brokers(state: &State, cluster: ClusterId, options: &GroupOptions) -> usize {
    let eligible = state.brokers(cluster).filter(|broker| {
        !broker.run.hidden
            && broker.liveness != Liveness::Removed
            && options.rules.allows(&broker.labels)
    });
    eligible.count()
}

/// The harm of having too few `brokers`. Under new rules alone, the replicas stay in place, and meet the old min ISR.
fn shortage(policy: &Policy, brokers: usize, has_new_min_isr: bool) -> Option<String> {
    let cause = format!("{} can hold its shards", counted(brokers, "broker"));
    let min_isr = policy.min_isr;
    if has_new_min_isr && usize::from(min_isr) > brokers {
        return Some(format!(
            "writes stop until brokers are added: the min ISR is {min_isr}, but {cause}"
        ));
    }
    (usize::from(policy.replicas) > brokers).then(|| {
        let replicas = counted(policy.replicas, "replica");
        format!("the group cannot be placed with {replicas} of each shard: {cause}")
    })
}

fn no_spare_replica(policy: &Policy) -> Option<String> {
    let min_isr = policy.min_isr;
    (min_isr > 1 && min_isr == policy.replicas).then(|| {
        format!(
            "a min ISR of {min_isr} needs every replica, \
             so a shard refuses writes while one is down"
        )
    })
}

/// What the `new` policy takes from the shards that a group has.
fn of_policy(state: &State, group: &Group, new: &Policy) -> Vec<String> {
    let (old, shards) = (&group.policy, state.shards(group.id));
    let (all, min_isr) = (counted(shards.len(), "shard"), new.min_isr);
    let mut harms = Vec::new();
    if new.replicas < old.replicas {
        let dropped = counted(old.replicas - new.replicas, "replica");
        harms.push(format!("the brokers delete {dropped} of each of {all}"));
    }
    if min_isr > old.min_isr {
        let short = shards
            .iter()
            .filter(|shard| shard.isr().count() < usize::from(min_isr))
            .count();
        if short > 0 {
            harms.push(format!(
                "writes stop at once in {short} of {all}, \
                 until {min_isr} replicas are in sync there"
            ));
        }
    } else if min_isr < old.min_isr {
        let replicas = counted(min_isr, "replica");
        harms.push(format!(
            "a write can be acknowledged with only {replicas} in sync, \
             so fewer failures can lose it"
        ));
    }
    if new.unclean == Unclean::Allow && old.unclean != Unclean::Allow {
        harms.push(
            "an unclean election can lose acknowledged records without a question".to_owned(),
        );
    }
    harms
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_stricter_setting_deletes_records() {
        for (name, old, new, deletes) in [
            (RETENTION, None, "7d", true),
            (RETENTION, Some("7d"), "1d", true),
            (RETENTION, Some("7d"), "time:7d,size:1GiB", true),
            (RETENTION, Some("7d"), "7d", false),
            (RETENTION, Some("7d"), "30d", false),
            (RETENTION, Some("7d"), "forever", false),
            (COMPACTION, None, "1d", true),
            (COMPACTION, Some("1d"), "2d", false),
            ("team", None, "1d", false),
        ] {
            let harm = deletion(name, old, new);
            assert_eq!(harm.is_some(), deletes, "{name}: {old:?} to {new}");
        }
    }
}
