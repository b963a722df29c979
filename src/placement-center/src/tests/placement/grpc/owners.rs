//! Ownership of keys without shards.

use super::rig::{Rig, cluster};
use crate::testing::{error_of, not_applied};
use protocol::placement::v1::*;
use tonic::Code;

fn locate_request(keys: u32) -> LocateOwnerRequest {
    LocateOwnerRequest {
        cluster: cluster(),
        keys: (0..keys).map(|key| key.to_string().into()).collect(),
        ..LocateOwnerRequest::default()
    }
}

#[tokio::test]
async fn draining_a_broker_moves_only_its_keys() {
    let rig = Rig::with_brokers(3).await;
    let mut client = rig.client().await;
    let before = client
        .locate_owner(locate_request(100))
        .await
        .unwrap()
        .into_inner();
    let named: Vec<u32> = before.nodes.iter().map(|node| node.id).collect();
    assert_eq!((before.owners.len(), named), (100, vec![1, 2, 3]));
    let drain = UpdateNodeRequest {
        cluster: cluster(),
        node: 2,
        draining: Some(true),
        ..UpdateNodeRequest::default()
    };
    let drained = client.update_node(drain).await.unwrap().into_inner();
    let after = client
        .locate_owner(locate_request(100))
        .await
        .unwrap()
        .into_inner();
    assert!(after.revision >= drained.revision);
    for (old, new) in before.owners.iter().zip(&after.owners) {
        match old.nodes[..] {
            [2] => assert!(matches!(new.nodes[..], [1 | 3]), "{new:?}"),
            _ => assert_eq!(new, old),
        }
    }
    let parted = LocateOwnerRequest {
        partitions: 10,
        ..locate_request(100)
    };
    let parted = client.locate_owner(parted).await.unwrap().into_inner();
    for owners in parted.owners {
        assert!(owners.partition < 10 && owners.nodes.len() == 1);
    }
}

#[tokio::test]
async fn keys_have_no_owner_without_serving_brokers() {
    let rig = Rig::start().await;
    let mut client = rig.client().await;
    let made = CreateClusterRequest { cluster: cluster() };
    client.create_cluster(made).await.unwrap();
    for partitions in [0, 10] {
        let request = LocateOwnerRequest {
            partitions,
            ..locate_request(2)
        };
        let located = client.locate_owner(request).await.unwrap().into_inner();
        assert_eq!(located.owners.len(), 2);
        assert!(located.owners.iter().all(|owners| owners.nodes.is_empty()));
    }
}

#[tokio::test]
async fn request_limits_are_enforced() {
    let rig = Rig::start().await;
    let mut client = rig.client().await;
    let made = CreateClusterRequest { cluster: cluster() };
    client.create_cluster(made).await.unwrap();
    let with = |owners, partitions| LocateOwnerRequest {
        owners,
        partitions,
        ..locate_request(1)
    };
    let long = LocateOwnerRequest {
        keys: vec![vec![0; 4097].into()],
        ..locate_request(0)
    };
    for (request, text) in [
        (locate_request(0), "a request must have 1 to 100 keys"),
        (locate_request(101), "a request must have 1 to 100 keys"),
        (long, "a key has at most 4096 bytes"),
        (with(17, 0), "a key has at most 16 owners"),
        (with(0, 4097), "there are at most 4096 partitions"),
        (with(2, 10), "a partition has one owner"),
    ] {
        let refused = error_of(client.locate_owner(request).await);
        assert_eq!(refused, not_applied(Code::InvalidArgument, text));
    }
}
