//! Drives clients and samples the server. Results cover a window that follows a warm-up.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use harness::client::{self, Kv};
use harness::random::Random;
use harness::usage::Usage;
use hdrhistogram::Histogram;
use tokio::task::JoinSet;
use tonic::transport::Channel;

use crate::data::{self, BENCH_KEYS};

/// Connections that many clients share.
pub const CONNECTIONS: usize = 8;

/// Largest latency a histogram records; far above any call deadline.
const LATENCY_US_MAX: u64 = 120_000_000;

/// One measurement.
#[derive(Clone, Copy, Debug, Default)]
pub struct Sample {
    /// Operations per second.
    pub rate: f64,
    /// Median latency.
    pub p50_us: u64,
    /// 99th percentile of the latency.
    pub p99_us: u64,
    /// Server CPU time per operation.
    pub cpu_us: f64,
    /// Bytes the server wrote to disk per operation.
    pub written: f64,
    /// Context switches of the server per operation.
    pub switches: f64,
}

impl fmt::Display for Sample {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            rate,
            p50_us,
            p99_us,
            cpu_us,
            written,
            switches,
        } = self;
        write!(
            out,
            "{rate:.0} ops/s, p50 {p50_us} us, p99 {p99_us} us, {cpu_us:.1} us CPU/op, "
        )?;
        write!(out, "{written:.0} B written/op, {switches:.1} switches/op")
    }
}

/// A measurement window and the server processes to sample.
#[derive(Debug)]
pub struct Window {
    /// Start, inclusive.
    pub start: Instant,
    /// End, exclusive.
    pub end: Instant,
    pids: Vec<u32>,
}

impl Window {
    /// A window of `seconds` after a warm-up.
    pub fn after_warm_up(seconds: f64, pids: Vec<u32>) -> Self {
        Self::after((seconds * 0.2).min(2.0), seconds, pids)
    }

    /// A window of `seconds` that starts in `warm_up` seconds.
    pub fn after(warm_up: f64, seconds: f64, pids: Vec<u32>) -> Self {
        let start = Instant::now() + Duration::from_secs_f64(warm_up);
        Self {
            start,
            end: start + Duration::from_secs_f64(seconds),
            pids,
        }
    }

    /// Waits for the window to pass. Returns the server's resource usage at its start and end.
    pub async fn usage(&self) -> Result<(Usage, Usage)> {
        tokio::time::sleep_until(self.start.into()).await;
        let before = self.used()?;
        tokio::time::sleep_until(self.end.into()).await;
        Ok((before, self.used()?))
    }

    /// CPU time and writes of all members so far.
    fn used(&self) -> Result<Usage> {
        let mut sum = Usage::default();
        for pid in &self.pids {
            let usage = Usage::of(*pid)?;
            sum.cpu += usage.cpu;
            sum.written_bytes += usage.written_bytes;
            sum.switches += usage.switches;
        }
        Ok(sum)
    }

    /// Builds the sample for this window.
    pub fn sample(
        &self,
        (before, after): (Usage, Usage),
        latency: &Histogram<u64>,
        ops: u64,
    ) -> Sample {
        let count = ops.max(1) as f64;
        Sample {
            rate: ops as f64 / (self.end - self.start).as_secs_f64(),
            p50_us: latency.value_at_quantile(0.5),
            p99_us: latency.value_at_quantile(0.99),
            cpu_us: (after.cpu - before.cpu).as_secs_f64() * 1e6 / count,
            written: (after.written_bytes - before.written_bytes) as f64 / count,
            switches: after.switches.saturating_sub(before.switches) as f64 / count,
        }
    }
}

/// An empty histogram of latencies in microseconds.
pub fn histogram() -> Result<Histogram<u64>> {
    Histogram::new_with_max(LATENCY_US_MAX, 3).context("make a histogram")
}

/// The clients of a workload. Each has at most one operation in flight.
#[derive(Clone, Copy, Debug)]
pub struct Clients {
    /// Number of clients.
    pub count: usize,
    /// Connections that they share, spread round-robin across the members.
    pub connections: usize,
    /// Size of the key space that they draw from.
    pub keys: u64,
    /// Open loop: mean arrivals per second in all, whatever the responses do. `None` is a closed loop.
    pub rate: Option<f64>,
}

impl Clients {
    /// `count` clients in a closed loop.
    pub const fn closed(count: usize) -> Self {
        Self {
            count,
            connections: if count == 1 { 1 } else { CONNECTIONS },
            keys: BENCH_KEYS,
            rate: None,
        }
    }

    /// Poisson arrivals at `rate` per second, from enough clients that they rarely wait for each other.
    pub const fn open(rate: f64) -> Self {
        Self {
            rate: Some(rate),
            ..Self::closed(512)
        }
    }
}

/// The inputs of one operation.
#[derive(Debug)]
pub struct Call {
    /// The client's connection.
    pub channel: Channel,
    /// The client's number, from 0.
    pub client: usize,
    /// A random key.
    pub key: Bytes,
    /// Random bits, independent of the key.
    pub draw: u64,
}

impl Call {
    /// A key-value client on the connection.
    pub fn kv(&self) -> Kv {
        client::over(self.channel.clone())
    }
}

/// Repeats `operation` in every client until the window ends. The first error ends the measurement.
pub async fn measure<F, Running>(
    urls: &[String],
    clients: Clients,
    window: &Window,
    operation: F,
) -> Result<Sample>
where
    F: Fn(Call) -> Running + Clone + Send + 'static,
    Running: Future<Output = Result<()>> + Send,
{
    let tasks = spawn_clients(urls, clients, window, Arc::default(), operation).await?;
    let used = window.usage().await?;
    let latency = join_clients(tasks).await?;
    Ok(window.sample(used, &latency, latency.len()))
}

/// Like [`measure`], but the clients stop once `finished` completes. Returns its result and their latencies.
pub async fn latency_until<T, F, Running>(
    urls: &[String],
    clients: Clients,
    window: &Window,
    finished: impl Future<Output = Result<T>>,
    operation: F,
) -> Result<(T, Histogram<u64>)>
where
    F: Fn(Call) -> Running + Clone + Send + 'static,
    Running: Future<Output = Result<()>> + Send,
{
    let is_stopped = Arc::new(AtomicBool::new(false));
    let tasks = spawn_clients(urls, clients, window, Arc::clone(&is_stopped), operation).await?;
    let result = finished.await?;
    is_stopped.store(true, Ordering::Relaxed);
    Ok((result, join_clients(tasks).await?))
}

/// Starts a task for each client, which runs until the window ends or `is_stopped` is set.
async fn spawn_clients<F, Running>(
    urls: &[String],
    clients: Clients,
    window: &Window,
    is_stopped: Arc<AtomicBool>,
    operation: F,
) -> Result<JoinSet<Result<Histogram<u64>>>>
where
    F: Fn(Call) -> Running + Clone + Send + 'static,
    Running: Future<Output = Result<()>> + Send,
{
    let mut channels = Vec::new();
    for url in urls.iter().cycle().take(clients.connections) {
        channels.push(client::connect(url).await?);
    }
    let mut tasks = JoinSet::new();
    for client in 0..clients.count {
        let channel = channels[client % channels.len()].clone();
        let (operation, start, end) = (operation.clone(), window.start, window.end);
        let is_stopped = Arc::clone(&is_stopped);
        tasks.spawn(async move {
            let mut random = Random::new(client as u64 + 1);
            let mut latency = histogram()?;
            let mut due = Instant::now();
            loop {
                let mut begin = Instant::now();
                if let Some(rate) = clients.rate {
                    due += exponential(&mut random, clients.count as f64 / rate);
                    begin = arrival(due.min(end)).await;
                }
                if begin >= end || is_stopped.load(Ordering::Relaxed) {
                    return anyhow::Ok(latency);
                }
                operation(Call {
                    channel: channel.clone(),
                    client,
                    key: data::key(random.below(clients.keys)),
                    draw: random.bits(),
                })
                .await?;
                // Ignore operations that finish outside the window.
                if (start..end).contains(&Instant::now()) {
                    latency.record(begin.elapsed().as_micros() as u64)?;
                }
            }
        });
    }
    Ok(tasks)
}

/// Waits for all clients, and adds up their latencies.
async fn join_clients(mut tasks: JoinSet<Result<Histogram<u64>>>) -> Result<Histogram<u64>> {
    let mut latency = histogram()?;
    while let Some(joined) = tasks.join_next().await {
        latency.add(joined.context("a client panicked")??)?;
    }
    ensure!(!latency.is_empty(), "no operation completed in the window");
    Ok(latency)
}

/// An exponentially distributed interval.
fn exponential(random: &mut Random, mean_seconds: f64) -> Duration {
    let uniform = (random.bits() >> 11) as f64 / (1_u64 << 53) as f64;
    Duration::from_secs_f64(mean_seconds * (1.0 - uniform).ln().abs())
}

/// Waits until `due`, and returns the instant from which latency counts. A request that a slow response has delayed
/// is charged for the delay; the timer's own imprecision is not charged.
async fn arrival(due: Instant) -> Instant {
    if due <= Instant::now() {
        return due;
    }
    tokio::time::sleep_until(due.into()).await;
    Instant::now()
}
