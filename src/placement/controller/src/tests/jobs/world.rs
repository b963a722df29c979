//! The processes of the jobs, and what their workers report about them.

use super::Checked;
use crate::tests::fleet::{CLUSTER, Fleet};
use placement_model::Command;
use placement_model::entity::*;
use placement_model::unlogged::health::ShardState;
use std::collections::BTreeMap;

const CAPACITY: Resources = Resources {
    cpu: 1_000,
    ..Resources::ZERO
};
const WARM_UP_FACTOR: u64 = 5;
/// As under the agent.
const CRASHES_MAX: u32 = 3;
pub(super) const LONG_RUN_SECONDS: u64 = 30;
const TEAMS: usize = 3;

/// Makes jobs exit after `uptime` seconds. `None` stands for all.
#[derive(Clone, Copy, Debug)]
pub(super) struct Fault {
    pub(super) worker: Option<BrokerId>,
    pub(super) shard: Option<ShardId>,
    pub(super) uptime: u64,
}

#[derive(Default)]
struct Job {
    leader_epoch: u64,
    uptime: u64,
    last_uptime: u64,
    crashes: u32,
    restarts: u32,
    started: Millis,
}

impl Job {
    fn state(&self) -> ShardState {
        match self.crashes {
            _ if self.uptime > 1 && (self.crashes <= 1 || self.uptime > 2 * self.last_uptime) => {
                ShardState::Ready
            }
            CRASHES_MAX.. => ShardState::Failing,
            _ => ShardState::Starting,
        }
    }
}

pub(super) struct World {
    pub(super) fleet: Fleet,
    pub(super) faults: Vec<Fault>,
    /// The faults spare the processes that have started before this time.
    pub(super) released: Millis,
    /// What a job needs once it is warm. With 0, the pool is balanced by counts.
    pub(super) millicores: u64,
    pub(super) warm_up_seconds: u64,
    pub(super) trace: Vec<String>,
    /// When each job was stopped although it worked.
    pub(super) interruptions: Vec<(Millis, ShardId, BrokerId)>,
    pub(super) has_caps: bool,
    jobs: BTreeMap<(ShardId, BrokerId), Job>,
}

impl World {
    pub(super) fn new(seed: u64) -> World {
        let mut fleet = Fleet::new(seed);
        fleet.balances_counts = true;
        fleet.saturates = true;
        fleet.noise_percent = 3;
        fleet.apply(Command::EnforceCaps(CLUSTER));
        World {
            fleet,
            faults: Vec::new(),
            released: 0,
            millicores: 0,
            warm_up_seconds: 0,
            trace: Vec::new(),
            interruptions: Vec::new(),
            has_caps: false,
            jobs: BTreeMap::new(),
        }
    }

    pub(super) fn draw(seed: u64) -> World {
        let mut world = World::new(seed);
        world.has_caps = world.pick(&[false, true]);
        let has_rules = world.pick(&[false, true]);
        let workers = world.pick(&[3, 4, 6]);
        let cap = world.has_caps.then_some(3);
        world.add_worker_with(&Vec::from_iter(0..TEAMS), cap);
        (1..workers).for_each(|_| world.add_worker());
        for _ in 0..workers {
            let shards = world.pick(&[1, 2, 3, 5]);
            let priority = world.pick(&[0, 0, 5, 9]);
            let team = world.pick(&[None, Some(0), Some(1), Some(2)]);
            world.add_jobs(shards, priority, team.filter(|_| has_rules));
        }
        world.millicores = world.pick(&[0, 0, 300, 450]) * workers / world.fleet.loads.len() as u64;
        world.warm_up_seconds = world.pick(&[0, 40, 100]);
        world
    }

    pub(super) fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.fleet.random.below(choices.len() as u64) as usize]
    }

    pub(super) fn add_worker(&mut self) {
        let teams = Vec::from_iter((0..TEAMS).filter(|_| self.pick(&[false, true])));
        let cap = self.pick(&[1, 2, 3, 4]);
        self.add_worker_with(&teams, self.has_caps.then_some(cap));
    }

    pub(super) fn add_worker_with(&mut self, teams: &[usize], cap: Option<u32>) {
        self.fleet.add_broker_with(CAPACITY, |registration| {
            registration.caps.replicas = cap;
            registration.labels.others = teams
                .iter()
                .map(|team| (format!("team{team}"), "yes".to_owned()))
                .collect();
        });
    }

    pub(super) fn add_jobs(&mut self, shards: usize, priority: u8, team: Option<usize>) -> GroupId {
        let policy = Policy {
            replicas: 1,
            min_isr: 1,
            priority,
            ..Policy::default()
        };
        let rules = Rules {
            require: team.iter().map(|team| format!("team{team}=yes")).collect(),
            ..Rules::default()
        };
        let options = GroupOptions {
            is_elastic: false,
            mode: GroupMode::Assignment,
            rules,
        };
        self.fleet
            .create_group(policy, options, None, &vec![ShardLoad::default(); shards])
            .expect("a group")
    }

    pub(super) fn owners(&self) -> impl Iterator<Item = (ShardId, BrokerId)> {
        let owners = self
            .fleet
            .loads
            .keys()
            .filter_map(|id| Some((*id, self.fleet.state.shard(*id)?.acting_leader()?.node)));
        owners.filter(|(_, worker)| self.fleet.serves(*worker))
    }

    /// The fault that a job has on a worker.
    pub(super) fn fault_of(&self, shard: ShardId, worker: BrokerId) -> Option<Fault> {
        let is_spared = self
            .jobs
            .get(&(shard, worker))
            .is_some_and(|job| job.started < self.released);
        self.faults.iter().copied().find(|fault| {
            !is_spared
                && fault.shard.unwrap_or(shard) == shard
                && fault.worker.unwrap_or(worker) == worker
        })
    }

    pub(super) fn is_sound(&self, worker: BrokerId) -> bool {
        self.faults.iter().all(|fault| fault.worker != Some(worker))
    }

    pub(super) fn kill(&mut self, shard: ShardId) {
        self.jobs.retain(|(id, _), _| *id != shard);
    }

    /// Health's remedy for a suspect, once its jobs have had the time to recover.
    pub(super) fn uncordon(&mut self, repaired: &[Fault]) -> Checked {
        (0..70).for_each(|_| self.run_second());
        for worker in repaired.iter().filter_map(|fault| fault.worker) {
            let node = self.fleet.session(worker).node;
            self.fleet.apply(Command::Cordon { node, on: false });
        }
        self.run(1)
    }

    pub(super) fn run(&mut self, seconds: u64) -> Checked {
        (0..seconds).try_for_each(|_| {
            self.run_second();
            self.check_blame()
        })
    }

    fn run_second(&mut self) {
        let mut stopped = std::mem::take(&mut self.jobs);
        for (id, worker) in Vec::from_iter(self.owners()) {
            let leader_epoch = self.fleet.state.shard(id).expect("a shard").leader_epoch;
            let continues = stopped
                .get(&(id, worker))
                .is_some_and(|job| job.leader_epoch == leader_epoch);
            let known = continues.then(|| stopped.remove(&(id, worker))).flatten();
            let mut job = known.unwrap_or(Job {
                leader_epoch,
                started: self.fleet.now,
                ..Job::default()
            });
            job.uptime += 1;
            match self
                .fault_of(id, worker)
                .filter(|_| job.started >= self.released)
            {
                Some(fault) if job.uptime > fault.uptime => {
                    job.last_uptime = std::mem::take(&mut job.uptime);
                    job.restarts += 1;
                    job.crashes = if job.last_uptime < LONG_RUN_SECONDS {
                        job.crashes + 1
                    } else {
                        0
                    };
                }
                None if job.state() == ShardState::Ready => job.crashes = 0,
                _ => {}
            }
            let factor = if job.uptime <= self.warm_up_seconds {
                WARM_UP_FACTOR
            } else {
                1
            };
            // One thread.
            let cpu = (self.millicores * factor * job.uptime.min(1)).min(CAPACITY.cpu);
            self.fleet.loads.entry(id).or_default().leader.cpu = cpu;
            self.jobs.insert((id, worker), job);
        }
        for ((id, worker), job) in stopped {
            if job.state() == ShardState::Ready
                && (self.fault_of(id, worker).is_none() || job.started < self.released)
                && self.fleet.serves(worker)
            {
                self.interruptions.push((self.fleet.now, id, worker));
            }
        }
        self.fleet.report_shards(|id, worker| {
            self.jobs
                .get(&(id, worker))
                .map_or((ShardState::Starting, 0), |job| (job.state(), job.restarts))
        });
        self.fleet.run(1);
    }

    pub(super) fn describe(&self) -> String {
        let state = &self.fleet.state;
        let workers = state.brokers(CLUSTER).map(|worker| {
            format!(
                "  worker {}: {:?} {:?}\n",
                worker.id,
                worker.caps.replicas,
                worker.labels.others.keys()
            )
        });
        let groups = state.groups().map(|group| {
            let owners = Vec::from_iter(
                state
                    .shards(group.id)
                    .iter()
                    .map(|shard| shard.leader.map_or(0, |owner| owner.node.0)),
            );
            format!(
                "  {}: priority {} {:?} on {owners:?}\n",
                group.name, group.policy.priority, group.options.rules.require
            )
        });
        let moves = self.fleet.moved.iter().map(|moved| {
            format!(
                " {} s: {} {}>{},",
                moved.time / 1_000,
                moved.shard,
                moved.from,
                moved.to
            )
        });
        let load = format!(
            "  {} millicores, warm after {} s;",
            self.millicores, self.warm_up_seconds
        );
        workers.chain(groups).chain([load]).chain(moves).collect()
    }
}
