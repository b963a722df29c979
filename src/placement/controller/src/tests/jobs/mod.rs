//! A pool of workers under the real controller, with jobs that warm up and fail. Each seed draws caps, rules and
//! priorities, and then disturbs the pool, which comes to rest in between.

mod checks;
mod releases;
mod world;

use super::closed_loop::seeds;
use super::fleet::Process;
use placement_model::entity::*;
use placement_model::mutation::{Mutation, plant};
use placement_model::unlogged::health::ShardState;
use world::{Fault, World};

const DISTURBANCES: usize = 2;

type Checked = Result<(), String>;

impl World {
    /// Returns the number of shards that the disturbance touches.
    fn disturb(&mut self) -> Result<usize, String> {
        let owned = Vec::from_iter(self.owners());
        let (shard, worker) = self.pick(&owned);
        let hosted = owned.iter().filter(|(_, owner)| *owner == worker).count();
        let uptime = self.pick(&[0, 0, 5, 31]);
        let kind = self.pick(&[
            "kill",
            "outage",
            "broken worker",
            "broken job",
            "death",
            "arrival",
            "two broken workers",
            "poison job",
            "release",
        ]);
        self.trace.push(format!(
            "{}: {kind}, shard {shard}, worker {worker}, uptime {uptime}",
            self.fleet.now
        ));
        match kind {
            "kill" => {
                self.kill(shard);
                return Ok(1);
            }
            "outage" => {
                let seconds = self.pick(&[4, 12, 45, 200]);
                self.faults.push(Fault {
                    worker: None,
                    shard: None,
                    uptime: uptime.min(2),
                });
                self.run(seconds)?;
                self.faults.clear();
                return Ok(owned.len());
            }
            "broken worker" => self.faults.push(Fault {
                worker: Some(worker),
                shard: None,
                uptime,
            }),
            "broken job" => self.faults.push(Fault {
                worker: Some(worker),
                shard: Some(shard),
                uptime,
            }),
            "two broken workers" => {
                let broken = [worker, self.pick(&owned).1];
                self.faults.extend(broken.map(|worker| Fault {
                    worker: Some(worker),
                    shard: None,
                    uptime,
                }));
                return Ok(owned
                    .iter()
                    .filter(|(_, owner)| broken.contains(owner))
                    .count());
            }
            "poison job" => self.faults.push(Fault {
                worker: None,
                shard: Some(shard),
                uptime,
            }),
            "release" => {
                self.release(worker)?;
                return Ok(owned.len());
            }
            "death" if hosted < owned.len() => self.fleet.machine(worker).process = Process::Dead,
            _ => {
                self.add_worker();
                return Ok(owned.len() / 2);
            }
        }
        Ok(hosted)
    }

    fn play(&mut self) -> Checked {
        self.settle(self.fleet.loads.len())?;
        for _ in 0..DISTURBANCES {
            let touched = self.disturb()?;
            self.settle(touched)?;
            let faults = std::mem::take(&mut self.faults);
            if !faults.is_empty() {
                self.trace.push(format!("{}: repair", self.fleet.now));
                self.uncordon(&faults)?;
                self.settle(touched)?;
            }
        }
        Ok(())
    }
}

fn check_seeds(default_count: u64) {
    let violations = Vec::from_iter(seeds(default_count).filter_map(|seed| {
        let mut world = World::draw(seed);
        let violation = world.play().err()?;
        Some(format!(
            "seed {seed}, at {} ms: {violation}; {:?}\n{}",
            world.fleet.now,
            world.trace,
            world.describe()
        ))
    }));
    assert!(
        violations.is_empty(),
        "{} seeds fail:\n{}",
        violations.len(),
        violations.join("\n")
    );
}

#[test]
#[ignore = "takes minutes: make test-long"]
fn a_pool_comes_to_rest_in_thousands_of_seeds() {
    check_seeds(5_000);
}

#[test]
fn a_full_pool_is_balanced_by_a_swap() {
    let mut world = World::new(0);
    (0..2).for_each(|_| world.add_worker_with(&[], Some(2)));
    world.add_jobs(5, 0, None);
    world.fleet.run(1);
    for (shard, worker) in Vec::from_iter(world.owners()) {
        world.fleet.loads.entry(shard).or_default().leader.cpu =
            if worker == BrokerId(1) { 400 } else { 50 };
    }
    world.fleet.check =
        Box::new(|state| assert!(scheduler::above_caps(state, super::fleet::CLUSTER).is_empty()));
    world.fleet.run(900);
    assert_eq!((world.fleet.peak(), world.fleet.moved.len()), (450, 2));
    assert_eq!(world.owners().count(), 4);
}

#[test]
fn independent_groups_are_rebalanced_together() -> Checked {
    const GROUPS: usize = 60;
    let mut world = World::new(0);
    for team in 0..GROUPS {
        world.add_worker_with(&[team], None);
        world.add_jobs(4, 0, Some(team));
    }
    world.run(30)?;
    (0..GROUPS).for_each(|team| world.add_worker_with(&[team], None));
    world.run(20)?;
    assert_eq!(world.fleet.counts(|load| load.leaders), [2; 2 * GROUPS]);
    Ok(())
}

#[test]
fn a_job_that_warms_up_starts_no_chain_of_moves() -> Checked {
    let mut world = World::new(0);
    world.millicores = 150;
    (0..4).for_each(|_| world.add_worker_with(&[], None));
    let group = world.add_jobs(12, 0, None);
    world.run(120)?;
    world.warm_up_seconds = 40;
    world.kill(ShardId { group, number: 0 });
    world.settle(1)
}

#[test]
fn a_failing_job_without_another_place_can_recover_during_a_drain() -> Checked {
    let mut world = World::new(0);
    (0..3).for_each(|_| world.add_worker_with(&[], Some(1)));
    world.add_jobs(3, 0, None);
    world.faults.push(Fault {
        worker: Some(BrokerId(1)),
        shard: None,
        uptime: 0,
    });
    world.fleet.drain(BrokerId(1), true);
    world.run(20)?;
    world.faults.clear();
    world.run(20)?;
    assert_eq!(world.owners().count(), 3);
    Ok(())
}

#[test]
fn a_displaced_job_tries_the_free_slot_and_does_not_block_its_drain() -> Checked {
    let mut world = World::new(0);
    world.add_worker_with(&[], Some(1));
    world.add_jobs(1, 9, None);
    (0..2).for_each(|_| world.add_worker_with(&[], Some(1)));
    world.add_jobs(2, 0, None);
    world.run(20)?;
    world.faults.push(Fault {
        worker: Some(BrokerId(1)),
        shard: None,
        uptime: 0,
    });
    world.run(30)?;
    assert_eq!(world.fleet.counts(|counts| counts.leaders), [1, 1, 1]);
    world.fleet.drain(BrokerId(1), true);
    world.run(5)?;
    assert_eq!(world.fleet.counts(|counts| counts.leaders), [0, 1, 1]);
    Ok(())
}

#[test]
fn a_worker_whose_jobs_are_stuck_causes_no_plans() -> Checked {
    World::draw(1_988).play()
}

#[test]
fn a_job_that_is_ready_between_its_failures_still_tries_the_other_worker_again() {
    let mut world = World::new(0);
    (0..2).for_each(|_| world.add_worker_with(&[], None));
    world.add_jobs(1, 0, None);
    for state in [ShardState::Ready, ShardState::Failing].repeat(30) {
        world.fleet.report_shards(|_, _| (state, 0));
        world.fleet.run(1);
    }
    assert!(world.fleet.moved.len() > 1, "{:?}", world.fleet.moved);
}

#[test]
fn two_workers_do_not_trade_the_role_of_the_least_used() -> Checked {
    World::draw(1_067).play()
}

mod slow {
    use super::*;

    #[test]
    fn a_crash_after_a_long_run_that_goes_unreported_is_found() {
        plant(Some(Mutation::LateCrashesIgnored));
        let mut violations = (0..100).filter_map(|seed| World::draw(seed).play().err());
        assert!(violations.any(|violation| violation.contains("fails: true")));
        plant(None);
    }

    #[test]
    fn a_rescued_job_is_not_sent_back() -> Checked {
        [1_174, 2_296]
            .into_iter()
            .try_for_each(|seed| World::draw(seed).play())
    }
}

mod stress {
    use super::*;

    #[test]
    fn a_pool_comes_to_rest_in_a_sample_of_seeds() {
        check_seeds(40);
    }
}
