//! Failovers after faults that close no connection: brokers that hang, and links that carry nothing.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::cluster::Plan;
use harness::examples::{Examples, GROUP, NODES};
use harness::network::Network;
use harness::process::Signal;
use harness::{Brokers, Cluster, binary, wait};
use serde_json::Value;
use tempfile::TempDir;

use super::DEADLINE;
use super::crashes::{SHARDS, center_with_long_leases, events, insist, writes_everywhere};
use super::tiny::{CENTER, Fleet};

/// The broker with the fault.
const VICTIM: u32 = 1;
const OTHERS: [u32; 2] = [2, 3];
/// In this time, brokers that share a shard exchange their first beats.
const FIRST_BEATS: Duration = Duration::from_millis(600);
/// Three times the limit of silence.
const SEVERAL_LIMITS: Duration = Duration::from_secs(3);

/// Brokers whose leases outlast every deadline. `leader` leads the shards that are named.
fn start_led_by(leader: u32, shards: std::ops::Range<u32>) -> Result<Examples> {
    let program = binary::example("tiny_broker")?;
    let examples = Examples::start(center_with_long_leases()?, program, SHARDS)?;
    for shard in shards {
        examples.transfer(shard, leader)?;
    }
    writes_everywhere(&examples)?;
    wait::outlast("the first beats", FIRST_BEATS);
    Ok(examples)
}

fn await_event(examples: &Examples, text: &str) -> Result<()> {
    let has_happened = || events(examples).ok()?.contains(text).then_some(());
    wait::until(text, DEADLINE, has_happened).with_context(|| format!("{:?}", events(examples)))
}

fn writes_without_the_victim(examples: &Examples) -> Result<()> {
    let addresses = OTHERS.map(|node| examples.address(node));
    (0..SHARDS).try_for_each(|shard| {
        insist(&addresses, &format!("?shard={shard}"), Some("record")).map(drop)
    })
}

/// Waits until a counter on a page of metrics is above zero, with any labels.
fn await_count(url: &str, name: &str) -> Result<()> {
    wait::until(name, DEADLINE, || {
        let page = ureq::get(url)
            .call()
            .ok()?
            .body_mut()
            .read_to_string()
            .ok()?;
        let samples = page.lines().filter(|line| line.starts_with(name));
        let mut values = samples.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok());
        values.any(|value| value > 0.0).then_some(())
    })
}

#[test]
fn hung_leader_loses_its_shards_but_not_its_lease() -> Result<()> {
    let mut examples = start_led_by(VICTIM, 0..1)?;
    examples.process(VICTIM)?.signal(Signal::Pause)?;
    await_event(&examples, "broker 1 is silent: ")?;
    writes_without_the_victim(&examples)?;
    let events = events(&examples)?;
    ensure!(!events.contains("fenced"), events);
    Ok(())
}

/// The first shard, for brokers under one member.
fn first_shard(center: &Cluster) -> Option<Value> {
    let line = format!("shard show {GROUP}/0 -o json");
    center.ctl(&[1]).ok()?.run(&line).ok()?.parse().ok()
}

/// Creates a group of one shard, which the victim leads.
fn create_led_by_the_victim(center: &Cluster, brokers: &Brokers) -> Result<()> {
    brokers.create_group(GROUP, 1)?;
    let ctl = center.ctl(&[1])?;
    ctl.retry("cluster balance manual", DEADLINE)?;
    let line = format!("shard transfer {GROUP}/0 --to {VICTIM}");
    wait::until(&line, DEADLINE, || {
        ctl.output(&line).ok()?;
        let shard = first_shard(center)?;
        let is_ready = shard["leader"] == VICTIM && shard["isr"].as_array()?.len() == NODES.len();
        (is_ready && brokers.probe(GROUP).ok()?.len() == 1).then_some(())
    })
}

mod slow {
    use super::*;

    #[test]
    fn hung_follower_leaves_the_isrs_and_returns() -> Result<()> {
        let mut examples = start_led_by(OTHERS[0], 0..SHARDS)?;
        examples.process(VICTIM)?.signal(Signal::Pause)?;
        writes_without_the_victim(&examples)?;
        let printed = examples.process(OTHERS[0])?.printed();
        ensure!(printed.contains("broker 1 is silent"), printed);
        let metrics = format!("http://{}/metrics", examples.address(OTHERS[0]));
        await_count(&metrics, "placement_broker_silent_peers")?;
        examples.process(VICTIM)?.signal(Signal::Resume)?;
        examples.await_replicas()?;
        let events = events(&examples)?;
        ensure!(!events.contains("fenced"), events);
        Ok(())
    }

    #[test]
    fn short_pauses_make_no_broker_suspect_and_count_as_false_signs() -> Result<()> {
        /// With the first pause, as many as would count as flapping if they were crashes.
        const REPEATS: usize = 2;
        const PAUSE: Duration = Duration::from_millis(1_200);
        let mut examples = start_led_by(VICTIM, 0..1)?;
        examples.process(VICTIM)?.signal(Signal::Pause)?;
        await_event(&examples, "broker 1 is silent: ")?;
        examples.process(VICTIM)?.signal(Signal::Resume)?;
        await_event(&examples, "broker 1 is heard again")?;
        let center = format!("{}/metrics", examples.center.member(1)?.http_url());
        await_count(&center, "placement_false_signs_total")?;
        let peer = format!("http://{}/metrics", examples.address(OTHERS[0]));
        await_count(&peer, "placement_broker_false_silences_total")?;
        for _ in 0..REPEATS {
            examples.await_replicas()?;
            examples.process(VICTIM)?.signal(Signal::Pause)?;
            wait::outlast("the limit of silence", PAUSE);
            examples.process(VICTIM)?.signal(Signal::Resume)?;
            writes_everywhere(&examples)?;
        }
        examples.await_replicas()?;
        let events = events(&examples)?;
        ensure!(!events.contains("suspect"), events);
        Ok(())
    }

    #[test]
    fn leader_that_is_cut_off_from_its_followers_hands_over() -> Result<()> {
        let data = TempDir::new_in(binary::scratch()?)?;
        let (fleet, client) = Fleet::start(data.path())?;
        fleet.transfer_to(VICTIM.into())?;
        client.during(|| {
            wait::outlast("the first beats", FIRST_BEATS);
            for follower in OTHERS {
                fleet.network.hold(VICTIM.into(), follower.into());
                fleet.network.hold(follower.into(), VICTIM.into());
            }
            fleet.shows("events", "broker 1 is cut off: ")?;
            client.writes_everywhere()?;
            ensure!(fleet.leader()? != u64::from(VICTIM));
            fleet.network.heal();
            fleet.healthy()
        })
    }

    #[test]
    fn one_broken_link_changes_no_leader() -> Result<()> {
        let data = TempDir::new_in(binary::scratch()?)?;
        let (fleet, client) = Fleet::start(data.path())?;
        fleet.transfer_to(VICTIM.into())?;
        client.during(|| {
            wait::outlast("the first beats", FIRST_BEATS);
            let before = fleet.shard(GROUP)?;
            fleet.network.hold(VICTIM.into(), OTHERS[0].into());
            fleet.network.hold(OTHERS[0].into(), VICTIM.into());
            fleet.has_printed(VICTIM.into(), "broker 2 is silent")?;
            fleet.has_in_sync(GROUP, 2)?;
            wait::outlast("several limits of silence", SEVERAL_LIMITS);
            let after = fleet.shard(GROUP)?;
            ensure!(after["leader_epoch"] == before["leader_epoch"], after);
            let events = fleet.center.ctl().run("events")?;
            ensure!(
                !events.contains("is silent") && !events.contains("is cut off"),
                events
            );
            fleet.network.heal();
            fleet.healthy()
        })
    }

    #[test]
    fn broker_without_the_option_keeps_its_shards_while_it_hangs() -> Result<()> {
        let center = center_with_long_leases()?;
        let mut brokers = Brokers::under(&center)?;
        brokers.flags = vec!["--serve-without-center".into(), "--always-confirm".into()];
        brokers.add(VICTIM, "")?;
        brokers.flags = vec!["--fail-over-fast".into()];
        OTHERS
            .into_iter()
            .try_for_each(|node| brokers.add(node, ""))?;
        create_led_by_the_victim(&center, &brokers)?;
        wait::outlast("the first beats", FIRST_BEATS);
        brokers.process(VICTIM)?.signal(Signal::Pause)?;
        wait::outlast("several limits of silence", SEVERAL_LIMITS);
        let shard = first_shard(&center).context("the shard")?;
        ensure!(shard["leader"] == VICTIM, shard);
        for node in OTHERS {
            let printed = brokers.process(node)?.printed();
            ensure!(!printed.contains("broker 1 is silent"), printed);
        }
        Ok(())
    }

    #[test]
    fn replaced_leader_that_returns_without_the_center_follows_its_successor() -> Result<()> {
        let mut center = Cluster::start(Plan {
            size: 1,
            ..Plan::default()
        })?;
        // The victim reaches the center through a proxy. Its own socket would keep the news of the election for it.
        let (network, member) = (Network::new([CENTER])?, center.member(1)?);
        let endpoint: std::net::SocketAddr = member.endpoint().parse()?;
        network.register(CENTER, member.pid(), endpoint.port());
        let mut brokers = Brokers::under(&center)?;
        brokers.flags = vec!["--serve-without-center".into()];
        let direct = std::mem::replace(&mut brokers.center, network.addresses()[&CENTER].clone());
        brokers.add(VICTIM, "")?;
        network.register(VICTIM.into(), brokers.process(VICTIM)?.pid(), 0);
        brokers.center = direct;
        OTHERS
            .into_iter()
            .try_for_each(|node| brokers.add(node, ""))?;
        create_led_by_the_victim(&center, &brokers)?;

        let mut load = brokers.load(GROUP, 4)?;
        let acknowledged = brokers.acknowledged(GROUP);
        let await_appends = |what: &str| {
            let length = || std::fs::metadata(&acknowledged).map_or(0, |file| file.len());
            let before = length();
            wait::until(what, DEADLINE, || (length() > before).then_some(()))
        };
        await_appends("appends under the first leader")?;
        network.hold(CENTER, VICTIM.into());
        brokers.process(VICTIM)?.signal(Signal::Pause)?;
        let successor = wait::until("a successor", DEADLINE, || {
            let leader = first_shard(&center)?["leader"].as_u64()?;
            OTHERS.into_iter().find(|node| u64::from(*node) == leader)
        })?;
        await_appends("appends under the successor")?;
        center.kill(1)?;
        let successor = brokers.process(successor)?;
        let lease_ends = || successor.printed().matches("without the center").count();
        let before = lease_ends();
        wait::until("the end of the lease", DEADLINE, || {
            (lease_ends() > before).then_some(())
        })?;
        brokers.process(VICTIM)?.signal(Signal::Resume)?;
        // The first may stem from the time of the lease.
        for _ in 0..2 {
            await_appends("appends without the center")?;
        }
        load.stop()?;
        network.heal();
        center.restart(1)?;
        brokers.check(GROUP).map(drop)
    }
}
