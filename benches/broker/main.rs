//! The broker library, as the example broker: its speed beside an earlier build and beside NATS, the cost of idle
//! replicas and of beats, drains with a copy rate, failovers, short pauses and a log with many segments. Prints
//! Markdown tables.

mod batches;
mod beats;
mod failover;
mod large_log;
mod nats;
mod outage;
mod pauses;
mod writes;

use std::path::PathBuf;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Parser;
use harness::brokers::Brokers;
use harness::cluster::{Cluster, Plan};
use harness::usage::Usage;
use rustix::process::{Resource, Rlimit, setrlimit};

const DEADLINE: Duration = Duration::from_secs(300);
const GROUP: &str = "orders";
const DESCRIPTORS: u64 = 1_024;
const IDLE_REPLICAS: u32 = 10_000;
const IDLE_TIME: Duration = Duration::from_secs(15);
/// Shards and clients.
const LOADS: [(u32, usize); 3] = [(1_000, 32), (6, 32), (6, 1)];
/// 501 MB in all.
const DRAIN_SHARDS: u32 = 24;
const DRAIN_RECORDS: u32 = 80;
const DRAIN_RECORD_KIB: u32 = 255;
const RATE_MIB: f64 = 20.0;
const MIB: f64 = (1 << 20) as f64;

#[derive(Parser)]
struct Flags {
    /// An earlier example broker to compare with
    #[arg(long)]
    baseline: Option<PathBuf>,
    /// An earlier `tiny_broker` to compare failovers with
    #[arg(long)]
    tiny_baseline: Option<PathBuf>,
    /// Of version 2.10 or later; its part is skipped without one
    #[arg(long, default_value = "nats-server")]
    nats: PathBuf,
    /// The parts to run
    #[arg(long, value_delimiter = ',', default_value = "speed,idle,drain,nats,batches,producers,state,outage,failover,large-failover,large-log,beats", value_parser = ["speed", "idle", "drain", "nats", "batches", "producers", "state", "outage", "failover", "large-failover", "large-log", "beats", "pauses"])]
    only: Vec<String>,
    /// Measurements of each speed; the median is printed
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Seconds of each
    #[arg(long, default_value_t = 5)]
    seconds: u64,
    /// The faults in the parts on failovers [default: all that a part has]
    #[arg(long, value_delimiter = ',')]
    rows: Vec<failover::Fault>,
    /// Faults of each kind in the parts on failovers and pauses
    #[arg(long, default_value_t = 20)]
    faults: usize,
    /// Passed by cargo; ignored
    #[arg(long, hide = true)]
    bench: bool,
}

struct Fleet {
    brokers: Brokers,
    center: Cluster,
}

impl Fleet {
    fn start(program: Option<PathBuf>, shards: u32) -> Result<Fleet> {
        Fleet::start_with(shards, |brokers| brokers.program = program)
    }

    fn start_with(shards: u32, configure: impl FnOnce(&mut Brokers)) -> Result<Fleet> {
        let center = Cluster::start(Plan {
            size: 1,
            ..Plan::default()
        })?;
        let mut brokers = Brokers::under(&center)?;
        configure(&mut brokers);
        (1..=3).try_for_each(|node| brokers.add(node, ""))?;
        brokers.create_group(GROUP, shards)?;
        let fleet = Fleet { brokers, center };
        fleet
            .center
            .ctl(&[1])?
            .retry("cluster balance manual", DEADLINE)?;
        fleet
            .center
            .ctl(&[1])?
            .retry("cluster health --check", DEADLINE)?;
        Ok(fleet)
    }

    /// Of the first three brokers.
    fn cpu(&mut self) -> Result<Duration> {
        (1..=3)
            .map(|node| Ok(Usage::of(self.brokers.process(node)?.pid())?.cpu))
            .sum()
    }

    fn prefill(&self, kib: u32) -> Result<()> {
        let output = self
            .brokers
            .command("create")?
            .args(["--group", GROUP, "--prefill-kib", &kib.to_string()])
            .output()?;
        ensure!(output.status.success(), "{output:?}");
        Ok(())
    }

    /// Three full brokers, and an empty one.
    fn for_drain() -> Result<Fleet> {
        let mut fleet = Fleet::start(None, DRAIN_SHARDS)?;
        (0..DRAIN_RECORDS).try_for_each(|_| fleet.prefill(DRAIN_RECORD_KIB))?;
        fleet.brokers.add(4, "")?;
        // For the load reports, without which no copy starts.
        sleep(IDLE_TIME);
        Ok(fleet)
    }

    /// Runs `work` beside producers. Returns its seconds and their p99.
    fn beside_producers(&self, work: impl FnOnce() -> Result<()>) -> Result<(f64, String)> {
        let mut load = self.brokers.load_with(GROUP, &["--rate", "1000"])?;
        let began = Instant::now();
        work()?;
        let seconds = began.elapsed().as_secs_f64();
        Ok((
            seconds,
            load.stop()?
                .split_whitespace()
                .last()
                .context("a latency")?
                .to_owned(),
        ))
    }

    /// Moves everything from a broker to the empty one, and prints the rate.
    fn drain(&self, node: u32, limit: &str) -> Result<()> {
        self.center
            .ctl(&[1])?
            .retry(&format!("cluster limits --copy-rate {limit}"), DEADLINE)?;
        let (seconds, p99) = self.beside_producers(|| {
            self.center
                .ctl(&[1])?
                .retry(&format!("broker drain {node} --wait"), DEADLINE)
                .map(drop)
        })?;
        let mib = f64::from(DRAIN_SHARDS * DRAIN_RECORDS * DRAIN_RECORD_KIB) / 1024.0;
        println!(
            "| drain of {mib:.0} MiB with the limit {limit}: rate, producers' p99 | {:.1} MiB/s, {p99} |",
            mib / seconds
        );
        self.center
            .ctl(&[1])?
            .retry(&format!("broker undrain {node}"), DEADLINE)?;
        sleep(IDLE_TIME);
        Ok(())
    }

    fn copied_mib(&self) -> Result<f64> {
        let intents = self
            .center
            .get_json(1, "/v1/clusters/example:test/intents")?;
        let copied = intents["intents"]
            .as_array()
            .into_iter()
            .flatten()
            .find_map(|intent| intent["copy"]["copied_bytes"].as_f64());
        Ok(copied.context("a running copy")? / MIB)
    }
}

/// Records per second, and the brokers' microseconds of CPU for each.
fn speed(
    program: Option<PathBuf>,
    (shards, clients): (u32, usize),
    seconds: u64,
) -> Result<[f64; 2]> {
    let mut fleet = Fleet::start(program, shards)?;
    let before = fleet.cpu()?;
    let mut load = fleet.brokers.load(GROUP, clients)?;
    sleep(Duration::from_secs(seconds));
    load.stop()?;
    let cpu = fleet.cpu()? - before;
    let records = std::fs::read_to_string(fleet.brokers.acknowledged(GROUP))?
        .lines()
        .count() as f64;
    Ok([records / seconds as f64, cpu.as_micros() as f64 / records])
}

fn speeds(flags: &Flags) -> Result<()> {
    for load in LOADS {
        let mut columns: [Vec<f64>; 4] = Default::default();
        for _ in 0..flags.rounds {
            let own = speed(None, load, flags.seconds)?;
            let old = flags
                .baseline
                .clone()
                .map_or(Ok([f64::NAN; 2]), |program| {
                    speed(Some(program), load, flags.seconds)
                })?;
            for (column, value) in
                columns
                    .iter_mut()
                    .zip([own[0], own[0] / old[0], own[1], own[1] / old[1]])
            {
                column.push(value);
            }
        }
        let [rate, rate_ratio, cpu, cpu_ratio] = columns.map(|mut column| {
            column.sort_by(f64::total_cmp);
            column[column.len() / 2]
        });
        println!(
            "| {} shards, {} clients: records a second, CPU for each | {rate:.0} ({rate_ratio:.2}), {cpu:.0} µs ({cpu_ratio:.2}) |",
            load.0, load.1
        );
    }
    Ok(())
}

fn idle() -> Result<()> {
    let mut fleet = Fleet::start(None, IDLE_REPLICAS)?;
    // Enough for a checkpoint, which gives each replica a file.
    fleet.prefill(10)?;
    sleep(IDLE_TIME);
    let before = fleet.cpu()?;
    sleep(IDLE_TIME);
    let percent = (fleet.cpu()? - before).div_duration_f64(3 * IDLE_TIME) * 100.0;
    fleet
        .center
        .ctl(&[1])?
        .retry("cluster health --check", DEADLINE)?;
    println!(
        "| a broker with {IDLE_REPLICAS} idle replicas and {DESCRIPTORS} descriptors | {percent:.1} % of a core |"
    );
    Ok(())
}

fn drains() -> Result<()> {
    let fleet = Fleet::for_drain()?;
    let (_, p99) = fleet.beside_producers(|| {
        sleep(IDLE_TIME);
        Ok(())
    })?;
    println!("| producers' p99 without a drain | {p99} |");
    fleet.drain(1, "unlimited")?;
    fleet.drain(2, &format!("{RATE_MIB}MiB"))?;

    // Reports come about once a second. The bytes beyond the new rate show how late the change took effect.
    fleet.center.ctl(&[1])?.retry("broker drain 3", DEADLINE)?;
    let began = Instant::now();
    sleep(IDLE_TIME / 3);
    let allowed = began.elapsed().as_secs_f64() * RATE_MIB;
    fleet
        .center
        .ctl(&[1])?
        .retry("cluster limits --copy-rate 1MiB", DEADLINE)?;
    sleep(IDLE_TIME / 3);
    let excess = fleet.copied_mib()? - allowed - (IDLE_TIME / 3).as_secs_f64();
    println!(
        "| from a change of the rate until it applies | {:.1} s |",
        excess / (RATE_MIB - 1.0)
    );
    Ok(())
}

fn main() -> Result<()> {
    let flags = Flags::parse();
    if std::env::var_os(batches::SLOW_DISK).is_none() {
        println!("| what | measured; in parentheses, this build / the baseline |\n|---|--:|");
    }
    // The peers of this part share one process, so it runs before the descriptors are limited.
    if flags.only.iter().any(|part| part == "beats") {
        beats::compare()?;
    }
    setrlimit(
        Resource::Nofile,
        Rlimit {
            current: Some(DESCRIPTORS),
            // A broker raises its soft limit to this.
            maximum: Some(DESCRIPTORS),
        },
    )?;
    flags.only.iter().try_for_each(|part| match part.as_str() {
        "beats" => Ok(()),
        "pauses" => pauses::compare(&flags),
        "speed" => speeds(&flags),
        "idle" => idle(),
        "nats" => nats::compare(&flags),
        "drain" => drains(),
        "outage" => outage::compare(&flags),
        "failover" => failover::with_few_shards(&flags),
        "large-failover" => failover::with_many_shards(&flags),
        "large-log" => large_log::compare(&flags),
        part => batches::run(part, &flags),
    })
}
