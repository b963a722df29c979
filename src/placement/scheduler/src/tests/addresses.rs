//! The addresses of replicas.

use super::fixture::*;
use placement_model::entity::*;
use placement_model::*;

fn publish(
    fixture: &mut Fixture,
    shard: ShardId,
    node: u32,
    sequence: u64,
    epochs_ago: u64,
    address: &str,
) {
    let leader_epoch = fixture.shard(shard).leader_epoch - epochs_ago;
    let addresses = vec![NewAddress {
        shard,
        leader_epoch,
        address: address.to_owned(),
    }];
    fixture.done(Command::PublishAddresses {
        session: fixture.session(node),
        sequence,
        addresses,
    });
}

fn address(fixture: &Fixture, shard: ShardId, node: u32) -> Option<String> {
    fixture
        .state
        .address(shard, fixture.state.broker(key(node))?)
        .map(str::to_owned)
}

#[test]
fn only_the_newest_address_of_the_current_run_counts() {
    let mut fixture = Fixture::new(3);
    let shard = ShardId {
        group: fixture.group("g", 1, Policy::default()),
        number: 0,
    };
    let node = fixture.shard(shard).leader.unwrap().node.0;
    let registered = address(&fixture, shard, node);
    publish(&mut fixture, shard, node, 2, 0, "h:2");
    publish(&mut fixture, shard, node, 1, 0, "overtaken:1");
    publish(&mut fixture, shard, node, 3, 1, "old-epoch:3");
    assert_eq!(
        fixture
            .state
            .leader_of(CLUSTER, shard, fixture.shard(shard), None)
            .address
            .as_deref(),
        Some("h:2")
    );
    publish(&mut fixture, shard, node, 4, 0, "");
    assert_eq!(address(&fixture, shard, node), registered);
    publish(&mut fixture, shard, node, 5, 0, "h:5");
    fixture.done(Command::FenceBroker(fixture.session(node)));
    assert_ne!(
        fixture
            .state
            .leader_of(CLUSTER, shard, fixture.shard(shard), None)
            .broker,
        Some(BrokerId(node))
    );
    fixture.settle(5);
    fixture.done(Command::RegisterBroker(registration(node, 99, "a")));
    assert_eq!(address(&fixture, shard, node), registered);
    publish(&mut fixture, shard, node, 1, 0, "h:1");
    assert_eq!(address(&fixture, shard, node).as_deref(), Some("h:1"));
}

fn stored_addresses(fixture: &Fixture) -> usize {
    let records = fixture.state.records();
    records
        .filter(|record| matches!(record, Record::Address(..)))
        .count()
}

#[test]
fn addresses_end_with_their_replicas() {
    let mut fixture = Fixture::new(4);
    let group = fixture.group("g", 1, Policy::default());
    let shard = ShardId { group, number: 0 };
    (1..=4).for_each(|node| publish(&mut fixture, shard, node, 1, 0, "h:1"));
    assert_eq!(stored_addresses(&fixture), 3);
    assert_eq!(
        State::restore(fixture.state.records()).as_ref(),
        Ok(&fixture.state)
    );
    let policy = Policy {
        replicas: 2,
        ..Policy::default()
    };
    fixture.done(Command::UpdateGroup(GroupChange {
        group,
        policy: Some(policy),
        ..GroupChange::default()
    }));
    fixture.settle(20);
    assert_eq!(stored_addresses(&fixture), 2);
    let changes = fixture
        .apply(Command::DeleteCluster {
            cluster: CLUSTER,
            force: true,
        })
        .changes;
    assert_eq!(
        changes
            .iter()
            .filter(|it| matches!(it, Key::Address(..)))
            .count(),
        2
    );
    assert_eq!(stored_addresses(&fixture), 0);
}
