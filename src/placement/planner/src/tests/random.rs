//! Property tests on random clusters in random states.

use proptest::collection::vec;
use proptest::prelude::*;

use super::fixture::settled;
use crate::assignment::Assignment;
use crate::eligibility::TargetQuery;
use crate::racks::RackLimits;
use crate::run::Planning;
use crate::score::score;
use crate::*;

fn nodes() -> impl Strategy<Value = Vec<BrokerInput>> {
    let node = (1_u32..5, 0_u32..5, 0_u32..20, 0_u32..60);
    vec(node, 1..14).prop_map(|rows| {
        let racks = rows.len() as u32;
        let node = |(weight, rack, state, max): &(u32, u32, u32, u32)| BrokerInput {
            accepts: *state != 0,
            leaves: matches!(state, 1 | 2),
            live: !matches!(state, 2 | 3),
            replicas_max: if *max < 30 { *max } else { UNLIMITED },
            ..BrokerInput::new(*weight, rack % racks)
        };
        rows.iter().map(node).collect()
    })
}

/// An arbitrary cluster with arbitrary replica placement.
fn problem() -> impl Strategy<Value = Problem> {
    let group = (1_u32..5, any::<bool>()).prop_map(|(replicas, strict)| GroupInput {
        replicas,
        racks: if strict {
            Racks::Strict
        } else {
            Racks::Preferred
        },
    });
    let shard = (
        any::<u32>(),
        vec(any::<u32>(), 0..5),
        0_u32..12,
        any::<bool>(),
    );
    (nodes(), vec(group, 1..4), vec(shard, 0..60)).prop_map(|(nodes, groups, rows)| {
        let mut problem = Problem {
            nodes,
            groups,
            ..Problem::default()
        };
        problem.tuning.tolerance = 0;
        for (group, places, state, led) in rows {
            let mut replicas: Vec<Replica> = Vec::new();
            for place in places {
                let node = place % problem.nodes.len() as u32;
                if replicas.iter().all(|it| it.node != node) {
                    let in_sync = place % 7 != 0;
                    replicas.push(Replica { node, in_sync });
                }
            }
            let leader = replicas.first().filter(|_| led).map(|it| it.node);
            problem.shards.push(ShardInput {
                replicas: &replicas,
                leader,
                group: group % problem.groups.len() as u32,
                hold: match state {
                    0 => Hold::Busy,
                    1 => Hold::Cooling,
                    _ => Hold::Free,
                },
            });
        }
        problem
    })
}

fn repairs(score: &Score) -> [u64; 4] {
    [
        score.leaderless,
        score.missing,
        score.leaving,
        score.crowded,
    ]
}

/// A potential function that every move decreases, most significant component first.
fn potential(problem: &Problem) -> [u64; 5] {
    let mut run = Planning::new(problem);
    run.compute_targets(false);
    let score = score(&run);
    let unbalanced = score.replicas.over + score.replicas.under;
    [
        score.leaderless,
        score.missing,
        score.leaving,
        score.crowded,
        unbalanced,
    ]
}

fn one(problem: &Problem, step: PlannedMove) -> Problem {
    let plan = Solution {
        moves: vec![step],
        ..Solution::default()
    };
    plan.apply(problem).unwrap()
}

/// Asserts that a move violates no hard constraint.
fn check_allowed(problem: &Problem, step: &PlannedMove) {
    let Change::Replica {
        from, to: Some(to), ..
    } = step.change
    else {
        return;
    };
    let assignment = Assignment::new(problem);
    let shard = step.shard as usize;
    let query = |any_rack| TargetQuery {
        shard,
        from,
        any_rack,
    };
    let any_rack = !assignment.strict(shard);
    assert_eq!(
        assignment.reject_reason(query(any_rack), to),
        None,
        "{step:?}"
    );
}

/// Asserts that no single move could repair what the plan left.
fn check_unavoidable(problem: &Problem) {
    let assignment = Assignment::new(problem);
    for shard in 0..assignment.shards() {
        let held = assignment
            .holders(shard)
            .filter(|it| !assignment.node(*it).leaves);
        let lacks = (held.count() as u32) < assignment.wanted(shard);
        if assignment.hold(shard) == Hold::Busy || (!lacks && assignment.crowded(shard) == 0) {
            continue;
        }
        let any_rack = lacks && !assignment.strict(shard);
        let query = TargetQuery {
            shard,
            from: None,
            any_rack,
        };
        let place = (0..problem.nodes.len() as u32)
            .find(|it| assignment.reject_reason(query, *it).is_none());
        assert_eq!(place, None, "shard {shard} could be better");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1000, ..ProptestConfig::default() })]


    #[test]
    fn new_group_respects_all_limits(
        nodes in nodes(),
        loads in vec(0_u32..20, 14),
        (shards, replicas, strict, seed) in (0_u32..40, 1_u32..6, any::<bool>(), any::<u64>())
    ) {
        let candidate = |(node, replicas): (&BrokerInput, u32)| BrokerForGroup { node: *node, replicas, leaders: 0 };
        let candidates: Vec<BrokerForGroup> = nodes.iter().zip(loads).map(candidate).collect();
        let racks = if strict { Racks::Strict } else { Racks::Preferred };
        let group = GroupToPlace { shards, replicas, racks, seed };
        let room = |candidate: &BrokerForGroup| if candidate.node.takes_replicas() { candidate.node.replicas_max.saturating_sub(candidate.replicas) } else { 0 };
        let open = candidates.iter().map(|candidate| BrokerInput { replicas_max: room(candidate), ..candidate.node });
        let open: Vec<BrokerInput> = open.collect();
        let most = RackLimits::new(&open, |_| true).most(replicas);
        // A node takes one replica of each shard at most, and under a strict spread a rack takes `most`.
        let rack_room = |rack: u32| {
            let members = open.iter().filter(|node| node.rack == rack);
            let room: u32 = members.map(|node| node.replicas_max.min(shards)).sum();
            if strict { room.min(shards * most) } else { room }
        };
        let usable = open.iter().filter(|node| node.replicas_max > 0).count() as u32;
        let wanted = shards * replicas;
        let lacking = wanted.saturating_sub((0..open.len() as u32).map(rack_room).sum());
        let placed = place(&candidates, group);
        if usable < replicas {
            prop_assert_eq!(placed, Err(Unplaceable::Nodes { replicas, nodes: usable }));
            return Ok(());
        }
        if lacking > 0 {
            prop_assert_eq!(placed, Err(Unplaceable::Room { lacking: lacking.into(), wanted: wanted.into() }));
            return Ok(());
        }
        let placed = placed?;
        prop_assert_eq!(placed.len() as u32, wanted);
        for (at, node) in (0..).zip(&open) {
            let taken = placed.iter().filter(|it| **it == at).count() as u32;
            prop_assert!(taken <= node.replicas_max, "{} on node {}", taken, at);
        }
        let rack = |node: &u32| open[*node as usize].rack;
        for shard in placed.chunks(replicas as usize) {
            for (at, node) in shard.iter().enumerate() {
                prop_assert!(!shard[..at].contains(node), "{:?}", shard);
                let together = shard.iter().filter(|it| rack(it) == rack(node)).count();
                prop_assert!(together <= most as usize || !strict, "{:?}", shard);
            }
        }
    }

    #[test]
    fn adding_nodes_needs_minimal_copies(
        (racks, per_rack, shards, added) in (3_u32..6, 1_u32..5, 1_u32..200, 1_u32..4)
    ) {
        let mut problem = super::fixture::cluster(racks, per_rack, shards, 3);
        problem.tuning.tolerance = 0;
        problem.nodes.extend((0..added).map(|node| BrokerInput::new(1, node % racks)));
        let (plan, _) = settled(&problem);
        prop_assert!(plan.copies() >= plan.lower_bound);
        prop_assert_eq!((plan.after.crowded, plan.after.missing), (0, 0));
        prop_assert_eq!((plan.after.replicas.over, plan.after.replicas.under), (0, 0));
        if racks == 3 {
            prop_assert_eq!(plan.copies(), plan.lower_bound);
        }
    }
}

mod slow {
    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { cases: 1000, ..ProptestConfig::default() })]

        #[test]
        fn plan_is_valid_monotonic_and_complete(problem in problem()) {
            let (plan, after) = settled(&problem);
            check_unavoidable(&after);
            let found = crate::plan(&after).unwrap().before;
            prop_assert_eq!(repairs(&found), repairs(&plan.after));
            // A cordoned node's share is its current load, so the shares themselves change during the plan.
            let cordoned = problem.nodes.iter().any(|node| !node.accepts);
            let mut state = problem;
            let mut best = potential(&state);
            for (at, step) in plan.moves.iter().enumerate() {
                check_allowed(&state, step);
                state = one(&state, *step);
                let now = potential(&state);
                let counts = match step.reason {
                    // The improvement comes with the next move.
                    Motive::Room => continue,
                    Motive::Replicas => !cordoned,
                    Motive::Lost | Motive::Missing | Motive::Drain | Motive::Crowded => true,
                    _ => false,
                };
                prop_assert!(now < best || !counts, "move {}: {:?} after {:?}", at, now, best);
                best = now;
            }
            prop_assert_eq!(state, after);
        }
    }
}
