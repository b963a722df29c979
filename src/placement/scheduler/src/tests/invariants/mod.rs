//! Checks the invariants that must hold after every command, independently of the code that maintains them.

mod history;
mod structure;

pub use history::Previous;

use placement_model::State;

/// A violated invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The invariant.
    pub rule: Rule,
    /// Details of the violation.
    pub found: String,
}

/// The invariants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rule {
    /// A shard's replicas are on distinct brokers, and their number matches the policy unless the shard is marked
    /// unhealthy.
    Replicas,
    /// The leader is in the ISR, and learners are not. The ELR is empty while the ISR has at least `min_isr` members,
    /// and the ISR is empty while there is no leader.
    Isr,
    /// A broker process that may be alive is never replaced by another.
    OneProcess,
    /// A new leader is serving under its current epoch.
    LeaderAlive,
    /// Leadership passes from a possibly live broker to another only through a period without an acting leader.
    Handover,
    /// A broker that joins an ISR is serving.
    JoinsAlive,
    /// Broker and shard epochs never decrease, even across deletions.
    EpochsGrow,
    /// A leader change or a replica removal bumps the leader epoch; every change bumps the shard epoch.
    EpochsCount,
    /// Each leader epoch of a shard has at most one leader.
    OneLeader,
    /// A leaderless shard keeps every complete replica eligible.
    ElrPreserved,
    /// Removing a replica leaves at least `min_isr` replicas in sync, or as many as before.
    EnoughInSync,
    /// Running moves stay within the cluster's limits.
    Limits,
    /// A cluster has at most one active plan.
    OnePlan,
    /// A finished operator never changes.
    EndsOnce,
    /// Restoring from the records gives the same state.
    Restorable,
    /// A shard of an assignment group is on exactly one broker, and has no operator.
    OneOwner,
    /// A broker that gets a replica or becomes an owner has labels that the group's rules allow.
    Labels,
    /// A broker that gets a replica is below the low disk watermark.
    Watermark,
}

/// Returns the violations in `state`, which one command produced from `previous`.
pub fn check(state: &State, previous: &Previous) -> Vec<Violation> {
    let mut violations = Vec::new();
    structure::check(state, &mut violations);
    previous.check(state, &mut violations);
    if State::restore(state.records()).as_ref() != Ok(state) {
        let found = "restoring the records gives a different state".to_owned();
        violations.push(Violation {
            rule: Rule::Restorable,
            found,
        });
    }
    violations
}

/// Asserts the invariants on each state of a history.
pub fn asserting() -> Box<dyn FnMut(&State)> {
    let mut previous = Previous::default();
    Box::new(move |state| {
        assert_eq!(check(state, &previous), []);
        previous.advance(state);
    })
}
