//! The cost of `Options::serve_without_center`, with the center up and down, beside brokers without the option.

use std::thread::sleep;
use std::time::Duration;

use anyhow::{Result, ensure};

use crate::{Flags, Fleet, GROUP, IDLE_REPLICAS, IDLE_TIME};

const SHARDS: u32 = 6;
const CLIENTS: usize = 32;
/// Longer than a lease.
const LEASE_END: Duration = Duration::from_secs(5);

fn with_option(shards: u32) -> Result<Fleet> {
    Fleet::start_with(shards, |brokers| {
        brokers.flags.push("--serve-without-center".to_owned());
    })
}

/// The brokers' seconds of CPU for each record that is appended within `time`.
fn cpu_per_record(fleet: &mut Fleet, time: Duration) -> Result<f64> {
    let acknowledged = fleet.brokers.acknowledged(GROUP);
    let count = || anyhow::Ok(std::fs::read_to_string(&acknowledged)?.lines().count());
    let (records, cpu) = (count()?, fleet.cpu()?);
    sleep(time);
    let (records, cpu) = (count()? - records, fleet.cpu()? - cpu);
    ensure!(records > 0, "no record was appended");
    Ok(cpu.as_secs_f64() / records as f64)
}

/// One round: the CPU for each record with the center up and down, over that without the option.
fn append_ratios(time: Duration) -> Result<[f64; 2]> {
    let load = |fleet: &Fleet| {
        let load = fleet.brokers.load(GROUP, CLIENTS);
        sleep(Duration::from_secs(1));
        load
    };
    let plain = {
        let mut fleet = Fleet::start(None, SHARDS)?;
        let _load = load(&fleet)?;
        cpu_per_record(&mut fleet, time)?
    };
    let mut fleet = with_option(SHARDS)?;
    let mut running = load(&fleet)?;
    let up = cpu_per_record(&mut fleet, time)?;
    fleet.center.kill(1)?;
    sleep(LEASE_END);
    let down = cpu_per_record(&mut fleet, time)?;
    running.stop()?;
    Ok([up / plain, down / plain])
}

/// The CPU of idle brokers with the center up and down, over that of brokers without the option in the same time.
fn idle_ratios() -> Result<[f64; 2]> {
    let mut plain = Fleet::start(None, IDLE_REPLICAS)?;
    let mut fleet = with_option(IDLE_REPLICAS)?;
    let mut measure = |fleet: &mut Fleet| {
        sleep(IDLE_TIME);
        let before = (fleet.cpu()?, plain.cpu()?);
        sleep(2 * IDLE_TIME);
        anyhow::Ok((fleet.cpu()? - before.0).div_duration_f64(plain.cpu()? - before.1))
    };
    let up = measure(&mut fleet)?;
    fleet.center.kill(1)?;
    Ok([up, measure(&mut fleet)?])
}

pub(crate) fn compare(flags: &Flags) -> Result<()> {
    let time = Duration::from_secs(flags.seconds);
    let rounds = (0..flags.rounds).map(|_| append_ratios(time));
    let mut rounds = rounds.collect::<Result<Vec<_>>>()?;
    let [up, down] = [0, 1].map(|column| {
        rounds.sort_by(|left, right| left[column].total_cmp(&right[column]));
        rounds[rounds.len() / 2][column]
    });
    println!(
        "| CPU for each record with `serve_without_center` / without: center up, center down | {up:.2}, {down:.2} |"
    );
    let [up, down] = idle_ratios()?;
    println!("| the same for {IDLE_REPLICAS} idle replicas | {up:.2}, {down:.2} |");
    Ok(())
}
