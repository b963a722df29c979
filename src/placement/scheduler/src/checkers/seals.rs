//! Gives up the splits and merges that take too long.

use placement_model::entity::*;
use placement_model::{Command, State};

/// Outlasts a failover, and the removal of a lagging follower.
const SEAL_TIMEOUT_MS: Millis = 15_000;

/// Gives up the changes whose parents were not sealed in time.
pub fn overdue_seals(state: &State, now: Millis) -> impl Iterator<Item = Command> {
    state
        .sealing()
        .filter_map(move |id| match state.lineage(id)?.phase {
            Phase::Sealing(since, _) if now >= since + SEAL_TIMEOUT_MS => {
                Some(Command::Reopen(id, since))
            }
            _ => None,
        })
}
