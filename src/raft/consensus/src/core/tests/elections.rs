//! Election tests: sole voters, determinism, and vote durability.

use super::harness::*;
use crate::core::*;
use raft::eraftpb::MessageType;

#[test]
fn sole_voter_becomes_leader_immediately() {
    let mut member = Member::new(1, &[1]);
    assert_eq!(member.core.role(), Role::Leader);
    assert_eq!(
        member.unwritten.len(),
        1,
        "vote and first entry are one write"
    );
    member.settle();
    assert_eq!(member.core.applied_index(), 1);
    assert!(member.core.reads_locally());
}

/// With the default tick of 100 ms, writes resume within 1.2 s of the leader's failure.
#[test]
fn writes_resume_two_ticks_after_the_election_timeout() {
    for voters in [&[1, 2, 3][..], &[1, 2, 3, 4, 5]] {
        let mut cluster = Cluster::new(voters);
        cluster.elect(1);
        let mut old = 1;
        // The first candidate depends on the term.
        for _ in 0..15 {
            cluster.isolate(old);
            for _ in 0..ELECTION_TICKS + 2 {
                cluster.tick_all();
                cluster.settle();
            }
            let leads = |id: &u64| cluster.members[id].core.role() == Role::Leader;
            let new = voters.iter().copied().filter(|id| *id != old).find(leads);
            old = new.expect("another member leads");
            assert_commits(&mut cluster, old);
            cluster.dropped_links.clear();
            for _ in 0..2 {
                cluster.tick_all();
                cluster.settle();
            }
        }
    }
}

#[test]
fn writes_resume_without_a_tick_after_a_transfer() {
    let mut cluster = Cluster::led_by_one();
    let successor = cluster.member(1).core.successor().expect("all respond");
    assert!(cluster.member(1).core.transfer(successor));
    cluster.settle();
    assert_commits(&mut cluster, successor);
}

fn assert_commits(cluster: &mut Cluster, leader: u64) {
    let position = cluster.member(leader).propose("write");
    cluster.settle();
    assert_eq!(cluster.member(leader).core.applied_index(), position.index);
}

#[test]
fn same_inputs_produce_same_trace() {
    let run = || {
        let mut cluster = Cluster::new(&[1, 2, 3]);
        for step in 0..400 {
            // Isolate the leader periodically to force elections with new timeouts.
            cluster.dropped_links.clear();
            if step % 80 > 40 {
                let leader = cluster
                    .members
                    .values()
                    .find(|m| m.core.role() == Role::Leader)
                    .map(|m| m.core.node_id());
                cluster.isolate(leader.unwrap_or(1));
            }
            cluster.tick_all();
            cluster.settle();
        }
        let terms: Vec<u64> = cluster
            .members
            .values()
            .map(|member| member.core.term())
            .collect();
        assert!(
            terms.iter().max() > Some(&3),
            "several elections happened: {terms:?}"
        );
        cluster.trace
    };
    let first = run();
    assert!(first.len() > 300);
    for _ in 0..3 {
        assert!(run() == first, "traces differ");
    }
}

#[test]
fn vote_is_not_sent_before_it_is_durable() {
    let mut cluster = Cluster::new(&[1, 2, 3]);
    for _ in 0..2 * ELECTION_TICKS {
        cluster.member(1).core.tick();
        cluster.member(1).take();
    }
    // Pre-votes need no write. Deliver them until node 1 requests real votes.
    for _ in 0..4 {
        let candidate = cluster.member(1);
        let asked = candidate
            .outgoing
            .iter()
            .any(|m| m.0.msg_type == MessageType::MsgRequestVote as i32);
        assert!(
            !asked || candidate.unwritten.is_empty(),
            "asked for a vote before its own was durable"
        );
        if asked {
            break;
        }
        candidate.persist();
        cluster.deliver();
        for voter in [2, 3] {
            let voter = cluster.member(voter);
            if let Some(ballot) = voter.unwritten.iter().find_map(|persist| persist.ballot) {
                assert_eq!(ballot.vote, 1);
                assert!(
                    voter.outgoing.is_empty(),
                    "voted before the vote was durable: {:?}",
                    voter.outgoing
                );
            }
            voter.persist();
        }
    }
    cluster.settle();
    assert_eq!(cluster.member(1).core.role(), Role::Leader);
}

#[test]
fn vote_is_held_until_write_is_reported() {
    let mut cluster = Cluster::new(&[1, 2, 3]);
    // Node 1 starts a real election and requests node 2's vote.
    for _ in 0..2 * ELECTION_TICKS {
        cluster.member(1).core.tick();
    }
    for _ in 0..3 {
        cluster.member(1).settle();
        cluster.deliver();
        if !cluster.member(2).unwritten.is_empty() {
            break;
        }
        cluster.member(2).settle();
        cluster.deliver();
    }
    let voter = cluster.member(2);
    assert!(voter.unwritten[0].must_sync);
    voter.write();
    voter.take();
    assert!(voter.outgoing.is_empty(), "written is not durable");
    voter.report();
    assert_eq!(
        voter.outgoing[0].0.msg_type,
        MessageType::MsgRequestVoteResponse as i32
    );
}

#[test]
fn sole_voter_applies_membership_before_campaigning() {
    let mut member = Member::new(1, &[1]);
    member.settle();
    member
        .core
        .propose_members(&[MemberChange::AddLearner(2)], &[])
        .expect("no change is pending");
    member.take();
    member.persist();
    // The commit index is written lazily, with a tick.
    member.core.tick();
    member.take();
    member.write();
    member.restart();
    assert_eq!(
        member.core.role(),
        Role::Follower,
        "a change is committed and not applied"
    );
    member.apply();
    assert_eq!(
        member.core.role(),
        Role::Leader,
        "applied, it campaigns without waiting for a timeout"
    );
    assert_eq!(member.core.learners(), [2]);
}
