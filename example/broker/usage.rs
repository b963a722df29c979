//! Measures the size and the traffic of each replica, and reports them to the center.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use clap::Args;
use placement_client::broker::{LoadReport, LoadReporter};
use placement_client::cluster::{Resources, ShardId};
use tokio::time::sleep;

use crate::broker::Broker;

/// What the broker tells the center that it can sustain. It does not enforce these limits.
#[derive(Args, Clone, Copy)]
pub struct Capacity {
    /// Disk space for the data directory, in MiB.
    #[arg(long, default_value_t = 10_240)]
    disk_mib: u32,
    /// Network bandwidth in each direction, in KiB per second.
    #[arg(long, default_value_t = 102_400)]
    network_kib: u32,
    /// Produce and consume requests per second.
    #[arg(long, default_value_t = 200_000)]
    requests: u32,
}

/// The traffic of one shard since the last report.
#[derive(Clone, Copy, Default)]
pub struct Counts {
    /// Bytes of the records that were produced or replicated to this broker.
    pub bytes_in: u64,
    /// Bytes of the records that were consumed or replicated from it.
    pub bytes_out: u64,
    /// Produce and consume requests.
    pub requests: u64,
}

/// The traffic of all shards since the last report.
#[derive(Default)]
pub struct Traffic(Mutex<HashMap<ShardId, Counts>>);

impl Traffic {
    /// Updates the counts of a shard.
    pub fn count(&self, shard: ShardId, update: impl FnOnce(&mut Counts)) {
        update(self.lock().entry(shard).or_default());
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<ShardId, Counts>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Reports the load as often as the center asks, and prints each new error. Never returns.
pub async fn report(
    broker: Arc<Broker>,
    mut reporter: LoadReporter,
    capacity: Capacity,
    data: PathBuf,
) {
    let (mut since, mut last_error) = (Instant::now(), None);
    loop {
        let seconds = std::mem::replace(&mut since, Instant::now())
            .elapsed()
            .as_secs_f64();
        let report = measure(&broker, capacity, &data, seconds);
        let error = reporter.send(&report).await.err();
        if let Some(error) = error.as_ref().filter(|_| error != last_error) {
            println!("the load was not reported: {error}");
        }
        last_error = error;
        sleep(reporter.interval()).await;
    }
}

/// The load over the last `seconds`.
fn measure(broker: &Broker, capacity: Capacity, data: &Path, seconds: f64) -> LoadReport {
    let network = u64::from(capacity.network_kib) << 10;
    let mut report = LoadReport::new(Resources {
        disk_bytes: u64::from(capacity.disk_mib) << 20,
        bytes_in_per_second: network,
        bytes_out_per_second: network,
        requests_per_second: capacity.requests.into(),
    });
    let traffic = std::mem::take(&mut *broker.traffic.lock());
    let replicas = broker.replicas();
    let sizes = replicas
        .iter()
        .map(|(id, replica)| (*id, replica.log.bytes()));
    let rate = |count: u64| (count as f64 / seconds.max(0.001)).round() as u64;
    for (id, disk_bytes) in sizes.chain(broker.strays.sizes()) {
        let counts = traffic.get(&id).copied().unwrap_or_default();
        let load = Resources {
            disk_bytes,
            bytes_in_per_second: rate(counts.bytes_in),
            bytes_out_per_second: rate(counts.bytes_out),
            requests_per_second: rate(counts.requests),
        };
        report.shards.insert(id, load);
    }
    drop(replicas);
    let logs: u64 = report.shards.values().map(|load| load.disk_bytes).sum();
    report.disk_used_bytes = (logs + other_files(data)).min(report.capacity.disk_bytes);
    report
}

/// The size of the files in the data directory other than the journal. The journal counts with the size of its live
/// records, as it would after a compaction.
fn other_files(data: &Path) -> u64 {
    let files = data.read_dir().into_iter().flatten().flatten();
    let others = files.filter(|file| file.file_name() != "journal");
    others
        .filter_map(|file| Some(file.metadata().ok()?.len()))
        .sum()
}
