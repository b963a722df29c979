//! Warns of input that the center accepts, but that is probably mistyped. A check that fails does not fail the command.

use std::cell::LazyCell;
use std::collections::BTreeSet;

use conventions::compaction::COMPACTION;
use conventions::retention::RETENTION;
use placement_model::entity::{BrokerLifecycle, GroupMode, Rules};
use placement_model::{OWN_SETTINGS, PENDING_MIN_ISR, STATE_MACHINE, lists_setting};
use rest_types::brokers::Brokers;
use rest_types::clusters::Settings;
use rest_types::groups::GroupView;
use rest_types::setting_warnings;

use super::labels::by_name;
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
        .filter(|broker| broker.state != BrokerLifecycle::Removed)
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
        } else if group.settings.contains_key(STATE_MACHINE) {
            "the state machine no longer finds those keys"
        } else {
            "what was written for them stays in their old shards"
        };
        let name = &group.name;
        let problem =
            format!("keys now map to other shards of {name}, and no data moves: {effect}");
        warn(&problem, None);
    }
}

/// Says what the min ISR of a `group` means for its new number of replicas.
pub(super) fn explain_min_isr(group: &GroupView) {
    let (name, min_isr) = (&group.name, group.policy.min_isr);
    if let Some(pending) = group.settings.get(PENDING_MIN_ISR) {
        notify(&printable(&format!(
            "the min ISR rises from {min_isr} to {pending} once all replicas are in sync"
        )));
    } else if min_isr > 1 && min_isr == group.policy.replicas {
        let problem = format!(
            "the min ISR stays {min_isr}, so writes stop while any replica is down; to allow \
             them, run {}",
            conventions::remedy::command(
                "group update",
                &[name],
                &format!("--min-isr {}", min_isr - 1)
            )
        );
        warn(&problem, None);
    }
}

/// Whether the settings have a retention of zero.
pub(super) fn keeps_nothing(settings: &[(String, String)]) -> bool {
    settings
        .iter()
        .any(|(name, text)| name == RETENTION && setting_warnings::keeps_nothing(text))
}

/// Says how the broker library reads a group's `settings`, and warns of probable mistakes.
pub(super) fn explain_settings(api: &ClusterApi<'_>, settings: &[(String, String)]) {
    for (name, text) in settings {
        if let Some(meaning) = setting_warnings::meaning(name, text) {
            notify(&printable(&meaning));
        }
    }
    let own = LazyCell::new(|| {
        let config = api.get::<Settings>("/config?node=0").ok();
        config.and_then(|mut config| config.values.remove(OWN_SETTINGS))
    });
    let is_own = |name: &str| own.as_ref().is_some_and(|list| lists_setting(list, name));
    let pairs = settings.iter().map(|(name, text)| (name, text));
    for problem in setting_warnings::warnings(pairs, is_own) {
        warn(&problem, None);
    }
}
