//! Process identities behind claims and instances, and hidden brokers.

use super::fixture::*;
use crate::entity::*;
use crate::{Command, Rejection, Reply};

fn run(incarnation: u128) -> Identity {
    Identity {
        address: "10.0.0.1:80".to_owned(),
        process: Process { id: 7, started: 5 },
        incarnation,
    }
}

/// Acquires the lock "a" under lease 1 as the given process.
fn acquire_as(fixture: &mut Fixture, identity: Identity) -> Claim {
    let Command::Acquire(mut bid) = lock(Owner::Lease(1), false) else {
        panic!("a lock is acquired");
    };
    bid.holder.identity = identity;
    match fixture.done(Command::Acquire(bid)) {
        Reply::Claim { acquired, claim } => {
            assert!(acquired, "it is its owner's");
            claim
        }
        reply => panic!("{reply:?}"),
    }
}

#[test]
fn successor_process_gets_a_new_token() {
    let mut fixture = Fixture::new();
    let first = acquire_as(&mut fixture, run(1));
    assert_eq!(
        acquire_as(&mut fixture, run(1)),
        first,
        "a retry changes nothing"
    );
    let unsaid = acquire_as(&mut fixture, Identity::default());
    assert_eq!(unsaid, first, "an empty identity changes nothing");
    let vague = acquire_as(&mut fixture, run(0));
    assert_eq!(vague, first, "nor does one without an incarnation");
    // Same address, PID and start time, as on a reimaged machine.
    let second = acquire_as(&mut fixture, run(2));
    assert!(second.token > first.token);
    assert_eq!(second.holder.identity, run(2));
}

#[test]
fn superseded_process_cannot_release_the_claim() {
    let mut fixture = Fixture::new();
    acquire_as(&mut fixture, run(1));
    let claim = acquire_as(&mut fixture, run(2));
    let mut time_out = |identity| {
        let mut command = release(Owner::Lease(1), None);
        if let Command::Release { holder, .. } = &mut command {
            holder.identity = identity;
        }
        fixture.done(command)
    };
    assert_eq!(claim.holder.identity, run(2));
    assert_eq!(time_out(run(1)), Reply::Released(false));
    assert_eq!(time_out(run(2)), Reply::Released(true));
}

#[test]
fn superseded_process_cannot_dequeue_its_successor() {
    let mut fixture = Fixture::new();
    let owner = fixture.node(1);
    fixture.bid(owner, false);
    let mut acquire_as = |identity, waits| {
        let Command::Acquire(mut bid) = lock(Owner::Lease(1), waits) else {
            panic!("a lock is acquired");
        };
        bid.holder.identity = identity;
        match fixture.done(Command::Acquire(bid)) {
            Reply::Claim { claim, .. } => claim.waiting,
            reply => panic!("{reply:?}"),
        }
    };
    assert_eq!(acquire_as(run(1), true).len(), 1);
    let waiting = acquire_as(run(2), true);
    assert_eq!(waiting.len(), 1, "in the place of the first");
    assert_eq!(acquire_as(run(1), false), waiting);
    assert!(acquire_as(run(2), false).is_empty());
}

#[test]
fn new_incarnation_gets_a_new_instance_epoch() {
    let mut fixture = Fixture::new();
    let mut register = |incarnation| {
        let mut request = registration("s", "i", Some(Owner::Lease(1)));
        request.incarnation = incarnation;
        match fixture.done(Command::Register(request)) {
            Reply::Registered(epoch) => epoch,
            reply => panic!("{reply:?}"),
        }
    };
    let first = register(1);
    assert_eq!(register(1), first);
    assert!(register(2) > first, "although its address is the same");
}

#[test]
fn hidden_broker_owns_nothing_and_gets_no_receipt() {
    let mut fixture = Fixture::new();
    let presence = Presence {
        up: false,
        hidden: true,
        ..present(9)
    };
    fixture.see(4, Some(presence));
    let owner = Owner::Node(BrokerId(4), 9);
    let refused = Rejection::Hidden(BrokerId(4));
    assert_eq!(fixture.refused(lock(owner, true)), refused);
    let member = Command::Register(registration("s", "i", Some(owner)));
    assert_eq!(fixture.refused(member), refused);
    let publish = Command::Publish {
        cluster: CLUSTER,
        subject: "b".to_owned(),
        payload: String::new(),
        timeout: 10,
    };
    let Reply::Created(id) = fixture.done(publish) else {
        panic!("it is published");
    };
    let Some(Entry::Broadcast(broadcast)) = fixture.entry(Key::Broadcast(id)) else {
        panic!("it is there");
    };
    let observed = broadcast.receipts.iter().map(|receipt| receipt.node.0);
    assert_eq!(
        observed.collect::<Vec<_>>(),
        [1, 2, 3],
        "no receipt for the hidden broker"
    );
}
