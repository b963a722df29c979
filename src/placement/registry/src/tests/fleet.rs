//! Broadcasts and rolling restarts.

use super::fixture::*;
use crate::entity::*;
use crate::{Command, Rejection, Reply};
use std::assert_matches;

fn publish(timeout: Millis) -> Command {
    Command::Publish {
        cluster: CLUSTER,
        subject: "reload".to_owned(),
        payload: "certificates".to_owned(),
        timeout,
    }
}

fn acknowledge(owner: Owner, broadcast: u64, ack: Ack) -> Command {
    let Owner::Node(node, epoch) = owner else {
        panic!("only brokers acknowledge");
    };
    Command::Acknowledge {
        cluster: CLUSTER,
        node,
        epoch,
        broadcast,
        ack,
    }
}

impl Fixture {
    fn made(&mut self, command: Command) -> u64 {
        match self.done(command) {
            Reply::Created(id) => id,
            reply => panic!("{reply:?}"),
        }
    }

    fn broadcast(&self, id: u64) -> Broadcast {
        match self.entry(Key::Broadcast(id)) {
            Some(Entry::Broadcast(broadcast)) => broadcast,
            other => panic!("{other:?}"),
        }
    }

    fn restart_state(&self, id: u64) -> RestartState {
        match self.entry(Key::Restart(id)) {
            Some(Entry::Restart(restart)) => restart.state,
            other => panic!("{other:?}"),
        }
    }

    fn restart(&mut self, nodes: &[u32]) -> u64 {
        self.made(Command::StartRestart {
            cluster: CLUSTER,
            nodes: nodes.iter().copied().map(BrokerId).collect(),
            timeout: 1_000,
        })
    }

    fn proceed(&mut self, restart: u64, node: u32) -> Reply {
        let node = BrokerId(node);
        self.apply(Command::Proceed {
            cluster: CLUSTER,
            restart,
            node,
        })
        .reply
    }
}

#[test]
fn broadcast_shows_missing_acknowledgements_after_deadline() {
    let mut fixture = Fixture::new();
    let owners = [fixture.node(1), fixture.node(2), fixture.node(3)];
    fixture.fence(3);
    let id = fixture.made(publish(100));
    fixture.done(acknowledge(owners[0], id, Ack::Applied));
    let failed = Ack::Failed("no such file".to_owned());
    fixture.done(acknowledge(owners[1], id, failed.clone()));
    fixture.done(acknowledge(owners[1], id, Ack::Applied));
    assert!(!fixture.broadcast(id).closed);
    fixture.now += 100;
    let late = fixture.start(3);
    assert_eq!(
        fixture.refused(acknowledge(late, id, Ack::Applied)),
        Rejection::Ended
    );
    let words = fixture
        .broadcast(id)
        .receipts
        .into_iter()
        .map(|receipt| receipt.ack);
    assert_eq!(
        words.collect::<Vec<_>>(),
        [Some(Ack::Applied), Some(failed), None]
    );
    assert!(fixture.broadcast(id).closed);
}

#[test]
fn broadcast_closes_on_last_ack_and_oldest_is_evicted() {
    let mut fixture = Fixture::new();
    let id = fixture.made(publish(100));
    for node in 1..=3 {
        let owner = fixture.node(node);
        fixture.done(acknowledge(owner, id, Ack::Applied));
    }
    assert!(fixture.broadcast(id).closed);
    for _ in 0..100 {
        fixture.made(publish(100));
    }
    assert_eq!(fixture.entry(Key::Broadcast(id)), None);
    assert_matches!(fixture.refused(publish(0)), Rejection::Invalid(_));
}

#[test]
fn restart_advances_when_broker_returns_with_new_epoch() {
    let mut fixture = Fixture::new();
    let id = fixture.restart(&[2, 1]);
    assert_eq!(
        fixture.proceed(id, 2),
        Reply::Refused(Rejection::Waiting(BrokerId(2)))
    );
    fixture.fence(2);
    assert_eq!(
        fixture.proceed(id, 2),
        Reply::Refused(Rejection::Waiting(BrokerId(2)))
    );
    fixture.start(2);
    assert_eq!(fixture.proceed(id, 2), Reply::Done);
    assert_eq!(
        fixture.proceed(id, 2),
        Reply::Refused(Rejection::Ended),
        "the broker is already done"
    );
    let start = Command::StartRestart {
        cluster: CLUSTER,
        nodes: Vec::new(),
        timeout: 1,
    };
    assert_eq!(fixture.refused(start), Rejection::Busy(id));
    fixture.start(1);
    assert_eq!(fixture.proceed(id, 1), Reply::Done);
    assert_eq!(fixture.restart_state(id), RestartState::Done);
}

#[test]
fn restart_stops_on_failure_or_timeout() {
    let mut fixture = Fixture::new();
    let id = fixture.restart(&[]);
    fixture.fence(3);
    assert_matches!(fixture.restart_state(id), RestartState::Stopped(reason) if reason.contains("node 3"));
    assert_eq!(fixture.proceed(id, 1), Reply::Refused(Rejection::Ended));
    let slow = fixture.restart(&[1, 2]);
    fixture.now += 1_000;
    fixture.done(Command::Expire);
    assert_matches!(fixture.restart_state(slow), RestartState::Stopped(reason) if reason.contains("too long"));
    let dead = Command::StartRestart {
        cluster: CLUSTER,
        nodes: vec![BrokerId(3)],
        timeout: 1,
    };
    assert_eq!(fixture.refused(dead), Rejection::NotServing(BrokerId(3)));
}

#[test]
fn queued_restart_waits_without_a_timeout_and_can_be_stopped() {
    let mut fixture = Fixture::new();
    let queue = || Command::QueueRestart {
        cluster: CLUSTER,
        nodes: vec![BrokerId(2), BrokerId(1)],
        timeout: 1_000,
        is_forced: false,
    };
    let first = fixture.made(queue());
    fixture.now += 60_000;
    fixture.done(Command::Expire);
    assert_eq!(fixture.restart_state(first), RestartState::Queued);
    assert_eq!(fixture.refused(queue()), Rejection::Busy(first));
    fixture.done(Command::StopRestart {
        cluster: CLUSTER,
        restart: first,
        reason: String::new(),
    });
    assert_eq!(fixture.proceed(first, 2), Reply::Refused(Rejection::Ended));

    let second = fixture.made(queue());
    assert_eq!(fixture.proceed(second, 1), Reply::Refused(Rejection::Ended));
    assert_eq!(fixture.proceed(second, 2), Reply::Done);
    assert_eq!(
        fixture.proceed(second, 2),
        Reply::Refused(Rejection::Waiting(BrokerId(2))),
        "a repeat skips no broker"
    );
}
