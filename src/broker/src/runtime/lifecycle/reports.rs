//! The periodic reports to the center. Each task ends when the driver has stopped.

use std::collections::{BTreeMap, HashSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use placement_client::broker::{Broker as Session, LoadReport};
use placement_client::cluster::{ClusterView, Load, Resources, ShardLogEnd};
use rustix::time::{ClockId, clock_gettime};
use tokio::time::{Instant, sleep, timeout};

use crate::runtime::driver::calls::Calls;
use crate::runtime::driver::outage::Outages;
use crate::runtime::log_target;
use crate::{Error, ShardId, clock, pool};

const STATES_INTERVAL: Duration = Duration::from_millis(100);
/// The pause between reports of states grows by one interval for every this many shards, because each report goes
/// through all replicas.
const STATES_PER_INTERVAL: usize = 4_000;
/// The longest pause between reports of states: half the time after which a report is repeated.
const STATES_PAUSE_MAX: Duration = Duration::from_millis(500);
const LOGS_INTERVAL: Duration = Duration::from_secs(1);
/// The pause between reports of offsets grows by one interval for every this many shards, unless consumer groups need
/// the offsets.
const OFFSETS_PER_INTERVAL: usize = 500;
/// The longest pause between reports of offsets. The center keeps the offsets for twice as long.
const OFFSETS_PAUSE_MAX: Duration = Duration::from_secs(5);
/// A driver that does not respond for this long is stuck in its log.
const STUCK_TIME: Duration = Duration::from_secs(10);

/// The center's last rejection of a report, so that each new rejection is logged once. Other errors are not logged,
/// because the heartbeats already warn if the center is unreachable.
#[derive(Default)]
struct Rejections(Option<placement_client::Error>);

impl Rejections {
    fn check<T>(&mut self, subject: &str, result: Result<T, placement_client::Error>) -> Option<T> {
        let rejection = result.as_ref().err().filter(|error| error.code().is_some());
        if let Some(error) = rejection.filter(|_| rejection != self.0.as_ref()) {
            log::warn!(target: log_target::REPORTS, "cannot report {subject}: {error}");
        }
        self.0 = rejection.cloned();
        result.ok()
    }
}

/// Reports the states of the replicas, and compares this machine's clock with the center's. The task is also the
/// watchdog that suspends the heartbeats while the driver is stuck.
pub(super) async fn states(
    session: Arc<Session>,
    calls: Calls,
    reference: Arc<Mutex<clock::Reference>>,
    outages: Arc<Mutex<Outages>>,
) -> Result<!, Error> {
    let mut reporter = session.shard_reporter();
    let mut rejections = Rejections::default();
    loop {
        let skew = reference.lock().skew();
        let response = timeout(
            STUCK_TIME,
            calls.call(move |state| (state.revision, state.core.status_with(skew))),
        )
        .await;
        session.suspend_heartbeats(response.is_err());
        let Ok(response) = response else {
            log::error!(
                target: log_target::REPORTS,
                "the log has blocked for {STUCK_TIME:?}, so the broker gives up its lease"
            );
            continue;
        };
        let (revision, status) = response?;
        let intervals = 1 + (status.shards.len() / STATES_PER_INTERVAL) as u32;
        reporter.set_copies(status.copies);
        reporter.set_state_machine_groups(status.machine_groups);
        reporter.add_outage(std::mem::take(&mut outages.lock().unreported));
        let sent_ms = clock::unix_ms();
        let result = reporter.send(revision, status.shards).await;
        if rejections.check("the shards", result).is_some() {
            reference
                .lock()
                .compare(sent_ms..=clock::unix_ms(), reporter.center_time_ms());
            let found = reference.lock().skew();
            if let Some(found) = found.filter(|_| found != skew) {
                log::warn!(target: log_target::REPORTS, "this machine's {found}");
            }
        }
        sleep(STATES_PAUSE_MAX.min(intervals * STATES_INTERVAL)).await;
    }
}

/// Reports the committed offsets and the followers' lag, and looks up the offsets of the times that the center
/// requests.
pub(super) async fn offsets(session: Arc<Session>, broker: crate::Broker) -> Result<!, Error> {
    let mut rejections = Rejections::default();
    let mut pause = LOGS_INTERVAL;
    let mut lookups = Vec::new();
    loop {
        sleep(pause).await;
        let offsets = broker.0.control.call(|state| state.core.offsets()).await?;
        let intervals = 1 + (offsets.len() / OFFSETS_PER_INTERVAL) as u32;
        pause = match rejections.check(
            "the offsets",
            session.report_offsets(offsets, &mut lookups).await,
        ) {
            Some(false) => OFFSETS_PAUSE_MAX.min(intervals * LOGS_INTERVAL),
            Some(true) | None => LOGS_INTERVAL,
        };
        let began = Instant::now();
        for lookup in &mut lookups {
            if began.elapsed() > LOGS_INTERVAL {
                break;
            }
            if let Ok(Ok(offset)) = timeout(
                OFFSETS_PAUSE_MAX,
                broker.offset_at(lookup.shard, lookup.time_ms),
            )
            .await
            {
                lookup.offset = Some(offset);
                pause = Duration::ZERO;
            }
        }
    }
}

/// Reports the logs of leaderless shards, and deletes the strays that the center has removed.
pub(super) async fn logs(
    session: Arc<Session>,
    calls: Calls,
    view: ClusterView,
) -> Result<!, Error> {
    let mut rejections = [Rejections::default(), Rejections::default()];
    let mut logged = BTreeMap::new();
    loop {
        sleep(LOGS_INTERVAL).await;
        let (leaderless, strays, lost) = calls
            .call(|state| {
                let lost = Vec::from_iter(state.core.settings.known_groups.lost());
                (state.core.leaderless(), state.core.strays(), lost)
            })
            .await?;
        // Whether a lost group was deleted shows in the same way as for a replica of it.
        let last_shards = lost.iter().map(|group| ShardLogEnd {
            shard: Some(ShardId {
                group: group.id,
                number: group.shards - 1,
            }),
            ..ShardLogEnd::default()
        });
        let asked = Vec::from_iter(strays.iter().copied().chain(last_shards));
        rejections[0].check(
            "the ends of logs",
            session.report_log_ends(&leaderless).await,
        );
        let Some(removed) =
            rejections[1].check("the stray replicas", session.removed_replicas(&asked).await)
        else {
            continue;
        };
        let removed: HashSet<_> = removed.into_iter().collect();
        // For each group with strays that stay: their number, and the highest shard number among them.
        let mut kept: BTreeMap<u32, (usize, u32)> = BTreeMap::new();
        for id in strays
            .iter()
            .filter_map(|log| log.shard)
            .filter(|id| !removed.contains(id))
        {
            let (count, highest) = kept.entry(id.group).or_default();
            *count += 1;
            *highest = id.number.max(*highest);
        }
        for (group, (count, highest)) in kept.iter().filter(|_| kept != logged) {
            let name = view
                .layout()
                .groups
                .get(group)
                .map(|known| format!(" ({})", known.name))
                .unwrap_or_default();
            log::warn!(
                target: log_target::REPORTS,
                "keeping {count} replicas of group id {group}{name}, up to shard {highest}: the \
                 center has neither assigned nor removed them"
            );
        }
        logged = kept;
        let deleted = calls
            .call(|state| {
                let deleted_groups = lost.into_iter().filter(|group| {
                    removed.contains(&ShardId {
                        group: group.id,
                        number: group.shards - 1,
                    })
                });
                for group in deleted_groups {
                    state.core.forget_group(group.id);
                }
                removed
                    .into_iter()
                    .filter(|id| state.core.delete(*id))
                    .count()
            })
            .await?;
        if deleted > 0 {
            log::info!(
                target: log_target::REPORTS,
                "deleted {deleted} replicas that the center has removed"
            );
        }
    }
}

/// Reports the load of each replica and the use of the disk, by which the center balances the brokers.
pub(super) async fn load(
    session: Arc<Session>,
    calls: Calls,
    capacity: Resources,
    directory: PathBuf,
) -> Result<!, Error> {
    let mut reporter = session.load_reporter();
    let mut rejections = Rejections::default();
    let mut since = Instant::now();
    let mut cpu = cpu_time();
    loop {
        let elapsed = std::mem::replace(&mut since, Instant::now()).elapsed();
        let before = std::mem::replace(&mut cpu, cpu_time());
        let busy_cores = cpu
            .saturating_sub(before)
            .div_duration_f64(elapsed.max(LOGS_INTERVAL));
        let mut report = LoadReport::new(capacity);
        report.shards.extend(
            calls
                .call(move |state| state.core.take_loads(elapsed))
                .await?,
        );
        let directory = directory.clone();
        match pool::spawn(move || with_disk(report, &directory))
            .await
            .map_err(Error::cannot("measure the disk"))?
        {
            Ok(report) => {
                let disk_bytes = report.capacity.disk_bytes;
                calls
                    .call(move |state| state.core.set_disk_capacity(disk_bytes))
                    .await?;
                session.busy(totals(&report, busy_cores));
                rejections.check("the load", reporter.send(&report).await);
            }
            Err(error) => {
                log::warn!(target: log_target::REPORTS, "cannot measure the disk: {error}")
            }
        }
        sleep(reporter.interval()).await;
    }
}

fn cpu_time() -> Duration {
    clock_gettime(ClockId::ProcessCPUTime)
        .try_into()
        .unwrap_or_default()
}

/// The broker's total load for the heartbeats, which `broker show` prints.
fn totals(report: &LoadReport, busy_cores: f64) -> Load {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let sum = |rate: fn(&Resources) -> u64| report.shards.values().map(rate).sum();
    Load {
        cpu_percent: (100.0 * busy_cores / cores as f64).round() as u32,
        disk_used_bytes: report.disk_used_bytes,
        disk_total_bytes: report.capacity.disk_bytes,
        bytes_in_per_second: sum(|load| load.bytes_in_per_second),
        bytes_out_per_second: sum(|load| load.bytes_out_per_second),
    }
}

/// Adds the disk's use to `report`: that of the file system, or of the broker's own files if a capacity is configured.
fn with_disk(mut report: LoadReport, directory: &Path) -> io::Result<LoadReport> {
    if report.capacity.disk_bytes == 0 {
        let disk = rustix::fs::statvfs(directory)?;
        report.disk_used_bytes = (disk.f_blocks - disk.f_bfree) * disk.f_frsize;
        report.capacity.disk_bytes = report.disk_used_bytes + disk.f_bavail * disk.f_frsize;
    } else {
        let files = directory
            .read_dir()?
            .filter_map(|entry| entry.ok()?.metadata().ok())
            .filter(|entry| entry.is_file());
        let sizes = files
            .map(|file| file.len())
            .chain(report.shards.values().map(|load| load.disk_bytes));
        report.disk_used_bytes = sizes.sum::<u64>().min(report.capacity.disk_bytes);
    }
    Ok(report)
}
