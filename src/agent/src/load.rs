//! Passes the load from the status hook on to the center.

use crate::session::Session;
use placement_client::broker::LoadReport;
use placement_client::cluster::{Load, Resource};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::convert::Infallible;
use tokio::time::sleep;

/// The load of the whole program.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct BrokerLoad {
    cpu_percent: u32,
    disk_used_bytes: u64,
    disk_total_bytes: u64,
    memory_used_bytes: u64,
    bytes_in_per_second: u64,
    bytes_out_per_second: u64,
}

/// The program's capacity, or the load of one shard, with a key such as `disk_bytes` for each resource.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(try_from = "BTreeMap<String, u64>")]
pub struct Amounts([u64; Resource::ALL.len()]);

impl Amounts {
    fn each(self) -> impl Iterator<Item = (Resource, u64)> {
        Resource::ALL.iter().copied().zip(self.0)
    }
}

impl TryFrom<BTreeMap<String, u64>> for Amounts {
    type Error = String;

    fn try_from(mut fields: BTreeMap<String, u64>) -> Result<Amounts, String> {
        let known = std::array::from_fn(|at| Resource::ALL[at].field());
        let amounts = known.map(|field| fields.remove(field).unwrap_or(0));
        match fields.keys().next() {
            Some(unknown) => Err(format!(
                "unknown field `{unknown}`, expected one of `{}`",
                known.join("`, `")
            )),
            None => Ok(Amounts(amounts)),
        }
    }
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
            log::warn!("the load was not fully reported: {error}");
        }
        last_error = error;
    }
}

fn latest(session: &Session) -> Option<LoadReport> {
    // The figures of a program that does not respond are unknown.
    let sample = Some(session.status.borrow().clone())
        .filter(|_| session.status_error.borrow().is_none())?;
    let mut report = LoadReport::default();
    for (resource, amount) in sample.status.capacity?.each() {
        report.set_capacity(resource, amount);
    }
    let mut totals = Amounts::default().0;
    for slot in session.slots.borrow().values() {
        let load = sample.status.shard(&slot.name).and_then(|shard| shard.load);
        for (resource, amount) in load.into_iter().flat_map(Amounts::each) {
            totals[resource as usize] = totals[resource as usize].saturating_add(amount);
            if let Some(id) = slot.id.get() {
                report.set_load(id, resource, amount);
            }
        }
    }
    // Without a figure for the whole broker, it holds at least the shards.
    let used = |size: Resource, reported| {
        if reported > 0 {
            reported
        } else {
            totals[size as usize]
        }
    };
    let whole = sample.status.load.unwrap_or_default();
    report.disk_used_bytes = used(Resource::Disk, whole.disk_used_bytes);
    report.memory_used_bytes = used(Resource::Memory, whole.memory_used_bytes);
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
