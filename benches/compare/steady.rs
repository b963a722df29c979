//! The steady lines: one member under a fixed rate for minutes, with its history compacted. Unlike the short lines,
//! they include the flushes and compactions of the storage engine.

use std::time::{Duration, Instant};

use anyhow::Result;
use futures::future::try_join_all;
use harness::client;
use protocol::etcdserverpb::CompactionRequest;

use crate::data::{self, VALUE_BYTES};
use crate::drive::{self, Clients, Sample, Window};
use crate::operation::{Fixture, OBJECT_BYTES, Operation};
use crate::subject::{Program, Subject};
use crate::table::PerServer;

/// Each compaction is at the revision of the previous one, as in Kubernetes.
const COMPACTION_INTERVAL: Duration = Duration::from_secs(10);
/// All servers get the same arrivals and compactions. Without this offset, each would collide with the others'.
const STAGGER: Duration = Duration::from_secs(3);
const MEMORY_INTERVAL: Duration = Duration::from_secs(1);
/// etcd keeps this many log entries in memory. Version 3.5 defaults to ten times as many, which would flatter us.
const ETCD_FLAGS: [&str; 1] = ["--snapshot-count=10000"];

/// One steady load.
#[derive(Clone, Copy, Debug)]
pub struct Line {
    /// Its name in `--only` and in the table.
    pub name: &'static str,
    operation: Operation,
    /// Operations per second.
    rate: f64,
    keys: u64,
    /// Size of the values that the keys start with.
    initial_bytes: usize,
}

/// All steady loads.
pub const LINES: [Line; 3] = [
    Line {
        name: "steady-puts",
        operation: Operation::PUT,
        rate: 2000.0,
        keys: 100_000,
        initial_bytes: VALUE_BYTES,
    },
    Line {
        name: "steady-objects",
        operation: Operation::CompareAndSwap,
        rate: 500.0,
        keys: 30_000,
        initial_bytes: OBJECT_BYTES,
    },
    Line {
        name: "steady-large",
        operation: Operation::Put { bytes: 100_000 },
        rate: 50.0,
        keys: 200,
        initial_bytes: VALUE_BYTES,
    },
];

/// The cost of a line on one server.
#[derive(Clone, Copy, Debug, Default)]
pub struct Steady {
    /// Costs per operation.
    pub sample: Sample,
    /// The highest resident memory after the warm-up.
    pub resident_bytes: f64,
}

impl Line {
    /// Loads all programs at the same time, so that they share the machine's noise. Together they leave it mostly idle.
    pub async fn measure(self, programs: &[Program], seconds: u32) -> Result<PerServer<Steady>> {
        let mut subjects = Vec::new();
        for program in programs {
            let subject = Subject::start(program, 1, &ETCD_FLAGS).await?;
            data::load_values(&subject.urls().await?[0], self.keys, self.initial_bytes, 1).await?;
            subjects.push(subject);
        }
        let runs = subjects.iter().zip(0..).map(async |(subject, turn)| {
            tokio::time::sleep(STAGGER * turn).await;
            self.run(subject, seconds.into()).await
        });
        let mut measured = PerServer::default();
        for (program, steady) in programs.iter().zip(try_join_all(runs).await?) {
            measured.add(program, steady);
        }
        Ok(measured)
    }

    async fn run(self, subject: &Subject, seconds: f64) -> Result<Steady> {
        let urls = subject.urls().await?;
        let warm_up = seconds / 3.0;
        let window = Window::after(warm_up, seconds - warm_up, subject.pids()?);
        let clients = Clients {
            keys: self.keys,
            ..Clients::open(self.rate)
        };
        let operation = move |call| self.operation.run(call, Fixture::default());
        let (sample, resident_bytes, ()) = tokio::try_join!(
            drive::measure(&urls, clients, &window, operation),
            peak_memory(subject, &window),
            compact(&urls[0], window.end),
        )?;
        Ok(Steady {
            sample,
            resident_bytes,
        })
    }
}

async fn peak_memory(subject: &Subject, window: &Window) -> Result<f64> {
    let mut ticks = tokio::time::interval_at(window.start.into(), MEMORY_INTERVAL);
    let mut peak = 0.0;
    while ticks.tick().await < window.end.into() {
        peak = subject.resident_bytes()?.max(peak);
    }
    Ok(peak)
}

async fn compact(url: &str, end: Instant) -> Result<()> {
    let mut kv = client::kv(url).await?;
    while Instant::now() + COMPACTION_INTERVAL < end {
        let request = CompactionRequest {
            revision: client::revision(&mut kv).await?,
            physical: false,
        };
        tokio::time::sleep(COMPACTION_INTERVAL).await;
        kv.compact(request).await?;
    }
    Ok(())
}
