//! Automatic rebalancing uses the fewest moves, survives changes of the Raft leader, and converges.

use super::fixture::{CLUSTER, Fixture, key};
use super::planned::catch_up;
use placement_model::entity::*;
use placement_model::*;
use proptest::prelude::*;
use scheduler::*;

/// Long enough for brokers to count as stable.
const STABLE_WAIT: Millis = 60_000;

/// The plan that the center would make now.
fn planned(fixture: &Fixture) -> Option<NewPlan> {
    scheduler::stable_fingerprint(
        &fixture.state,
        CLUSTER,
        &scheduler::load::Figures::Unmeasured,
        &Default::default(),
        fixture.now,
    )?;
    let inputs = scheduler::planner_inputs(&fixture.state, CLUSTER, fixture.now);
    inputs.iter().find_map(PlannerInput::rebalance)
}

/// Every leader reports that its followers have caught up.
fn catch_up_all(fixture: &mut Fixture) {
    let unhealthy_shards: Vec<ShardId> = fixture.state.unhealthy_shards().collect();
    for id in unhealthy_shards {
        if fixture.shard(id).leader.is_some() {
            catch_up(fixture, id);
        }
    }
}

/// Runs the checkers and replication until nothing changes, calling `after` after each round.
fn run_to_completion(fixture: &mut Fixture, mut after: impl FnMut(&mut Fixture)) {
    for _ in 0..10_000 {
        let before = fixture.state.revision();
        fixture.settle(50);
        catch_up_all(fixture);
        after(fixture);
        if fixture.state.revision() == before {
            return;
        }
    }
    panic!("rebalancing does not converge");
}

fn replicas_moved(fixture: &Fixture) -> u64 {
    match fixture.state.record(Key::Counters) {
        Some(Record::Counters(counters)) => counters.operators,
        other => panic!("no counters: {other:?}"),
    }
}

fn loads(fixture: &Fixture) -> Vec<(u32, u32)> {
    let nodes = fixture.state.brokers(CLUSTER);
    let tallies = nodes.map(|node| fixture.state.broker_counts(key(node.id.0)));
    tallies
        .map(|broker_counts| (broker_counts.replicas, broker_counts.leaders))
        .collect()
}

/// Six brokers in three racks with a thousand shards, plus two new brokers.
fn grown() -> Fixture {
    let mut fixture = Fixture::new(6);
    fixture.group("orders", 1_000, Policy::default());
    fixture.now += STABLE_WAIT;
    assert_eq!(planned(&fixture), None, "what was just placed is even");
    fixture.start(7, "a");
    assert_eq!(planned(&fixture), None, "another may follow");
    fixture.start(8, "b");
    fixture.now += STABLE_WAIT;
    fixture
}

#[test]
fn crowded_rack_is_repaired_by_spread_operators() {
    let mut fixture = Fixture::new(6);
    let group = fixture.group("orders", 60, Policy::default());
    // Broker 4 was labelled as rack a.
    fixture.done(Command::DescribeBroker(Description {
        node: key(4),
        weight: None,
        labels: Some(Labels {
            rack: "b".to_owned(),
            ..Labels::default()
        }),
        caps: None,
    }));
    fixture.now += STABLE_WAIT;
    let crowded = |fixture: &Fixture| {
        let spread = Spread::of(&fixture.state, fixture.state.group(group).expect("made"));
        let shards = fixture.state.shards(group).iter();
        shards.filter(|shard| spread.is_crowded(shard)).count()
    };
    assert!(crowded(&fixture) > 0);
    let plan = planned(&fixture).expect("a rack is crowded");
    fixture.done(Command::Rebalance(plan));
    let started = fixture.state.operators().count();
    assert_eq!(started, 0, "storing a plan starts no operator");
    run_to_completion(&mut fixture, |_| {});
    assert_eq!(crowded(&fixture), 0);
    let spread = |operator: &&Operator| operator.kind == Kind::Spread;
    assert!(fixture.state.operators().filter(spread).count() > 0);
    fixture.now += STABLE_WAIT;
    assert_eq!(planned(&fixture), None);
}

#[test]
fn returning_broker_regains_leaders_after_catching_up() {
    let mut fixture = Fixture::new(6);
    fixture.group("orders", 120, Policy::default());
    fixture.now += STABLE_WAIT;
    fixture.done(Command::FenceBroker(fixture.session(2)));
    fixture.settle(8);
    fixture.now += STABLE_WAIT;
    assert_eq!(planned(&fixture), None, "it may come back");
    fixture.start(2, "b");
    fixture.now += STABLE_WAIT;
    assert_eq!(planned(&fixture), None, "it is behind");
    catch_up_all(&mut fixture);
    let plan = planned(&fixture).expect("it leads nothing");
    let leads = |part: &Move| matches!(part, Move::Leader { .. });
    assert!(plan.moves.iter().all(leads), "no replica is misplaced");
    fixture.done(Command::Rebalance(plan));
    run_to_completion(&mut fixture, |_| {});
    assert!(fixture.state.broker_counts(key(2)).leaders.abs_diff(20) <= 1);
}

/// An event kind, and two numbers that select its targets.
type Event = (u8, u32, u32);

fn apply_event(fixture: &mut Fixture, (kind, a, b): Event) {
    let nodes = fixture.state.brokers(CLUSTER).count() as u32;
    let (id, rack) = (a % nodes + 1, ["a", "b", "c", "d"][b as usize % 4]);
    let node = key(id);
    let describe = |weight, labels| {
        Command::DescribeBroker(Description {
            node,
            weight,
            labels,
            caps: None,
        })
    };
    match kind {
        0..=2 => drop(fixture.start(nodes + 1, rack)),
        3 => drop(fixture.done(describe(Some(50 + b % 4 * 50), None))),
        4 => {
            let labels = Labels {
                rack: rack.to_owned(),
                ..Labels::default()
            };
            drop(fixture.done(describe(None, Some(labels))));
        }
        5 => drop(fixture.done(Command::Drain {
            node,
            on: b % 3 > 0,
        })),
        _ => {
            fixture.done(Command::FenceBroker(fixture.session(id)));
            fixture.settle(8);
            let known = fixture.state.broker(node).expect("known").clone();
            let incarnation = u128::from(fixture.index) + 1;
            fixture.done(Command::RegisterBroker(Registration {
                clean_shutdown_of: Some(known.epoch),
                ..super::fixture::registration(id, incarnation, &known.labels.rack)
            }));
            fixture.done(Command::ServeBroker(fixture.session(id)));
        }
    }
}

/// A cluster's distance from the ideal placement, most significant component first.
fn potential(fixture: &Fixture) -> [u64; 4] {
    let inputs = scheduler::planner_inputs(&fixture.state, CLUSTER, fixture.now);
    let plan = planner::plan(&inputs[0].problem).expect("it makes sense");
    let score = plan.before;
    [
        score.missing,
        score.leaving,
        score.crowded,
        score.replicas.over + score.replicas.under,
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 60, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn rebalancing_converges_after_random_events(
        (nodes, shards, strict, copies) in (3_u32..8, 1_u32..40, any::<bool>(), 1_u8..4),
        events in prop::collection::vec((0_u8..7, any::<u32>(), any::<u32>()), 1..6),
    ) {
        let mut fixture = Fixture::new(nodes);
        let strictness = if strict { Strictness::Strict } else { Strictness::Preferred };
        let policy = Policy { replicas: copies, min_isr: 1, strictness, ..Policy::default() };
        fixture.group("orders", shards, policy);
        for event in events {
            apply_event(&mut fixture, event);
            run_to_completion(&mut fixture, |_| {});
            fixture.now += STABLE_WAIT;
            let mut plans = 0;
            while let Some(plan) = planned(&fixture) {
                plans += 1;
                prop_assert!(plans <= 3, "{event:?}: {plan:?} after {plans} others");
                let moves_copies = plan.moves.iter().any(|part| matches!(part, Move::Replica { .. }));
                let before = potential(&fixture);
                fixture.done(Command::Rebalance(plan));
                run_to_completion(&mut fixture, |fixture| {
                    fixture.state = State::restore(fixture.state.records()).expect("complete");
                });
                let after = potential(&fixture);
                prop_assert!(after < before || !moves_copies, "{event:?}: {before:?}, then {after:?}");
                fixture.now += STABLE_WAIT;
            }
        }
    }
}

mod slow {
    use super::*;

    #[test]
    fn new_brokers_get_their_share_with_minimal_moves() {
        for changes_of_leader in [false, true] {
            let mut fixture = grown();
            let plan = planned(&fixture).expect("two nodes are empty");
            assert_eq!(plan.lower_bound, 666);
            fixture.done(Command::Rebalance(plan.clone()));
            run_to_completion(&mut fixture, |fixture| {
                fixture.now += STABLE_WAIT;
                assert!(planned(fixture).is_none() || fixture.state.active_plan(CLUSTER).is_none());
                if changes_of_leader {
                    // A new Raft leader has only the stored records.
                    fixture.state = State::restore(fixture.state.records()).expect("complete");
                }
            });
            assert_eq!(replicas_moved(&fixture), plan.lower_bound);
            assert_eq!(planned(&fixture), None, "a second plan finds nothing");
            for (node, (replicas, leaders)) in (1..).zip(loads(&fixture)) {
                let share = if node % 3 == 0 { 500 } else { 333 };
                assert!(replicas.abs_diff(share) <= 1, "node {node} has {replicas}");
                assert!(leaders.abs_diff(125) <= 3, "node {node} leads {leaders}");
            }
        }
    }

    #[test]
    fn only_one_plan_is_active_per_cluster() {
        let mut fixture = grown();
        let plan = planned(&fixture).expect("two nodes are empty");
        let Reply::Plan(approved) = fixture.done(Command::StorePlan(plan.clone())) else {
            panic!("a plan is stored");
        };
        let Reply::Plan(own) = fixture.done(Command::Rebalance(plan.clone())) else {
            panic!("a plan is carried out");
        };
        let waits = |rejection| matches!(rejection, Rejection::Waiting(_));
        assert!(waits(fixture.refused(Command::Rebalance(plan.clone()))));
        assert!(waits(
            fixture.refused(Command::ApprovePlan { plan: approved })
        ));
        let cancel = Command::CancelPlan { plan: own };
        assert_eq!(fixture.refused(cancel), Rejection::Automatic);
        // A drain takes priority over the running plan.
        fixture.settle(1);
        let on = true;
        fixture.done(Command::Drain { node: key(1), on });
        let state = |fixture: &Fixture| fixture.state.plan(own).expect("stored").state;
        assert_eq!(state(&fixture), PlanState::Cancelled);
        fixture.now += STABLE_WAIT;
        assert_eq!(planned(&fixture), None, "the drain goes first");
        run_to_completion(&mut fixture, |_| {});
        assert_eq!(fixture.state.broker_counts(key(1)).replicas, 0);
        fixture.now += STABLE_WAIT;
        while let Some(plan) = planned(&fixture) {
            fixture.done(Command::Rebalance(plan));
            run_to_completion(&mut fixture, |_| {});
            fixture.now += STABLE_WAIT;
        }
        let least = (2..=8).map(|node| fixture.state.broker_counts(key(node)).replicas);
        assert!(least.min() > Some(330));
        let balance = Balance::Manual;
        let cluster = CLUSTER;
        fixture.start(9, "c");
        fixture.now += STABLE_WAIT;
        let plan = planned(&fixture).expect("an empty node");
        fixture.done(Command::Rebalance(plan.clone()));
        fixture.done(Command::SetBalance { cluster, balance });
        assert!(fixture.state.active_plan(CLUSTER).is_none());
        assert!(waits(fixture.refused(Command::Rebalance(plan))));
        run_to_completion(&mut fixture, |_| {});
        fixture.now += STABLE_WAIT;
        assert_eq!(planned(&fixture), None, "balancing is manual");
    }
}
