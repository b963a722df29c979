//! Example workers own the shards of an assignment group while they are killed, paused, partitioned and drained. They
//! print the time of each piece of work, which shows whether two ever owned a shard at once.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use harness::cluster::Plan;
use harness::network::Network;
use harness::process::{Process, Signal};
use harness::{Cluster, binary, wait};
use tempfile::TempDir;

use super::DEADLINE;

const SHARDS: u32 = 12;
const WORKERS: u32 = 4;
/// The workers reach member `n` of the center through the proxy with this id plus `n`.
const CENTER: u64 = 100;
const CONFIG: &str = "[placement]\nlease_ms = 1500\nheartbeat_ms = 250";

/// A line that a worker printed while it held a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Work {
    shard: u32,
    /// Since the Unix epoch.
    time: Duration,
    epoch: u64,
    worker: u32,
}

struct Rig {
    workers: BTreeMap<u32, Process>,
    network: Network,
    center: Cluster,
    dir: TempDir,
}

fn now() -> Duration {
    UNIX_EPOCH.elapsed().expect("a clock after 1970")
}

impl Rig {
    fn start() -> Result<Rig> {
        let config = CONFIG.to_owned();
        let center = Cluster::start(Plan {
            config,
            ..Plan::default()
        })?;
        let network = Network::new(center.ids().into_iter().map(|id| CENTER + id))?;
        for id in center.ids() {
            let url = center.url(id)?;
            let (_, port) = url.rsplit_once(':').context("a port")?;
            network.register(CENTER + id, center.member(id)?.pid(), port.parse()?);
        }
        let mut rig = Rig {
            workers: BTreeMap::new(),
            network,
            center,
            dir: TempDir::new_in(binary::scratch()?)?,
        };
        (1..=WORKERS).try_for_each(|worker| rig.spawn(worker))?;
        (1..=WORKERS).try_for_each(|worker| rig.await_state(worker, "serving").map(drop))?;
        rig.center.ctl(&[1])?.run(&format!(
            "group create jobs --shards {SHARDS} --mode assignment"
        ))?;
        rig.center.ctl(&[1])?.run("cluster balance manual")?;
        rig.await_work(Duration::ZERO, 0)?;
        Ok(rig)
    }

    fn spawn(&mut self, worker: u32) -> Result<()> {
        let addresses: Vec<&str> = self
            .network
            .addresses()
            .values()
            .map(String::as_str)
            .collect();
        let mut command = Command::new(binary::example("assignment_worker")?);
        command.args([addresses.join(","), worker.to_string()]);
        let output = self.dir.path().join(format!("worker{worker}.out"));
        let process = Process::spawn(&format!("worker {worker}"), command, &output)?;
        self.network.register(worker.into(), process.pid(), 0);
        self.workers.insert(worker, process);
        Ok(())
    }

    /// Waits until the center shows a worker in a state. Returns the last time at which it was known to be in another.
    fn await_state(&self, worker: u32, state: &str) -> Result<Duration> {
        let path = format!("/v1/clusters/example:workers/nodes/{worker}");
        let mut before = now();
        wait::until(&format!("worker {worker} {state}"), DEADLINE, || {
            let (asked, mut members) = (now(), self.center.ids().into_iter());
            let node = members.find_map(|id| self.center.get_json(id, &path).ok())?;
            if node["state"] != state {
                before = asked;
            }
            (node["state"] == state).then_some(before)
        })
    }

    /// All work so far, by shard and time.
    fn work(&self) -> BTreeSet<Work> {
        let mut all = BTreeSet::new();
        for (worker, process) in &self.workers {
            let printed = process.printed();
            let lines = printed.split_inclusive('\n').filter_map(|line| {
                let (shard, rest) = line.strip_prefix("jobs/")?.split_once(" epoch ")?;
                let (epoch, micros) = rest.strip_suffix('\n')?.split_once(" at ")?;
                Some(Work {
                    shard: shard.parse().ok()?,
                    time: Duration::from_micros(micros.parse().ok()?),
                    epoch: epoch.parse().ok()?,
                    worker: *worker,
                })
            });
            all.extend(lines);
        }
        all
    }

    /// Waits until workers other than `except` have worked on every shard after `time`. Returns the first such work on
    /// each.
    fn await_work(&self, time: Duration, except: u32) -> Result<BTreeMap<u32, Work>> {
        wait::until("work on every shard", DEADLINE, || {
            let later = self.work().into_iter().rev();
            let later = later.filter(|it| it.time > time && it.worker != except);
            let first: BTreeMap<u32, Work> = later.map(|it| (it.shard, it)).collect();
            (first.len() == SHARDS as usize).then_some(first)
        })
    }

    /// The worker that owns the most shards.
    fn busiest(&self) -> Result<u32> {
        let owners = self.await_work(now(), 0)?;
        let count = |worker: &u32| owners.values().filter(|it| it.worker == *worker).count();
        (1..=WORKERS).max_by_key(count).context("a worker")
    }

    /// Waits until a failed worker is fenced and replaced, and prints how long the replacement took.
    fn await_replacement(&self, worker: u32, fault: &str) -> Result<()> {
        let fence = self.await_state(worker, "fenced")?;
        let first = self.await_work(fence, worker)?;
        let last = first.values().map(|it| it.time).max().context("a shard")?;
        println!(
            "{fault}: every shard had an owner at work {:?} after the fence",
            last - fence
        );
        Ok(())
    }

    /// Checks that in the order of time, each shard's epoch never falls and changes with every change of worker.
    /// Returns the number of those changes.
    fn check_exclusive(&self) -> Result<usize> {
        let work: Vec<Work> = self.work().into_iter().collect();
        let mut changes = 0;
        for pair in work
            .windows(2)
            .filter(|pair| pair[0].shard == pair[1].shard)
        {
            let is_change = pair[0].worker != pair[1].worker;
            ensure!(
                pair[1].epoch >= pair[0].epoch + u64::from(is_change),
                "two owners: {pair:?}"
            );
            changes += usize::from(is_change);
        }
        Ok(changes)
    }
}

#[test]
fn drain_shutdown_and_rebalance_hand_shards_over() -> Result<()> {
    let mut rig = Rig::start()?;
    let health = rig.center.ctl(&[1])?.run("cluster health")?;
    ensure!(health.contains("the others take over"), "{health}");
    rig.center.ctl(&[1])?.run("node drain 1 --wait")?;
    rig.await_work(now(), 1)?;

    let stopping = rig.workers.get_mut(&2).context("a worker")?;
    stopping.signal(Signal::Terminate)?;
    ensure!(stopping.wait(DEADLINE)?.success(), "{}", stopping.printed());
    rig.await_work(now(), 2)?;
    rig.spawn(2)?;
    rig.await_state(2, "serving")?;

    rig.center.ctl(&[1])?.run("node undrain 1")?;
    rig.center.ctl(&[1])?.run("rebalance --wait")?;
    let share = (SHARDS / WORKERS) as usize;
    wait::until("an equal share for each worker", DEADLINE, || {
        let owners = rig.await_work(now(), 0).ok()?;
        let has_share = |worker| owners.values().filter(|it| it.worker == worker).count() == share;
        (1..=WORKERS).all(has_share).then_some(())
    })?;
    ensure!(rig.check_exclusive()? >= 4 * share);
    Ok(())
}

mod slow {
    use super::*;

    #[test]
    fn a_shard_has_one_owner_through_kills_pauses_and_partitions() -> Result<()> {
        let mut rig = Rig::start()?;

        let killed = rig.busiest()?;
        rig.workers.get_mut(&killed).context("a worker")?.kill()?;
        rig.await_replacement(killed, "kill -9")?;
        rig.spawn(killed)?;
        rig.await_state(killed, "serving")?;

        let paused = rig.busiest()?;
        rig.workers[&paused].signal(Signal::Pause)?;
        rig.await_replacement(paused, "pause")?;
        rig.workers[&paused].signal(Signal::Resume)?;
        rig.await_state(paused, "serving")?;

        let isolated = rig.busiest()?;
        rig.network.isolate(isolated.into());
        rig.await_replacement(isolated, "partition")?;
        rig.network.heal();
        rig.await_state(isolated, "serving")?;

        // A transfer away from an owner that cannot hear of it, during a change of the center's leader.
        let owner = rig.await_work(now(), 0)?[&0].worker;
        rig.network.isolate(owner.into());
        let leader = rig.center.leader(DEADLINE)?;
        rig.center.ctl(&[leader])?.run(&format!(
            "shard transfer jobs/0 --to {}",
            owner % WORKERS + 1
        ))?;
        rig.center.kill(leader)?;
        rig.await_state(owner, "fenced")?;
        rig.await_work(now(), owner)?;
        rig.network.heal();
        rig.await_state(owner, "serving")?;

        rig.await_work(now(), 0)?;
        let changes = rig.check_exclusive()?;
        ensure!(
            changes >= 3 * (SHARDS / WORKERS) as usize,
            "only {changes} changes of owner"
        );
        Ok(())
    }
}
