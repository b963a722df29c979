//! Load balancing in simulated time: the utilization that it reaches, its stability, and the time to plan. Prints
//! Markdown tables. Everything but the planning time is the same on every machine.
//!
//! `cargo bench --bench load` takes about a minute.

#[path = "../src/placement/controller/src/tests/fleet/mod.rs"]
#[allow(
    dead_code,
    unused_imports,
    reason = "the scheduler's tests use the rest"
)]
mod fleet;

use std::time::{Duration, Instant};

use fleet::{CLUSTER, Fleet, log_load, zipf};
use placement_model::entity::{Balance, GroupOptions, Resources, ShardLoad};
use placement_model::{Command, LoadPlan, Reply};

const SEED: u64 = 1;
const BROKERS: u64 = 30;
/// Shards per group.
const GROUP: usize = 100;
const GIB: u64 = 1 << 30;
/// Bytes per second of a 10 Gbit/s link.
const NETWORK: u64 = 1_250_000_000;
/// Average utilization of the network, in both directions.
const NETWORK_USE: f64 = 0.3;
const HOUR: u64 = 3_600;
const PLANS_MAX: usize = 10;

/// How the traffic is distributed over the shards.
#[derive(Clone, Copy)]
enum Skew {
    Zipf(f64),
    /// Twenty shards have 30 % of the traffic, and the others equal parts.
    FewHot,
}

#[derive(Clone, Copy)]
struct Scenario {
    skew: Skew,
    /// Whether the brokers have one, two or four units of capacity, and weights to match.
    is_unequal: bool,
}

impl Scenario {
    fn all() -> impl Iterator<Item = Scenario> {
        let skews = [Skew::Zipf(0.6), Skew::Zipf(1.0), Skew::FewHot];
        [false, true]
            .into_iter()
            .flat_map(move |is_unequal| skews.map(|skew| Scenario { skew, is_unequal }))
    }

    fn name(self) -> String {
        let skew = match self.skew {
            Skew::Zipf(exponent) => format!("Zipf {exponent:.1}"),
            Skew::FewHot => "20 hot shards".to_owned(),
        };
        format!(
            "{skew}{}",
            if self.is_unequal {
                ", unequal brokers"
            } else {
                ""
            }
        )
    }

    /// A cluster that is balanced by counts.
    fn fleet(self, shards: usize) -> Fleet {
        let mut fleet = Fleet::new(SEED);
        for number in 0..BROKERS {
            let halves = if self.is_unequal {
                [1, 2, 2, 4][number as usize % 4]
            } else {
                2
            };
            let capacity = Resources {
                disk: halves * shards as u64 * GIB / 4,
                bytes_in: halves * NETWORK / 2,
                bytes_out: halves * NETWORK / 2,
                requests: halves * 300_000,
                ..Resources::ZERO
            };
            fleet.add_broker(capacity, 50 * halves as u32);
        }
        let rates = self.rates(&mut fleet, shards);
        let average = rates.iter().sum::<u64>() / shards as u64;
        // From 0.5 to 1.5 GiB, plus up to 2.5 GiB for the traffic.
        let mut size = |rate: u64| {
            GIB / 2 + fleet.random.below(GIB) + GIB / 4 * rate.min(10 * average) / average
        };
        let loads: Vec<ShardLoad> = rates
            .iter()
            .map(|rate| log_load(*rate, size(*rate)))
            .collect();
        for group in loads.chunks(GROUP) {
            fleet.add_group(GroupOptions::default(), group);
        }
        fleet.balance_counts();
        fleet.moved.clear();
        fleet
    }

    /// The write rate of each shard, in a new random order.
    fn rates(self, fleet: &mut Fleet, shards: usize) -> Vec<u64> {
        let mut shares = match self.skew {
            Skew::Zipf(exponent) => zipf(shards, exponent),
            Skew::FewHot => [
                vec![0.3 / 20.0; 20],
                vec![0.7 / (shards - 20) as f64; shards - 20],
            ]
            .concat(),
        };
        fleet.random.shuffle(&mut shares);
        let capacity: u64 = fleet.machines.values().map(|it| it.capacity.bytes_in).sum();
        let total = capacity as f64 * NETWORK_USE / 3.0;
        shares.iter().map(|share| (share * total) as u64).collect()
    }
}

fn percent(permille: u64) -> String {
    format!("{:.1} %", permille as f64 / 10.0)
}

fn balance(scenario: Scenario) {
    let mut fleet = scenario.fleet(10_000);
    let by_count = fleet.peak();
    fleet.run(HOUR / 6);
    let (peak, bound) = (fleet.peak(), fleet.sample().summary().lower_bound_permille);
    let copies: Vec<u64> = fleet.moved.iter().filter_map(|it| it.copied).collect();
    let copied: u64 = copies.iter().sum();
    let stored: u64 = fleet.loads.values().map(|load| 3 * load.leader.disk).sum();
    println!(
        "| {} | {} | {} | {} | {:.1} % | {} | {} | {} GiB, {:.2} % |",
        scenario.name(),
        percent(by_count),
        percent(peak),
        percent(bound),
        100.0 * (peak as f64 / bound as f64 - 1.0),
        fleet.moved.len() - copies.len(),
        copies.len(),
        copied / GIB,
        100.0 * copied as f64 / stored as f64,
    );
}

fn stability(scenario: Scenario) {
    let mut fleet = scenario.fleet(10_000);
    fleet.noise_percent = 10;
    fleet.run(HOUR / 6);
    fleet.moved.clear();
    fleet.run(HOUR);
    let steady = std::mem::take(&mut fleet.moved).len();

    let rates = scenario.rates(&mut fleet, 10_000);
    for (load, rate) in fleet.loads.values_mut().zip(rates) {
        *load = log_load(rate, load.leader.disk);
    }
    let (shifted, peak) = (fleet.now, fleet.peak());
    fleet.run(60);
    let soon = fleet.peak();
    fleet.run(HOUR / 2);
    let first = fleet.moved.iter().find(|it| it.copied.is_none());
    println!(
        "| {} | {steady} | {} | {} | {} | {} | {} |",
        scenario.name(),
        first.map_or("none".to_owned(), |it| format!(
            "{} s",
            (it.time - shifted) / 1_000
        )),
        percent(peak),
        percent(soon),
        percent(fleet.peak()),
        fleet.returns(),
    );
}

/// A plan has at most 10,000 moves, so this plans and executes until nothing is left.
fn planning(scenario: Scenario) {
    let mut fleet = scenario.fleet(100_000);
    let balance = Balance::Manual;
    fleet.apply(Command::SetBalance {
        cluster: CLUSTER,
        balance,
    });
    fleet.run(30);
    let (by_count, mut slowest, mut bound) = (fleet.peak(), Duration::ZERO, 0);
    for _ in 0..PLANS_MAX {
        let start = Instant::now();
        let snapshot = fleet.core.snapshot(CLUSTER).expect("it leads");
        let (plan, effect) = snapshot.manual_plan().expect("the reports are fresh");
        (slowest, bound) = (slowest.max(start.elapsed()), effect.lower_bound_permille);
        let Some(plan) = plan else { break };
        let stored = Command::StoreLoadPlan(Box::new(LoadPlan {
            plan,
            effect,
            is_automatic: false,
        }));
        let Reply::Plan(plan) = fleet.apply(stored) else {
            panic!("the plan was refused")
        };
        fleet.apply(Command::ApprovePlan { plan });
        fleet.finish_plan();
    }
    println!(
        "| {} | {} | {} | {} | {} | {} |",
        scenario.name(),
        percent(by_count),
        percent(fleet.peak()),
        percent(bound),
        fleet
            .state
            .plans()
            .filter(|it| fleet.state.plan_load(it.id).is_some())
            .count(),
        slowest.as_millis(),
    );
}

/// Prints the tables that the arguments name, or all of them.
fn main() {
    let names: Vec<String> = std::env::args()
        .skip(1)
        .filter(|it| !it.starts_with('-'))
        .collect();
    let table = |name: &str, header: &str, row: fn(Scenario)| {
        if names.is_empty() || names.iter().any(|it| it == name) {
            let numbers = "--:|".repeat(header.matches('|').count());
            println!("\n| {header} |\n|---|{numbers}");
            Scenario::all().for_each(row);
        }
    };
    table(
        "balance",
        "10,000 shards | by counts | by load | lower bound | above it | leader changes | replica moves | copied",
        balance,
    );
    table(
        "stability",
        "10 % noise | moves in an hour | first transfer after the shift | utilization at the shift | after 60 s | \
         after 30 min | moves back",
        stability,
    );
    table(
        "planning",
        "100,000 shards | by counts | by load | lower bound | plans | slowest, ms",
        planning,
    );
}
