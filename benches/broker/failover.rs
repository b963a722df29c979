//! The longest pause in writes on any shard when a `tiny_broker` fails, with three members and the default timeouts.
//!
//! Writes go to all shards in turn at a fixed rate, and each is repeated until it succeeds. The pause is the longest
//! time that one of them takes. Each fault hits the broker that leads the most shards.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use harness::examples::{Examples, GROUP};
use harness::process::Signal;
use harness::{Cluster, binary};
use placement_client::Client;
use placement_client::cluster::{Leaders, cluster};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::runtime::Runtime;
use tokio::task::JoinSet;
use tokio::time::{sleep, sleep_until, timeout};

use crate::{DEADLINE, Flags};

const FEW_SHARDS: u32 = 6;
const MANY_SHARDS: u32 = 10_000;
const WRITE_INTERVAL: Duration = Duration::from_millis(5);
/// The writes of one round, which begin with the fault.
const WRITES: u32 = 200;
/// A prime, by which the writes step through the shards.
const SHARD_STEP: u32 = 7_919;
const RETRY_BACKOFF: Duration = Duration::from_millis(20);

#[derive(Clone, Copy)]
enum Fault {
    Kill,
    KillAndRestart,
    Pause,
    Terminate,
}

impl Fault {
    fn name(self) -> &'static str {
        match self {
            Fault::Kill => "kill -9",
            Fault::KillAndRestart => "kill -9 with a restart",
            Fault::Pause => "SIGSTOP",
            Fault::Terminate => "SIGTERM",
        }
    }
}

struct Bench {
    leaders: Leaders,
    runtime: Runtime,
    examples: Examples,
    shards: u32,
    /// The shard of the last write.
    last_shard: u32,
}

/// Sends one write to a shard's leader, and gives it up when another broker leads.
async fn attempt(leaders: Leaders, shard: u32) -> Result<()> {
    let leader = leaders.shard(shard).context("a leader")?;
    let write = async {
        let mut stream = TcpStream::connect(&leader.address).await?;
        let request =
            format!("POST /{GROUP}?shard={shard} HTTP/1.0\r\ncontent-length: 6\r\n\r\nrecord");
        stream.write_all(request.as_bytes()).await?;
        let mut response = String::new();
        stream.read_to_string(&mut response).await?;
        ensure!(response.starts_with("HTTP/1.0 200"), response);
        Ok(())
    };
    let replaced = async {
        while leaders
            .shard(shard)
            .is_some_and(|now| [0, leader.node].contains(&now.node))
        {
            sleep(RETRY_BACKOFF).await;
        }
        anyhow::bail!("the leader has changed")
    };
    tokio::select! {
        result = write => result,
        result = replaced => result,
    }
}

impl Bench {
    fn start(program: PathBuf, shards: u32) -> Result<Bench> {
        let examples = Examples::start(Cluster::three()?, program, shards)?;
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let leaders = runtime.block_on(async {
            anyhow::Ok(
                Client::new(examples.center.urls())?
                    .leaders(cluster("tiny", "main"), GROUP)
                    .await?,
            )
        })?;
        let mut bench = Bench {
            leaders,
            runtime,
            examples,
            shards,
            last_shard: 0,
        };
        bench.longest_write()?;
        Ok(bench)
    }

    fn longest_write(&mut self) -> Result<Duration> {
        let began = Instant::now();
        let mut writes = JoinSet::new();
        for index in 0..WRITES {
            self.last_shard = (self.last_shard + SHARD_STEP) % self.shards;
            let (leaders, shard, due) = (
                self.leaders.clone(),
                self.last_shard,
                began + index * WRITE_INTERVAL,
            );
            let write = async move {
                sleep_until(due.into()).await;
                while attempt(leaders.clone(), shard).await.is_err() {
                    sleep(RETRY_BACKOFF).await;
                }
                due.elapsed()
            };
            writes.spawn_on(write, self.runtime.handle());
        }
        let times = self
            .runtime
            .block_on(async { timeout(DEADLINE, writes.join_all()).await })?;
        times.into_iter().max().context("a write")
    }

    /// Causes a fault, and returns the pause. Afterwards all replicas are in sync again, and no broker is suspect.
    fn pause_of(&mut self, fault: Fault) -> Result<Duration> {
        let node = self.examples.busiest()?;
        // The table of leaders follows the center only while the runtime runs.
        self.runtime
            .block_on(async { sleep(5 * RETRY_BACKOFF).await });
        let process = self.examples.process(node)?;
        match fault {
            Fault::Kill | Fault::KillAndRestart => process.kill()?,
            Fault::Pause => process.signal(Signal::Pause)?,
            Fault::Terminate => process.signal(Signal::Terminate)?,
        }
        if matches!(fault, Fault::KillAndRestart) {
            self.examples.spawn(node)?;
        }
        let pause = self.longest_write()?;
        match fault {
            Fault::KillAndRestart => {}
            Fault::Pause => self.examples.process(node)?.signal(Signal::Resume)?,
            Fault::Kill | Fault::Terminate => {
                self.examples.process(node)?.wait(DEADLINE)?;
                self.examples.restart(node)?;
            }
        }
        self.examples.await_replicas()?;
        self.examples
            .ctl()?
            .retry(&format!("broker uncordon {node}"), DEADLINE)?;
        Ok(pause)
    }
}

/// Prints the pauses of each fault. The builds take turns.
fn measure(programs: Vec<PathBuf>, shards: u32, faults: &[Fault], rounds: usize) -> Result<()> {
    let benches = programs
        .into_iter()
        .map(|program| Bench::start(program, shards));
    let mut benches = benches.collect::<Result<Vec<_>>>()?;
    for &fault in faults {
        let mut pauses = vec![Vec::new(); benches.len()];
        for _ in 0..rounds {
            for (bench, pauses) in benches.iter_mut().zip(&mut pauses) {
                pauses.push(bench.pause_of(fault)?);
            }
        }
        pauses.iter_mut().for_each(|pauses| pauses.sort());
        let (median, longest) = (pauses[0][rounds / 2], pauses[0][rounds - 1]);
        let ratio = pauses
            .get(1)
            .map(|baseline| format!(" ({:.2})", median.div_duration_f64(baseline[rounds / 2])));
        println!(
            "| {}, {shards} shards: pause in writes, median and longest of {rounds} | {:.2} s{}, {:.2} s |",
            fault.name(),
            median.as_secs_f64(),
            ratio.unwrap_or_default(),
            longest.as_secs_f64()
        );
    }
    Ok(())
}

pub(crate) fn with_few_shards(flags: &Flags) -> Result<()> {
    let programs = [binary::example("tiny_broker")?]
        .into_iter()
        .chain(flags.tiny_baseline.clone());
    let faults = [
        Fault::Kill,
        Fault::KillAndRestart,
        Fault::Pause,
        Fault::Terminate,
    ];
    measure(programs.collect(), FEW_SHARDS, &faults, flags.faults)
}

pub(crate) fn with_many_shards(flags: &Flags) -> Result<()> {
    let faults = [Fault::Kill, Fault::KillAndRestart];
    measure(
        vec![binary::example("tiny_broker")?],
        MANY_SHARDS,
        &faults,
        flags.faults,
    )
}
