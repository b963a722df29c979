//! The periodic reports to the center. Each task ends when the driver has stopped.

use std::collections::{BTreeMap, HashSet};
use std::convert::Infallible;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use placement_client::broker::{Broker as Session, LoadReport};
use placement_client::cluster::Resources;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout};

use super::driver::Calls;
use crate::{Error, clock};

const STATES_INTERVAL: Duration = Duration::from_millis(100);
const LOGS_INTERVAL: Duration = Duration::from_secs(1);
/// A driver that does not respond for this long is stuck in its log.
const STUCK_TIME: Duration = Duration::from_secs(10);

/// Warns once about each new refusal. The heartbeats already warn if the center is unreachable.
#[derive(Default)]
struct Refusals(Option<placement_client::Error>);

impl Refusals {
    fn check<T>(&mut self, subject: &str, result: Result<T, placement_client::Error>) -> Option<T> {
        let refusal = result.as_ref().err().filter(|error| error.code().is_some());
        if let Some(error) = refusal.filter(|_| refusal != self.0.as_ref()) {
            log::warn!("cannot report {subject}: {error}");
        }
        self.0 = refusal.cloned();
        result.ok()
    }
}

pub(super) async fn states(
    session: Arc<Session>,
    calls: Calls,
    reference: Arc<Mutex<clock::Reference>>,
) -> Result<Infallible, Error> {
    let mut reporter = session.shard_reporter();
    let mut refusals = Refusals::default();
    loop {
        let warning = reference.lock().warning().map(str::to_owned);
        let answer = timeout(
            STUCK_TIME,
            calls.ask(|state| (state.revision, state.core.status_with(warning))),
        )
        .await;
        session.suspend_heartbeats(answer.is_err());
        let Ok(answer) = answer else {
            log::error!("the log has blocked for {STUCK_TIME:?}, so the broker gives up its lease");
            continue;
        };
        let (revision, status) = answer?;
        reporter.set_copies(status.copies);
        let sent_ms = clock::unix_ms();
        let result = reporter.send(revision, status.shards).await;
        if refusals.check("the shards", result).is_some() {
            reference
                .lock()
                .compare(sent_ms..=clock::unix_ms(), reporter.center_time_ms());
        }
        sleep(STATES_INTERVAL).await;
    }
}

/// Reports the committed offsets while consumer groups need them for their lag.
pub(super) async fn extents(session: Arc<Session>, calls: Calls) -> Result<Infallible, Error> {
    let mut refusals = Refusals::default();
    let mut is_wanted = false;
    loop {
        sleep(LOGS_INTERVAL).await;
        let extents = if is_wanted {
            calls.ask(|state| state.core.extents()).await?
        } else {
            Vec::new()
        };
        is_wanted = refusals
            .check(
                "the committed offsets",
                session.report_extents(&extents).await,
            )
            .unwrap_or(is_wanted);
    }
}

/// Reports the logs of leaderless shards, and deletes the strays that the center has removed.
pub(super) async fn logs(session: Arc<Session>, calls: Calls) -> Result<Infallible, Error> {
    let mut refusals = [Refusals::default(), Refusals::default()];
    let mut logged = BTreeMap::new();
    loop {
        sleep(LOGS_INTERVAL).await;
        let (leaderless, strays) = calls
            .ask(|state| (state.core.leaderless(), state.core.strays()))
            .await?;
        refusals[0].check(
            "the ends of logs",
            session.report_log_ends(&leaderless).await,
        );
        let Some(removed) = refusals[1].check(
            "the stray replicas",
            session.removed_replicas(&strays).await,
        ) else {
            continue;
        };
        let removed: HashSet<_> = removed.into_iter().collect();
        // By group: how many are kept, and the highest shard number.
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
            log::warn!(
                "keeping {count} replicas of group id {group}, up to shard {highest}: the center has neither assigned nor removed them"
            );
        }
        logged = kept;
        let deleted = calls
            .ask(|state| {
                removed
                    .into_iter()
                    .filter(|id| state.core.delete(*id))
                    .count()
            })
            .await?;
        if deleted > 0 {
            log::info!("deleted {deleted} replicas that the center has removed");
        }
    }
}

pub(super) async fn load(
    session: Arc<Session>,
    calls: Calls,
    capacity: Resources,
    directory: PathBuf,
) -> Result<Infallible, Error> {
    let mut reporter = session.load_reporter();
    let mut refusals = Refusals::default();
    let mut since = Instant::now();
    loop {
        let elapsed = std::mem::replace(&mut since, Instant::now()).elapsed();
        let mut report = LoadReport::new(capacity);
        report.shards.extend(
            calls
                .ask(move |state| state.core.take_loads(elapsed))
                .await?,
        );
        let directory = directory.clone();
        match spawn_blocking(move || with_disk(report, &directory))
            .await
            .map_err(Error::cannot("measure the disk"))?
        {
            Ok(report) => _ = refusals.check("the load", reporter.send(&report).await),
            Err(error) => log::warn!("cannot measure the disk: {error}"),
        }
        sleep(reporter.interval()).await;
    }
}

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
