//! Long queues, many owners ending at once, and exhausted quotas.

use super::fixture::*;
use crate::entity::*;
use crate::{Command, CommandContext, Counters, Rejection, Reply, State};
use std::assert_matches;
use std::collections::BTreeSet;
use std::sync::Arc;

const TURN: CommandContext<'static> = CommandContext {
    index: 9,
    time: 1_000,
    lease_lives: &|_| true,
};

fn state(entries: impl IntoIterator<Item = (EntryKey, Entry)>) -> State {
    let counters = Counters {
        revision: 5,
        time: 7,
    };
    State::restore(counters, entries).expect("each is there once")
}

fn at(key: Key) -> EntryKey {
    let cluster = CLUSTER;
    EntryKey { cluster, key }
}

/// A lock held by the first lease, with the others waiting.
fn queue(name: &str, leases: &[i64]) -> (EntryKey, Entry) {
    let mut waiting = leases.iter().map(|lease| Waiter {
        holder: holder(Owner::Lease(*lease)),
        hold: (lease % 2 == 0).then_some(50),
    });
    let claim = Claim {
        holder: waiting.next().expect("at least one lease").holder,
        token: 1,
        until: None,
        waiting: waiting.map(Arc::new).collect(),
    };
    let entry_key = at(Key::Claim(Purpose::Lock, name.to_owned()));
    (entry_key, Entry::Claim(claim))
}

#[test]
fn ending_leases_together_equals_ending_them_in_sequence() {
    let digits = |number: i64| [number / 125, number / 25 % 5, number / 5 % 5, number % 5];
    let orders = (0..625).map(digits);
    let orders = orders.filter(|order| order.iter().collect::<BTreeSet<_>>().len() == 4);
    let queues = orders.map(|order| queue(&format!("{order:?}"), &order));
    let mut together = state(queues);
    let queues = together.entries().count();
    let member = registration("s", "i", Some(Owner::Lease(1)));
    together.apply(&TURN, Command::Register(member));
    let mut one_by_one = together.clone();
    // The last lease owns nothing, and lease 0 stays alive.
    let ended = [3, 1, 2, 4, 9];
    for lease in ended {
        one_by_one.end_leases(&TURN, &[lease]);
    }
    let events = together.end_leases(&TURN, &ended);
    assert_eq!(together, one_by_one);
    assert_eq!(events.len(), queues + 2, "one event per entry");
}

#[test]
fn failed_try_lock_does_not_rewrite_the_claim() {
    let (entry_key, entry) = queue("a", &[1, 2, 3]);
    let mut state = state([(entry_key.clone(), entry)]);
    let known = |state: &State| Arc::clone(state.get(&entry_key).expect("it is there"));
    let before = known(&state);
    let reply = state.apply(&TURN, lock(Owner::Lease(9), false)).reply;
    assert_matches!(reply, Reply::Claim { acquired, .. } if !acquired);
    assert!(
        Arc::ptr_eq(&before, &known(&state)),
        "the entry is not replaced"
    );
}

#[test]
fn waiter_can_leave_when_quota_is_exhausted() {
    let (full, mut entry) = queue("b", &[1]);
    if let Entry::Claim(claim) = &mut entry {
        claim.holder.value = "x".repeat(65 * 1024 * 1024);
    }
    let mut state = state([(full, entry), queue("a", &[1, 2, 3])]);
    let mut acquire_as = |lease, waits| state.apply(&TURN, lock(Owner::Lease(lease), waits)).reply;
    let refused = acquire_as(9, true);
    assert_matches!(refused, Reply::Refused(Rejection::Limit(_)));
    let Reply::Claim { acquired, claim } = acquire_as(2, false) else {
        panic!("it may leave");
    };
    assert!(!acquired);
    assert_eq!(claim.waiting.len(), 1, "{claim:?}");
    let kept = acquire_as(1, false);
    assert_matches!(kept, Reply::Claim { acquired, .. } if acquired);
}

#[test]
fn names_and_check_paths_count_toward_quota() {
    let name = || "x".repeat(250);
    let size = |key, entry| state([(at(key), entry)]).size(CLUSTER);
    assert!(size(Key::Counter(name()), Entry::Counter(1)) > 250);
    let (_, held) = queue("", &[1, 2]);
    let claim = size(Key::Claim(Purpose::Lock, name()), held);
    assert!(claim > 3 * 250, "once more for each owner: {claim}");
    let page = Probe::Http {
        path: "/".repeat(1_000),
        status: 200,
    };
    let service = Service {
        check: Some(Check {
            probe: page,
            ..check(2, 2)
        }),
        ..Service::default()
    };
    assert!(size(Key::Service(name()), Entry::Service(service)) > 1_250);
}
