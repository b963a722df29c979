//! Refuses new settings of a group that have no effect on the broker library, and names the stored ones.

use placement_model::entity::{ClusterId, Group, GroupOptions, Liveness};
use placement_model::{OWN_SETTINGS, Rejection, State};
use rest_types::setting_warnings::ignored;

/// Whether brokers of the library can hold a group. Other brokers may read any setting in their own way.
fn is_on_library(state: &State, cluster: ClusterId, options: &GroupOptions) -> bool {
    !options.is_assignment()
        && state.brokers(cluster).any(|broker| {
            broker.uses_library()
                && broker.liveness != Liveness::Removed
                && options.rules.allows(&broker.labels)
        })
}

/// Checks the settings that a request sets. A value that the group has already stays acceptable, so that a program can
/// write back what it has read.
pub(crate) fn check<'a>(
    state: &State,
    (cluster, options): (ClusterId, &GroupOptions),
    settings: impl Iterator<Item = (&'a String, &'a String)> + Clone,
    is_stored: impl Fn(&str) -> bool,
) -> Result<(), Rejection> {
    let mut new = ignored(settings)
        .filter(|(name, _)| !is_stored(name) && !state.is_own_setting(cluster, name));
    match new.next() {
        Some((_, sentence)) if is_on_library(state, cluster, options) => {
            Err(Rejection::Invalid(format!(
                "{sentence} (if your broker reads this setting itself, list its name in `placement-ctl broker config \
                 {OWN_SETTINGS}=NAME,...`)"
            )))
        }
        _ => Ok(()),
    }
}

/// A sentence for each stored setting of a cluster's groups that has no effect.
pub(crate) fn findings(state: &State, cluster: ClusterId) -> Vec<String> {
    let of_group = |group: &Group| {
        let found = ignored(group.settings.values.iter()).filter(|(name, _)| {
            !state.is_own_setting(cluster, name) && is_on_library(state, cluster, &group.options)
        });
        Vec::from_iter(found.map(|(_, sentence)| format!("group {}: {sentence}", group.name)))
    };
    state
        .groups_by_name(cluster, "")
        .flat_map(of_group)
        .collect()
}
