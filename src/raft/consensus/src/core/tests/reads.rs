//! Read rounds: dropped requests, deposed leaders and stale responses.

use super::harness::*;
use crate::core::*;
use raft::eraftpb::MessageType;

fn is_heartbeat_ack_of_three(message: &Message) -> bool {
    message.0.msg_type == MessageType::MsgHeartbeatResponse as i32 && message.from() == 3
}

#[test]
fn read_round_needs_quorum() {
    let mut cluster = Cluster::led_by_one();
    let committed = cluster.member(1).core.committed_index();
    let round = cluster.member(1).read();
    assert_eq!(cluster.member(1).reads.get(&round), None);
    cluster.settle();
    assert_eq!(
        cluster.member(1).reads.get(&round),
        Some(&ReadOutcome::Ready { index: committed })
    );
}

#[test]
fn follower_gets_read_index_from_leader() {
    let mut cluster = Cluster::led_by_one();
    let position = cluster.member(1).propose("x");
    cluster.settle();
    let round = cluster.member(3).read();
    cluster.settle();
    assert_eq!(
        cluster.member(3).reads.get(&round),
        Some(&ReadOutcome::Ready {
            index: position.index
        })
    );
}

/// Whether node 1 grants a member's read request, modified by `change`, without a heartbeat round.
fn is_granted_at_once(
    cluster: &mut Cluster,
    requester: u64,
    change: impl FnOnce(&mut Message),
) -> bool {
    cluster.member(requester).read();
    let mut request = cluster.member(requester).outgoing.pop().expect("a request");
    change(&mut request);
    let leader = cluster.member(1);
    leader.core.step(request).expect("a valid message");
    leader.take();
    let mut sent = leader.outgoing.iter();
    sent.any(|message| message.0.msg_type == MessageType::MsgReadIndexResp as i32)
}

#[test]
fn request_skips_round_only_if_sender_and_leader_are_majority() {
    assert!(is_granted_at_once(&mut Cluster::led_by_one(), 3, |_| ()));

    let mut five = Cluster::new(&[1, 2, 3, 4, 5]);
    five.elect(1);
    assert!(!is_granted_at_once(&mut five, 3, |_| ()));

    let mut with_learner = Cluster::led_by_one();
    let leader = &mut with_learner.member(1).core;
    let demoted = leader.propose_members(&[MemberChange::Demote(3)], &[]);
    demoted.expect("no change is pending");
    with_learner.settle();
    assert!(!is_granted_at_once(&mut with_learner, 3, |_| ()));
}

#[test]
fn request_with_wrong_or_missing_term_needs_round() {
    for term in [0, 99] {
        let of_term = |request: &mut Message| request.0.log_term = term;
        assert!(!is_granted_at_once(&mut Cluster::led_by_one(), 3, of_term));
    }
}

#[test]
fn leader_grants_no_read_before_first_commit_in_term() {
    let mut cluster = Cluster::new(&[1, 2, 3]);
    cluster.hold = |message| message.0.msg_type == MessageType::MsgAppendResponse as i32;
    cluster.elect(1);
    assert!(!is_granted_at_once(&mut cluster, 3, |_| ()));
}

#[test]
fn dropped_read_request_is_retried() {
    let mut cluster = Cluster::new(&[1, 2, 3]);
    // Node 1 leads, but nothing of its term is committed: acknowledgements are held back.
    cluster.hold = |message| message.0.msg_type == MessageType::MsgAppendResponse as i32;
    cluster.elect(1);
    let round = cluster.member(1).read();
    cluster.settle();
    assert_eq!(cluster.member(1).reads.get(&round), None);
    cluster.hold = |_| false;
    for message in std::mem::take(&mut cluster.held) {
        cluster.deliver_message(message);
    }
    cluster.settle();
    let outcome = cluster.member(1).reads.get(&round).copied();
    assert!(
        matches!(outcome, Some(ReadOutcome::Ready { .. })),
        "{outcome:?} without asking again"
    );
}

#[test]
fn read_round_expires_without_leader() {
    let mut member = Member::new(1, &[1, 2, 3]);
    let round = member.read();
    for _ in 0..40 {
        member.core.tick();
        member.take();
    }
    assert_eq!(member.reads.get(&round), Some(&ReadOutcome::NoLeader));
}

#[test]
fn partitioned_leader_serves_no_read() {
    let mut cluster = Cluster::led_by_one();
    cluster.isolate(1);
    let other = cluster.elect_other(1);
    cluster.member(other).propose("unseen by node 1");
    cluster.settle();
    assert_eq!(
        cluster.member(1).core.role(),
        Role::Leader,
        "it does not know yet"
    );
    let round = cluster.member(1).read();
    for _ in 0..40 {
        cluster.member(1).core.tick();
        cluster.settle();
    }
    assert!(!matches!(
        cluster.member(1).reads.get(&round),
        Some(ReadOutcome::Ready { .. })
    ));
}

#[test]
fn late_acknowledgement_does_not_confirm_later_read() {
    let mut cluster = Cluster::led_by_one();
    let old = cluster.member(1).core.committed_index();
    // Delay node 3's acknowledgement of the first request.
    cluster.hold = is_heartbeat_ack_of_three;
    cluster.dropped_links.insert((2, 1));
    let first = cluster.member(1).read();
    cluster.settle();
    assert_eq!(cluster.member(1).reads.get(&first), None);
    assert_eq!(cluster.held.len(), 1);
    // Node 1 is partitioned; a new leader commits an entry that node 1 lacks.
    cluster.isolate(1);
    let other = cluster.elect_other(1);
    cluster.member(other).propose("acknowledged elsewhere");
    cluster.settle();
    assert!(cluster.member(other).core.committed_index() > old);
    // A new read arrives at node 1, and the first round is retried after a few ticks.
    let second = cluster.member(1).read();
    for _ in 0..5 {
        cluster.member(1).core.tick();
        cluster.settle();
    }
    assert_eq!(
        cluster.member(1).core.role(),
        Role::Leader,
        "it still considers itself leader"
    );
    for message in std::mem::take(&mut cluster.held) {
        let _ = cluster.member(1).core.step(message);
        cluster.member(1).take();
    }
    let outcome = cluster.member(1).reads.get(&second).copied();
    assert_eq!(outcome, None, "a stale read at {old} was confirmed");
}

#[test]
fn duplicate_read_request_is_rejected() {
    let mut cluster = Cluster::led_by_one();
    cluster.member(3).read();
    let request = cluster
        .member(3)
        .outgoing
        .pop()
        .expect("a follower forwards its request");
    assert_eq!(cluster.member(1).core.step(request.clone()), Ok(()));
    assert_eq!(
        cluster.member(1).core.step(request),
        Err(StepError::Entries)
    );
}

#[test]
fn deposed_leader_does_not_forward_read_request() {
    let mut cluster = Cluster::led_by_one();
    cluster.member(3).read();
    let late = cluster
        .member(3)
        .outgoing
        .pop()
        .expect("a follower forwards its request");
    assert!(cluster.member(1).core.transfer(2));
    cluster.settle();
    let deposed = cluster.member(1);
    assert_eq!(deposed.core.leader(), Some(2));
    deposed.core.step(late).expect("a valid message");
    deposed.take();
    assert!(
        deposed.outgoing.is_empty(),
        "it forwarded another member's request"
    );
}

#[test]
fn only_sole_voter_reads_locally() {
    let mut cluster = Cluster::led_by_one();
    assert!(!cluster.member(1).core.reads_locally());
    let mut alone = Member::new(1, &[1]);
    assert!(
        !alone.core.reads_locally(),
        "nothing of the term is applied"
    );
    alone.settle();
    assert!(alone.core.reads_locally());
    alone
        .core
        .propose_members(&[MemberChange::AddLearner(2)], &[])
        .expect("no change is pending");
    assert!(
        !alone.core.reads_locally(),
        "a change of membership is under way"
    );
}
