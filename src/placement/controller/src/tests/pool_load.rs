//! Balancing of workers that are saturated, new or in a crash loop.

use super::fleet::{Fleet, Process, Random};
use placement_model::entity::*;
use placement_model::unlogged::health::{ShardReport, ShardState, ShardStatus};
use placement_model::*;

const CAPACITY: Resources = Resources {
    cpu: 1_000,
    memory: 1 << 30,
    ..Resources::ZERO
};

fn pool(seed: u64, workers: u32, millicores: &[u64]) -> Fleet {
    let mut fleet = Fleet::new(seed);
    fleet.balances_counts = true;
    fleet.saturates = true;
    fleet.noise_percent = 5;
    add_workers(&mut fleet, workers);
    let load = |cpu: &u64| ShardLoad {
        leader: Resources {
            cpu: *cpu,
            memory: 1 << 20,
            ..Resources::ZERO
        },
        follower: Resources::ZERO,
    };
    let options = GroupOptions {
        mode: GroupMode::Assignment,
        ..GroupOptions::default()
    };
    fleet.add_group(options, &millicores.iter().map(load).collect::<Vec<_>>());
    fleet
}

fn add_workers(fleet: &mut Fleet, count: u32) {
    for _ in 0..count {
        fleet.add_broker(CAPACITY, 100);
    }
}

/// The lowest peak below `best` with which shards, the largest first, fit on equal workers.
fn best_peak(shards: &[u64], workers: &mut [u64], mut best: u64) -> u64 {
    let Some((shard, rest)) = shards.split_first() else {
        return best.min(*workers.iter().max().unwrap());
    };
    for index in 0..workers.len() {
        if workers[index] + shard < best && !workers[..index].contains(&workers[index]) {
            workers[index] += shard;
            best = best_peak(rest, workers, best);
            workers[index] -= shard;
        }
    }
    best
}

fn cpu_peak(fleet: &Fleet) -> u64 {
    fleet.used().values().map(|used| used.cpu).max().unwrap()
}

/// Twelve unequal shards end up on four workers, some of which join later. The first ones are often saturated.
fn settles(seed: u64) -> Result<(), String> {
    let mut random = Random::new(seed);
    let weights: Vec<u64> = (0..12).map(|_| (1 + random.below(6)).pow(2)).collect();
    let total = 1_000 + random.below(2_200);
    let mut shards: Vec<u64> = weights
        .iter()
        .map(|weight| (weight * total / weights.iter().sum::<u64>()).min(850))
        .collect();
    let first = 1 + random.below(4) as u32;
    let delay = random.below(3) * 45;
    let other_memory = random.below(3) * (CAPACITY.memory / 4);
    let mut fleet = pool(seed, first, &shards);
    fleet.run(delay);
    add_workers(&mut fleet, 4 - first);
    fleet
        .machines
        .values_mut()
        .for_each(|machine| machine.other_memory = other_memory);
    fleet.run(120);
    shards.sort_unstable_by(|one, other| other.cmp(one));
    let best = best_peak(&shards, &mut [0; 4], u64::MAX);
    let peak = cpu_peak(&fleet);
    let case = format!(
        "seed {seed}, {first} first for {delay} s, {other_memory} bytes taken, peak {peak} of {best}"
    );
    assert!(peak * 100 <= best * 130, "{case}");
    ensure!(peak * 100 <= best * 115, "{case}: unbalanced");
    fleet.moved.clear();
    fleet.run(660);
    ensure!(
        fleet.moved.is_empty(),
        "{case}: a move at {} ms",
        fleet.moved[0].time
    );
    Ok(())
}

#[test]
fn a_pool_that_is_too_small_comes_to_rest() {
    for seed in 0..10 {
        let mut random = Random::new(seed);
        let shards: Vec<u64> = (0..12).map(|_| 50 + random.below(650)).collect();
        let mut fleet = pool(seed, 4, &shards);
        fleet.run(900);
        fleet.moved.clear();
        fleet.run(1_300);
        assert!(fleet.moved.is_empty(), "seed {seed}: {:?}", fleet.moved);
    }
}

const SICK: BrokerId = BrokerId(3);

/// One worker has 15 shards and two have none. The last one has a `fault` in each second.
fn assert_balanced_despite(fault: impl Fn(&mut Fleet, u64)) {
    for millicores in [0, 40] {
        let mut fleet = pool(1, 1, &[millicores; 15]);
        add_workers(&mut fleet, 2);
        for second in 0..120 {
            fault(&mut fleet, second);
            fleet.run(1);
        }
        let counts = fleet.counts(|load| load.leaders);
        assert!(
            counts[0].abs_diff(counts[1]) <= 1,
            "{counts:?} at {millicores}"
        );
    }
}

#[test]
fn a_worker_that_keeps_restarting_does_not_stop_the_balancing() {
    assert_balanced_despite(|fleet, second| {
        if second % 6 == 0 {
            fleet.apply(Command::RequestShutdown(fleet.session(SICK)));
            fleet.machine(SICK).process = Process::Starting;
        }
    });
}

#[test]
fn a_worker_whose_programs_fail_does_not_stop_the_balancing() {
    assert_balanced_despite(|fleet, second| {
        // Later than the probation, a worker that was away needs its share back.
        if second == 70 {
            fleet.drain(BrokerId(2), true);
            fleet.run(1);
            fleet.drain(BrokerId(2), false);
        }
        for node in fleet.machines.keys() {
            let state = if *node == SICK {
                ShardState::Failing
            } else {
                ShardState::Ready
            };
            let owned = fleet
                .state
                .walk(ClusterId(1), None)
                .filter(|(_, shard)| shard.is_led_by(*node));
            let shards = owned.map(|(cursor, shard)| {
                (
                    cursor.shard,
                    ShardStatus {
                        leader_epoch: shard.leader_epoch,
                        state,
                        detail: conventions::detail::Detail::NONE,
                        needs_administrator: false,
                        stopping_ms: 0,
                        restarts: 0,
                    },
                )
            });
            let report = ShardReport {
                copies: None,
                sequence: second + 1,
                revision: fleet.state.revision(),
                shards: Some(shards.collect()),
            };
            fleet
                .core
                .record_shards(fleet.session(*node), report)
                .unwrap()
                .unwrap();
        }
    });
}

mod slow {
    use super::*;

    #[test]
    fn unequal_shards_settle_near_the_best_assignment_within_two_minutes() {
        const MISSES_MAX_PERCENT: u64 = 4;
        let seeds = std::env::var("SIM_SEEDS").map_or(100, |count| count.parse().unwrap());
        let failures: Vec<String> = (0..seeds).filter_map(|seed| settles(seed).err()).collect();
        println!("{} of {seeds} missed: {failures:#?}", failures.len());
        assert!(
            // The planner is a heuristic, and noise can tip a gain that is just below its threshold.
            failures.len() as u64 * 100 <= seeds * MISSES_MAX_PERCENT,
        );
    }
}
