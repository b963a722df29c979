//! Time from process start to the first linearizable read on a large store, and the memory in use at that point.

use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use harness::usage::Usage;
use harness::{Kind, Options, Server, client};

use crate::Flags;
use crate::drive;

/// Timeout for one start.
const START_DEADLINE: Duration = Duration::from_secs(180);

/// Polling interval; negligible compared with the measured times.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Measurements of one start.
#[derive(Clone, Copy, Debug)]
pub struct Start {
    /// Time from process start to the first linearizable read.
    pub took: Duration,
    /// Resident memory at that moment.
    pub resident_bytes: u64,
}

/// Restart measurements of one server.
#[derive(Clone, Debug)]
pub struct Restarts {
    /// The server measured.
    pub kind: Kind,
    /// Keys in the store.
    pub keys: u64,
    /// Time to fill it.
    pub seeded: Duration,
    /// Start after SIGKILL right after the last write.
    pub after_kill: Start,
    /// Start after a clean shutdown.
    pub after_stop: Start,
}

/// Fills a store, then measures both kinds of start.
pub async fn measure(kind: Kind, flags: &Flags) -> Result<Restarts> {
    let keys = flags.restart_keys;
    let mut server = Server::start(kind, Options::default())?;
    let begin = Instant::now();
    drive::seed(&server.url(), keys).await?;
    let seeded = begin.elapsed();
    server.kill()?;
    let after_kill = start(&mut server, keys).await?;
    let mut stops = Vec::new();
    for _ in 0..flags.rounds.max(1) {
        // etcd re-raises the signal, so its exit status is meaningless.
        let status = server.stop()?;
        ensure!(
            kind == Kind::Etcd || status.success(),
            "stopped with {status}"
        );
        stops.push(start(&mut server, keys).await?);
    }
    stops.sort_by_key(|stop| stop.took);
    let after_stop = stops[stops.len() / 2];
    let restarts = Restarts {
        kind,
        keys,
        seeded,
        after_kill,
        after_stop,
    };
    eprintln!("{restarts:?}");
    Ok(restarts)
}

/// Starts the process and polls until the last key is readable.
async fn start(server: &mut Server, keys: u64) -> Result<Start> {
    let start = Instant::now();
    server.respawn()?;
    let url = server.url();
    loop {
        if let Ok(mut kv) = client::kv(&url).await {
            let last = drive::key(keys - 1);
            if let Ok(response) = kv.range(client::get(last)).await {
                let took = start.elapsed();
                ensure!(response.into_inner().count == 1, "the last key is lost");
                let resident_bytes = Usage::of(server.pid())?.resident_bytes;
                return Ok(Start {
                    took,
                    resident_bytes,
                });
            }
        }
        if start.elapsed() > START_DEADLINE {
            bail!(
                "not serving after {START_DEADLINE:?}:\n{}",
                server.process().printed()
            );
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
