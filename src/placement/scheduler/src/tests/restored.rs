//! A center that continues from a backup taken at a random point of a random history.

use super::fixture::{CLUSTER, Fixture, key};
use super::model::{World, operations};
use placement_model::entity::*;
use placement_model::*;
use proptest::prelude::*;
use scheduler::*;

/// What a restore adds to the revision.
const BUMP: u64 = 1 << 40;

/// The state after a restore, with every broker registered again.
fn restore(backup: &State) -> Fixture {
    let revision = backup.revision() + BUMP;
    let records = backup.records().map(|mut record| {
        match &mut record {
            Record::Counters(counters) => (counters.revision, counters.groups) = (revision, 1_000),
            Record::Shard(_, it) => (it.leader_epoch, it.shard_epoch) = (revision, revision),
            _ => {}
        }
        record
    });
    let mut center = Fixture {
        state: State::restore(records).expect("a state"),
        index: revision,
        now: backup.time(),
    };
    center.done(Command::MarkRestored);
    for node in 1..=6 {
        if center.state.broker(key(node)).is_some() {
            center.done(Command::FenceBroker(center.session(node)));
        }
        center.start(node, "a");
    }
    center
}

/// Every broker reports its replica of a shard. Returns the elected leader.
fn elect(center: &mut Fixture, world: &World, id: ShardId) -> BrokerId {
    let mut reports = Vec::new();
    for node in (1..=6).map(BrokerId) {
        let log = world.data[&id].logs.get(&node);
        let last_epoch = log.and_then(|log| log.last()).map_or(0, |entry| entry.0);
        let session = center.session(node.0);
        match scheduler::classify_stray(&center.state, session.node, id, last_epoch) {
            StrayAction::Removed => panic!("broker {node} may delete its replica of {id}"),
            StrayAction::Candidate if last_epoch > 0 => {
                let shards = vec![id];
                center.done(Command::ClaimReplicas { session, shards });
            }
            _ => {}
        }
        reports.push(LogReport {
            node,
            node_epoch: session.epoch,
            last_epoch,
            end: world.data[&id].length(node) as u64,
        });
    }
    let recovery = center.state.recovery(id, &reports, false);
    center.done(Command::ApproveUnclean(
        recovery.expect("all have reported"),
    ));
    center.shard(id).leader.expect("a leader").node
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn no_acknowledged_record_is_lost(before in operations(), after in operations()) {
        let mut world = World::new();
        // Without the events in which brokers themselves lose records.
        let keeps_records = |(kind, ..): &(u8, u8, u8)| !matches!(kind, 74..=76 | 88..=90 | 101..=103 | 106..);
        before.into_iter().filter(keeps_records).for_each(|it| world.perform(it));
        let backup = world.state.clone();
        after.into_iter().filter(keeps_records).for_each(|it| world.perform(it));
        let mut center = restore(&backup);
        for group in world.state.groups().filter(|it| backup.group(it.id).is_none()) {
            let id = ShardId { group: group.id, number: 0 };
            prop_assert_eq!(scheduler::classify_stray(&center.state, key(1), id, 1), StrayAction::Keep);
            center.done(Command::CreateGroup(NewGroup { origin: Origin::Recovered(group.id),
                cluster: CLUSTER,
                name: format!("recovered-{}", group.id.0),
                policy: Policy { replicas: 1, min_isr: 1, ..Policy::default() },
                shards: 2,
                assignment: None, ..NewGroup::default() }));
        }
        for id in world.shard_ids() {
            let leader = elect(&mut center, &world, id);
            let data = &world.data[&id];
            let log = data.logs.get(&leader).map_or(&[][..], Vec::as_slice);
            prop_assert!(log.starts_with(&data.confirmed), "{id} is led by {leader}");
        }
    }
}
