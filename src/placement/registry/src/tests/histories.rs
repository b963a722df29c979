//! Random histories preserve every invariant, and each mutant violates one.

use super::fixture::*;
use crate::entity::*;
use crate::mutation::{Mutation, plant};
use crate::{ClaimRequest, Command, HealthReport};
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
use std::panic::{AssertUnwindSafe, catch_unwind};

/// Histories per test run; override with `PROPTEST_CASES`.
const CASES: u32 = 1_000;
/// Every mutant must be caught within this many histories.
const CAUGHT_WITHIN: u32 = 3_000;

/// The acting owner: a broker at its current or a stale epoch, or a lease.
#[derive(Clone, Copy, Debug)]
enum Actor {
    Node(u32),
    OldBroker(u32),
    Lease(i64),
}

#[derive(Clone, Debug)]
enum Step {
    Start(u32),
    Fence(u32),
    Remove(u32),
    EndLease(i64),
    Grant(i64),
    Pass(u64),
    Acquire(Actor, bool, Option<u64>, u128),
    Release(Actor),
    Register(Actor, u8, u32),
    Unregister(u8),
    ReportHealth(u8, bool),
    SetService(bool),
    Publish,
    Acknowledge(Actor),
    StartRestart,
    Proceed(u32),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let node = || 1..=3u32;
    let lease = || 1..=2i64;
    let actor = || {
        prop_oneof![
            4 => node().prop_map(Actor::Node),
            1 => node().prop_map(Actor::OldBroker),
            2 => lease().prop_map(Actor::Lease),
        ]
    };
    let hold = || prop_oneof![3 => Just(None), 1 => (1..40u64).prop_map(Some)];
    let step = prop_oneof![
        3 => node().prop_map(Step::Start),
        2 => node().prop_map(Step::Fence),
        1 => node().prop_map(Step::Remove),
        1 => lease().prop_map(Step::EndLease),
        1 => lease().prop_map(Step::Grant),
        2 => (1..60u64).prop_map(Step::Pass),
        8 => (actor(), any::<bool>(), hold(), 0..3u128)
            .prop_map(|(actor, waits, hold, run)| Step::Acquire(actor, waits, hold, run)),
        3 => actor().prop_map(Step::Release),
        4 => (actor(), 0..3u8, 0..3u32).prop_map(|(actor, id, gather)| Step::Register(actor, id, gather)),
        1 => (0..3u8).prop_map(Step::Unregister),
        2 => (0..3u8, any::<bool>()).prop_map(|(id, well)| Step::ReportHealth(id, well)),
        1 => any::<bool>().prop_map(Step::SetService),
        1 => Just(Step::Publish),
        3 => actor().prop_map(Step::Acknowledge),
        1 => Just(Step::StartRestart),
        2 => node().prop_map(Step::Proceed),
    ];
    prop::collection::vec(step, 1..60)
}

/// Ids of the latest broadcast and restart, which later steps refer to.
#[derive(Default)]
struct Made {
    broadcast: u64,
    restart: u64,
}

/// Runs a history. The fixture checks the invariants after every step.
fn run(history: &[Step]) {
    let mut fixture = Fixture::new();
    let mut made = Made::default();
    for step in history {
        let command = command(&mut fixture, step.clone(), &made);
        let outcome = command.map(|command| fixture.apply(command));
        if let Some(crate::Reply::Created(id)) = outcome.map(|outcome| outcome.reply) {
            match step {
                Step::Publish => made.broadcast = id,
                _ => made.restart = id,
            }
        }
    }
}

/// Returns the command for a step, or performs the step directly if it is not a command.
fn command(fixture: &mut Fixture, step: Step, made: &Made) -> Option<Command> {
    let owner = |fixture: &Fixture, actor| match actor {
        Actor::Lease(lease) => Some(Owner::Lease(lease)),
        Actor::Node(node) | Actor::OldBroker(node) => {
            let epoch = fixture.state.presence(CLUSTER, BrokerId(node))?.epoch;
            let is_old = matches!(actor, Actor::OldBroker(_));
            Some(Owner::Node(BrokerId(node), epoch - u64::from(is_old)))
        }
    };
    match step {
        Step::Start(node) => {
            fixture.start(node);
            None
        }
        Step::Fence(node) => {
            if fixture.state.presence(CLUSTER, BrokerId(node)).is_some() {
                fixture.fence(node);
            }
            None
        }
        Step::Remove(node) => {
            fixture.see(node, None);
            None
        }
        Step::EndLease(lease) => {
            fixture.end_lease(lease);
            None
        }
        Step::Grant(lease) => {
            fixture.grant(lease);
            None
        }
        Step::Pass(time) => {
            fixture.now += time;
            Some(Command::Expire)
        }
        Step::Acquire(actor, waits, hold, run) => owner(fixture, actor).map(|owner| {
            Command::Acquire(ClaimRequest {
                cluster: CLUSTER,
                purpose: Purpose::Lock,
                name: "a".to_owned(),
                holder: Holder {
                    identity: Identity {
                        incarnation: run,
                        ..Identity::default()
                    },
                    ..holder(owner)
                },
                hold,
                waits,
            })
        }),
        Step::Release(actor) => owner(fixture, actor).map(|owner| release(owner, None)),
        Step::Register(actor, id, gather) => owner(fixture, actor).map(|owner| {
            let mut registration = registration("s", &id.to_string(), Some(owner));
            registration.gather = gather;
            Command::Register(registration)
        }),
        Step::Unregister(id) => Some(Command::Unregister {
            cluster: CLUSTER,
            service: "s".to_owned(),
            id: id.to_string(),
            epoch: None,
        }),
        Step::ReportHealth(id, is_healthy) => {
            let key = Key::Instance("s".to_owned(), id.to_string());
            match fixture.entry(key) {
                Some(Entry::Instance(instance)) => Some(Command::ReportHealth(HealthReport {
                    cluster: CLUSTER,
                    service: "s".to_owned(),
                    id: id.to_string(),
                    epoch: instance.epoch,
                    is_healthy,
                    seen: String::new(),
                })),
                _ => None,
            }
        }
        Step::SetService(checks) => Some(Command::SetService {
            cluster: CLUSTER,
            name: "s".to_owned(),
            check: checks.then(|| check(2, 2)),
            protect: 0,
        }),
        Step::Publish => Some(Command::Publish {
            cluster: CLUSTER,
            subject: "b".to_owned(),
            payload: String::new(),
            timeout: 50,
        }),
        Step::Acknowledge(actor) => match owner(fixture, actor) {
            Some(Owner::Node(node, epoch)) => Some(Command::Acknowledge {
                cluster: CLUSTER,
                node,
                epoch,
                broadcast: made.broadcast,
                ack: Ack::Applied,
            }),
            _ => None,
        },
        Step::StartRestart => Some(Command::StartRestart {
            cluster: CLUSTER,
            nodes: Vec::new(),
            timeout: 500,
        }),
        Step::Proceed(node) => Some(Command::Proceed {
            cluster: CLUSTER,
            restart: made.restart,
            node: BrokerId(node),
        }),
    }
}

fn runner(cases: u32) -> TestRunner {
    let config = Config {
        cases,
        failure_persistence: None,
        max_shrink_iters: 4_000,
        ..Config::default()
    };
    TestRunner::new_with_rng(config, TestRng::deterministic_rng(RngAlgorithm::ChaCha))
}

/// The number of histories needed to catch a mutant.
fn caught(mutation: Mutation) -> Option<u32> {
    let mut runner = runner(1);
    (1..=CAUGHT_WITHIN).find(|_| {
        let history = steps()
            .new_tree(&mut runner)
            .expect("nothing is filtered")
            .current();
        plant(Some(mutation));
        let kept = catch_unwind(AssertUnwindSafe(|| run(&history)));
        plant(None);
        kept.is_err()
    })
}

mod slow {
    use super::*;

    #[test]
    fn random_histories_preserve_invariants() {
        let configured = std::env::var("PROPTEST_CASES").ok();
        let cases = configured
            .and_then(|cases| cases.parse().ok())
            .unwrap_or(CASES);
        let outcome = runner(cases).run(&steps(), |history| {
            run(&history);
            Ok(())
        });
        if let Err(failure) = outcome {
            panic!("{failure}");
        }
    }

    #[test]
    fn every_mutant_is_caught() {
        std::panic::set_hook(Box::new(|_| {}));
        let found = Mutation::ALL.map(|mutation| (mutation, caught(mutation)));
        drop(std::panic::take_hook());
        println!("{found:?}");
        let missed: Vec<_> = found.iter().filter(|(_, case)| case.is_none()).collect();
        assert!(missed.is_empty(), "{missed:?}");
    }
}
