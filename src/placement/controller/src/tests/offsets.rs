//! Offsets that are stored without a membership.

use super::elastic::{READERS, TOPIC, reshard};
use super::fixture::Fixture;
use placement_model::entity::*;
use placement_model::*;
use std::assert_matches;

const MINUTE: Millis = 60_000;

fn batch(offsets: &[(GroupId, u32, u64)]) -> OffsetBatch {
    let mut batch = OffsetBatch {
        name: "billing".to_owned(),
        ..OffsetBatch::default()
    };
    for &(topic, number, offset) in offsets {
        let of_topic = batch.offsets.entry(topic).or_default();
        of_topic.insert(number, offset);
    }
    batch
}

fn store(offsets: &[(GroupId, u32, u64)]) -> Command {
    Command::StoreOffsets(batch(offsets))
}

fn join(topic: GroupId) -> Command {
    Command::JoinConsumers(NewConsumer {
        topic,
        name: "billing".to_owned(),
        incarnation: 1,
        alias: String::new(),
        offsets: Default::default(),
    })
}

fn with_two_topics() -> (Fixture, [GroupId; 2]) {
    let mut center = Fixture::new(3);
    let topics = ["orders", "refunds"].map(|name| center.group(name, 2, Policy::default()));
    (center, topics)
}

fn billing(center: &Fixture, topic: GroupId) -> ConsumerGroup<'_> {
    center.state.consumer_group(topic, "billing").unwrap()
}

fn offsets(center: &Fixture, topic: GroupId) -> [Option<u64>; 2] {
    let group = billing(center, topic).id;
    [0, 1].map(|number| center.state.offset(ShardId { group, number }))
}

fn remove_member(center: &mut Fixture, group: GroupId) {
    let member = Session::of_consumer(center.state.consumers(group).next().unwrap());
    center.done(Command::FenceBroker(member));
}

#[test]
fn store_creates_consumer_groups_and_moves_offsets_either_way() {
    let (mut center, [orders, refunds]) = with_two_topics();
    center.done(store(&[(orders, 0, 9), (orders, 1, 5), (refunds, 1, 7)]));
    center.done(store(&[(orders, 0, 3)]));
    assert_eq!(offsets(&center, orders), [Some(3), Some(5)]);
    assert_eq!(offsets(&center, refunds), [None, Some(7)]);
    let restored = State::restore(center.state.records());
    assert_eq!(restored.as_ref(), Ok(&center.state));
}

/// The fixture asserts that a refusal changes nothing.
#[test]
fn one_bad_part_refuses_the_whole_batch() {
    let (mut center, [orders, refunds]) = with_two_topics();
    let good = (orders, 0, 1);
    for bad in [(refunds, 2, 1), (GroupId(99), 0, 1)] {
        assert_matches!(center.refused(store(&[good, bad])), Rejection::Unknown(_));
    }
    for (name, expiry_ms) in [("", None), ("billing", Some(5))] {
        let wrong = OffsetBatch {
            name: name.to_owned(),
            expiry_ms,
            ..batch(&[good])
        };
        let refusal = center.refused(Command::StoreOffsets(wrong));
        assert_matches!(refusal, Rejection::Invalid(_));
    }
    center.done(join(refunds));
    let refusal = center.refused(store(&[good, (refunds, 0, 1)])).to_string();
    assert!(
        refusal.contains("members in group \"refunds\""),
        "{refusal}"
    );
    center.done(store(&[good]));
}

#[test]
fn stores_cost_one_revision_a_minute_and_count_until_a_member_joins() {
    let (mut center, [orders, _]) = with_two_topics();
    center.done(store(&[(orders, 0, 1)]));
    let revision = center.state.revision();
    center.now += MINUTE / 2;
    let outcome = center.apply(store(&[(orders, 0, 2), (orders, 1, 2)]));
    assert_matches!(outcome.changes[..], [Key::Offset(_), Key::Offset(_)]);
    assert_eq!(center.state.revision(), revision);
    assert!(billing(&center, orders).consumption.idle_since() >= center.now);

    center.now += MINUTE;
    center.done(store(&[(orders, 0, 2)]));
    assert!(center.state.revision() > revision);
    let consumption = billing(&center, orders).consumption;
    assert!(consumption.has_recent_store(center.now + consumption.poll_limit));
    assert!(!consumption.has_recent_store(center.now + consumption.poll_limit + MINUTE));

    center.done(join(orders));
    let consumption = billing(&center, orders).consumption;
    assert!(!consumption.has_recent_store(center.now));
}

#[test]
fn former_member_cannot_commit_over_a_store() {
    let (mut center, [orders, _]) = with_two_topics();
    center.done(join(orders));
    let group = billing(&center, orders).id;
    center.done(Command::SetConsumption(group, ConsumptionChange::default()));
    let shard = ShardId { group, number: 0 };
    let epoch = center.shard(shard).leader_epoch;
    let commit = |offset| {
        Command::CommitOffset(OffsetCommit {
            shard,
            incarnation: 1,
            epoch,
            offset,
        })
    };
    remove_member(&mut center, group);
    center.done(commit(5));
    center.done(store(&[(orders, 0, 2)]));
    let refusal = center.refused(commit(9));
    assert_matches!(refusal, Rejection::StaleLeaderEpoch { .. });
}

#[test]
fn store_finishes_a_sealed_shard_and_cannot_pass_its_end() {
    let mut center = Fixture::elastic(1, &[]);
    center.done(reshard(&[0], 1));
    center.done(center.seal(0, 5));
    remove_member(&mut center, READERS);
    let refusal = center.refused(store(&[(TOPIC, 0, 6)])).to_string();
    assert!(refusal.contains("orders/0 ends at offset 5"), "{refusal}");
    assert_eq!(center.state.due_shards(READERS), [0]);
    center.done(store(&[(TOPIC, 0, 5)]));
    assert_eq!(center.state.due_shards(READERS), [1]);
}
