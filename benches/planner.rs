//! Planner benchmark: replica moves compared with the lower bound, resulting balance, and planning time. Prints a
//! Markdown table.
//!
//! `cargo bench --bench planner` plans for 100,000 shards; with `-- --large` also for a million.

use std::time::Instant;

use clap::Parser;
use planner::{
    BrokerForGroup, BrokerInput, Event, GroupInput, GroupToPlace, Hold, Problem, Racks, Replica,
    ShardInput, failover_load, place, plan,
};

/// What to measure.
#[derive(Clone, Debug, Parser)]
struct Flags {
    /// Also plan for a million shards
    #[arg(long)]
    large: bool,
    /// Runs per row; the median time is printed
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Passed by cargo; ignored
    #[arg(long, hide = true)]
    bench: bool,
}

/// Shards per group.
const GROUP: u32 = 100;
/// Replicas per shard.
const REPLICAS: u32 = 3;

/// The initial shape of a fleet.
struct Fleet {
    name: &'static str,
    shards: u32,
    racks: u32,
    per_rack: u32,
    weight: fn(u32) -> u32,
}

const FLEETS: [Fleet; 4] = [
    Fleet {
        name: "1 k shards, 9 nodes",
        shards: 1_000,
        racks: 3,
        per_rack: 3,
        weight: |_| 1,
    },
    Fleet {
        name: "100 k shards, 30 nodes",
        shards: 100_000,
        racks: 3,
        per_rack: 10,
        weight: |_| 1,
    },
    Fleet {
        name: "100 k shards, 30 nodes in 5 racks, weights 1 and 2",
        shards: 100_000,
        racks: 5,
        per_rack: 6,
        weight: |node| 1 + u32::from(node % 3 == 0),
    },
    Fleet {
        name: "1 M shards, 99 nodes",
        shards: 1_000_000,
        racks: 3,
        per_rack: 33,
        weight: |_| 1,
    },
];

impl Fleet {
    /// The fleet with all groups placed in sequence.
    fn problem(&self) -> Problem {
        let node = |at| BrokerInput::new((self.weight)(at), at / self.per_rack);
        let nodes: Vec<BrokerInput> = (0..self.racks * self.per_rack).map(node).collect();
        let seat = |node: &BrokerInput| BrokerForGroup {
            node: *node,
            replicas: 0,
            leaders: 0,
        };
        let mut seats: Vec<BrokerForGroup> = nodes.iter().map(seat).collect();
        let mut problem = Problem {
            nodes,
            ..Problem::default()
        };
        for group in 0..self.shards / GROUP {
            let wanted = GroupToPlace {
                shards: GROUP,
                replicas: REPLICAS,
                racks: Racks::Strict,
                seed: u64::from(group),
            };
            let placed = place(&seats, wanted).expect("a healthy fleet has room");
            problem.groups.push(GroupInput {
                replicas: REPLICAS,
                racks: Racks::Strict,
            });
            for nodes in placed.chunks(REPLICAS as usize) {
                seats[nodes[0] as usize].leaders += 1;
                for node in nodes {
                    seats[*node as usize].replicas += 1;
                }
                let replica = |node: &u32| Replica {
                    node: *node,
                    in_sync: true,
                };
                let replicas: Vec<Replica> = nodes.iter().map(replica).collect();
                problem.shards.push(ShardInput {
                    replicas: &replicas,
                    leader: Some(nodes[0]),
                    group,
                    hold: Hold::Free,
                });
            }
        }
        problem
    }

    /// One more node for each rack.
    fn growth(&self) -> Vec<Event> {
        let node = |rack| Event::AddNode(BrokerInput::new((self.weight)(rack), rack));
        (0..self.racks).map(node).collect()
    }
}

fn line(name: &str, event: &str, problem: &Problem, rounds: usize) {
    let mut times = Vec::new();
    let mut planned = None;
    for _ in 0..rounds.max(1) {
        let start = Instant::now();
        let made = plan(problem).expect("the problem is valid");
        times.push(start.elapsed());
        planned = Some(made);
    }
    times.sort_unstable();
    let planned = planned.expect("there was a round");
    let after = planned.apply(problem).expect("made for this problem");
    let again = plan(&after).expect("the problem is still valid");
    let off = planned.after.replicas.over + planned.after.replicas.under;
    println!(
        "| {name} | {event} | {} | {} | {} | {off} | {} | {:.2} | {} | {:.0} |",
        planned.copies(),
        planned.lower_bound,
        planned.transfers(),
        planned.after.crowded + planned.after.missing,
        failover_load(&after).thousandths as f64 / 1000.0,
        again.moves.len(),
        times[times.len() / 2].as_secs_f64() * 1000.0,
    );
}

fn main() {
    let flags = Flags::parse();
    println!(
        "| fleet | event | copies | fewest possible | leaders handed over | replicas off their share | \
         violations | worst survivor | second plan | ms |"
    );
    println!("|---|---|--:|--:|--:|--:|--:|--:|--:|--:|");
    for fleet in FLEETS
        .iter()
        .filter(|it| flags.large || it.shards < 1_000_000)
    {
        let placed = fleet.problem();
        line(fleet.name, "placed", &placed, flags.rounds);
        let grown = changed(&placed, &fleet.growth());
        line(fleet.name, "a node more per rack", &grown, flags.rounds);
        let lost = changed(&placed, &[Event::LoseNode(1)]);
        line(fleet.name, "a node lost", &lost, flags.rounds);
        let mut drained = placed;
        drained.nodes[1].leaves = true;
        line(fleet.name, "a node drained", &drained, flags.rounds);
    }
}

fn changed(problem: &Problem, events: &[Event]) -> Problem {
    let mut changed = problem.clone();
    for event in events {
        changed.happen(*event).expect("the nodes exist");
    }
    changed
}
