//! Ephemeral workers, and shards that wait for room.

use super::fixture::{CLUSTER, Fixture, key, registration};
use super::fleet::Random;
use crate::tests::invariants::{Previous, check};
use placement_model::entity::*;
use placement_model::*;
use scheduler::*;
use std::collections::BTreeSet;

const ROUNDS_MAX: u32 = 30;

fn ephemeral(fixture: &Fixture, cap: Option<u32>) -> Registration {
    Registration {
        is_ephemeral: true,
        addresses: Vec::new(),
        caps: Caps {
            replicas: cap,
            leaders: None,
        },
        ..registration(0, fixture.index.into(), "")
    }
}

fn start(fixture: &mut Fixture, registration: Registration) -> Session {
    let id = fixture.state.key_for(&registration).unwrap().node.0;
    fixture.done(Command::RegisterBroker(registration));
    fixture.done(Command::ServeBroker(fixture.session(id)));
    fixture.session(id)
}

fn start_worker(fixture: &mut Fixture, cap: Option<u32>) -> Session {
    start(fixture, ephemeral(fixture, cap))
}

fn jobs(fixture: &mut Fixture, shards: u32, priority: u8) -> GroupId {
    let reply = fixture.done(Command::CreateGroup(NewGroup {
        cluster: CLUSTER,
        name: format!("jobs-{}", fixture.index),
        policy: Policy {
            replicas: 1,
            min_isr: 1,
            priority,
            ..Policy::default()
        },
        shards,
        options: GroupOptions {
            mode: GroupMode::Assignment,
            ..GroupOptions::default()
        },
        ..NewGroup::default()
    }));
    let Reply::Group(id) = reply else {
        panic!("{reply:?}")
    };
    id
}

fn running(fixture: &Fixture, group: GroupId) -> usize {
    fixture
        .state
        .shards(group)
        .iter()
        .filter_map(Shard::acting_leader)
        .count()
}

/// What the checkers propose long after every fence. Deposed owners have stopped if they `confirm`.
fn due(fixture: &Fixture, confirm: bool) -> Vec<Command> {
    let deposed = fixture.state.deposed_leaders().filter(|_| confirm);
    let observed = Observations {
        stepped_down: deposed.map(|(from, _)| (from, u64::MAX)).collect(),
        away: fixture
            .state
            .brokers(CLUSTER)
            .map(|broker| (key(broker.id.0), 60_000))
            .collect(),
        ..Observations::default()
    };
    checkers(&fixture.state, &observed, fixture.now)
}

fn settle(fixture: &mut Fixture) {
    for _ in 0..ROUNDS_MAX {
        let commands = due(fixture, true);
        if commands.is_empty() {
            return;
        }
        commands
            .into_iter()
            .for_each(|command| drop(fixture.apply(command)));
    }
    panic!("the checkers go on: {:?}", due(fixture, true));
}

#[test]
fn a_worker_keeps_its_id_through_a_retry_and_a_restart_but_not_once_it_is_forgotten() {
    let mut fixture = Fixture::new(0);
    let request = ephemeral(&fixture, None);
    let first = start(&mut fixture, request.clone());
    assert_eq!(start(&mut fixture, request), first);
    let usurper = Command::RegisterBroker(registration(first.node.node.0, 99, "a"));
    assert!(fixture.refused(usurper).to_string().contains("to a worker"));

    fixture.done(Command::RequestShutdown(first));
    let again = Registration {
        clean_shutdown_of: Some(first.epoch),
        ..ephemeral(&fixture, None)
    };
    let second = start(&mut fixture, again.clone());
    assert!(second.node == first.node && second.epoch > first.epoch);

    fixture.done(Command::FenceBroker(second));
    fixture.settle(3);
    assert!(
        fixture.state.broker(second.node).is_some(),
        "it may still return"
    );
    settle(&mut fixture);
    assert!(start(&mut fixture, again).node > first.node);
}

#[test]
fn a_worker_without_data_gets_no_replica() {
    let mut fixture = Fixture::new(3);
    let worker = start_worker(&mut fixture, None);
    fixture.group("logs", 8, Policy::default());
    fixture.done(Command::Unregister {
        node: key(1),
        force: true,
    });
    settle(&mut fixture);
    let inputs = scheduler::planner_inputs(&fixture.state, CLUSTER, fixture.now);
    let mut moves = inputs
        .iter()
        .filter_map(PlannerInput::rebalance)
        .flat_map(|plan| plan.moves);
    assert!(moves.all(|step| matches!(step, Move::Leader { .. })));
    assert_eq!(fixture.state.broker_counts(worker.node).replicas, 0);
}

#[test]
fn the_first_broker_to_return_takes_no_more_than_its_cap() {
    for (enforces, expected) in [(false, 12), (true, 4)] {
        let mut fixture = Fixture::new(0);
        let capped = |node, incarnation| Registration {
            caps: Caps {
                replicas: Some(4),
                leaders: None,
            },
            ..registration(node, incarnation, "")
        };
        let brokers = [1, 2, 3, 4].map(|node| start(&mut fixture, capped(node, 1)));
        let group = jobs(&mut fixture, 12, 0);
        for broker in brokers {
            fixture.done(Command::FenceBroker(broker));
            settle(&mut fixture);
        }
        if enforces {
            fixture.done(Command::EnforceCaps(CLUSTER));
        }
        start(&mut fixture, capped(4, 2));
        settle(&mut fixture);
        assert_eq!(running(&fixture, group), expected);
    }
}

/// The shards that a worker runs, including those that it is still stopping.
fn processes(state: &State, worker: Session) -> u32 {
    let shards = state.walk(CLUSTER, None).filter(|(_, shard)| {
        let runner = shard
            .handover
            .as_ref()
            .map(|handover| handover.from)
            .or(shard.leader);
        runner.is_some_and(|runner| runner.node == worker.node.node)
    });
    shards.count() as u32
}

#[test]
fn under_random_churn_caps_hold_and_the_highest_priorities_run() {
    const CAP: u32 = 3;
    for seed in 0..100 {
        let mut random = Random::new(seed);
        let mut fixture = Fixture::new(0);
        let mut workers = vec![start_worker(&mut fixture, Some(CAP))];
        let groups = [1, 9, 5].map(|priority| jobs(&mut fixture, 4, priority));
        let mut previous = Previous::default();
        previous.advance(&fixture.state);
        for _ in 0..40 {
            let mut commands = due(&fixture, random.below(3) == 0);
            commands.retain(|_| random.below(5) > 0);
            let plans = scheduler::planner_inputs(&fixture.state, CLUSTER, fixture.now);
            commands.extend(
                plans
                    .iter()
                    .filter_map(PlannerInput::rebalance)
                    .map(Command::Rebalance),
            );
            random.shuffle(&mut workers);
            match random.below(8) {
                0 | 1 => workers.push(start_worker(&mut fixture, Some(CAP))),
                2 => commands.extend(workers.pop().map(Command::FenceBroker)),
                3 => commands.extend(workers.pop().map(Command::RequestShutdown)),
                _ => {}
            }
            random.shuffle(&mut commands);
            previous.advance(&fixture.state);
            for command in commands {
                fixture.apply(command);
                assert_eq!(check(&fixture.state, &previous), [], "seed {seed}");
                previous.advance(&fixture.state);
                assert!(
                    workers
                        .iter()
                        .all(|worker| processes(&fixture.state, *worker) <= CAP),
                    "seed {seed}"
                );
            }
        }
        settle(&mut fixture);
        let places = workers.len() * CAP as usize;
        let expected = [8, 0, 4].map(|ahead| places.saturating_sub(ahead).min(4));
        assert_eq!(
            groups.map(|group| running(&fixture, group)),
            expected,
            "seed {seed}"
        );
    }
}

#[test]
fn a_lower_cap_takes_the_shards_of_the_lowest_priority() {
    let mut fixture = Fixture::new(0);
    let worker = start_worker(&mut fixture, None);
    let groups = [7, 0].map(|priority| jobs(&mut fixture, 3, priority));
    let caps = Some(Caps {
        replicas: None,
        leaders: Some(4),
    });
    fixture.done(Command::DescribeBroker(Description {
        node: worker.node,
        weight: None,
        labels: None,
        caps,
    }));
    settle(&mut fixture);
    assert_eq!(groups.map(|group| running(&fixture, group)), [3, 1]);
    assert_eq!(scheduler::slots(&fixture.state, CLUSTER), Some((6, 4)));
    let turns = (Some(worker.node.node), None);
    assert!(scheduler::may_restart(
        &fixture.state,
        CLUSTER,
        turns,
        false,
        &DownBrokers::default()
    ));
}

#[test]
fn places_of_a_suspect_are_no_capacity() {
    let mut fixture = Fixture::new(0);
    let [suspect, _] = [(); 2].map(|()| start_worker(&mut fixture, Some(2)));
    assert_eq!(scheduler::slots(&fixture.state, CLUSTER), Some((0, 4)));
    fixture.done(Command::SetSuspicion(
        suspect.node,
        Some((Symptom::Failing, 30_000)),
    ));
    assert_eq!(scheduler::slots(&fixture.state, CLUSTER), Some((0, 2)));
}

mod slow {
    use super::*;

    #[test]
    fn ten_thousand_workers_leave_nothing_behind() {
        let mut fixture = Fixture::new(0);
        let mut worker = start_worker(&mut fixture, Some(2));
        let group = jobs(&mut fixture, 3, 0);
        let records = fixture.state.records().count();
        let mut ids = BTreeSet::new();
        while ids.len() < 10_000 {
            assert!(ids.insert(worker.node));
            fixture.done(Command::FenceBroker(worker));
            worker = start_worker(&mut fixture, Some(2));
            settle(&mut fixture);
        }
        assert_eq!(
            (fixture.state.records().count(), running(&fixture, group)),
            (records, 2)
        );
    }
}
