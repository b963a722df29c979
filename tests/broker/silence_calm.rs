//! Hardships that must not pass for silence. `CALM_SECONDS` sets how long each lasts. `make test-long` runs these.

use std::net::TcpStream;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use harness::examples::{Examples, NODES, Setup};
use harness::packets::Packets;
use harness::{Cluster, binary, wait};
use serde_json::Value;

use super::DEADLINE;
use super::crashes::{SHARDS, addresses, expect_no_signs, number, overload_cores};
use super::silence_load::append_during;

const SILENCE: &str = " is silent";
const ISR_CHANGE: &str = "the ISR is";

fn calm_time() -> Result<Duration> {
    Ok(Duration::from_secs(number("CALM_SECONDS", 20)?))
}

fn start(packets: Option<&Packets>) -> Result<Examples> {
    let setup = Setup {
        program: binary::example("tiny_broker")?,
        packets: packets.cloned(),
        ..Setup::default()
    };
    Examples::start_with(Cluster::three()?, setup, SHARDS)
}

fn leader_epochs(examples: &Examples) -> Result<Vec<u64>> {
    let list: Value = examples
        .ctl()?
        .retry("shard list -o json", DEADLINE)?
        .parse()?;
    let shards = list["shards"].as_array().context("shards")?.iter();
    shards
        .map(|shard| shard["leader_epoch"].as_u64().context("an epoch"))
        .collect()
}

/// The brokers' lines about silence and ISRs.
fn evidence(examples: &mut Examples) -> Result<String> {
    let mut text = String::new();
    for node in NODES {
        let printed = examples.process(node)?.printed();
        let is_evidence = |line: &&str| line.contains(SILENCE) || line.contains(ISR_CHANGE);
        let lines = printed.lines().filter(is_evidence);
        text.extend(lines.map(|line| format!("broker {node}: {line}\n")));
    }
    Ok(text)
}

/// Checks that no leader and no ISR changes under load while `hardship` runs.
fn stays_calm(
    mut examples: Examples,
    hardship: impl FnOnce(&mut Examples, &dyn Fn() -> Result<()>) -> Result<()>,
) -> Result<()> {
    let state = |examples: &Examples| {
        anyhow::Ok((leader_epochs(examples)?, examples.count_printed(ISR_CHANGE)))
    };
    append_during(&mut examples, |examples, progress| {
        let before = state(examples)?;
        hardship(examples, progress)?;
        progress()?;
        let after = state(examples)?;
        ensure!(
            after == before,
            "the epochs and the number of ISR changes are {after:?}, and were {before:?}:\n{}",
            evidence(examples)?
        );
        Ok(())
    })?;
    println!("{} silences", examples.count_printed(SILENCE));
    expect_no_signs(&examples)
}

#[test]
#[ignore = "takes long: make test-long"]
fn overloaded_cores_change_no_leader_and_no_isr() -> Result<()> {
    stays_calm(start(None)?, |_, _| overload_cores(calm_time()?))
}

#[test]
#[ignore = "takes long: make test-long"]
fn rolling_restarts_of_the_center_change_no_leader_and_no_isr() -> Result<()> {
    /// Longer than the limit of silence.
    const STEP_TIME: Duration = Duration::from_secs(2);
    stays_calm(start(None)?, |examples, progress| {
        let (end, mut restarts) = (Instant::now() + calm_time()?, 0);
        while Instant::now() < end {
            for member in examples.center.ids() {
                examples.center.stop(member)?;
                wait::pace(STEP_TIME);
                progress()?;
                examples.center.restart(member)?;
                examples.center.leader(DEADLINE)?;
                wait::pace(STEP_TIME);
                restarts += 1;
            }
        }
        println!("{restarts} restarts of members");
        Ok(())
    })
}

#[test]
#[ignore = "takes long, and needs root, namespaces and nftables: make test-long"]
fn slow_and_lossy_links_change_no_leader_and_no_isr() -> Result<()> {
    /// In each direction.
    const DELAY: Duration = Duration::from_millis(50);
    const LOSS_PERCENT: u32 = 1;
    Packets::isolate(|packets| {
        stays_calm(start(Some(packets))?, |examples, _| {
            let _delay = packets.delay(DELAY)?;
            let began = Instant::now();
            TcpStream::connect(examples.address(1))?;
            ensure!(began.elapsed() >= 2 * DELAY, "packets are not delayed");
            packets.lose(LOSS_PERCENT)?;
            wait::outlast("the delay and the loss", calm_time()?);
            packets.heal()
        })
    })
}

/// Creates a group with 120 MB on each of the first three brokers.
fn add_bulk(examples: &Examples) -> Result<()> {
    const RECORDS: u32 = 240;
    const RECORD_BYTES: usize = 500_000;
    let line = format!("group create bulk --shards {SHARDS}");
    examples.ctl()?.retry(&line, DEADLINE)?;
    let (addresses, record) = (addresses(examples), "x".repeat(RECORD_BYTES));
    let mut addresses = addresses.iter().cycle();
    (0..RECORDS).try_for_each(|number| {
        wait::until("a large record", DEADLINE, || {
            let (address, shard) = (addresses.next()?, number % SHARDS);
            let request = ureq::post(format!("http://{address}/bulk?shard={shard}"));
            let request = request.config().max_redirects(0).build();
            (request.send(&record).ok()?.status() == 200).then_some(())
        })
    })
}

/// The moves change leaders and ISRs on purpose, so this test accepts no silence at all.
#[test]
#[ignore = "takes long, and needs root, namespaces and nftables: make test-long"]
fn drains_over_a_full_link_make_no_broker_silent() -> Result<()> {
    const MEGABITS_PER_SECOND: u32 = 100;
    /// A broker that starts without replicas, and takes turns with broker 1.
    const SPARE: u32 = 4;
    Packets::isolate(|packets| {
        let mut examples = start(Some(packets))?;
        let ctl = examples.ctl()?;
        add_bulk(&examples)?;
        examples.add(SPARE)?;
        ctl.retry(&format!("broker show {SPARE}"), DEADLINE)?;
        ctl.retry("cluster limits --copy-rate unlimited", DEADLINE)?;
        packets.throttle(MEGABITS_PER_SECOND)?;
        let (began, time) = (Instant::now(), calm_time()?);
        append_during(&mut examples, |_, progress| {
            let turns = [1, SPARE].into_iter().cycle();
            for node in turns.take_while(|_| began.elapsed() < time) {
                ctl.retry(&format!("broker drain {node} --wait"), DEADLINE)?;
                ctl.retry(&format!("broker undrain {node}"), DEADLINE)?;
                progress()?;
            }
            Ok(())
        })?;
        let megabits = packets.carried_bytes()? as f64 * 8e-6;
        let rate = megabits / began.elapsed().as_secs_f64();
        println!("the link has carried {rate:.0} Mbit/s on average");
        let silences = examples.count_printed(SILENCE);
        ensure!(silences == 0, evidence(&mut examples)?);
        expect_no_signs(&examples)
    })
}
