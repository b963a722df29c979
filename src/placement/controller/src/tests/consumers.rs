//! Random histories of one consumer group.

use super::fleet::{CLUSTER, Fleet};
use placement_model::entity::*;
use placement_model::unlogged::liveness::Heartbeat;
use placement_model::{
    Command, ConsumptionChange, GroupChange, NewConsumer, OffsetBatch, OffsetCommit, Reply,
    Session, State,
};
use std::assert_matches;
use std::collections::BTreeMap;

const STEPS: u64 = 150;

struct Rig {
    fleet: Fleet,
    topic: GroupId,
    group: GroupId,
}

impl Rig {
    fn new(seed: u64) -> Rig {
        let mut fleet = Fleet::new(seed);
        (0..3).for_each(|_| _ = fleet.add_broker(Resources::ZERO, 100));
        let topic = fleet.add_group(
            GroupOptions::default(),
            &vec![ShardLoad::default(); 1 + seed as usize % 9],
        );
        fleet.check =
            Box::new(|state| assert_eq!(State::restore(state.records()).as_ref(), Ok(state)));
        let mut rig = Rig {
            fleet,
            topic,
            group: GroupId(topic.0 + 1),
        };
        rig.join(0);
        rig
    }

    fn join(&mut self, incarnation: u128) {
        let consumer = NewConsumer {
            topic: self.topic,
            name: "billing".to_owned(),
            incarnation,
            alias: String::new(),
            offsets: Default::default(),
        };
        assert_eq!(
            self.fleet.apply(Command::JoinConsumers(consumer)),
            Reply::Done
        );
    }

    fn members(&self) -> Vec<Session> {
        let members = self.fleet.state.consumers(self.group);
        members
            .map(|member| Session {
                node: BrokerKey {
                    cluster: ClusterId::CONSUMERS,
                    node: member.id,
                },
                epoch: member.epoch,
            })
            .collect()
    }

    fn owners(&self) -> Vec<Option<Leader>> {
        self.fleet
            .state
            .shards(self.group)
            .iter()
            .map(|shard| shard.leader)
            .collect()
    }

    fn moved_since(&self, before: &[Option<Leader>]) -> usize {
        self.owners()
            .iter()
            .zip(before)
            .filter(|(now, before)| now != before)
            .count()
    }

    /// A commit of the member that has started a shard.
    fn commit(&self, number: u32, offset: u64) -> Option<OffsetCommit> {
        let id = ShardId {
            group: self.group,
            number,
        };
        let shard = self.fleet.state.shard(id)?;
        let incarnation = self
            .fleet
            .state
            .consumer(shard.acting_leader()?.node)?
            .incarnation;
        Some(OffsetCommit {
            shard: id,
            incarnation,
            epoch: shard.leader_epoch,
            offset,
        })
    }
}

/// The members release their lost shards at once.
fn renew(fleet: &Fleet, members: &[Session]) {
    let heartbeats = members.iter().map(|&session| Heartbeat {
        session,
        applied_revision: fleet.state.revision(),
        config_version: 0,
        load: Default::default(),
    });
    fleet
        .core
        .record_heartbeats(&Vec::from_iter(heartbeats))
        .unwrap();
}

fn join(fleet: &mut Fleet, topic: GroupId, name: &str, program: u128) -> Session {
    fleet.apply(Command::JoinConsumers(NewConsumer {
        topic,
        name: name.to_owned(),
        incarnation: program,
        alias: program.to_string(),
        offsets: BTreeMap::new(),
    }));
    let group = fleet.state.consumer_group(topic, name).unwrap();
    Session::of_consumer(fleet.state.consumers(group.id).last().unwrap())
}

#[test]
fn evicted_member_keeps_its_shards_until_its_lease_has_expired() {
    let mut rig = Rig::new(0);
    let foreign = join(&mut rig.fleet, rig.topic, "audit", 1);
    let before = rig.owners();
    let node = rig.members()[0].node;
    rig.fleet.apply(Command::Drain { node, on: true });
    renew(&rig.fleet, &[foreign]);
    rig.fleet.run(1);
    assert_eq!(rig.owners(), before);
}

#[test]
fn hung_member_is_not_evicted_for_a_silent_one() {
    let mut rig = Rig::new(0);
    rig.join(1);
    let hung = rig.members()[0];
    for age in [0, 0, 0, 400_000, 400_000, 400_000] {
        renew(&rig.fleet, &[hung]);
        rig.fleet.core.record_polls(&[(hung.node.node, age)]);
        rig.fleet.run(1);
    }
    assert_eq!(rig.members(), [hung]);
    assert!(!rig.fleet.state.broker(hung.node).unwrap().is_evicted());
}

/// How a program polls its topics.
#[derive(Clone, Copy, Debug)]
enum Polling {
    /// With a client of version 0.5.0.
    Unreported,
    /// It waits in the first topic of which it has no shard.
    InTurn,
    Threads,
    Subscription,
}

/// The shards of each program after it has read six topics for a while.
fn shares(programs: [Polling; 3], shards: usize) -> [u32; 3] {
    let mut fleet = Fleet::new(0);
    (0..3).for_each(|_| _ = fleet.add_broker(Resources::ZERO, 100));
    let loads = vec![ShardLoad::default(); shards];
    let topics = [(); 6].map(|()| fleet.add_group(GroupOptions::default(), &loads));
    let members =
        [0, 1, 2].map(|program| topics.map(|topic| join(&mut fleet, topic, "billing", program)));
    let held = |fleet: &Fleet, member: &Session| fleet.state.broker_counts(member.node).leaders;
    for second in 0..20 {
        for (polling, members) in programs.iter().zip(&members) {
            renew(&fleet, members);
            let awaited = members.iter().find(|member| held(&fleet, member) == 0);
            let polls = members.map(|member| match polling {
                Polling::InTurn if awaited.is_some_and(|awaited| *awaited != member) => {
                    (member.node.node, second * 1_000)
                }
                _ => (member.node.node, 0),
            });
            match polling {
                Polling::Unreported => {}
                Polling::Subscription => fleet.core.record_polls(&polls),
                _ => polls
                    .chunks(1)
                    .for_each(|poll| fleet.core.record_polls(poll)),
            }
        }
        fleet.run(1);
    }
    members.map(|members| members.iter().map(|member| held(&fleet, member)).sum())
}

#[test]
fn program_that_waits_in_an_emptied_topic_gets_its_shards_back() {
    use Polling::*;
    assert_eq!(shares([InTurn, Threads, Threads], 1), [6, 0, 0]);
}

#[test]
fn last_shard_of_a_topic_moves_only_if_no_program_would_wait_for_it() {
    use Polling::*;
    for (programs, shards, expected) in [
        ([Subscription; 3], 1, [2, 2, 2]),
        ([Threads; 3], 1, [2, 2, 2]),
        ([Subscription, Threads, Threads], 1, [2, 2, 2]),
        ([Unreported; 3], 4, [8, 8, 8]),
        ([InTurn; 3], 4, [8, 8, 8]),
        ([Unreported; 3], 1, [6, 0, 0]),
        ([InTurn; 3], 1, [6, 0, 0]),
        ([InTurn; 3], 2, [6, 6, 0]),
        ([InTurn, Subscription, Subscription], 1, [6, 0, 0]),
        ([Subscription, Unreported, Subscription], 1, [6, 0, 0]),
    ] {
        assert_eq!(shares(programs, shards), expected, "{programs:?}");
    }
}

#[test]
fn lag_is_sampled_outside_the_pass() {
    let mut rig = Rig::new(0);
    rig.fleet.run(10);
    rig.fleet.core.sample_lags().unwrap();
    let activity = rig.fleet.core.consumer_activity(&[rig.group]).unwrap();
    assert_eq!(activity.lags[&rig.group], [None]);
}

#[test]
fn count_of_a_topics_consumer_groups_follows_their_creation_and_deletion() {
    let mut rig = Rig::new(0);
    join(&mut rig.fleet, rig.topic, "audit", 1);
    assert_eq!(rig.fleet.state.reader_count(rig.topic), 2);
    rig.fleet.apply(Command::FenceBroker(rig.members()[0]));
    rig.fleet.apply(Command::DeleteGroup { group: rig.group });
    assert_eq!(rig.fleet.state.reader_count(rig.topic), 1);
}

#[test]
fn offsets_outlast_the_members_and_go_with_the_topic() {
    let mut rig = Rig::new(3);
    let commit = rig.commit(1, 7).unwrap();
    let revision = rig.fleet.state.revision();
    rig.fleet.apply(Command::CommitOffset(commit.clone()));
    for refused in [
        Command::CommitOffset(OffsetCommit {
            offset: 6,
            ..commit
        }),
        Command::DeleteGroup { group: rig.group },
    ] {
        assert_matches!(rig.fleet.apply(refused), Reply::Refused(_));
    }
    assert_eq!(rig.fleet.state.revision(), revision);
    rig.fleet.run(6);
    assert_eq!(rig.members(), []);
    assert_eq!(rig.fleet.state.offset(commit.shard), Some(7));
    assert_eq!(rig.fleet.state.unhealthy_shards().len(), 0);
    assert!(
        rig.fleet
            .state
            .clusters()
            .map(|cluster| cluster.id)
            .eq([CLUSTER])
    );
    rig.join(1);
    rig.fleet.apply(Command::DeleteCluster {
        cluster: CLUSTER,
        force: true,
    });
    assert_eq!(
        rig.fleet.state.records().count(),
        2,
        "the counters and the empty pool"
    );
}

#[test]
fn topic_cannot_outgrow_the_limit_of_its_consumer_groups() {
    let mut rig = Rig::new(0);
    for name in 1..20 {
        join(&mut rig.fleet, rig.topic, &name.to_string(), 1);
    }
    let grow = |shards| {
        Command::UpdateGroup(GroupChange {
            group: rig.topic,
            shards: Some(shards),
            ..GroupChange::default()
        })
    };
    assert_eq!(rig.fleet.state.check_growth(&grow(50_000)), Ok(()));
    let refusal = rig.fleet.state.check_growth(&grow(50_001)).unwrap_err();
    rig.fleet.apply(Command::SetConsumption(
        rig.group,
        ConsumptionChange::default(),
    ));
    assert_eq!(rig.fleet.apply(grow(50_001)), Reply::Refused(refusal));
}

#[test]
fn abandoned_group_expires_only_if_asked_and_once_this_leader_has_seen_it_empty() {
    let mut rig = Rig::new(0);
    rig.fleet.run(60);
    let change = ConsumptionChange {
        expiry_ms: Some(20_000),
        poll_limit_ms: None,
    };
    assert_eq!(
        rig.fleet.apply(Command::SetConsumption(rig.group, change)),
        Reply::Done
    );
    rig.fleet.run(15);
    rig.fleet.elect_new_center_leader();
    rig.fleet.run(15);
    assert!(rig.fleet.state.group(rig.group).is_some());
    rig.fleet.run(10);
    assert!(rig.fleet.state.group(rig.group).is_none());
}

#[test]
fn stores_without_a_membership_put_off_the_expiry() {
    let mut rig = Rig::new(0);
    rig.fleet.run(60);
    let batch = OffsetBatch {
        name: "billing".to_owned(),
        offsets: [(rig.topic, [(0, 7)].into())].into(),
        expiry_ms: Some(20_000),
    };
    for _ in 0..4 {
        let reply = rig.fleet.apply(Command::StoreOffsets(batch.clone()));
        assert_eq!(reply, Reply::Done);
        rig.fleet.run(15);
        assert!(rig.fleet.state.group(rig.group).is_some());
    }
    rig.fleet.run(10);
    assert!(rig.fleet.state.group(rig.group).is_none());
}

#[test]
fn a_store_that_overtakes_the_expiry_is_kept() {
    let mut rig = Rig::new(0);
    rig.fleet.run(60);
    let deletion = |rig: &Rig, is_expiry| {
        let group = rig.fleet.state.consumer_group(rig.topic, "billing");
        Command::delete_consumers(group.unwrap(), is_expiry)
    };
    // The first store, and a later one.
    for offset in [7, 8] {
        let expiry = deletion(&rig, true);
        rig.fleet.apply(Command::StoreOffsets(OffsetBatch {
            name: "billing".to_owned(),
            offsets: [(rig.topic, [(0, offset)].into())].into(),
            expiry_ms: Some(20_000),
        }));
        assert_matches!(rig.fleet.apply(expiry), Reply::Refused(_));
        let (group, number) = (rig.group, 0);
        assert_eq!(
            rig.fleet.state.offset(ShardId { group, number }),
            Some(offset)
        );
        rig.fleet.run(15);
    }
    let by_hand = deletion(&rig, false);
    assert_eq!(rig.fleet.apply(by_hand), Reply::Done);
    assert!(rig.fleet.state.group(rig.group).is_none());
}

#[test]
fn only_a_lag_whose_lows_rise_is_growing() {
    let grows =
        |lag: fn(u64) -> Option<u64>| crate::progress::is_rising(&Vec::from_iter((0..30).map(lag)));
    assert!(grows(|sample| Some(sample + sample % 3 * 100)));
    assert!(!grows(|sample| Some(sample % 6)));
    assert!(!grows(|sample| Some(99 - sample)));
    assert!(!grows(|sample| (sample < 25).then_some(sample)));
}

mod slow {
    use super::*;

    #[test]
    fn shards_are_even_move_only_if_they_must_and_take_commits_from_one_member() {
        for seed in 0..200 {
            let mut rig = Rig::new(seed);
            // For shard 0: each member that has started it, and whether the last of them may still commit.
            let mut starts = Vec::from_iter(rig.commit(0, 0));
            let mut may_commit = true;
            for step in 1..STEPS {
                let before = rig.owners();
                let members = rig.members();
                let member = members.get(rig.fleet.random.below(4) as usize).copied();
                match (rig.fleet.random.below(12), member) {
                    (0, _) => {
                        _ = rig.fleet.apply(Command::UpdateGroup(GroupChange {
                            group: rig.topic,
                            shards: Some(before.len() as u32 + 1),
                            ..GroupChange::default()
                        }))
                    }
                    (1, _) => {
                        rig.fleet.apply(Command::ResetOffsets(
                            rig.group,
                            BTreeMap::from([(0, None)]),
                        ));
                        may_commit = false;
                    }
                    (2..=7, Some(member)) => {
                        let owned = rig.fleet.state.broker_counts(member.node).leaders as usize;
                        may_commit &= rig
                            .fleet
                            .state
                            .broker(member.node)
                            .map(|node| node.incarnation)
                            != starts.last().map(|start| start.incarnation);
                        rig.fleet.apply(Command::FenceBroker(member));
                        assert_eq!(rig.moved_since(&before), owned, "seed {seed}");
                    }
                    (_, Some(from)) => {
                        _ = rig.fleet.apply(Command::FinishHandovers {
                            from,
                            revision: u64::MAX,
                            only: None,
                        })
                    }
                    (_, None) => {
                        (0..2).for_each(|_| rig.join(step.into()));
                        assert_eq!(
                            rig.moved_since(&before),
                            before.len() / (members.len() + 1),
                            "seed {seed}"
                        );
                    }
                }
                let state = &rig.fleet.state;
                let shares = Vec::from_iter(
                    rig.members()
                        .iter()
                        .map(|member| state.broker_counts(member.node).leaders),
                );
                let shards = state.shards(rig.topic).len() as u32;
                assert!(
                    shares.is_empty() || shares.iter().sum::<u32>() == shards,
                    "seed {seed}"
                );
                assert!(
                    shares.iter().max().copied() <= shares.iter().min().map(|least| least + 1),
                    "seed {seed}"
                );
                if let Some(start) = rig
                    .commit(0, 0)
                    .filter(|start| Some(start) != starts.last())
                {
                    starts.push(start);
                    may_commit = true;
                }
                for (age, start) in starts.iter().rev().take(3).enumerate() {
                    let reply = rig.fleet.apply(Command::CommitOffset(OffsetCommit {
                        offset: step,
                        ..*start
                    }));
                    assert_eq!(
                        reply == Reply::Done,
                        age == 0 && may_commit,
                        "seed {seed}, step {step}"
                    );
                }
            }
        }
    }
}
