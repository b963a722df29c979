//! Placing new groups.

use super::fixture::*;
use crate::*;
use std::assert_matches;

fn candidates(nodes: &[BrokerInput], replicas: u32) -> Vec<BrokerForGroup> {
    let candidate = |node: &BrokerInput| BrokerForGroup {
        node: *node,
        replicas,
        leaders: 0,
    };
    nodes.iter().map(candidate).collect()
}

const GROUP: GroupToPlace = GroupToPlace {
    shards: 12,
    replicas: 3,
    racks: Racks::Strict,
    seed: 5,
};

#[test]
fn a_new_group_needs_no_move() {
    for (racks, per_rack, shards, replicas) in [
        (3, 3, 100, 3),
        (5, 2, 1000, 3),
        (2, 3, 60, 3),
        (1, 4, 7, 2),
        (4, 5, 99, 4),
    ] {
        let problem = cluster(racks, per_rack, shards, replicas);
        let (plan, _) = settled(&problem);
        assert_eq!(plan.copies(), 0, "{racks} racks of {per_rack}");
        assert_eq!((plan.before.crowded, plan.before.missing), (0, 0));
    }
}

#[test]
fn weights_are_respected() {
    let nodes: Vec<BrokerInput> = (0..12)
        .map(|it| BrokerInput::new(1 + it % 2, it / 4))
        .collect();
    let loads = loads(&filled(nodes, 1800, 3));
    let replicas: Vec<u32> = loads.iter().map(|load| load.replicas).collect();
    assert_eq!(replicas, [300, 600].repeat(6));
}

#[test]
fn failed_node_shares_shards_with_many_others() {
    let nodes: Vec<BrokerInput> = (0..30).map(|it| BrokerInput::new(1, it % 10)).collect();
    let group = GroupToPlace {
        shards: 3000,
        ..GROUP
    };
    let placed = place(&candidates(&nodes, 0), group).unwrap();
    let with_first = placed.chunks(3).filter(|shard| shard.contains(&0));
    let mut shared = [0; 30];
    for node in with_first.flatten() {
        shared[*node as usize] += 1;
    }
    // 600 other replicas on the 27 nodes in other racks.
    for (node, shards) in shared.into_iter().enumerate() {
        let expected = if node % 10 == 0 { 0..301 } else { 5..50 };
        assert!(expected.contains(&shards), "{shards} with node {node}");
    }
}

#[test]
fn a_new_node_does_not_get_a_whole_group() {
    let nodes: Vec<BrokerInput> = (0..6).map(|node| BrokerInput::new(1, node % 3)).collect();
    let mut candidates = candidates(&nodes, 1000);
    candidates[0].replicas = 0;
    let placed = place(&candidates, GROUP).unwrap();
    assert_eq!(placed.iter().filter(|node| **node == 0).count(), 6);
}

#[test]
fn a_single_shard_goes_to_the_emptiest_nodes() {
    let nodes: Vec<BrokerInput> = (0..6).map(|node| BrokerInput::new(1, node % 3)).collect();
    let mut candidates = candidates(&nodes, 10);
    for node in [1, 3, 5] {
        candidates[node].replicas = 9;
    }
    let mut placed = place(&candidates, GroupToPlace { shards: 1, ..GROUP }).unwrap();
    placed.sort_unstable();
    assert_eq!(placed, [1, 3, 5]);
}

#[test]
fn unplaceable_group_is_rejected_with_the_reason() {
    let mut nodes: Vec<BrokerInput> = (0..4).map(|node| BrokerInput::new(1, node % 2)).collect();
    let refused = |nodes: &[BrokerInput], group| place(&candidates(nodes, 0), group).unwrap_err();
    let too_many = GroupToPlace {
        replicas: 5,
        ..GROUP
    };
    assert_eq!(
        refused(&nodes, too_many),
        Unplaceable::Nodes {
            replicas: 5,
            nodes: 4
        }
    );
    assert_eq!(
        refused(&[], GROUP),
        Unplaceable::Nodes {
            replicas: 3,
            nodes: 0
        }
    );
    let none = GroupToPlace {
        replicas: 0,
        ..GROUP
    };
    assert_matches!(
        refused(&nodes, none),
        Unplaceable::Invalid(Invalid::Replicas { .. })
    );
    nodes[3].accepts = false;
    let four = GroupToPlace {
        replicas: 4,
        ..GROUP
    };
    assert_eq!(
        refused(&nodes, four),
        Unplaceable::Nodes {
            replicas: 4,
            nodes: 3
        }
    );
    for node in &mut nodes {
        node.replicas_max = 10;
    }
    let wanted = 36;
    assert_eq!(
        refused(&nodes, GROUP),
        Unplaceable::Room { lacking: 6, wanted }
    );
    nodes[0].weight = 0;
    assert_matches!(
        refused(&nodes, GROUP),
        Unplaceable::Invalid(Invalid::Weight { .. })
    );
    let empty = GroupToPlace { shards: 0, ..GROUP };
    assert_eq!(
        place(
            &candidates(&nodes[1..3], 0),
            GroupToPlace {
                replicas: 2,
                ..empty
            }
        ),
        Ok(vec![])
    );
}

#[test]
fn leaders_of_a_new_group_are_balanced() {
    for (nodes, shards, seed) in (0..400).map(|case| (4 + case % 9, 1 + case % 40, u64::from(case)))
    {
        let nodes: Vec<BrokerInput> = (0..nodes)
            .map(|node| BrokerInput::new(1, node % 3))
            .collect();
        let group = GroupToPlace {
            shards,
            seed,
            ..GROUP
        };
        let placed = place(&candidates(&nodes, 0), group).unwrap();
        let mut leads = vec![0; nodes.len()];
        for shard in placed.chunks(3) {
            leads[shard[0] as usize] += 1;
        }
        let (least, most) = (leads.iter().min(), leads.iter().max());
        assert!(
            most <= least.map(|least| least + 1).as_ref(),
            "{leads:?} of {shards}"
        );
    }
}
