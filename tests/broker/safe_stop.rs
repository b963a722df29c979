//! `Options::safe_stop`, with signals to processes of `tiny_broker` and `tiny_store`.

use std::collections::BTreeSet;
use std::process::ExitStatus;
use std::sync::Mutex;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::process::Signal;
use harness::{binary, wait};
use tempfile::TempDir;

use super::DEADLINE;
use super::state_machines::Store;
use super::tiny::{BROKERS, Client, Fleet, Launch, SHARDS, beside};

/// Longer than any wait of a test, so that a broker which waits for its limit fails the test.
const LONG_LIMIT: &str = "1h";
const WAITING: &str = "not stopping while shards need this broker";
const STOPPING: &str = "transferring leadership";

/// The brokers 1 to 3 have `orders`, and broker 4 has no replica.
fn start(limit: &str) -> Result<(Fleet, Client, TempDir)> {
    let data = TempDir::new_in(binary::scratch()?)?;
    let launch = || Launch {
        flags: vec![format!("--safe-stop={limit}")],
        ..Launch::default()
    };
    let launches = (1..=BROKERS).map(|node| (node, launch()));
    let (fleet, client) = Fleet::start_with(data.path(), launches.collect())?;
    Ok((fleet, client, data))
}

fn terminate(fleet: &Fleet, node: u64) -> Result<()> {
    fleet.processes[&node].signal(Signal::Terminate)
}

/// The exit status and the output of a broker.
fn await_exit(fleet: &mut Fleet, node: u64) -> Result<(ExitStatus, String)> {
    let mut process = fleet.processes.remove(&node).context("a broker")?;
    let status = process.wait(DEADLINE).with_context(|| process.printed())?;
    Ok((status, process.printed()))
}

/// Returns the output of a broker that exits with 0.
fn await_stop(fleet: &mut Fleet, node: u64) -> Result<String> {
    let (status, printed) = await_exit(fleet, node)?;
    ensure!(status.success(), printed);
    Ok(printed)
}

/// Waits for a broker to log `cause` as its reason to wait, and fails if it stops instead.
fn await_waiting(fleet: &Fleet, node: u64, cause: &str) -> Result<()> {
    let printed = || fleet.processes[&node].printed();
    let has_decided = |text: &String| text.contains(cause) || text.contains(STOPPING);
    let text = wait::until(cause, DEADLINE, || Some(printed()).filter(has_decided))
        .with_context(printed)?;
    ensure!(text.contains(WAITING) && !text.contains(STOPPING), text);
    Ok(())
}

/// Writes to every shard on every broker during `work`, and fails if a write is refused for lack of replicas.
fn without_refusals(client: &Client, work: impl FnOnce() -> Result<()>) -> Result<()> {
    let refusals = Mutex::new(BTreeSet::new());
    let write = || {
        for (node, shard) in (1..BROKERS).flat_map(|node| (0..SHARDS).map(move |it| (node, it))) {
            let response = client.ask(node, &format!("orders?shard={shard}"), Some("load"));
            let (_, text) = response.unwrap_or_default();
            if text.contains("too few in-sync replicas") {
                refusals.lock().unwrap().insert(text);
            }
        }
    };
    beside(1, write, work)?;
    let refusals = refusals.into_inner()?;
    ensure!(refusals.is_empty(), "{refusals:?}");
    Ok(())
}

#[test]
fn broker_serves_until_a_stopped_one_has_returned() -> Result<()> {
    let (mut fleet, client, _data) = start(LONG_LIMIT)?;
    without_refusals(&client, || {
        fleet.stop(3)?;
        terminate(&fleet, 2)?;
        await_waiting(&fleet, 2, "orders/0 (broker 3 is ")?;
        client.writes_everywhere()?;
        fleet.spawn(3)?;
        await_stop(&mut fleet, 2)?;
        client.writes_everywhere()
    })?;
    client.check()
}

mod slow {
    use super::*;

    #[test]
    fn brokers_that_are_signalled_together_stop_in_turn() -> Result<()> {
        let (mut fleet, client, _data) = start(LONG_LIMIT)?;
        without_refusals(&client, || {
            terminate(&fleet, 1)?;
            terminate(&fleet, 2)?;
            let stops = |node: &u64| fleet.processes[node].printed().contains(STOPPING);
            let first = wait::until("a stop", DEADLINE, || (1..=2).find(stops))?;
            let second = 3 - first;
            await_stop(&mut fleet, first)?;
            await_waiting(&fleet, second, &format!("(broker {first} is "))?;
            client.writes_everywhere()?;
            fleet.spawn(first)?;
            await_stop(&mut fleet, second)?;
            client.writes_everywhere()
        })
    }

    #[test]
    fn broker_serves_until_a_silent_one_is_heard() -> Result<()> {
        /// In this time, brokers that share a shard exchange their first beats.
        const FIRST_BEATS: Duration = Duration::from_millis(600);
        let (mut fleet, _client, _data) = start(LONG_LIMIT)?;
        wait::outlast("the first beats", FIRST_BEATS);
        // The center goes on hearing broker 3, and no write takes it out of the ISRs.
        for other in [1, 2] {
            fleet.network.hold(3, other);
            fleet.network.hold(other, 3);
        }
        fleet.has_printed(2, "broker 3 is silent")?;
        terminate(&fleet, 2)?;
        await_waiting(&fleet, 2, "(broker 3 is silent)")?;
        fleet.network.heal();
        await_stop(&mut fleet, 2).map(drop)
    }

    #[test]
    fn brokers_do_not_wait_when_all_are_stopped() -> Result<()> {
        let (mut fleet, _client, _data) = start(LONG_LIMIT)?;
        fleet.stop(1)?;
        terminate(&fleet, 2)?;
        await_waiting(&fleet, 2, "(broker 1 is ")?;
        (3..=BROKERS).try_for_each(|node| terminate(&fleet, node))?;
        (2..=BROKERS).try_for_each(|node| await_stop(&mut fleet, node).map(drop))
    }

    #[test]
    fn limit_ends_the_wait() -> Result<()> {
        let (mut fleet, _client, _data) = start("3s")?;
        fleet.stop(3)?;
        terminate(&fleet, 2)?;
        let printed = await_stop(&mut fleet, 2)?;
        let warning =
            "stopping after 3s, although shards still need this broker: orders/0 (broker 3 is ";
        ensure!(printed.contains(warning), printed);
        Ok(())
    }

    #[test]
    fn second_signal_ends_the_wait_for_a_killed_broker() -> Result<()> {
        let (mut fleet, _client, _data) = start(LONG_LIMIT)?;
        fleet.kill(3)?;
        fleet.shows("broker show 3", "fenced")?;
        terminate(&fleet, 2)?;
        await_waiting(&fleet, 2, "(broker 3 is down)")?;
        terminate(&fleet, 2)?;
        let (status, printed) = await_exit(&mut fleet, 2)?;
        ensure!(status.code() == Some(1), printed);
        ensure!(printed.contains("stopped by a second signal"), printed);
        Ok(())
    }

    #[test]
    fn shards_that_need_every_replica_hold_up_no_stop() -> Result<()> {
        let (mut fleet, _client, _data) = start(LONG_LIMIT)?;
        let ctl = fleet.center.ctl();
        ctl.run("group create single --shards 8 --replicas 1")?;
        ctl.run("group create strict --shards 8 --replicas 3 --min-isr 3")?;
        fleet.stop(3)?;
        terminate(&fleet, BROKERS)?;
        let printed = await_stop(&mut fleet, BROKERS)?;
        ensure!(!printed.contains(WAITING), printed);
        Ok(())
    }

    #[test]
    fn broker_that_serves_without_the_center_waits_for_it() -> Result<()> {
        let (mut fleet, client, _data) = start(LONG_LIMIT)?;
        client.writes_everywhere()?;
        fleet.center.kill()?;
        terminate(&fleet, 2)?;
        await_waiting(&fleet, 2, "(the center does not respond)")?;
        fleet.has_printed(2, "serving without the center")?;
        client.writes_everywhere()?;
        fleet.center.restart()?;
        await_stop(&mut fleet, 2)?;
        client.writes_everywhere()
    }

    #[test]
    fn last_broker_with_the_state_waits_for_one_that_rebuilds() -> Result<()> {
        const MIB: usize = 1 << 20;
        let mut store = Store::start_with_flags(&[&format!("--safe-stop={LONG_LIMIT}")])?;
        store.put(0..8, MIB)?;
        for node in [2, 3] {
            store.fleet.stop(node)?;
            store.set_disk(node, "0 0 3000")?;
            store.fleet.spawn(node)?;
            store.fleet.has_registered(node)?;
            store.fleet.has_in_sync("table", 3)?;
        }
        terminate(&store.fleet, 1)?;
        await_waiting(&store.fleet, 1, "is rebuilding or failing)")?;
        let printed = || store.fleet.processes[&1].printed();
        let stops = || printed().contains(STOPPING).then_some(());
        let has_waited = wait::until("a stop", Duration::from_secs(4), stops).is_err();
        ensure!(has_waited, printed());
        store.set_disk(3, "0 0 0")?;
        await_stop(&mut store.fleet, 1)?;
        store.expect("POST", "table/counter", "1")
    }
}
