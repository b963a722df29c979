//! Finds the groups whose `retention` the broker library ignores.

use super::problems::{listed, warning};
use broker_contract::retention::{self, Limit, RETENTION};
use placement_model::State;
use placement_model::entity::ClusterId;
use rest::health::Problem;

/// Other brokers may read the setting in their own way.
pub(super) fn problem(state: &State, cluster: ClusterId) -> Option<Problem> {
    let of_library = Vec::from_iter(state.nodes(cluster).filter(|broker| broker.uses_library()));
    let findings = state.groups_by_name(cluster, "").filter_map(|group| {
        let text = group.settings.values.get(RETENTION)?;
        let is_ignored = Limit::parse(text).is_none()
            && !retention::is_unlimited(text)
            && !group.options.is_assignment()
            && of_library
                .iter()
                .any(|broker| group.options.rules.allows(&broker.labels));
        is_ignored.then(|| {
            let (name, valid) = (&group.name, retention::suggestion(text));
            format!("the brokers ignore retention={text:?} of group {name} (write {valid})")
        })
    });
    let remedy =
        "all records are kept until you correct the value with `placement-ctl group settings`";
    Some(warning(
        "retention_ignored",
        listed(findings.collect())?,
        remedy,
    ))
}
