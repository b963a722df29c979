//! Rolling restarts that bring in a release. The registry's part is left out: it only hands out the turns.

use super::{Checked, Fault, World};
use crate::tests::fleet::{CLUSTER, Process};
use crate::{Phase, Turn};
use placement_model::entity::*;
use placement_model::{Command, ConfigChange, RESTART_SOAK};
use std::assert_matches;

const TIMEOUT_SECONDS: u64 = 600;
/// In a full pool, a job that is handed over can displace others, which then start anew.
const DISPLACEMENT_FACTOR: usize = 4;

impl World {
    fn begin_turn(&mut self, worker: BrokerId) -> Checked {
        let broker = self.fleet.session(worker);
        self.fleet.core.host.turn = Some(Turn {
            restart: 1,
            broker,
            since: self.fleet.now,
            timeout: TIMEOUT_SECONDS * 1_000,
            soak_ms: None,
            is_last: false,
        });
        self.fleet.apply(Command::RequestShutdown(broker));
        self.run(1)?;
        self.fleet.machine(worker).process = Process::Starting;
        Ok(())
    }

    /// Runs until the turn may end, or for `seconds`.
    fn watch_turn(&mut self, seconds: u64) -> Result<Phase, String> {
        let broker = self.fleet.turn.expect("a turn").broker;
        for _ in 0..seconds {
            self.run(1)?;
            let readiness = self.fleet.core.readiness(CLUSTER).expect("it leads");
            if self.fleet.core.phase(broker) == Phase::Passed
                && crate::health::unready_after_restart(&readiness, broker.node.node).is_none()
            {
                break;
            }
        }
        Ok(self.fleet.core.phase(broker))
    }

    /// A sound release reaches every worker. A bad one, on all disks or only on restarted workers, stops at the `first`
    /// and is rolled back.
    pub(super) fn release(&mut self, first: BrokerId) -> Checked {
        if let Some(uptime) = self.pick(&[None, Some(0), Some(5), Some(25)]) {
            let worker = self.pick(&[None, Some(first)]);
            let hosted = self.owners().filter(|(_, owner)| *owner == first).count();
            self.trace
                .push(format!("crashes after {uptime} s on {worker:?}"));
            self.released = self.fleet.now;
            self.faults.push(Fault {
                worker,
                shard: None,
                uptime,
            });
            self.begin_turn(first)?;
            let verdict = self.watch_turn(TIMEOUT_SECONDS)?;
            let hit = self
                .owners()
                .filter(|(shard, owner)| self.fault_of(*shard, *owner).is_some())
                .count();
            ensure!(
                matches!(verdict, Phase::Failed(_)),
                "a bad release goes on: {verdict:?}"
            );
            ensure!(
                hit <= hosted
                    * if self.has_caps {
                        DISPLACEMENT_FACTOR
                    } else {
                        1
                    },
                "a bad release spreads: from {hosted} to {hit} jobs"
            );
            self.released = 0;
            let faults = std::mem::take(&mut self.faults);
            self.uncordon(&faults)?;
        } else {
            for worker in Vec::from_iter(
                self.fleet
                    .machines
                    .keys()
                    .copied()
                    .filter(|worker| self.fleet.serves(*worker)),
            ) {
                self.begin_turn(worker)?;
                let verdict = self.watch_turn(50)?;
                ensure!(
                    verdict == Phase::Passed,
                    "a sound release stops: {verdict:?}"
                );
            }
        }
        self.fleet.core.host.turn = None;
        Ok(())
    }
}

#[test]
fn a_restart_without_a_soak_is_found() {
    let mut violations = (0..100).filter_map(|seed| {
        let mut world = World::draw(seed);
        world.fleet.apply(Command::SetConfig(ConfigChange {
            scope: ConfigScope {
                cluster: CLUSTER,
                node: None,
            },
            expected: None,
            values: [(RESTART_SOAK.to_owned(), Some("0".to_owned()))].into(),
        }));
        world.play().err()
    });
    assert!(violations.any(|violation| violation.contains("a bad release goes on")));
}

#[test]
fn a_new_leader_of_the_center_finds_a_bad_release_again() -> Checked {
    for worker in [None, Some(BrokerId(1))] {
        let mut world = World::new(0);
        (0..4).for_each(|_| world.add_worker_with(&[], None));
        world.add_jobs(8, 0, None);
        world.run(20)?;
        world.released = world.fleet.now;
        world.faults.push(Fault {
            worker,
            shard: None,
            uptime: 5,
        });
        world.begin_turn(BrokerId(1))?;
        for _ in 0..2 {
            assert_matches!(world.watch_turn(120)?, Phase::Failed(_));
            world.fleet.elect_new_center_leader();
        }
    }
    Ok(())
}

/// Three workers, of which the last has no jobs.
fn pool() -> Result<World, String> {
    let mut world = World::new(0);
    (0..2).for_each(|_| world.add_worker_with(&[], None));
    world.add_jobs(2, 0, None);
    world.add_jobs(2, 9, None);
    world.fleet.balances_counts = false;
    world.add_worker_with(&[], None);
    world.run(20)?;
    Ok(world)
}

#[test]
fn canaries_cover_each_group_and_a_worker_without_jobs() -> Checked {
    let urgent = ShardId {
        group: GroupId(2),
        number: 0,
    };
    for shard in [Some(urgent), None] {
        let mut world = pool()?;
        let worker = world
            .owners()
            .find(|(id, _)| Some(*id) == shard)
            .map_or(BrokerId(3), |(_, owner)| owner);
        world.released = world.fleet.now;
        world.faults.push(Fault {
            worker: Some(worker),
            shard,
            uptime: 5,
        });
        world.begin_turn(worker)?;
        assert_matches!(world.watch_turn(300)?, Phase::Failed(_));
    }
    Ok(())
}

#[test]
fn a_job_that_was_failing_before_does_not_hold_up_a_restart() -> Checked {
    let mut world = pool()?;
    let shard = ShardId {
        group: GroupId(1),
        number: 0,
    };
    world.faults.push(Fault {
        worker: None,
        shard: Some(shard),
        uptime: 0,
    });
    world.run(60)?;
    let (_, worker) = world.owners().next().expect("an owner");
    world.begin_turn(worker)?;
    let began = world.fleet.now;
    world.watch_turn(100)?;
    assert!(world.fleet.now < began + 50_000);
    Ok(())
}

#[test]
fn a_restart_says_what_it_awaits_and_when_it_proves_nothing() -> Checked {
    for all_fail in [false, true] {
        let mut world = pool()?;
        world.faults.extend(all_fail.then_some(Fault {
            worker: None,
            shard: None,
            uptime: 0,
        }));
        world.run(20)?;
        let broker = world.fleet.session(BrokerId(1));
        world.begin_turn(BrokerId(1))?;
        world.run(15)?;
        let text = world.fleet.core.awaited(broker);
        assert!(text.starts_with("watching broker 1 for another"), "{text}");
        assert_eq!(text.contains("cannot show whether"), all_fail, "{text}");
    }
    Ok(())
}

#[test]
fn balancing_spreads_no_bad_release_after_its_restart_was_stopped() -> Checked {
    let mut world = World::new(0);
    (0..3).for_each(|_| world.add_worker_with(&[], None));
    world.add_jobs(9, 0, None);
    world.run(20)?;
    world.released = world.fleet.now;
    world.faults.push(Fault {
        worker: None,
        shard: None,
        uptime: 0,
    });
    world.begin_turn(BrokerId(1))?;
    world.run(20)?;
    world.fleet.core.host.turn = None;
    world.interruptions.clear();
    world.run(600)?;
    assert_eq!(world.interruptions, []);
    world.faults.clear();
    world.run(900)?;
    assert_eq!(world.fleet.counts(|counts| counts.leaders), [3, 3, 3]);
    Ok(())
}
