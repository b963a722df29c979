//! Cluster UUIDs, data directories, evidence of removal, and the deletion of clusters.

use super::fixture::{CLUSTER, Fixture, UUID, key, registration};
use placement_model::entity::*;
use placement_model::*;
use scheduler::*;
use std::assert_matches;

fn identified(nodes: u32) -> Fixture {
    let mut center = Fixture::new(nodes);
    let (cluster, uuid) = (CLUSTER, UUID.to_owned());
    center.done(Command::IdentifyCluster { cluster, uuid });
    center
}

fn claim(directory: &str, cluster_uuid: &str) -> IdentityClaim {
    IdentityClaim {
        directory: directory.to_owned(),
        cluster_uuid: cluster_uuid.to_owned(),
        ..IdentityClaim::default()
    }
}

/// Fences a broker and registers a new incarnation.
fn restart(center: &mut Fixture, node: u32, claim: IdentityClaim) -> Reply {
    if center.state.broker(key(node)).is_some() {
        center.done(Command::FenceBroker(center.session(node)));
    }
    let registration = registration(node, center.index.into(), "a");
    center
        .apply(Command::RegisterBroker(Registration {
            identity: Some(claim.into()),
            ..registration
        }))
        .reply
}

#[test]
fn a_mismatch_is_refused_with_both_ids() {
    let mut center = identified(0);
    restart(&mut center, 1, claim("d1", ""));
    restart(&mut center, 2, claim("d2", ""));
    let unknown_data = IdentityClaim {
        has_replicas: true,
        ..claim("d9", "")
    };
    for (node, claim, named) in [
        (1, claim("d1", "other"), ["other", UUID]),
        (1, claim("d9", UUID), ["d9", "d1"]),
        (1, claim("d2", UUID), ["d2 belongs to broker 2", "d1"]),
        (7, claim("d2", UUID), ["d2 belongs to broker 2", "broker 7"]),
        (7, unknown_data.clone(), ["no cluster UUID", "broker 7"]),
        (1, unknown_data, ["d9", "d1"]),
    ] {
        let Reply::Refused(Rejection::IdentityMismatch(text)) = restart(&mut center, node, claim)
        else {
            panic!("{named:?} is accepted");
        };
        assert!(named.iter().all(|id| text.contains(id)), "{text}");
    }
}

#[test]
fn adopted_directory_is_accepted_but_unclean() {
    let mut center = identified(0);
    let durable = |directory, cluster| IdentityClaim {
        durable: true,
        ..claim(directory, cluster)
    };
    restart(&mut center, 1, durable("d1", ""));
    restart(&mut center, 2, durable("d2", ""));
    let adopted = IdentityClaim {
        adopt: true,
        ..durable("d2", UUID)
    };
    for claim in [adopted, durable("d2", UUID)] {
        assert_matches!(restart(&mut center, 1, claim), Reply::Registered { .. });
        assert!(center.state.broker(key(1)).is_some_and(|node| node.unclean));
    }
}

#[test]
fn stray_replica_is_deleted_only_after_a_recorded_removal() {
    let mut center = identified(4);
    let group = center.group("orders", 1, Policy::default());
    let id = ShardId { group, number: 0 };
    let shard = center.shard(id).clone();
    let stray = (1..=4).find(|node| shard.slot(BrokerId(*node)).is_none());
    let stray = key(stray.expect("one has no replica"));
    let judge = |center: &Fixture, node, id, epoch| {
        scheduler::classify_stray(&center.state, node, id, epoch)
    };
    assert_eq!(
        judge(&center, stray, id, shard.leader_epoch - 1),
        StrayAction::Removed
    );
    let unknown_group = ShardId {
        group: GroupId(9),
        ..id
    };
    for (node, id, epoch) in [
        (stray, id, shard.leader_epoch),
        (key(shard.preferred.0), id, 0),
        (stray, ShardId { number: 1, ..id }, 0),
        (stray, unknown_group, 0),
    ] {
        assert_eq!(
            judge(&center, node, id, epoch),
            StrayAction::Keep,
            "{node:?} {id}"
        );
    }
    center.done(Command::DeleteGroup { group });
    assert_eq!(
        judge(&center, stray, id, shard.leader_epoch),
        StrayAction::Removed
    );
}

#[test]
fn a_cluster_without_a_uuid_gets_no_new_records() {
    let mut center = Fixture::new(3);
    let group = center.group("orders", 1, Policy::default());
    assert_eq!(center.apply(Command::MarkRestored).changes, []);
    let changes = center.apply(Command::DeleteGroup { group }).changes;
    assert!(
        changes
            .iter()
            .all(|key| *key < Key::ClusterIdentity(ClusterId(0)))
    );
}

#[test]
fn a_deleted_cluster_leaves_no_record() {
    let mut center = identified(3);
    let group = center.group("old", 1, Policy::default());
    center.done(Command::DeleteGroup { group });
    center.group("orders", 2, Policy::default());
    restart(&mut center, 1, claim("d1", ""));
    let (cluster, balance) = (CLUSTER, Balance::Manual);
    center.done(Command::SetBalance { cluster, balance });
    let delete = |force| Command::DeleteCluster { cluster, force };
    let rejection = center.refused(delete(false)).to_string();
    assert!(rejection.ends_with("3 brokers and 1 group"), "{rejection}");
    let stored: Vec<Key> = center.state.records().map(|it| it.key()).collect();
    let changes = center.apply(delete(true)).changes;
    assert!(
        stored.iter().all(|key| changes.contains(key)),
        "{changes:?}"
    );
    assert!(
        center
            .state
            .records()
            .map(|it| it.key())
            .eq([Key::Counters])
    );
}
