//! Members whose disks or links are slow: followers go on confirming their leader, nothing piles up for them, and only
//! a leader that hangs alone yields.

use super::harness::*;
use crate::core::*;
use raft::eraftpb::MessageType;
use std::assert_matches;

/// Ticks all members and delivers their messages, but lets only the disk of node 1 write. A follower may drop appends.
fn tick_with_stalled_followers(cluster: &mut Cluster) {
    cluster.tick_all();
    for _ in 0..4 {
        cluster.member(1).settle();
        let members = cluster.members.values_mut();
        for message in Vec::from_iter(members.flat_map(|member| member.outgoing.drain(..))) {
            let receiver = cluster.member(message.to());
            assert_matches!(receiver.core.step(message), Ok(()) | Err(StepError::Busy));
            receiver.take();
        }
    }
}

#[test]
fn followers_with_stalled_disks_confirm_the_leader_and_acknowledge_nothing() {
    let mut cluster = Cluster::led_by_one();
    let entry = cluster.member(1).propose("stalled");
    (0..3 * ELECTION_TICKS).for_each(|_| tick_with_stalled_followers(&mut cluster));
    assert_eq!(cluster.member(1).core.role(), Role::Leader);
    for id in [1, 2] {
        let round = cluster.member(id).read();
        tick_with_stalled_followers(&mut cluster);
        let index = entry.index - 1;
        assert_eq!(
            cluster.member(id).reads.get(&round),
            Some(&ReadOutcome::Ready { index })
        );
    }
    assert!(!cluster.member(1).core.is_dispensable());
    cluster.settle();
    assert_eq!(cluster.member(1).core.committed_index(), entry.index);
    assert!(cluster.member(1).core.is_dispensable());
}

#[test]
fn heartbeat_of_a_new_term_is_answered_only_once_that_term_is_durable() {
    let mut cluster = Cluster::led_by_one();
    let mut heartbeat = raft::eraftpb::Message {
        from: 3,
        to: 2,
        term: cluster.member(2).core.term() + 1,
        ..Default::default()
    };
    heartbeat.set_msg_type(MessageType::MsgHeartbeat);
    for _ in 0..2 {
        cluster.deliver_message(Message(heartbeat.clone()));
    }
    assert_eq!(cluster.member(2).outgoing, []);
    cluster.member(2).persist();
    assert_eq!(cluster.member(2).outgoing.len(), 2);
}

#[test]
fn writes_do_not_pile_up_behind_a_stalled_disk() {
    const ENTRIES: usize = 700;
    let mut cluster = Cluster::led_by_one();
    for _ in 0..ENTRIES {
        cluster.member(1).propose("stalled");
        tick_with_stalled_followers(&mut cluster);
    }
    assert!(cluster.member(2).unwritten.len() < 600);
    for _ in 0..ELECTION_TICKS {
        cluster.tick_all();
        cluster.settle();
    }
    let last = cluster.member(1).core.last_index();
    assert_eq!(cluster.member(2).applied.index, last);
}

#[test]
fn large_entries_in_flight_are_bounded_and_lost_ones_are_sent_again() {
    const ENTRIES: usize = 40;
    let mut cluster = Cluster::led_by_one();
    cluster.hold = |message| message.0.msg_type == MessageType::MsgAppend as i32;
    let value = "x".repeat(1_000_000);
    for _ in 0..ENTRIES {
        cluster.member(1).propose(&value);
        cluster.tick_all();
        cluster.settle();
    }
    let held = cluster.held.iter().filter(|message| message.to() == 2);
    let in_flight: usize = held.map(|message| message.0.entries.len()).sum();
    assert!(
        (16..=16 + ENTRIES / ELECTION_TICKS).contains(&in_flight),
        "{in_flight} entries"
    );

    cluster.hold = |_| false;
    for _ in 0..2 * ELECTION_TICKS {
        cluster.tick_all();
        cluster.settle();
    }
    let last = cluster.member(1).core.last_index();
    assert_eq!(cluster.member(2).applied.index, last);
    assert_eq!(cluster.member(1).core.bytes_in_flight(), 0);
}

#[test]
fn one_batch_of_proposals_stays_within_the_window() {
    let mut cluster = Cluster::led_by_one();
    let value = "x".repeat(1_000_000);
    for _ in 0..40 {
        cluster.member(1).propose(&value);
    }
    cluster.member(1).take();
    let sent = cluster
        .member(1)
        .outgoing
        .iter()
        .filter(|message| message.to() == 2);
    assert_eq!(
        sent.map(|message| message.0.entries.len()).sum::<usize>(),
        16
    );
    cluster.settle();
    let last = cluster.member(1).core.last_index();
    assert_eq!(cluster.member(2).applied.index, last);
}

#[test]
fn new_leader_sends_a_returning_member_each_entry_once_and_within_the_queue() {
    const ENTRIES: usize = 40;
    const QUEUE_BYTES: usize = 8 << 20;
    let mut cluster = Cluster::led_by_one();
    cluster.isolate(3);
    let value = "x".repeat(1_000_000);
    for _ in 0..ENTRIES {
        cluster.member(1).propose(&value);
        cluster.settle();
    }
    assert!(cluster.member(1).core.transfer(2));
    cluster.settle();
    cluster.member(2).core.set_peer_queue_bytes(QUEUE_BYTES);
    cluster.dropped_links.clear();
    cluster.hold =
        |message| message.0.msg_type == MessageType::MsgAppend as i32 && message.to() == 3;
    // The link carries one message in two ticks.
    let mut sent = 0;
    for _ in 0..2 * ENTRIES {
        for _ in 0..2 {
            cluster.tick_all();
            cluster.settle();
        }
        let queued: usize = cluster.held.iter().map(Message::encoded_len).sum();
        assert!(queued <= QUEUE_BYTES, "{queued} bytes are queued");
        if !cluster.held.is_empty() {
            let message = cluster.held.remove(0);
            sent += message.encoded_len();
            cluster.deliver_message(message);
        }
    }
    let last = cluster.member(2).core.last_index();
    assert_eq!(cluster.member(3).applied.index, last);
    assert_eq!(sent / value.len(), ENTRIES);
}

/// The ticks after which the leader names a successor, if its write hangs and its followers take `follower_ticks`.
fn ticks_until_leader_yields(follower_ticks: usize) -> Option<usize> {
    let mut cluster = Cluster::led_by_one();
    cluster.member(1).propose("hung");
    (1..=10 * ELECTION_TICKS).find(|tick| {
        cluster.member(1).take();
        for _ in 0..2 {
            cluster.deliver();
            if *tick > follower_ticks {
                [2, 3]
                    .into_iter()
                    .for_each(|id| cluster.member(id).settle());
            }
        }
        cluster.tick_all();
        cluster.member(1).core.successor_of_hung_disk().is_some()
    })
}

#[test]
fn leader_yields_only_once_its_disk_has_hung_far_longer_than_the_others() {
    assert_eq!(ticks_until_leader_yields(0), Some(ELECTION_TICKS + 1));
    let slow = ticks_until_leader_yields(2 * ELECTION_TICKS);
    assert!(slow > Some(7 * ELECTION_TICKS), "{slow:?}");
    assert_eq!(ticks_until_leader_yields(usize::MAX), None);
}
