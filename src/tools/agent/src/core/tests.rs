//! Three cores under seeded faults, with a model of the center and of their programs. The rules are judged by what the
//! programs really do and have.

mod center;
mod host;
mod partitions;

use super::*;
use center::Center;
use host::{Fault, Host};
use std::time::Duration;
use test_random::Random;

const STEP: Duration = Duration::from_millis(100);
const LEASE: Duration = Duration::from_secs(4);

fn name() -> ShardName {
    ShardName {
        group: "cache".to_owned(),
        number: 0,
    }
}

struct World {
    seed: u64,
    random: Random,
    now: Time,
    center: Center,
    hosts: Vec<Host>,
}

impl World {
    /// A healthy shard. The seed also draws the number of replicas and the kind of program.
    fn new(seed: u64, replicas_min: u32) -> World {
        let mut world = World {
            seed,
            random: Random::new(seed),
            now: LEASE,
            center: Center::default(),
            hosts: Vec::new(),
        };
        let count = replicas_min + world.below(4 - replicas_min);
        let settings = Settings {
            timing: Timing::default(),
            hooks: [
                Kind::Lead,
                Kind::Follow,
                Kind::Stop,
                Kind::Status,
                Kind::Offline,
            ]
            .into(),
            supervision: Supervision::Server,
            is_durable: world.below(4) == 0,
            is_synchronous: Some(true),
            is_failsafe: seed % 2 == 1,
            is_single: true,
            has_driver: false,
        };
        world.center = Center::new(count, world.now);
        world.hosts = (1..=count)
            .map(|node| Host::new(node, settings.clone(), world.now))
            .collect();
        world.settle();
        world
    }

    fn below(&mut self, bound: u32) -> u32 {
        self.random.below(bound.into()) as u32
    }

    #[track_caller]
    fn check(&self, holds: bool, rule: &str) {
        let logs = || {
            self.hosts
                .iter()
                .flat_map(|host| host.log.iter().rev().take(12).rev())
                .cloned()
                .collect::<String>()
        };
        assert!(
            holds,
            "seed {}, at {:?}: {rule}\n{:?}\n{}",
            self.seed,
            self.now,
            self.center,
            logs()
        );
    }

    fn run(&mut self, seconds: u32) {
        let end = self.now + Duration::from_secs(seconds.into());
        while self.now < end {
            self.now += STEP;
            self.center.step(self.now);
            host::replicate(&mut self.hosts);
            for at in 0..self.hosts.len() {
                let delay = STEP * self.below(3);
                self.hosts[at].step(&mut self.center, self.now, delay);
                self.check(
                    self.hosts
                        .iter()
                        .filter(|host| host.acts_as_leader())
                        .count()
                        <= 1,
                    "two leaders",
                );
                self.check(
                    self.hosts.iter().any(|host| host.position > 0),
                    "the last copy is destroyed",
                );
            }
        }
    }

    fn is_healthy(&self) -> bool {
        self.center.shard.isr.len() == self.hosts.len()
            && self.hosts.iter().any(Host::acts_as_leader)
            && self
                .hosts
                .iter()
                .all(|host| host.condition().0 == Condition::Ready && host.fault.is_none())
    }

    fn settle(&mut self) {
        for _ in 0..600 {
            self.run(1);
            if self.is_healthy() {
                return;
            }
        }
        self.check(false, "it does not recover");
    }

    fn strike(&mut self, at: usize, fault: Fault, seconds: u32) {
        self.hosts[at].fault = Some((fault, self.now + Duration::from_secs(seconds.into())));
    }
}

fn seeds(default: u64) -> std::ops::Range<u64> {
    0..std::env::var("SIM_SEEDS").map_or(default, |count| count.parse().unwrap())
}

#[test]
fn a_stalled_follower_is_not_ready_and_gets_follow_and_then_offline() {
    for seed in seeds(20) {
        let mut world = World::new(seed, 3);
        world.hosts[1].needs_repair = true;
        world.hosts[1].calls.clear();
        world.run(15);
        world.check(
            world.hosts[1].condition().0 == Condition::Failing,
            "it is behind, and not failing",
        );
        world.settle();
        assert_eq!(
            world.hosts[1].calls,
            [Kind::Follow, Kind::Offline, Kind::Follow],
            "seed {seed}"
        );
    }
}

#[test]
fn a_follower_that_is_promoted_by_hand_loses_the_role_and_keeps_its_data() {
    for seed in seeds(20) {
        let mut world = World::new(seed, 2);
        world.strike(0, Fault::Hangs, 2);
        world.hosts[1].leads = true;
        world.settle();
        let expected = if world.hosts[1].settings.is_durable {
            "Kill"
        } else {
            "Keep"
        };
        world.check(
            world.hosts[1].log.concat().contains(expected),
            "it has not registered anew",
        );
    }
}

#[test]
fn a_failsafe_leader_goes_on_without_the_center_until_a_follower_is_gone() {
    for seed in seeds(10) {
        let mut world = World::new(seed, 2);
        (0..world.hosts.len()).for_each(|at| world.strike(at, Fault::LosesCenter, 100));
        world.run(60);
        let leader = &world.hosts[0];
        world.check(
            leader.acts_as_leader() == leader.settings.is_failsafe,
            "only failsafe mode goes on",
        );
        world.strike(1, Fault::CutOff, 10);
        world.run(2);
        world.check(
            !world.hosts[0].acts_as_leader(),
            "it leads without a follower",
        );
        world.settle();
    }
}

/// The followers miss the leader's restart, but their programs reconnect, and so support its new registration.
#[test]
fn a_successor_waits_for_a_failsafe_leader_that_has_registered_again() {
    for seed in seeds(40).filter(|seed| seed % 2 == 1) {
        let mut world = World::new(seed, 2);
        (1..world.hosts.len()).for_each(|at| world.strike(at, Fault::LosesCenter, 12));
        world.strike(0, Fault::LosesCenter, 30);
        world.run(10);
        world.center.brokers.get_mut(&1).unwrap().epoch += 1;
        world.check(world.hosts[0].acts_as_leader(), "it has not gone on");
        world.settle();
    }
}

mod slow {
    use super::*;

    #[test]
    fn one_leader_and_one_copy_remain_through_any_faults() {
        let mut logs = String::new();
        for seed in seeds(200) {
            let mut world = World::new(seed, 1);
            for _ in 0..6 {
                let fault = Fault::ALL[world.below(Fault::ALL.len() as u32) as usize];
                let seconds = 1 + world.below(40);
                let count = world.hosts.len();
                let any = world.below(count as u32) as usize;
                match world.below(4) {
                    0 => (0..count).for_each(|at| world.strike(at, fault, seconds)),
                    1 => world.strike(any, fault, seconds),
                    _ => world.strike(
                        world
                            .hosts
                            .iter()
                            .position(Host::acts_as_leader)
                            .unwrap_or(any),
                        fault,
                        seconds,
                    ),
                }
                if world.below(3) == 0 {
                    world.center.transfer(any as u32 + 1);
                }
                let pause = world.below(20);
                world.run(pause);
            }
            world.settle();
            logs.extend(world.hosts.into_iter().flat_map(|host| host.log));
        }
        for reached in [
            "freezing the program",
            "the program goes on",
            "Kill",
            "stopping the program",
        ] {
            assert!(logs.contains(reached), "no seed has reached {reached:?}");
        }
    }

    #[test]
    fn the_last_copy_outlasts_a_fault_of_all_replicas_beyond_every_deadline() {
        for (seed, fault) in seeds(24).zip(Fault::ALL.into_iter().cycle()) {
            let mut world = World::new(seed, 1);
            (0..world.hosts.len()).for_each(|at| world.strike(at, fault, 700));
            world.center.transfer(2);
            world.run(700);
            world.settle();
        }
    }

    #[test]
    fn a_working_leader_outlasts_a_lead_hook_that_fails_when_it_is_repeated() {
        for seed in seeds(5) {
            let mut world = World::new(seed, 2);
            world.strike(0, Fault::LeadFails, 700);
            world.strike(1, Fault::CutOff, 20);
            for _ in 0..690 {
                world.run(1);
                world.check(
                    world.hosts[0].acts_as_leader(),
                    "the leader has lost its role",
                );
            }
            let (condition, detail) = world.hosts[0].condition();
            world.check(
                condition == Condition::Degraded && detail.contains("the lead hook"),
                "the error is not shown",
            );
            world.check(
                !world.center.shard.isr.contains(&2),
                "a follower has joined without the program's knowledge",
            );
            world.settle();
        }
    }

    /// A leader without a status keeps two frozen replicas in the ISR. If the center missed that they are killed, it
    /// would fence the leader first, and the only copy would no longer be eligible.
    #[test]
    fn frozen_replicas_are_not_killed_while_the_center_cannot_hear_of_it() {
        let mut kills = std::collections::BTreeSet::new();
        for seed in seeds(40) {
            let mut world = World::new(seed, 3);
            world.center.transfer(2);
            for (at, successor) in [(1, 3), (2, 1)] {
                world.run(4);
                world.strike(at, Fault::StopFails, 100);
                world.center.transfer(successor);
            }
            world.run(4);
            world.strike(0, Fault::StatusFails, 100);
            world.run(20 + seed as u32 % 10);
            (0..3).for_each(|at| world.strike(at, Fault::LosesCenter, 20));
            kills.insert(world.hosts.iter().filter(|host| host.position == 0).count());
            world.settle();
        }
        assert!(
            kills.contains(&0) && kills.contains(&2),
            "the center is not lost both before and after the kills"
        );
    }
}
