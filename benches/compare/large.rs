//! A large store: the time to load it, the time from process start to the first linearizable read, and the cost of
//! reads.

use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use harness::usage::Usage;
use harness::{Kind, Options, Server, client};

use crate::Flags;
use crate::data;
use crate::drive::{self, Clients, Sample, Window};
use crate::operation::{Fixture, Operation};
use crate::subject::{self, Program};
use crate::table::median;

/// Clients that load a large store.
pub const WRITERS: u64 = 32;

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

/// Measurements of one server.
#[derive(Clone, Debug)]
pub struct Large {
    /// The server measured.
    pub kind: Kind,
    /// Keys in the store.
    pub keys: u64,
    /// Time to load them.
    pub load: Duration,
    /// Start after SIGKILL right after the last write.
    pub after_kill: Start,
    /// Start after a clean shutdown.
    pub after_stop: Start,
    /// Gets of random keys.
    pub get: Sample,
    /// Pages of 500 keys from a random one, with the count of the rest.
    pub page: Sample,
}

/// Loads a store, then measures both kinds of start, then reads.
pub async fn measure(program: &Program, keys: u64, flags: &Flags) -> Result<Large> {
    let options = Options {
        program: program.path.clone(),
        ..Options::default()
    };
    let mut server = Server::start(program.kind, options)?;
    let begin = Instant::now();
    data::load(&server.url(), keys, WRITERS).await?;
    let load = begin.elapsed();
    server.kill()?;
    let after_kill = start(&mut server, keys).await?;
    let status = server.stop()?;
    // etcd re-raises the signal, so its exit status is meaningless.
    let is_clean = program.kind == Kind::Etcd || status.success();
    ensure!(is_clean, "stopped with {status}");
    let after_stop = start(&mut server, keys).await?;
    subject::idle(server.pid()).await?;
    let reads = async |operation: Operation, count| {
        let clients = Clients {
            keys,
            ..Clients::closed(count)
        };
        let run = move |call| operation.run(call, Fixture::default());
        let mut samples = Vec::new();
        for _ in 0..flags.rounds {
            let window = Window::after_warm_up(flags.seconds, vec![server.pid()]);
            samples.push(drive::measure(&[server.url()], clients, &window, run).await?);
        }
        anyhow::Ok(median(&samples))
    };
    let page = Operation::Page {
        limit: 500,
        old: false,
    };
    let large = Large {
        kind: program.kind,
        keys,
        load,
        after_kill,
        after_stop,
        get: reads(Operation::GET, 64).await?,
        page: reads(page, 8).await?,
    };
    eprintln!("{large:?}");
    Ok(large)
}

/// Starts the process and polls until the last key is readable.
async fn start(server: &mut Server, keys: u64) -> Result<Start> {
    let start = Instant::now();
    server.respawn()?;
    let url = server.url();
    loop {
        if let Ok(mut kv) = client::kv(&url).await {
            let last = data::key(keys - 1);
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
