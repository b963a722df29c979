use super::*;
use crate::model::assignment::Record;
use crate::model::assignment::{Peer, ShardName};
use placement_client::cluster::Shard;

/// Broker 1 leads a shard that also has replicas on 2 and 3. A follower may lag for 10 seconds.
struct Leader {
    isr: Isr,
    assignment: Assignment,
    /// What the `lead` hook was last told.
    awaited: BTreeSet<u32>,
    start: Time,
}

impl Leader {
    fn with_isr(isr: &[u32]) -> Leader {
        let peer = |node: u32| Peer {
            epoch: 1,
            address: node.to_string(),
            is_live: true,
            is_stopping: false,
            is_failsafe: true,
            shares_address: false,
        };
        let name = ShardName {
            group: "g".to_owned(),
            number: 0,
        };
        let assignment = Assignment {
            record: Record {
                name,
                group_id: 1,
                is_replicated: true,
                is_only_copy: false,
            },
            shard: Shard {
                replicas: vec![1, 2, 3],
                isr: isr.to_vec(),
                leader_epoch: 1,
                ..Shard::default()
            },
            min_isr: 2,
            enforced_min_isr: 0,
            replicas_wanted: 3,
            leads: true,
            peers: [2, 3].map(|node| (node, peer(node))).into(),
        };
        let mut leader = Leader {
            isr: Isr::new(IsrMember { node: 1, epoch: 1 }, Duration::from_secs(10)),
            assignment,
            awaited: BTreeSet::new(),
            start: Time::ZERO,
        };
        leader.run_hook();
        leader
    }

    fn run_hook(&mut self) -> Vec<u32> {
        self.isr.update(&self.assignment);
        self.awaited = self.isr.required(&self.assignment);
        self.awaited.iter().copied().collect()
    }

    /// A status in which broker 2 is complete. Returns the proposed ISR.
    fn observe(&mut self, second: u64, end: u64, third: Option<u64>) -> Option<Vec<u32>> {
        let mut status = ShardStatus {
            position: Some(end),
            ..ShardStatus::default()
        };
        status.followers.insert("2".to_owned(), end);
        status
            .followers
            .extend(third.map(|it| ("3".to_owned(), it)));
        let now = self.start + Duration::from_secs(second);
        self.isr.update(&self.assignment);
        self.isr
            .observe(&self.assignment, &status, &self.awaited, now);
        let members = self.isr.proposal()?.members.iter();
        let nodes: BTreeSet<u32> = members.map(|it| it.node).collect();
        Some(nodes.into_iter().collect())
    }

    fn center_sets_isr(&mut self, isr: &[u32]) {
        self.assignment.shard.isr = isr.to_vec();
        self.assignment.shard.shard_epoch += 1;
    }
}

#[test]
fn follower_is_proposed_only_with_all_records_committed_without_it() {
    let mut leader = Leader::with_isr(&[1, 2]);
    assert_eq!(leader.observe(0, 100, Some(100)), None);
    assert_eq!(leader.observe(1, 100, Some(100)), None, "no hook has run");
    assert_eq!(leader.run_hook(), [2, 3]);
    assert_eq!(leader.observe(2, 150, Some(149)), None);
    assert_eq!(leader.observe(3, 200, Some(150)), Some(vec![1, 2, 3]));
}

#[test]
fn follower_that_trails_steady_writes_stays_in_sync() {
    let mut leader = Leader::with_isr(&[1, 2, 3]);
    for second in 2..60 {
        assert_eq!(leader.observe(second, second, Some(second - 2)), None);
    }
}

#[test]
fn lagging_follower_is_required_until_the_center_removes_it() {
    let mut leader = Leader::with_isr(&[1, 2, 3]);
    leader.observe(0, 100, Some(100));
    assert_eq!(leader.observe(10, 200, Some(100)), None);
    assert_eq!(leader.observe(11, 200, Some(100)), Some(vec![1, 2]));
    assert_eq!(leader.run_hook(), [2, 3]);
    leader.center_sets_isr(&[1, 2]);
    assert_eq!(leader.run_hook(), [2]);
    assert_eq!(leader.observe(12, 200, Some(100)), None);
    assert_eq!(leader.run_hook(), [2]);
}

#[test]
fn proposed_follower_is_required_until_the_outcome_is_known() {
    let mut leader = Leader::with_isr(&[1, 2]);
    leader.observe(0, 100, Some(100));
    leader.run_hook();
    assert_eq!(leader.observe(1, 100, Some(100)), Some(vec![1, 2, 3]));
    assert_eq!(leader.observe(30, 200, None), Some(vec![1, 2, 3]));
    assert_eq!(leader.run_hook(), [2, 3]);
    let proposal = leader.isr.proposal().unwrap().clone();
    leader.isr.withdraw(&proposal);
    assert_eq!(leader.run_hook(), [2]);
}

#[test]
fn restarted_follower_starts_over() {
    let mut leader = Leader::with_isr(&[1, 2]);
    leader.observe(0, 100, Some(100));
    assert_eq!(leader.run_hook(), [2, 3]);
    leader.assignment.peers.get_mut(&3).unwrap().epoch = 2;
    assert_eq!(leader.observe(1, 100, None), None);
    assert_eq!(leader.run_hook(), [2]);
}

#[test]
fn learner_is_reported_before_it_is_required() {
    let mut leader = Leader::with_isr(&[1, 2]);
    leader.assignment.shard.learners = vec![3];
    leader.observe(0, 100, Some(10));
    assert_eq!(leader.isr.complete_learners(), []);
    leader.observe(1, 110, Some(100));
    let learner = IsrMember { node: 3, epoch: 1 };
    assert_eq!(leader.isr.complete_learners(), [learner]);
    assert_eq!(leader.run_hook(), [2]);
}
