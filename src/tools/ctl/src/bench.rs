//! `placement-ctl bench`: measures the throughput and latency of a running center.
//!
//! With `--rate` the load is open-loop: latency counts from each operation's scheduled time, even if it was sent late,
//! which avoids coordinated omission. Without `--rate` it is closed-loop: each client waits for a response before it
//! sends again, which finds the peak throughput but hides pauses.

mod load;
mod report;

use std::time::Duration;

use clap::Args;

use super::Error;
use super::center::{Center, seconds};
use super::output::Output;
use super::session::{Effect, Session};
use load::{Keys, Load};
use protocol::etcdserverpb::DeleteRangeRequest;
use report::Live;

pub const EXAMPLES: &str = "\
Examples:
  placement-ctl bench
  placement-ctl bench --rate 2000 --reads 80 --seconds 60
  placement-ctl --endpoint 10.0.0.1:8871,10.0.0.2:8871,10.0.0.3:8871 bench --clients 256 --output json";

/// `bench`
#[derive(Clone, Debug, Args)]
pub struct Bench {
    /// Duration of the run
    #[arg(long, value_name = "N", default_value = "10", value_parser = seconds)]
    pub seconds: Duration,
    /// Number of concurrent clients, spread over all endpoints
    #[arg(long, value_name = "N", default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub clients: u32,
    /// Target operations per second [default: as fast as possible]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub rate: Option<u32>,
    /// Percentage of reads; the rest are writes
    #[arg(long, value_name = "PERCENT", default_value_t = 0, value_parser = clap::value_parser!(u8).range(0..=100))]
    pub reads: u8,
    /// Use serializable reads, which are served locally and may be stale
    #[arg(long)]
    pub serializable: bool,
    /// Value size in bytes
    #[arg(long, value_name = "N", default_value_t = 256, value_parser = clap::value_parser!(u32).range(0..=1_048_576))]
    pub value_bytes: u32,
    /// Number of distinct keys; they are deleted afterwards
    #[arg(long, value_name = "N", default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..=10_000_000))]
    pub keys: u32,
}

/// Runs the benchmark and prints the result. Ctrl-C ends it early.
pub async fn run(center: &Center, output: &Output, bench: &Bench) -> Result<(), Error> {
    let sessions = center.sessions().await?;
    let keys = Keys::new(bench);
    let measured = measure(&sessions, &keys, bench).await;
    let removed = remove(&sessions[0], &keys).await;
    let report = measured?;
    output.print(&report, report::tables)?;
    removed?;
    match report.failure() {
        Some(reason) => Err(Error::NothingMeasured(reason)),
        None => Ok(()),
    }
}

async fn measure(
    sessions: &[Session],
    keys: &Keys,
    bench: &Bench,
) -> Result<report::Report, Error> {
    if bench.reads > 0 {
        load::fill(sessions, keys, bench).await?;
    }
    let load = Load::start(sessions, keys, bench);
    // Start after the load, so that the display does not end before it.
    let mut live = Live::new(bench);
    let interrupted = tokio::signal::ctrl_c();
    let mut interrupted = std::pin::pin!(interrupted);
    while !load.is_over() {
        tokio::select! {
            () = live.pause() => live.show(&load.interval()),
            _ = &mut interrupted => load.stop(),
        }
    }
    live.clear();
    let record = load.finish().await?;
    Ok(report::Report::new(bench, &record))
}

/// Deletes the benchmark's keys.
async fn remove(session: &Session, keys: &Keys) -> Result<(), Error> {
    let (key, range_end) = keys.range();
    let request = DeleteRangeRequest {
        key,
        range_end,
        prev_kv: false,
    };
    let mut client = session.etcd();
    let removing = client.delete_range(session.request(request));
    session.wait(Effect::Write, removing).await.map(drop)
}
