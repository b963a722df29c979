//! Finds a new set that does not accept writes yet.

use rest_types::members::NodeStatus;

use super::{CheckResult, Finding};

/// Finds a set that is still forming. Only the leader's status counts, because the others follow it within moments.
pub(super) fn check<'a>(mut statuses: impl Iterator<Item = &'a NodeStatus>) -> Option<Finding> {
    statuses.find(|status| status.leader == Some(status.node_id) && status.is_forming())?;
    let found = "they wait until a majority of set.members are voters";
    Some(
        Finding::new("writes", CheckResult::Bad, found).advise(
            "start the other servers of the set, or restart the members with a shorter list",
        ),
    )
}
