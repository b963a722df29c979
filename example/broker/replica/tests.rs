//! ISR rules, tested on a leader with two followers.

use super::*;
use placement_client::cluster::ShardId;

const LAG: Duration = Duration::from_secs(10);

fn member(node: u32) -> IsrMember {
    IsrMember { node, epoch: 7 }
}

fn shard(shard_epoch: u64, isr: &[u32]) -> Shard {
    Shard {
        id: Some(ShardId {
            group: 1,
            number: 0,
        }),
        replicas: vec![1, 2, 3],
        isr: isr.to_vec(),
        leader: 1,
        leader_node_epoch: 7,
        leader_epoch: 5,
        shard_epoch,
        ..Shard::default()
    }
}

/// Broker 1 as leader, with `records` records of epoch 4 and no follower progress yet.
fn leader(isr: &[u32], records: usize) -> (Replica, Instant) {
    let mut log = Log::default();
    for _ in 0..records {
        let value = Bytes::new();
        log.append(Record { epoch: 4, value });
    }
    let now = Instant::now();
    let mut replica = Replica::new(log);
    assert!(replica.apply_layout(&shard(10, isr), 2, member(1), now));
    replica.stored(member(1), 5, records as u64, now);
    (replica, now)
}

fn fetch(replica: &mut Replica, node: u32, end: u64, now: Instant) -> Option<ShardUpdate> {
    let at = Position {
        shard: replica.shard.id?,
        leader_epoch: 5,
        last_epoch: replica.log.read(end.checked_sub(1)?, end, 1)[0].epoch,
        end,
        committed: 0,
    };
    replica.fetched(member(node), &at, now)
}

fn produce(replica: &mut Replica, now: Instant) -> u64 {
    let (offset, record) = replica.append(Bytes::from_static(b"x")).expect("it leads");
    assert_eq!(record.epoch, 5);
    replica.stored(member(1), 5, offset + 1, now);
    offset
}

#[test]
fn record_commits_when_whole_isr_has_it() {
    let (mut replica, now) = leader(&[1, 2, 3], 3);
    let offset = produce(&mut replica, now);
    let update = fetch(&mut replica, 2, 3, now).expect("it leads");
    assert_eq!(update.records.len(), 1);
    fetch(&mut replica, 2, 4, now);
    assert_eq!(replica.committed, 0, "nothing is known of node 3");
    fetch(&mut replica, 3, 3, now);
    assert_eq!(replica.committed, offset);
    fetch(&mut replica, 3, 4, now);
    assert_eq!(replica.committed, offset + 1);
}

#[test]
fn nothing_commits_below_min_isr() {
    let (mut replica, now) = leader(&[1], 3);
    assert_eq!(replica.append(Bytes::new()), Err(Rejection::TooFewInSync));
    assert_eq!(replica.committed, 0);
    fetch(&mut replica, 2, 3, now);
    assert_eq!(replica.committed, 0, "it is not in sync yet");
}

#[test]
fn commit_waits_for_current_and_proposed_isr() {
    let (mut replica, now) = leader(&[1, 2], 3);
    fetch(&mut replica, 2, 3, now);
    assert_eq!(replica.committed, 3);
    fetch(&mut replica, 3, 3, now);
    let proposal = replica.proposal(member(1), LAG, now, |_| true);
    assert_eq!(proposal.expect("node 3 is complete").len(), 3);
    assert_eq!(
        replica.proposal(member(1), LAG, now, |_| true),
        None,
        "one at a time"
    );
    produce(&mut replica, now);
    fetch(&mut replica, 2, 4, now);
    assert_eq!(replica.committed, 3, "the center may have accepted node 3");
    replica.resolve_proposal(10, None);
    assert_eq!(replica.committed, 4, "it has not");

    assert_eq!(
        replica.proposal(member(1), LAG, now, |_| true),
        None,
        "node 3 lacks a committed record"
    );
    fetch(&mut replica, 3, 4, now);
    assert!(replica.proposal(member(1), LAG, now, |_| true).is_some());
    replica.resolve_proposal(10, Some(11));
    produce(&mut replica, now);
    fetch(&mut replica, 2, 5, now);
    assert_eq!(replica.committed, 4, "node 3 counts by now");
    // The watch delivers the same change late, then an older one.
    assert!(!replica.apply_layout(&shard(11, &[1, 2, 3]), 2, member(1), now));
    assert!(!replica.apply_layout(&shard(10, &[1, 2]), 2, member(1), now));
    assert_eq!(replica.committed, 4);
    assert!(!replica.apply_layout(&shard(12, &[1, 2]), 2, member(1), now));
    assert_eq!(replica.committed, 5, "the center took node 3 out");
}

#[test]
fn isr_drops_lagging_replica_and_excludes_fenced_one() {
    let (mut replica, now) = leader(&[1, 2, 3], 3);
    fetch(&mut replica, 2, 3, now);
    let propose = |replica: &mut Replica, now| replica.proposal(member(1), LAG, now, |_| false);
    assert_eq!(
        propose(&mut replica, now),
        None,
        "node 3 has a moment to appear"
    );
    let later = now + LAG;
    produce(&mut replica, later);
    fetch(&mut replica, 2, 4, later);
    assert_eq!(
        propose(&mut replica, later),
        Some(vec![member(1), member(2)])
    );
    replica.resolve_proposal(10, Some(11));
    fetch(&mut replica, 3, 4, later);
    assert_eq!(propose(&mut replica, later), None, "node 3 does not serve");
}

#[test]
fn learner_is_reported_once_caught_up() {
    let (mut replica, now) = leader(&[1, 2, 3], 3);
    let with_learner = Shard {
        learners: vec![4],
        ..shard(11, &[1, 2, 3])
    };
    replica.apply_layout(&with_learner, 2, member(1), now);
    fetch(&mut replica, 4, 2, now);
    assert_eq!(replica.finished_learners(LAG, now), []);
    fetch(&mut replica, 4, 3, now);
    assert_eq!(replica.finished_learners(LAG, now), [member(4)]);
}

#[test]
fn leadership_of_earlier_registration_is_ignored() {
    let mut replica = Replica::default();
    let me = IsrMember { node: 1, epoch: 8 };
    assert!(!replica.apply_layout(&shard(10, &[1, 2, 3]), 2, me, Instant::now()));
    assert_eq!(replica.append(Bytes::new()), Err(Rejection::NotLeading));
}

#[test]
fn fetch_from_other_leader_epoch_is_ignored() {
    let (mut replica, now) = leader(&[1, 2], 3);
    let at = Position {
        leader_epoch: 4,
        end: 3,
        last_epoch: 4,
        ..replica.position().expect("the center has told of it")
    };
    assert_eq!(replica.fetched(member(2), &at, now), None);
    assert_eq!(replica.committed, 0);
}
