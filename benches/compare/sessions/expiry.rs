//! The line `expiry`: all sessions expire at one instant, while other clients put keys.
//!
//! The members are never restarted, so `storage.deadline_grace_ms` holds nothing back.

use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use tokio::time::{sleep_until, timeout_at};

use super::center::Center;
use super::session::{PREFIX, Session, USERS};
use crate::data::{self, BENCH_KEYS};
use crate::drive::{self, Call, Clients, Window};
use crate::operation::{Fixture, Operation};
use crate::subject::Program;
use crate::table::Figure;

/// The clients whose latency is measured.
const OTHERS: Clients = Clients::open(500.0);

/// The other clients' puts before the expiry are measured this many times as long as usual, which steadies the p99.
const WINDOW_FACTOR: f64 = 5.0;

/// The warm-up of those clients, before each of the two measurements.
const WARM_UP: Duration = Duration::from_secs(1);

/// Timeout for all sessions to expire.
const EXPIRY_SECONDS_MAX: f64 = 600.0;

/// Attempts to load the sessions in time. Each is allowed twice as long as the one before.
const LOAD_ATTEMPTS: usize = 3;

/// Measures the puts shortly before the deadline, and from the deadline until no member has a session left.
pub async fn measure(
    program: &Program,
    nodes: u64,
    keys: u64,
    seconds: f64,
) -> Result<Vec<Figure>> {
    let quiet_seconds = seconds * WINDOW_FACTOR;
    let lead = Duration::from_secs_f64(quiet_seconds) + WARM_UP * 2;
    let (center, deadline) = prepare(program, nodes, keys, lead).await?;
    let put = |call: Call| Operation::PUT.run(call, Fixture::default());

    sleep_until((deadline - lead).into()).await;
    let window = Window::after(WARM_UP.as_secs_f64(), quiet_seconds, center.subject.pids()?);
    let quiet = drive::measure(&center.urls, OTHERS, &window, put).await?;
    let left = data::count(&center.urls[0], PREFIX).await?;
    let remaining = deadline.saturating_duration_since(Instant::now());
    ensure!(
        left == keys || remaining.is_zero(),
        "only {left} of {keys} sessions are left {remaining:?} before their deadline"
    );

    let window = Window::after(
        remaining.as_secs_f64(),
        EXPIRY_SECONDS_MAX,
        center.subject.pids()?,
    );
    let expired = async {
        sleep_until(deadline.into()).await;
        center.await_deadlines(0, window.end).await?;
        anyhow::Ok(deadline.elapsed())
    };
    let (took, latency) = drive::latency_until(&center.urls, OTHERS, &window, expired, put).await?;
    center.check_sessions(0).await?;

    let quiet_ms = quiet.p99_us as f64 / 1000.0;
    let busy_ms = latency.value_at_quantile(0.99) as f64 / 1000.0;
    let figure = |name: &str, value: f64| Figure::new(format!("{keys} keys: {name}"), value);
    Ok(vec![
        figure("seconds until all are gone", took.as_secs_f64()).with_target("60"),
        figure("p99 ms of puts before", quiet_ms),
        figure("p99 ms of puts meanwhile", busy_ms),
        figure("p99 meanwhile / before", busy_ms / quiet_ms).with_target("3"),
    ])
}

/// Starts an idle cluster whose sessions have one deadline, at least `lead` from now. The deadline is part of each put,
/// so it is chosen before the load, and a load that takes too long is repeated on a new cluster.
async fn prepare(
    program: &Program,
    nodes: u64,
    keys: u64,
    lead: Duration,
) -> Result<(Center, Instant)> {
    let mut allowed = load_time(nodes, keys);
    for _ in 0..LOAD_ATTEMPTS {
        let center = Center::start(program, nodes).await?;
        data::load(&center.urls[0], BENCH_KEYS, 1).await?;
        let ready = Instant::now() + allowed;
        let deadline = ready + lead;
        let loaded = timeout_at(ready.into(), load(&center, keys, deadline)).await;
        if let Ok(result) = loaded {
            result?;
            return Ok((center, deadline));
        }
        eprintln!("{keys} sessions were not loaded within {allowed:?}");
        allowed *= 2;
    }
    bail!("the sessions cannot be loaded before their deadline")
}

/// A generous estimate of the time until `nodes` members on two cores have loaded `keys` sessions and are idle.
fn load_time(nodes: u64, keys: u64) -> Duration {
    Duration::from_secs(5) + Duration::from_micros(keys * (15 + 25 * nodes))
}

/// Loads sessions that expire at `deadline`, plus the time that each put takes to reach the log.
async fn load(center: &Center, keys: u64, deadline: Instant) -> Result<()> {
    let put = |number: u64| {
        let lifetime = deadline.saturating_duration_since(Instant::now());
        Session::new(number, USERS).put(lifetime)
    };
    center.load(keys, put).await?;
    center.subject.settle().await?;
    center.check_sessions(keys).await
}
