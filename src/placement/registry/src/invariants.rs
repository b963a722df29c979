//! Checks the invariants that must hold after every command, independently of the code that maintains them.

use crate::entity::*;
use crate::reply::Event;
use crate::state::State;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A violated invariant, with details.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation(pub Rule, pub String);

/// The invariants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rule {
    /// Every holder, waiter and owned instance has a live owner.
    OwnersLive,
    /// Each new holder of a claim gets a greater token, and each new registration of an instance a greater epoch.
    TokensRise,
    /// Waiters acquire a claim in arrival order.
    FirstComeFirstServed,
    /// An instance does not change owner while its owner lives.
    NotStolen,
    /// A service's counts match its instances.
    Counted,
    /// A closed broadcast does not change.
    ClosedForGood,
    /// One rolling restart and one broker at a time, and the restart stops when another broker fails.
    OneByOne,
    /// Replaying the events on the previous state gives the new state, and revisions increase.
    EventsComplete,
    /// Restoring from the records gives the same state.
    Restorable,
}

/// The previous state, and the greatest token or epoch ever seen for each key.
#[derive(Clone, Debug, Default)]
pub struct Previous {
    state: State,
    tokens: BTreeMap<EntryKey, u64>,
}

/// Collects violations.
#[derive(Default)]
struct Violations(Vec<Violation>);

impl Violations {
    /// `how` is lazy because nearly all checks pass.
    fn require(&mut self, rule: Rule, holds: bool, how: impl FnOnce() -> String) {
        if !holds {
            self.0.push(Violation(rule, how()));
        }
    }
}

impl Previous {
    /// Returns the violations in `state`, which `events` produced from the previous state, and advances to it.
    pub fn advance(
        &mut self,
        state: &State,
        events: &[Event],
        lease_lives: impl Fn(i64) -> bool,
    ) -> Vec<Violation> {
        let mut violations = Violations::default();
        let lives = |cluster: ClusterId, owner: &Owner| match *owner {
            Owner::Lease(lease) => lease_lives(lease),
            Owner::Node(node, epoch) => {
                let presence = state.presence(cluster, node);
                presence.is_some_and(|presence| {
                    presence.epoch == epoch && presence.up && !presence.hidden
                })
            }
        };
        for (entry_key, entry) in state.entries() {
            let owners = entry.owners();
            let all_live = owners.iter().all(|owner| lives(entry_key.cluster, owner));
            violations.require(Rule::OwnersLive, all_live, || {
                format!("{entry_key:?}: {entry:?}")
            });
        }
        for event in events {
            self.tokens(event, &mut violations);
            changes(event, &lives, &mut violations);
        }
        counted(state, &mut violations);
        self.restarts(state, events, &mut violations);
        let entries = state
            .entries()
            .map(|(entry_key, entry)| (entry_key.clone(), Arc::clone(entry)));
        let restored = State::restore_shared(state.counters(), entries);
        violations.require(Rule::Restorable, restored.as_ref() == Ok(state), || {
            "another state".to_owned()
        });
        let is_complete = self.follow(state, events);
        violations.require(Rule::EventsComplete, is_complete, || format!("{events:?}"));
        if !is_complete {
            self.state = state.clone();
        }
        violations.0
    }

    fn tokens(&mut self, event: &Event, violations: &mut Violations) {
        let same_holder = match (event.before.as_deref(), event.after.as_deref()) {
            (Some(Entry::Claim(before)), Some(Entry::Claim(after))) => {
                let (before, after) = (&before.holder, &after.holder);
                before.is(after) && !before.identity.is_other(&after.identity)
            }
            _ => false,
        };
        let token = match event.after.as_deref() {
            Some(Entry::Claim(claim)) => claim.token,
            Some(Entry::Instance(instance)) => instance.epoch,
            _ => return,
        };
        let is_instance = matches!(event.before.as_deref(), Some(Entry::Instance(_)));
        let greatest = self.tokens.entry(event.entry_key.clone()).or_default();
        let holds = token > *greatest || token == *greatest && (same_holder || is_instance);
        violations.require(Rule::TokensRise, holds, || {
            format!("{greatest}, then {event:?}")
        });
        *greatest = token.max(*greatest);
    }

    fn restarts(&self, state: &State, events: &[Event], violations: &mut Violations) {
        let fell = |event: &Event| match (event.before.as_deref(), event.after.as_deref()) {
            (Some(Entry::Presence(before)), after) => {
                before.up && after != Some(&Entry::Presence(*before))
            }
            _ => false,
        };
        let mut running = BTreeMap::new();
        for (cluster, id, restart) in state.all_running() {
            let others = running.insert(cluster, id);
            violations.require(Rule::OneByOne, others.is_none(), || {
                format!("{others:?} and {id} run")
            });
            let current = restart.turn().map(|(node, _)| Key::Broker(node));
            let mut dead = events
                .iter()
                .filter(|event| event.entry_key.cluster == cluster && fell(event));
            let was_running = self.state.running(cluster).is_some();
            let alone = dead.all(|event| Some(&event.entry_key.key) == current.as_ref());
            violations.require(Rule::OneByOne, alone || !was_running, || {
                format!("{restart:?} after {events:?}")
            });
            for node in &restart.done {
                let was_done = self
                    .state
                    .running(cluster)
                    .is_some_and(|(_, old)| old.done.contains(node));
                let up = state
                    .presence(cluster, *node)
                    .is_some_and(|presence| presence.up);
                violations.require(Rule::OneByOne, was_done || up, || {
                    format!("node {node} is not back")
                });
            }
        }
    }

    /// Replays the events on the previous state. Returns whether the result equals `state`.
    fn follow(&mut self, state: &State, events: &[Event]) -> bool {
        let mut revision = self.state.revision();
        let is_counted = events.first().is_none_or(|event| event.revision > revision);
        for event in events {
            let before = self.state.replace(&event.entry_key, event.after.clone());
            if before != event.before || before == event.after || event.revision < revision {
                return false;
            }
            revision = event.revision;
        }
        self.state.counters = state.counters;
        is_counted && revision == state.revision() && self.state == *state
    }
}

/// Checks the invariants on a single change.
fn changes(event: &Event, lives: &impl Fn(ClusterId, &Owner) -> bool, violations: &mut Violations) {
    match (event.before.as_deref(), event.after.as_deref()) {
        (Some(Entry::Claim(before)), Some(Entry::Claim(after)))
            if !before.holder.is(&after.holder) =>
        {
            let mut waiting = before.waiting.iter().map(|waiter| &waiter.holder);
            let next = waiting.find(|holder| lives(event.entry_key.cluster, &holder.owner));
            let in_order = next == Some(&after.holder);
            violations.require(Rule::FirstComeFirstServed, in_order, || {
                format!("{event:?}")
            });
        }
        (Some(Entry::Instance(before)), Some(Entry::Instance(after))) => {
            let is_same = before.owner == after.owner;
            violations.require(Rule::NotStolen, is_same, || format!("{event:?}"));
        }
        (Some(Entry::Broadcast(before)), Some(_)) => {
            violations.require(Rule::ClosedForGood, !before.closed, || format!("{event:?}"));
        }
        _ => {}
    }
}

/// Recounts the instances of every service.
fn counted(state: &State, violations: &mut Violations) {
    let mut counts: BTreeMap<(ClusterId, &str), [u32; 3]> = BTreeMap::new();
    for (entry_key, entry) in state.entries() {
        if let (Key::Instance(service, _), Entry::Instance(instance)) = (&entry_key.key, &**entry) {
            let [all, healthy, unhealthy] = counts.entry((entry_key.cluster, service)).or_default();
            *all += 1;
            *healthy += u32::from(instance.health == Health::Healthy);
            *unhealthy += u32::from(instance.health == Health::Unhealthy);
        }
    }
    for (entry_key, entry) in state.entries() {
        if let (Key::Service(name), Entry::Service(service)) = (&entry_key.key, &**entry) {
            let count = counts
                .remove(&(entry_key.cluster, name.as_str()))
                .unwrap_or_default();
            let stored = [service.instances, service.healthy, service.unhealthy];
            violations.require(Rule::Counted, stored == count, || {
                format!("{name}: {stored:?}, not {count:?}")
            });
        }
    }
    violations.require(Rule::Counted, counts.is_empty(), || {
        format!("{counts:?} are without a service")
    });
}
