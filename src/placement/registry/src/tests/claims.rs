//! Names, locks and elections.

use super::fixture::*;
use crate::entity::*;
use crate::{ClaimRequest, Command, Rejection, Reply};
use std::assert_matches;
use std::sync::Arc;

#[test]
fn failed_acquire_returns_current_holder() {
    let mut fixture = Fixture::new();
    let (first, second) = (fixture.node(1), Owner::Lease(1));
    let (acquired, claim) = fixture.bid(first, false);
    assert!(acquired);
    let (acquired, observed) = fixture.bid(second, false);
    assert_eq!((acquired, &observed), (false, &claim));
    assert!(
        observed.waiting.is_empty(),
        "a non-waiting caller is not queued"
    );
    let again = fixture.apply(lock(first, false));
    assert_eq!(again.events, [], "a retry changes nothing");
}

#[test]
fn versions_of_a_claim_share_their_waiters() {
    let mut fixture = Fixture::new();
    let (first, second) = (fixture.node(1), fixture.node(2));
    fixture.bid(first, true);
    let (_, before) = fixture.bid(second, true);
    let (_, after) = fixture.bid(Owner::Lease(1), true);
    assert_eq!(after.waiting.len(), 2);
    assert!(Arc::ptr_eq(&before.waiting[0], &after.waiting[0]));
}

#[test]
fn waiters_acquire_in_order_with_increasing_tokens() {
    let mut fixture = Fixture::new();
    let owners = [
        fixture.node(1),
        Owner::Lease(1),
        fixture.node(2),
        Owner::Lease(2),
    ];
    let (_, first) = fixture.bid(owners[0], true);
    for owner in &owners[1..] {
        assert!(!fixture.bid(*owner, true).0);
    }
    assert_eq!(
        fixture.done(release(owners[0], Some(first.token + 1))),
        Reply::Released(false)
    );
    assert_eq!(
        fixture.done(release(owners[0], Some(first.token))),
        Reply::Released(true)
    );
    let (acquired, second) = fixture.bid(owners[1], true);
    assert!(acquired && second.token > first.token);
    // The next waiter leaves the queue and the holder's lease ends, so the last waiter acquires the lock.
    assert!(!fixture.bid(owners[2], false).0);
    fixture.end_lease(1);
    let (acquired, third) = fixture.bid(owners[3], true);
    assert!(acquired && third.token > second.token);
    assert_eq!(
        fixture.done(release(owners[0], None)),
        Reply::Released(false)
    );
}

#[test]
fn claim_is_released_atomically_when_owner_ends() {
    let mut fixture = Fixture::new();
    let old = fixture.node(1);
    let (_, first) = fixture.bid(old, false);
    let events = fixture.fence(1);
    assert_eq!(events.len(), 2, "the broker, and its lock: {events:?}");
    assert_eq!(
        fixture.refused(lock(old, false)),
        Rejection::NotServing(BrokerId(1))
    );
    let new = fixture.start(1);
    assert_matches!(
        fixture.refused(lock(old, false)),
        Rejection::StaleNode { .. }
    );
    let (acquired, second) = fixture.bid(new, false);
    assert!(
        acquired && second.token > first.token,
        "also after it was free"
    );
    fixture.see(1, None);
    assert_matches!(fixture.refused(lock(new, false)), Rejection::Unknown(_));
    assert_matches!(
        fixture.refused(lock(Owner::Lease(9), false)),
        Rejection::Unknown(_)
    );
}

#[test]
fn hold_expires_exactly_at_its_deadline() {
    let mut fixture = Fixture::new();
    let (slow, next) = (fixture.node(1), fixture.node(2));
    let bid = |owner, hold| {
        Command::Acquire(ClaimRequest {
            cluster: CLUSTER,
            purpose: Purpose::Lock,
            name: "a".to_owned(),
            holder: holder(owner),
            hold,
            waits: true,
        })
    };
    fixture.done(bid(slow, Some(100)));
    fixture.done(bid(next, Some(50)));
    let start = fixture.now;
    assert_eq!(fixture.state.next_due(), Some(start + 100));
    fixture.now = start + 99;
    assert_eq!(fixture.apply(Command::Expire).events, []);
    fixture.now = start + 100;
    // A request at the deadline finds the lock already passed on.
    let (acquired, claim) = fixture.bid(slow, false);
    assert!(!acquired && claim.holder.is(&holder(next)));
    assert_eq!(
        claim.until,
        Some(start + 150),
        "counted from when it got the lock"
    );
    fixture.now = start + 150;
    fixture.apply(Command::Expire);
    assert_eq!(
        fixture.entry(Key::Claim(Purpose::Lock, "a".to_owned())),
        None
    );
    assert_matches!(fixture.refused(bid(slow, Some(0))), Rejection::Invalid(_));
}

#[test]
fn holders_sharing_an_owner_exclude_each_other() {
    let mut fixture = Fixture::new();
    let owner = fixture.node(1);
    assert!(fixture.bid(owner, false).0);
    let mut other = lock(owner, false);
    if let Command::Acquire(bid) = &mut other {
        bid.holder.id = "another thread".to_owned();
    }
    assert_matches!(
        fixture.done(other),
        Reply::Claim {
            acquired: false,
            ..
        }
    );
}

#[test]
fn counter_add_checks_expected_value_and_overflow() {
    let mut fixture = Fixture::new();
    let add = |add, expected| Command::Add {
        cluster: CLUSTER,
        name: "n".to_owned(),
        add,
        expected,
    };
    assert_eq!(fixture.done(add(5, Some(0))), Reply::Counter(5));
    assert_eq!(fixture.refused(add(5, Some(0))), Rejection::Unexpected(5));
    assert_matches!(fixture.refused(add(i64::MAX, None)), Rejection::Limit(_));
    assert_eq!(fixture.done(add(-5, None)), Reply::Counter(0));
    assert_eq!(fixture.entry(Key::Counter("n".to_owned())), None);
}

#[test]
fn names_and_values_have_bounds() {
    let mut fixture = Fixture::new();
    let owner = fixture.node(1);
    for name in ["", "a\nb", &"x".repeat(257)] {
        let mut wrong = lock(owner, false);
        if let Command::Acquire(bid) = &mut wrong {
            bid.name = name.to_owned();
        }
        assert!(
            matches!(fixture.refused(wrong), Rejection::Invalid(_)),
            "{name:?}"
        );
    }
    let mut long = lock(owner, false);
    if let Command::Acquire(bid) = &mut long {
        bid.holder.value = "x".repeat(4097);
    }
    assert_matches!(fixture.refused(long), Rejection::Invalid(_));
}
