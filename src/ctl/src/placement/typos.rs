//! Warns of input that the center accepts, but that is probably mistyped. A check that fails does not fail the command.

use std::collections::BTreeSet;
use std::time::Duration;

use broker_contract::compaction::{self, COMPACTION};
use broker_contract::retention::{self, Limit, RETENTION};
use placement_model::entity::{GroupMode, NodeState, Rules};
use rest::brokers::Brokers;
use rest::groups::GroupView;

use super::settings::by_name;
use super::{ClusterApi, cluster_names};
use crate::http::Client;
use crate::output::{notify, printable};
use crate::suggest::nearest;

fn warn(text: &str, near_miss: Option<&str>) {
    let hint = near_miss.map(|known| format!("; did you mean {known}?"));
    notify(&printable(&format!(
        "warning: {text}{}",
        hint.unwrap_or_default()
    )));
}

/// Runs `create`, and warns if that has added the cluster of `--cluster` beside others.
pub(super) fn check_new_cluster<T>(client: &Client, create: impl FnOnce() -> T) -> T {
    let Some(name) = &client.cluster else {
        return create();
    };
    let names = || cluster_names(client).unwrap_or_default();
    let before = names();
    let result = create();
    if !before.is_empty() && !before.contains(name) && names().contains(name) {
        let near_miss = nearest(name, before.iter().map(String::as_str));
        warn(
            &format!("cluster {name} did not exist, and was created"),
            near_miss,
        );
    }
    result
}

/// Warns of each required label that no broker has.
pub(super) fn check_labels(api: &ClusterApi<'_>, rules: Option<Rules>) {
    let required = rules.unwrap_or_default().require;
    if required.is_empty() {
        return;
    }
    let Ok(brokers) = api.get::<Brokers>("/nodes") else {
        return;
    };
    let known: BTreeSet<String> = brokers
        .nodes
        .into_iter()
        .filter(|broker| broker.state != NodeState::Removed)
        .flat_map(|broker| by_name(broker.labels))
        .map(|(name, value)| format!("{name}={value}"))
        .collect();
    for label in required.iter().filter(|label| !known.contains(*label)) {
        let near_miss = nearest(label, known.iter().map(String::as_str));
        warn(&format!("no broker has the label {label}"), near_miss);
    }
}

/// Warns that a `group` which has grown to this many `shards` finds its keys elsewhere.
pub(super) fn check_growth(group: &GroupView, shards: u32) {
    if shards as usize > group.shards && group.mode != GroupMode::Assignment {
        let effect = if group.settings.contains_key(COMPACTION) {
            "their old values stay, and no later record or tombstone replaces those"
        } else {
            "a state machine no longer finds those keys"
        };
        let name = &group.name;
        let problem =
            format!("keys now map to other shards of {name}, and no data moves: {effect}");
        warn(&problem, None);
    }
}

/// Whether the settings have a retention of zero, which elsewhere often means no limit.
pub(super) fn keeps_nothing(settings: &[(String, String)]) -> bool {
    settings.iter().any(|(name, text)| {
        name == RETENTION
            && Limit::parse(text)
                .is_some_and(|limit| [limit.age_ms, limit.bytes].contains(&Some(0)))
    })
}

/// Says how the broker library reads those of a group's `settings` that it knows.
pub(super) fn explain_settings(settings: &[(String, String)]) {
    explain_retention(settings);
    for (name, text) in settings {
        match compaction::lifetime_ms(text).map(Duration::from_millis) {
            Some(Duration::ZERO) if name == COMPACTION => {
                warn(
                    &format!("with compaction={text}, a reader can miss any tombstone"),
                    None,
                );
            }
            Some(lifetime) if name == COMPACTION => notify(&format!(
                "unless the group is elastic or has a state machine, brokers with a compactor keep the last record \
                 of each key, and tombstones for at least {}",
                humantime::format_duration(lifetime)
            )),
            None if name == COMPACTION => {
                let remedy = compaction::SUGGESTION;
                warn(
                    &format!("the broker library ignores compaction={text}; {remedy}"),
                    None,
                );
            }
            _ if nearest(&name.to_lowercase(), [COMPACTION].into_iter()).is_some() => {
                warn(
                    &format!("the broker library ignores the setting {name:?}"),
                    Some(COMPACTION),
                );
            }
            _ => {}
        }
    }
}

fn explain_retention(settings: &[(String, String)]) {
    let Some((_, text)) = settings.iter().find(|(name, _)| name == RETENTION) else {
        for (name, _) in settings {
            let lowered = name.to_lowercase();
            if lowered.starts_with(RETENTION)
                || nearest(&lowered, [RETENTION].into_iter()).is_some()
            {
                warn(
                    &format!("the broker library ignores the setting {name:?}"),
                    Some(RETENTION),
                );
            }
        }
        return;
    };
    if keeps_nothing(settings) {
        let problem = format!("retention={text} deletes every record; remove it to keep them all");
        return warn(&problem, None);
    }
    let limit = Limit::parse(text).unwrap_or_default();
    let age = limit
        .age_ms
        .map(|age_ms| humantime::format_duration(Duration::from_millis(age_ms)));
    let meaning = match (age, limit.bytes.map(indicatif::BinaryBytes)) {
        (Some(age), Some(size)) => format!("{age}, and at most {size} for each shard"),
        (None, Some(size)) => format!("a size: {size} for each shard"),
        (Some(age), None) => match retention::as_size(text) {
            Some(size) => format!("a time in minutes: {age}; for a size, write {size}"),
            None => format!("a time: {age}"),
        },
        (None, None) if retention::is_unlimited(text) => {
            "no limit: all records are kept".to_owned()
        }
        (None, None) => {
            let problem = format!(
                "the broker library ignores retention={text}, and keeps all records; write {}",
                retention::suggestion(text)
            );
            return warn(&problem, None);
        }
    };
    notify(&printable(&format!(
        "the broker library reads retention={text} as {meaning}"
    )));
}
