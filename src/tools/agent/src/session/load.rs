//! Passes the load from the status hook and the meter on to the center.

use crate::core::Core;
use crate::model::figures::{Amounts, BrokerLoad, or_zero};
use crate::session::Session;
use crate::system::meter::{Measurement, Meter, Usage};
use placement_client::broker::LoadReport;
use placement_client::cluster::{Load, Resource};
use tokio::time::sleep;

/// Reports as often as the center asks, if the agent measures or the status has a capacity.
pub async fn report(session: &Session) -> ! {
    let mut reporter = session.broker.load_reporter();
    let mut last_error = None;
    let mut meter = Meter::new(session.config.cpu, session.config.memory);
    loop {
        sleep(reporter.interval()).await;
        // The figures of a program that does not respond are unknown.
        if session.core().status_error().is_some() {
            continue;
        }
        let report = measure(session, &mut meter).await.and_then(|measured| {
            report_of(&session.core(), measured.as_ref())
                .map_err(|problem| format!("the status has invalid figures: {problem}"))
        });
        let error = match report {
            Ok(None) => continue,
            Ok(Some(report)) => reporter
                .send(&report)
                .await
                .err()
                .map(|error| error.to_string()),
            Err(problem) => Some(problem),
        };
        if let Some(error) = error.as_ref().filter(|_| error != last_error) {
            log::warn!("the load was not fully reported: {error}");
        }
        last_error = error;
    }
}

async fn measure(session: &Session, meter: &mut Meter) -> Result<Option<Measurement>, String> {
    if !session.config.measures_load() {
        return Ok(None);
    }
    let guards = session.guards();
    let mut next = meter.clone();
    let measuring = tokio::task::spawn_blocking(move || (next.measure(guards), next));
    let (measured, next) = measuring.await.map_err(|error| error.to_string())?;
    *meter = next;
    measured
        .map(Some)
        .map_err(|error| format!("cannot measure the processes: {error}"))
}

/// For a resource whose capacity the status states, its figures take the place of the measured ones.
fn report_of(core: &Core, measured: Option<&Measurement>) -> Result<Option<LoadReport>, String> {
    let status = &core.sample().status;
    let whole = or_zero(status.load.as_ref())?;
    if status.capacity.is_none() && measured.is_none() {
        return Ok(None);
    }
    let stated = or_zero(status.capacity.as_ref())?;
    let is_measured = |resource: Resource| stated.0[resource as usize] == 0;
    let combined = |mut amounts: Amounts, usage: Option<&Usage>| {
        let figures = usage.into_iter().flat_map(|usage| {
            [
                (Resource::Cpu, usage.millicores),
                (Resource::Memory, usage.memory_bytes),
            ]
        });
        for (resource, amount) in figures.filter(|(resource, _)| is_measured(*resource)) {
            amounts.0[resource as usize] = amount;
        }
        amounts
    };
    let mut report = LoadReport::default();
    for (resource, amount) in combined(stated, measured.map(|measured| &measured.capacity)).each() {
        report.set_capacity(resource, amount);
    }
    let mut totals = Amounts::default().0;
    for held in core.shards() {
        let load = status
            .shard(&held.name)
            .and_then(|shard| shard.load.as_ref());
        let usage = measured.and_then(|measured| measured.shards.get(&held.name));
        for (resource, amount) in combined(or_zero(load)?, usage).each() {
            totals[resource as usize] = totals[resource as usize].saturating_add(amount);
            if let Some(id) = held.id() {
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
    report.disk_used_bytes = used(Resource::Disk, whole.disk_used_bytes);
    let memory = measured
        .and_then(|measured| measured.memory_used_bytes)
        .filter(|_| is_measured(Resource::Memory));
    report.memory_used_bytes = used(Resource::Memory, memory.unwrap_or(whole.memory_used_bytes));
    Ok(Some(report))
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::sample::Status;

    fn capacity(fields: &str) -> Result<Amounts, String> {
        let status: Status =
            serde_json::from_str(&format!(r#"{{"capacity": {{{fields}}}}}"#)).unwrap();
        or_zero(status.capacity.as_ref())
    }

    #[test]
    fn fractions_are_rounded_and_invalid_figures_do_not_fail_the_status() {
        assert_eq!(
            capacity(r#""cpu_millicores": 200.5"#).unwrap().0[Resource::Cpu as usize],
            201
        );
        for (fields, expected) in [
            (r#""cpu": 1"#, "unknown field `cpu`"),
            (r#""cpu_millicores": -0.7"#, "-0.7"),
            (r#""memory_bytes": null"#, "memory_bytes"),
        ] {
            let problem = capacity(fields).unwrap_err();
            assert!(problem.contains(expected), "{problem}");
        }
    }
}
