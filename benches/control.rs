//! Measures cluster control against its own figures: the shards of a dead broker get leaders that everybody knows, and
//! heartbeats are answered while clients write. Prints a Markdown table.
//!
//! `cargo bench --bench control` takes about a minute. The planner has a bench of its own.

use std::time::Duration;

use anyhow::Result;
use clap::Parser;
use harness::control::{self, Times};

/// The brokers share the cores with the center: what they spend shows in its figures.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// What to measure.
#[derive(Clone, Debug, Parser)]
struct Flags {
    /// Shards that the broker leads which dies; 0 leaves this part out
    #[arg(long, default_value_t = 100_000)]
    shards: u32,
    /// Brokers that have to be told
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(4..=1000))]
    brokers: u32,
    /// Brokers that send a heartbeat a second; 0 leaves this part out
    #[arg(long, default_value_t = 10_000)]
    heartbeats: u64,
    /// Given by cargo
    #[arg(long, hide = true)]
    bench: bool,
}

fn millis(time: Duration) -> String {
    format!("{:.1} ms", time.as_secs_f64() * 1000.0)
}

fn spread(times: &Times) -> String {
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
        let failover = control::fail_over(shards, brokers).await?;
        let known = millis(failover.known_after);
        println!(
            "| fence to the last of {brokers} brokers that knows {shards} new leaders | {known} |"
        );
        let (calm, meanwhile) = (spread(&failover.calm), spread(&failover.meanwhile));
        println!("| write of a key before, median / p99 | {calm} |");
        println!("| write of a key during the elections, median / p99 | {meanwhile} |");
    }
    if flags.heartbeats > 0 {
        let [idle, busy] = control::beat(flags.heartbeats).await?;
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
    Ok(())
}
