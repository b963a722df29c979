//! Placement benchmarks: time until every broker knows the new leaders of a dead broker's shards, heartbeat latency
//! under write load, and the cost of load reports. Prints a Markdown table.
//!
//! `cargo bench --bench control` takes a few minutes. The planners have their own benchmarks.

use std::time::Duration;

use anyhow::Result;
use clap::Parser;
use harness::control::{self, Latencies, ReportCost};

/// The simulated brokers share the CPUs with the server, so their allocator affects the results.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// What to measure.
#[derive(Clone, Debug, Parser)]
struct Flags {
    /// Shards led by the failing broker; 0 skips the failover benchmark
    #[arg(long, default_value_t = 100_000)]
    shards: u32,
    /// Brokers that must learn the new leaders
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(4..=1000))]
    brokers: u32,
    /// Brokers that each send one heartbeat per second; 0 skips the heartbeat benchmark
    #[arg(long, default_value_t = 10_000)]
    heartbeats: u64,
    /// Brokers with 300 replicas each that report their load; 0 skips that benchmark
    #[arg(long, default_value_t = 1_000)]
    reporters: u32,
    /// Clients that follow a group of 10,000 shards through a failover; 0 skips that benchmark
    #[arg(long, default_value_t = 1_000)]
    followers: u32,
    /// Groups of five shards on one member and 30 brokers; 0 skips that benchmark
    #[arg(long, default_value_t = 100_000)]
    groups: u32,
    /// Passed by cargo; ignored
    #[arg(long, hide = true)]
    bench: bool,
}

fn millis(time: Duration) -> String {
    format!("{:.1} ms", time.as_secs_f64() * 1000.0)
}

fn spread(times: &Latencies) -> String {
    let [median, p99] = [50, 99].map(|percent| millis(times.percentile(percent)));
    format!("{median} / {p99}")
}

#[tokio::main]
async fn main() -> Result<()> {
    let flags = Flags::parse();
    println!("| what | measured |");
    println!("|---|--:|");
    if flags.shards > 0 {
        let (shards, brokers) = (flags.shards, flags.brokers);
        let failover = control::measure_failover(shards, brokers).await?;
        let known = millis(failover.known_after);
        println!(
            "| fence to the last of {brokers} brokers that knows {shards} new leaders | {known} |"
        );
        let (baseline, during) = (spread(&failover.baseline), spread(&failover.during));
        println!("| write of a key before, median / p99 | {baseline} |");
        println!("| write of a key during the elections, median / p99 | {during} |");
    }
    if flags.groups > 0 {
        let run = control::measure_groups(flags.groups).await?;
        println!(
            "| CPU time to create one of {} groups | {:.0?} |",
            flags.groups, run.cpu_per_group
        );
        println!(
            "| ... memory of the member, fence to the last broker that knows the new leaders | {} MiB, {} |",
            run.resident_bytes >> 20,
            millis(run.known_after)
        );
    }
    if flags.followers > 0 {
        let run = control::measure_followers(flags.followers, 10_000).await?;
        println!(
            "| fence to the last of {} clients that knows the new leaders | {} |",
            flags.followers,
            millis(run.known_after)
        );
        println!(
            "| ... cores of the leader while idle, its CPU time for the failover | {:.2}, {} |",
            run.idle_cores,
            millis(run.cpu)
        );
        println!(
            "| ... its memory without the clients, and its peak | {} MiB, {} MiB |",
            run.bytes_before >> 20,
            run.bytes_peak >> 20
        );
    }
    if flags.heartbeats > 0 {
        let [idle, busy] = control::measure_heartbeats(flags.heartbeats).await?;
        let brokers = flags.heartbeats;
        for (when, measured) in [("idle", idle), ("saturated with writes", busy)] {
            let (times, cores) = (spread(&measured.times), measured.cores);
            println!("| heartbeat of {brokers} brokers, center {when}, median / p99 | {times} |");
            println!(
                "| ... cores of the leader, writes of keys a second | {cores:.2}, {:.0} |",
                measured.writes
            );
        }
    }
    if flags.reporters > 0 {
        let ReportCost { without, with } = control::measure_reports(flags.reporters).await?;
        println!(
            "| cores of the leader without and with load reports of {} brokers | {without:.2}, {with:.2} |",
            flags.reporters
        );
    }
    Ok(())
}
