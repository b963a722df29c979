//! Raises a group's min ISR to a majority after its replicas have risen. Raised at once, it would stop writes until the
//! new replicas are copied, so the group's setting [`PENDING_MIN_ISR`] holds it until then.

use placement_model::entity::{Group, Shard};
use placement_model::{Command, GroupChange, PENDING_MIN_ISR, State};

/// The min ISR that these replicas call for. The majority of two is both, with which any restart would stop writes.
fn majority(replicas: u8) -> Option<u8> {
    (replicas >= 3).then_some(replicas / 2 + 1)
}

/// Adds the group's pending min ISR to a change of its policy, or removes it. `names_min_isr` says whether the request
/// has chosen one.
pub fn follow_replicas(group: &Group, change: &mut GroupChange, names_min_isr: bool) {
    let Some(policy) = &change.policy else {
        return;
    };
    let stored = group.settings.values.get(PENDING_MIN_ISR);
    let is_wanted = !names_min_isr && (policy.replicas > group.policy.replicas || stored.is_some());
    let pending = majority(policy.replicas)
        .filter(|majority| is_wanted && *majority > policy.min_isr)
        .map(|majority| majority.to_string());
    if pending.as_ref() != stored {
        change
            .settings
            .entry(PENDING_MIN_ISR.to_owned())
            .or_insert(pending);
    }
}

/// The change that ends a group's pending min ISR, once all replicas of all its shards are in sync.
pub(crate) fn due_change(state: &State, group: &Group) -> Option<GroupChange> {
    let pending = group.settings.values.get(PENDING_MIN_ISR)?;
    let mut policy = group.policy.clone();
    // A member of an earlier version changes the replicas without updating the setting.
    let wanted = pending.parse().ok().min(majority(policy.replicas));
    policy.min_isr = policy.min_isr.max(wanted.unwrap_or(0));
    let is_complete =
        |shard: &Shard| shard.leader.is_some() && shard.isr().count() >= policy.replicas.into();
    let is_due = state.shards(group.id).iter().all(is_complete);
    is_due.then(|| GroupChange {
        group: group.id,
        expected: Some(group.policy.clone()),
        expected_settings: Some(group.settings.version),
        policy: Some(policy),
        settings: [(PENDING_MIN_ISR.to_owned(), None)].into(),
        ..GroupChange::default()
    })
}

/// Proposes the pending min ISRs that are due.
pub(crate) fn propose(state: &State, commands: &mut Vec<Command>) {
    let due = state.groups().filter_map(|group| due_change(state, group));
    commands.extend(due.map(Command::UpdateGroup));
}
