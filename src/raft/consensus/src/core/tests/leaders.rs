//! Leadership across membership changes: joint consensus, and members that are demoted, joining, partitioned or
//! removed.

use super::harness::*;
use crate::core::*;
use raft::eraftpb::MessageType;
use std::assert_matches;

/// A cluster of three led by node 1, with node 4 as a learner that has caught up.
fn with_learner() -> Cluster {
    let mut cluster = Cluster::led_by_one();
    cluster.members.insert(4, Member::new(4, &[1, 2, 3]));
    propose(&mut cluster, 1, &[MemberChange::AddLearner(4)]);
    cluster.settle();
    cluster.member(1).core.tick();
    cluster.settle();
    assert!(cluster.member(1).core.has_caught_up(4));
    cluster
}

fn propose(cluster: &mut Cluster, leader: u64, changes: &[MemberChange]) -> Position {
    let leader = &mut cluster.member(leader).core;
    leader.check_change(changes).expect("the change is sound");
    leader
        .propose_members(changes, &[])
        .expect("no change is pending")
}

fn tick_all(cluster: &mut Cluster, ticks: u32) {
    for _ in 0..ticks {
        cluster.tick_all();
        cluster.settle();
    }
}

/// Ticks and delivers. Unlike `Cluster::settle`, tolerates rejected messages, such as those of a removed member.
fn tick_and_deliver(cluster: &mut Cluster) {
    cluster.tick_all();
    for _ in 0..20 {
        let mut sent = Vec::new();
        for member in cluster.members.values_mut() {
            member.settle();
            sent.append(&mut member.outgoing);
        }
        sent.retain(|message| {
            !cluster
                .dropped_links
                .contains(&(message.from(), message.to()))
        });
        if sent.is_empty() {
            return;
        }
        for message in sent {
            let _ = cluster.member(message.to()).core.step(message);
        }
    }
}

#[test]
fn joining_member_never_campaigns() {
    let mut joining = Member::new(4, &[1, 2, 3]);
    for _ in 0..20 * ELECTION_TICKS {
        joining.core.tick();
        joining.settle();
    }
    assert_eq!(joining.core.role(), Role::Follower);
    assert!(joining.outgoing.is_empty(), "it requests no votes");
}

#[test]
fn new_leader_leaves_inherited_joint_membership() {
    let mut cluster = with_learner();
    // The old leader disappears after the joint membership is committed everywhere, but before it is left.
    propose(
        &mut cluster,
        1,
        &[MemberChange::AddVoter(4), MemberChange::Demote(3)],
    );
    for _ in 0..100 {
        let joint = |member: &Member| !member.core.outgoing().is_empty();
        if [2, 3, 4].into_iter().all(|id| joint(&cluster.members[&id])) {
            break;
        }
        // Do not apply on the leader: it would leave the joint membership immediately.
        for member in cluster.members.values_mut() {
            member.take();
            member.persist();
            if member.core.node_id() != 1 {
                member.apply();
            }
        }
        cluster.deliver();
        cluster.member(1).core.tick();
    }
    assert_eq!(cluster.member(2).core.outgoing().len(), 3);
    cluster.isolate(1);
    let new = cluster.elect_other(1);
    tick_all(&mut cluster, 3);
    for id in [2, 3, 4] {
        let core = &cluster.member(id).core;
        assert_eq!(core.outgoing(), [] as [u64; 0], "node {id} is still joint");
        assert_eq!(core.learners(), [3], "at node {id} led by {new}");
    }
}

#[test]
fn pre_vote_elects_leader_during_joint_change() {
    // Only one member has advanced its term; the others must still elect a leader.
    let mut cluster = with_learner();
    cluster.isolate(3);
    propose(
        &mut cluster,
        1,
        &[MemberChange::AddVoter(4), MemberChange::Remove(3)],
    );
    cluster.settle();
    cluster.dropped_links.clear();
    cluster.isolate(1);
    for _ in 0..3 * ELECTION_TICKS {
        tick_and_deliver(&mut cluster);
    }
    let leaders = cluster
        .members
        .values()
        .filter(|member| member.core.node_id() != 1 && member.core.role() == Role::Leader);
    assert_eq!(leaders.count(), 1);
}

#[test]
fn leader_steps_down_when_no_longer_voter() {
    let mut cluster = Cluster::led_by_one();
    // Node 1 proposes removing node 2, which becomes leader before the removal commits.
    propose(&mut cluster, 1, &[MemberChange::Remove(2)]);
    cluster.member(1).take();
    let removal: Vec<Message> = std::mem::take(&mut cluster.member(1).outgoing);
    for message in removal {
        cluster.deliver_message(message);
    }
    cluster.member(2).settle();
    cluster.member(3).settle();
    for member in cluster.members.values_mut() {
        member.outgoing.clear();
    }
    cluster.isolate(1);
    for _ in 0..4 * ELECTION_TICKS {
        cluster.member(2).core.tick();
        cluster.member(3).core.tick();
        // Only node 2 may campaign.
        cluster.member(3).outgoing.retain(|message| {
            let kind = message.0.msg_type;
            kind != MessageType::MsgRequestPreVote as i32
        });
        cluster.settle();
        let core = &cluster.member(2).core;
        let votes = core.voters().contains(&2);
        assert!(
            votes || core.role() != Role::Leader,
            "it leads without a vote"
        );
    }
    assert_eq!(
        cluster.member(2).core.voters(),
        [1, 3],
        "it led, and committed it"
    );
    cluster.dropped_links.clear();
    tick_all(&mut cluster, 4 * ELECTION_TICKS as u32);
    let leader = cluster.member(3).core.leader();
    assert_matches!(leader, Some(1 | 3));
}

#[test]
fn removed_member_does_not_disrupt_leader() {
    let mut cluster = Cluster::led_by_one();
    cluster.isolate(3);
    let remove = [MemberChange::Remove(3)];
    cluster
        .member(1)
        .core
        .propose_members(&remove, &[])
        .expect("no change is pending");
    cluster.settle();
    // Node 3 is unaware of its removal and keeps requesting votes.
    cluster.dropped_links.clear();
    let term = cluster.member(1).core.term();
    for _ in 0..10 * ELECTION_TICKS {
        tick_and_deliver(&mut cluster);
    }
    let leader = &cluster.member(1).core;
    assert_eq!((leader.role(), leader.term()), (Role::Leader, term));
}

#[test]
fn partitioned_member_rejoins_without_election() {
    let mut cluster = Cluster::led_by_one();
    let term = cluster.member(1).core.term();
    cluster.isolate(3);
    tick_all(&mut cluster, 10 * ELECTION_TICKS as u32);
    cluster.dropped_links.clear();
    tick_all(&mut cluster, 3 * ELECTION_TICKS as u32);
    let leader = &cluster.member(1).core;
    assert_eq!((leader.role(), leader.term()), (Role::Leader, term));
    assert_eq!(cluster.member(3).core.leader(), Some(1));
}

#[test]
fn leader_without_quorum_steps_down() {
    let mut cluster = Cluster::led_by_one();
    cluster.isolate(1);
    for _ in 0..=2 * ELECTION_TICKS {
        cluster.member(1).core.tick();
        cluster.settle();
    }
    assert_ne!(cluster.member(1).core.role(), Role::Leader);
}

#[test]
fn failover_takes_one_election() {
    for (leader, others) in [(1, [2, 3]), (2, [1, 3]), (3, [1, 2])] {
        let mut cluster = Cluster::new(&[1, 2, 3]);
        cluster.elect(leader);
        tick_all(&mut cluster, 1);
        let term = cluster.member(leader).core.term();
        cluster.isolate(leader);
        let mut ticks = 0;
        while others
            .iter()
            .all(|id| cluster.members[id].core.role() != Role::Leader)
        {
            ticks += 1;
            assert!(ticks <= ELECTION_TICKS + 1, "no leader after {ticks} ticks");
            // Their ticks differ by up to one, as on real machines.
            for id in others {
                cluster.member(id).core.tick();
                cluster.settle();
            }
        }
        assert!(
            others
                .iter()
                .all(|id| cluster.members[id].core.term() == term + 1)
        );
    }
}

#[test]
fn entry_is_reacknowledged_only_if_ack_was_lost() {
    let mut cluster = Cluster::led_by_one();
    cluster.hold = |message| message.from() == 3;
    let index = cluster.member(1).propose("x").index;
    cluster.settle();
    assert_eq!(cluster.member(3).core.committed_index(), index);
    assert_eq!(cluster.held.len(), 1, "{:?}", cluster.held);

    cluster.hold = |_| false;
    cluster.tick_all();
    cluster.settle();
    let progress = cluster.member(1).core.progress();
    assert!(progress.iter().all(|peer| peer.matched == index));
}
