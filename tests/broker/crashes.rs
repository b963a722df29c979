//! Failovers that do not wait for a lease. `KILLS` sets how many brokers are killed under load, and `OVERLOAD_SECONDS`
//! how long all cores are kept busy.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use harness::cluster::Plan;
use harness::examples::{Examples, GROUP, NODES};
use harness::{Brokers, Cluster, Server, binary, wait};
use placement_broker::Error;
use placement_client::Client;
use placement_client::cluster::cluster;
use serde_json::Value;
use tokio::time::timeout;

use super::DEADLINE;
use super::in_process::{leader_of, start_with};
use super::tiny::beside;

pub(super) const SHARDS: u32 = 6;
const CLIENTS: u64 = 6;

pub(super) fn number(variable: &str, default: u64) -> Result<u64> {
    Ok(std::env::var(variable).map_or(Ok(default), |text| text.parse())?)
}

/// One member whose leases outlast every deadline, so that no test passes by waiting for one.
pub(super) fn center_with_long_leases() -> Result<Cluster> {
    let config = format!("[placement]\nlease_ms = {}", 5 * DEADLINE.as_millis());
    Cluster::start(Plan {
        size: 1,
        config,
        ..Plan::default()
    })
}

/// The body of a successful response, after a redirect if need be.
fn request(address: &str, path: &str, body: Option<&str>) -> Option<String> {
    let config = ureq::Agent::config_builder().max_redirects(0);
    let agent = config
        .timeout_global(Some(Duration::from_secs(2)))
        .build()
        .new_agent();
    let send =
        |url: &str| body.map_or_else(|| agent.get(url).call(), |body| agent.post(url).send(body));
    let mut response = send(&format!("http://{address}/{GROUP}{path}")).ok()?;
    if let Some(leader) = response.headers().get("location") {
        response = send(leader.to_str().ok()?).ok()?;
    }
    response
        .body_mut()
        .read_to_string()
        .ok()
        .filter(|_| response.status() == 200)
}

/// Repeats a request on one broker after the other until it succeeds.
pub(super) fn insist(addresses: &[String], path: &str, body: Option<&str>) -> Result<String> {
    let mut addresses = addresses.iter().cycle();
    wait::until(path, DEADLINE, || request(addresses.next()?, path, body))
}

pub(super) fn addresses(examples: &Examples) -> [String; 3] {
    NODES.map(|node| examples.address(node))
}

pub(super) fn writes_everywhere(examples: &Examples) -> Result<()> {
    (0..SHARDS).try_for_each(|shard| {
        insist(
            &addresses(examples),
            &format!("?shard={shard}"),
            Some("record"),
        )
        .map(drop)
    })
}

pub(super) fn events(examples: &Examples) -> Result<String> {
    examples.ctl()?.retry("events --limit 5000", DEADLINE)
}

/// Checks that the center has taken no broker for crashed, silent or cut off. This outlasts the members' events.
pub(super) fn expect_no_signs(examples: &Examples) -> Result<()> {
    let ctl = examples.ctl()?;
    for node in NODES {
        let settings = ctl.retry(&format!("broker config --broker {node}"), DEADLINE)?;
        ensure!(!settings.contains("last_crash"), settings);
    }
    Ok(())
}

/// Keeps four threads spinning for each core.
pub(super) fn overload_cores(time: Duration) -> Result<()> {
    let (began, threads) = (
        Instant::now(),
        4 * std::thread::available_parallelism()?.get(),
    );
    // `beside` ends its threads after some minutes.
    while began.elapsed() < time {
        let end = time.min(began.elapsed() + DEADLINE);
        beside(threads, std::hint::spin_loop, || {
            wait::until("the overload", 2 * DEADLINE, || {
                (began.elapsed() >= end).then_some(())
            })
        })?;
    }
    Ok(())
}

#[test]
fn killed_broker_loses_its_shards_but_not_its_lease() -> Result<()> {
    let mut examples = Examples::start(
        center_with_long_leases()?,
        binary::example("tiny_broker")?,
        SHARDS,
    )?;
    writes_everywhere(&examples)?;
    examples.process(1)?.kill()?;
    writes_everywhere(&examples)?;
    let events = events(&examples)?;
    ensure!(
        events.contains(
            "broker 1 has crashed: its heartbeat stream has closed, and its port refuses"
        ),
        events
    );
    ensure!(!events.contains("fenced"), events);
    let health = examples.show("cluster health")?;
    ensure!(health["healthy"] == false, health);
    let broker = examples.ctl()?.run("broker show 1")?;
    ensure!(broker.contains("unresponsive"), broker);
    Ok(())
}

/// Has each client increment a counter of its own with a sequence, and read it back, while `faults` runs. `faults` gets
/// a function that waits for a round of each client.
fn count_during(
    examples: &mut Examples,
    faults: impl FnOnce(&mut Examples, &dyn Fn() -> Result<()>) -> Result<()>,
) -> Result<()> {
    let (addresses, has_ended) = (addresses(examples), AtomicBool::new(false));
    let counts = [const { AtomicU64::new(0) }; CLIENTS as usize];
    let client = |key: usize, count: &AtomicU64| {
        let mut addresses = addresses.clone();
        addresses.rotate_left(key % NODES.len());
        while !has_ended.load(Relaxed) {
            let sequence = count.load(Relaxed);
            let written = insist(
                &addresses,
                &format!("/{key}?producer=1&sequence={sequence}"),
                Some(""),
            )?;
            addresses.rotate_left(1);
            let read = insist(&addresses, &format!("/{key}"), None)?;
            let expected = (sequence + 1).to_string();
            ensure!(
                [written.trim(), read.trim()] == [&expected; 2],
                "counter {key}: {written} and {read} in place of {expected}"
            );
            count.fetch_add(1, Relaxed);
        }
        Ok(())
    };
    let progress = || {
        let before = counts.each_ref().map(|count| count.load(Relaxed));
        let has_advanced = || {
            counts
                .iter()
                .zip(before)
                .all(|(count, then)| count.load(Relaxed) > then + 1)
        };
        wait::until("progress", DEADLINE, || has_advanced().then_some(()))
    };
    std::thread::scope(|scope| {
        let clients = counts.iter().enumerate();
        let clients =
            Vec::from_iter(clients.map(|(key, count)| scope.spawn(move || client(key, count))));
        let result = progress().and_then(|()| faults(examples, &progress));
        has_ended.store(true, Relaxed);
        clients
            .into_iter()
            .try_for_each(|client| client.join().unwrap())
            .and(result)
    })?;
    println!("increments, each applied once and read back: {counts:?}");
    Ok(())
}

mod slow {
    use super::*;

    #[test]
    fn restarted_broker_is_admitted_at_once_and_counts_as_flapping() -> Result<()> {
        let mut examples = Examples::start(
            center_with_long_leases()?,
            binary::example("tiny_broker")?,
            SHARDS,
        )?;
        let is_flapping =
            |examples: &Examples| anyhow::Ok(events(examples)?.contains("broker 1 is suspect"));
        // A crash before the center's first scan of the brokers does not count.
        for _ in 0..10 {
            writes_everywhere(&examples)?;
            examples.process(1)?.kill()?;
            examples.restart(1)?;
            examples.await_replicas()?;
            if is_flapping(&examples)? {
                break;
            }
        }
        let events = events(&examples)?;
        ensure!(is_flapping(&examples)?, events);
        ensure!(
            events.contains("a new process on its machine has its directory"),
            events
        );
        ensure!(!events.contains("shut"), events);
        Ok(())
    }

    #[test]
    fn leaderships_of_a_broker_without_the_option_wait_for_its_lease() -> Result<()> {
        let center = center_with_long_leases()?;
        let mut brokers = Brokers::under(&center)?;
        NODES
            .into_iter()
            .try_for_each(|node| brokers.add(node, ""))?;
        brokers.create_group(GROUP, 3)?;
        wait::until("writes", DEADLINE, || {
            (brokers.probe(GROUP).ok()?.len() == 3).then_some(())
        })?;
        let ctl = center.ctl(&[1])?;
        let health =
            || serde_json::from_str::<Value>(&ctl.run("cluster health -o json").ok()?).ok();
        brokers.kill(1)?;
        wait::until("two smaller ISRs", DEADLINE, || {
            let list: Value = serde_json::from_str(&ctl.run("shard list -o json").ok()?).ok()?;
            let shards = list["shards"].as_array()?.iter();
            let smaller = shards.filter(|shard| shard["isr"].as_array().map(Vec::len) == Some(2));
            (smaller.count() == 2).then_some(())
        })?;
        brokers.start(1)?;
        wait::until("the registration", DEADLINE, || {
            (brokers
                .process(1)
                .ok()?
                .printed()
                .matches("registered, epoch")
                .count()
                == 2)
                .then_some(())
        })?;
        wait::until("the other shards", DEADLINE, || {
            (brokers.probe(GROUP).ok()?.len() == 2).then_some(())
        })?;
        ensure!(health().context("the health")?["writable"] == 2);
        Ok(())
    }

    #[test]
    fn counters_stay_exact_through_kills() -> Result<()> {
        let mut examples =
            Examples::start(Cluster::three()?, binary::example("tiny_store")?, SHARDS)?;
        count_during(&mut examples, |examples, progress| {
            for kill in 0..number("KILLS", 4)? {
                let node = examples.busiest()?;
                examples.process(node)?.kill()?;
                if kill.is_multiple_of(2) {
                    progress()?;
                }
                examples.restart(node)?;
                progress()?;
                examples.recover(node)?;
            }
            Ok(())
        })
    }

    #[test]
    fn neither_a_restart_of_the_center_nor_overload_passes_for_a_crash() -> Result<()> {
        let mut examples =
            Examples::start(Cluster::three()?, binary::example("tiny_store")?, SHARDS)?;
        let overload = Duration::from_secs(number("OVERLOAD_SECONDS", 0)?);
        count_during(&mut examples, |examples, progress| {
            for member in examples.center.ids() {
                examples.center.stop(member)?;
                progress()?;
                examples.center.restart(member)?;
                examples.center.leader(DEADLINE)?;
            }
            overload_cores(overload)?;
            progress()
        })?;
        expect_no_signs(&examples)?;
        for node in NODES {
            let printed = examples.process(node)?.printed();
            ensure!(!printed.contains("refuses connections"), printed);
        }
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn forwarded_request_ends_when_its_leader_is_replaced() -> Result<()> {
        let server = Server::center()?;
        let center = Client::new([server.url()])?;
        let (brokers, _running) =
            start_with(&center, &server.dir().join("brokers"), |options| options).await?;
        let (_, shard) = leader_of(&brokers).await?;
        let leader = center
            .leaders(cluster("log", "main"), GROUP)
            .await?
            .shard(0)
            .context("a leader")?;
        let (_, follower) = brokers
            .iter()
            .find(|(address, _)| **address != leader.address)
            .context("a follower")?;
        let (ctl, successor) = (&server.ctl(), leader.node % 3 + 1);
        let attempt = |address: Option<String>| async move {
            if address.is_none() {
                return follower.committed(shard).await;
            }
            let line = format!("shard transfer {GROUP}/0 --to {successor}");
            ctl.retry(&line, DEADLINE).expect("a transfer");
            std::future::pending().await
        };
        let result = timeout(DEADLINE / 4, follower.at_leader(DEADLINE, attempt)).await;
        ensure!(
            matches!(result, Ok(Err(Error::OutcomeUnknown(_)))),
            "{result:?}"
        );
        Ok(())
    }
}
