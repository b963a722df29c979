//! Passes the load from the status hook on to the center.

use crate::session::Session;
use placement_client::broker::LoadReport;
use placement_client::cluster::{Load, Resources};
use serde::Deserialize;
use std::convert::Infallible;
use tokio::time::sleep;

/// The load of the whole program.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct BrokerLoad {
    cpu_percent: u32,
    disk_used_bytes: u64,
    disk_total_bytes: u64,
    bytes_in_per_second: u64,
    bytes_out_per_second: u64,
}

/// The program's capacity, or the load of one shard.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Amounts {
    disk_bytes: u64,
    bytes_in_per_second: u64,
    bytes_out_per_second: u64,
    requests_per_second: u64,
}

/// Reports the latest status as often as the center asks, if it has a capacity.
pub async fn report(session: &Session) -> Infallible {
    let mut reporter = session.broker.load_reporter();
    let mut last_error = None;
    loop {
        sleep(reporter.interval()).await;
        let Some(report) = latest(session) else {
            continue;
        };
        let error = reporter.send(&report).await.err();
        if let Some(error) = error.as_ref().filter(|_| error != last_error) {
            log::warn!("the load was not reported: {error}");
        }
        last_error = error;
    }
}

fn latest(session: &Session) -> Option<LoadReport> {
    // The figures of a program that does not respond are unknown.
    let sample = Some(session.status.borrow().clone())
        .filter(|_| session.status_error.borrow().is_none())?;
    let mut report = LoadReport::new(sample.status.capacity?.into());
    let slots = session.slots.borrow();
    report.shards.extend(slots.values().filter_map(|slot| {
        let load = sample.status.shard(&slot.name)?.load?;
        Some((slot.id.get()?, load.into()))
    }));
    // Without a figure for the whole disk, it holds at least the shards.
    let sizes = slots
        .keys()
        .filter_map(|name| Some(sample.status.shard(name)?.load?.disk_bytes));
    let reported = sample
        .status
        .load
        .map(|it| it.disk_used_bytes)
        .filter(|used| *used > 0);
    report.disk_used_bytes = reported.unwrap_or_else(|| sizes.fold(0, u64::saturating_add));
    Some(report)
}

impl From<BrokerLoad> for Load {
    fn from(load: BrokerLoad) -> Load {
        Load {
            cpu_percent: load.cpu_percent,
            disk_used_bytes: load.disk_used_bytes,
            disk_total_bytes: load.disk_total_bytes,
            bytes_in_per_second: load.bytes_in_per_second,
            bytes_out_per_second: load.bytes_out_per_second,
        }
    }
}

impl From<Amounts> for Resources {
    fn from(amounts: Amounts) -> Resources {
        Resources {
            disk_bytes: amounts.disk_bytes,
            bytes_in_per_second: amounts.bytes_in_per_second,
            bytes_out_per_second: amounts.bytes_out_per_second,
            requests_per_second: amounts.requests_per_second,
        }
    }
}
