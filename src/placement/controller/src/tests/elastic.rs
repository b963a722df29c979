//! The commands for elastic groups. The broker library's simulation has their random histories.

use super::fixture::{CLUSTER, Fixture, UUID, key, registration};
use placement_model::entity::*;
use placement_model::*;
use scheduler::*;
use std::assert_matches;

pub(super) const TOPIC: GroupId = GroupId(1);
pub(super) const READERS: GroupId = GroupId(2);

pub(super) fn id(number: u32) -> ShardId {
    ShardId {
        group: TOPIC,
        number,
    }
}

fn topic(shards: u32) -> NewGroup {
    NewGroup {
        cluster: CLUSTER,
        name: "orders".to_owned(),
        shards,
        options: GroupOptions {
            is_elastic: true,
            ..GroupOptions::default()
        },
        ..NewGroup::default()
    }
}

pub(super) fn reshard(parents: &[u32], children: u32) -> Command {
    Command::Reshard(
        TOPIC,
        Reshard {
            parents: parents.to_vec(),
            children,
            reason: String::new(),
        },
        None,
    )
}

impl Fixture {
    /// Broker 1 cannot seal.
    pub(super) fn elastic(shards: u32, settings: &[(&str, u64)]) -> Fixture {
        let mut center = Fixture::new(1);
        center.done(Command::IdentifyCluster {
            cluster: CLUSTER,
            uuid: UUID.to_owned(),
        });
        for node in 2..=4 {
            center.done(Command::RegisterBroker(Registration {
                seals_shards: true,
                ..registration(node, 1, "")
            }));
            center.done(Command::ServeBroker(center.session(node)));
        }
        let settings = settings
            .iter()
            .map(|(name, value)| (name.to_string(), value.to_string()))
            .collect();
        center.done(Command::CreateGroup(NewGroup {
            settings,
            ..topic(shards)
        }));
        center.done(Command::JoinConsumers(NewConsumer {
            topic: TOPIC,
            name: "billing".to_owned(),
            incarnation: 1,
            alias: String::new(),
            offsets: Default::default(),
        }));
        center
    }

    pub(super) fn seal(&self, number: u32, end: u64) -> Command {
        let Shard {
            leader,
            leader_epoch,
            shard_epoch,
            ..
        } = *self.shard(id(number));
        Command::Seal(SealReport {
            leader: self.session(leader.unwrap().node.0),
            shard: id(number),
            leader_epoch,
            shard_epoch,
            end,
        })
    }

    fn roll(&mut self, number: u32, end: u64) {
        self.done(reshard(&[number], 1));
        self.done(self.seal(number, end));
    }

    fn held(&mut self) -> Vec<u32> {
        self.settle(3);
        self.state
            .numbered(READERS)
            .filter_map(|(number, shard)| shard.acting_leader().map(|_| number))
            .collect()
    }

    fn reset(&mut self, number: u32, offset: u64) -> Vec<u32> {
        self.done(Command::ResetOffsets(
            READERS,
            [(number, Some(offset))].into(),
        ));
        self.held()
    }
}

#[test]
fn shard_waits_for_ancestors_beyond_empty_and_deleted_ones() {
    let mut center = Fixture::elastic(1, &[]);
    for (number, end) in [(0, 5), (1, 0), (2, 5)] {
        center.roll(number, end);
    }
    center.done(Command::DeleteShard(id(2), None));
    assert_eq!(center.held(), [0]);
    assert_eq!(center.reset(0, 5), [3]);
    assert_eq!(center.reset(0, 4), [0]);
    // As after an unclean election.
    center.done(center.seal(0, 3));
    assert_eq!(center.held(), [3]);
    let consumed = ShardId {
        group: READERS,
        number: 0,
    };
    assert_eq!(center.state.offset(consumed), Some(3));
}

#[test]
fn commit_beyond_a_sealed_end_is_refused() {
    let mut center = Fixture::elastic(1, &[]);
    center.roll(0, 5);
    let shard = ShardId {
        group: READERS,
        number: 0,
    };
    let epoch = center.shard(shard).leader_epoch;
    let commit = |offset| {
        Command::CommitOffset(OffsetCommit {
            shard,
            incarnation: 1,
            epoch,
            offset,
        })
    };
    let refusal = center.refused(commit(6)).to_string();
    assert!(refusal.contains("ends at offset 5"), "{refusal}");
    center.done(commit(5));
    assert_eq!(center.held(), [1]);
}

#[test]
fn unclean_election_moves_consumers_back_and_fences_their_commits() {
    let mut center = Fixture::elastic(1, &[]);
    center.reset(0, 9);
    let consumed = ShardId {
        group: READERS,
        number: 0,
    };
    let epoch = center.shard(consumed).leader_epoch;
    let mut lost = center.shard(id(0)).clone();
    lost.leader = None;
    lost.slots
        .iter_mut()
        .for_each(|slot| slot.sync = InSync::No);
    let expected = lost.shard_epoch;
    placement_model::mutation::plant_shard(&mut center.state, id(0), lost);
    let log = LogReport {
        node: BrokerId(2),
        node_epoch: center.session(2).epoch,
        last_epoch: 1,
        end: 4,
    };
    center.done(Command::ApproveUnclean(Recovery {
        shard: id(0),
        expected,
        reports: vec![log],
        waited: true,
        approved: true,
    }));
    assert_eq!(center.state.offset(consumed), Some(4));
    center.refused(Command::CommitOffset(OffsetCommit {
        shard: consumed,
        incarnation: 1,
        epoch,
        offset: 10,
    }));
}

#[test]
fn merge_that_times_out_reopens_both_parents_and_voids_their_reports() {
    let mut center = Fixture::elastic(2, &[]);
    let before = center.state.clone();
    center.done(reshard(&[0, 1], 1));
    center.done(center.seal(0, 5));
    let late = center.seal(1, 5);
    center.now += 20_000;
    center.settle(3);
    assert!(
        center
            .state
            .open_shards(TOPIC)
            .eq(before.open_shards(TOPIC))
    );
    center.done(reshard(&[1], 2));
    assert_matches!(center.refused(late), Rejection::StaleShardEpoch { .. });
}

#[test]
fn refusals_name_their_cause() {
    let mut center = Fixture::elastic(3, &[]);
    center.done(Command::FenceBroker(center.session(4)));
    let update = |shards, name: &str| {
        Command::UpdateGroup(GroupChange {
            group: TOPIC,
            shards,
            settings: [(name.to_owned(), Some("0".to_owned()))].into(),
            ..GroupChange::default()
        })
    };
    for (command, cause) in [
        (reshard(&[0, 2], 1), "not adjacent"),
        (reshard(&[0, 0], 1), "not adjacent"),
        (reshard(&[], 1), "1 to 64 parents"),
        (reshard(&[0], 0), "1 to 64 children"),
        (Command::DeleteShard(id(0), None), "not sealed"),
        (update(Some(4), "other"), "split or merge"),
        (update(None, scaling::MAX_SHARDS), "from 1 to 1000"),
        (
            Command::RegisterBroker(registration(4, 2, "")),
            "drain it first",
        ),
        (
            Command::CreateGroup(NewGroup {
                name: "more".to_owned(),
                ..topic(1)
            }),
            "broker 1 cannot seal",
        ),
        (
            Command::CreateGroup(NewGroup {
                name: "wide".to_owned(),
                settings: [(scaling::MAX_SHARDS.to_owned(), "2".to_owned())].into(),
                ..topic(3)
            }),
            "at most 2 open shards",
        ),
    ] {
        let text = center.refused(command).to_string();
        assert!(text.contains(cause), "{text}");
    }
}

#[test]
fn restore_reuses_no_number_and_recovers_lost_shards_in_order() {
    let mut center = Fixture::elastic(1, &[]);
    center.done(reshard(&[0], 2));
    center.done(Command::MarkRestored);
    center.roll(0, 5);
    assert_eq!(
        scheduler::classify_stray(&center.state, key(2), id(1), 1),
        StrayAction::Keep
    );
    center.done(Command::CreateGroup(NewGroup {
        origin: Origin::Recovered(TOPIC),
        ..topic(3)
    }));
    let parents = center
        .state
        .numbered(TOPIC)
        .map(|(number, shard)| (number, shard.lineage.clone().unwrap().parents));
    assert_eq!(
        Vec::from_iter(parents),
        [
            (0, vec![]),
            (1, vec![0]),
            (2, vec![1]),
            (1_000_001, vec![0]),
            (1_000_002, vec![1_000_001, 2])
        ]
    );
    assert!(center.shard(id(2)).is_unverified());
    assert_eq!(
        State::restore(center.state.records()).as_ref(),
        Ok(&center.state)
    );
}

#[test]
fn children_need_no_rebalancing_beside_an_uneven_group() {
    let mut center = Fixture::elastic(1, &[]);
    let assignment = Some(vec![[2, 3, 4].map(BrokerId).to_vec(); 30]);
    center.done(Command::CreateGroup(NewGroup {
        cluster: CLUSTER,
        name: "uneven".to_owned(),
        shards: 30,
        assignment,
        ..NewGroup::default()
    }));
    for number in 0..12 {
        center.done(reshard(&[number], 2));
        center.done(center.seal(number, 0));
        assert_eq!(
            scheduler::planner_inputs(&center.state, CLUSTER, center.now)[1].rebalance(),
            None
        );
    }
}

#[test]
fn deletion_of_an_unfinished_shard_is_remembered_until_a_reset() {
    let mut center = Fixture::elastic(2, &[]);
    center.done(Command::SetConsumption(
        READERS,
        ConsumptionChange::default(),
    ));
    let missed = |center: &Fixture| {
        center
            .state
            .consumer_group(TOPIC, "billing")
            .unwrap()
            .consumption
            .missed
    };
    for (number, end, expected) in [(0, 0, None), (1, 5, Some(1))] {
        center.roll(number, end);
        center.done(Command::DeleteShard(id(number), None));
        assert_eq!(missed(&center), expected);
    }
    center.reset(3, 0);
    assert_eq!(missed(&center), None);
}

mod slow {
    use super::*;

    #[test]
    fn ten_thousand_rolls_and_deletions_leave_the_state_no_larger() {
        let mut center = Fixture::elastic(2, &[]);
        let records = center.state.records().count();
        for number in 1..=10_000 {
            center.reset(number, 3);
            center.roll(number, 5);
            center.done(Command::DeleteShard(id(number), None));
        }
        assert_eq!(center.state.records().count(), records);
        assert_eq!(center.state.lineage(id(10_001)).unwrap().parents.len(), 0);
        assert_eq!(
            State::restore(center.state.records()).as_ref(),
            Ok(&center.state)
        );
        assert_eq!(center.state.broker_counts(key(1)).replicas, 0);
        assert_eq!(
            [7, 10_002].map(|number| scheduler::classify_stray(
                &center.state,
                key(2),
                id(number),
                1
            )),
            [StrayAction::Removed, StrayAction::Keep]
        );
    }
}
