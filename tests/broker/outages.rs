//! Brokers that serve without the center. `OUTAGE_SECONDS` sets how long the center stays away under load.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use harness::{Server, binary, wait};
use placement_broker::{Delivery, Error, Exit, Producer};
use placement_client::cluster::cluster;
use tempfile::TempDir;

use super::DEADLINE;
use super::in_process::{leader_of, start_with};
use super::tiny::{BROKERS, CENTER, Client, Fleet, Launch, SHARDS, beside};

/// Longer than a fence takes.
const OUTAGE_SECONDS: u64 = 8;

fn outage_time() -> Result<Duration> {
    let chosen = std::env::var("OUTAGE_SECONDS").ok();
    let seconds = chosen.map_or(Ok(OUTAGE_SECONDS), |text| text.parse())?;
    Ok(Duration::from_secs(seconds))
}

/// Waits until every broker has logged `text`.
fn all_print(fleet: &Fleet, text: &str) -> Result<()> {
    (1..=BROKERS).try_for_each(|node| fleet.has_printed(node, text))
}

fn leader_epochs(fleet: &Fleet) -> Result<Vec<serde_json::Value>> {
    let epoch = |number| {
        let shown = fleet
            .center
            .ctl()
            .run(&format!("shard show orders/{number} -o json"))?;
        Ok(serde_json::from_str::<serde_json::Value>(&shown)?["leader_epoch"].take())
    };
    (0..SHARDS).map(epoch).collect()
}

/// Repeats `request` from before `begin` until after `end`, which follows `begin` after the outage. No request may
/// fail, and no leader may change.
fn serves_through(
    fleet: &mut Fleet,
    request: impl Fn(u64) -> Result<()> + Sync,
    [begin, end]: [fn(&mut Fleet) -> Result<()>; 2],
) -> Result<()> {
    wait::until("a run of requests", DEADLINE, || {
        (0..4 * SHARDS).try_for_each(&request).ok()
    })?;
    let epochs = leader_epochs(fleet)?;
    ensure!(epochs.iter().all(serde_json::Value::is_u64), "{epochs:?}");
    let (count, longest_ms) = (AtomicU64::new(0), AtomicU64::new(0));
    let failures = Mutex::new(Vec::new());
    let timed = || {
        let began = Instant::now();
        let result = request(count.fetch_add(1, Relaxed));
        longest_ms.fetch_max(began.elapsed().as_millis() as u64, Relaxed);
        failures.lock().unwrap().extend(result.err());
    };
    beside(2, timed, || {
        let (began, time) = (Instant::now(), outage_time()?);
        begin(fleet)?;
        wait::until("the outage", time + DEADLINE, || {
            (began.elapsed() > time || !failures.lock().unwrap().is_empty()).then_some(())
        })?;
        if let Some(failure) = failures.lock().unwrap().pop() {
            return Err(failure.context("a request fails without the center"));
        }
        all_print(fleet, "serving without the center")?;
        end(fleet)?;
        all_print(fleet, "the lease is renewed")?;
        fleet.healthy()?;
        (1..=BROKERS).try_for_each(|node| {
            fleet.shows(
                "events",
                &format!("broker {node} has served without the center"),
            )
        })
    })?;
    println!("{count:?} requests, of which the longest took {longest_ms:?} ms");
    let failures = failures.into_inner()?;
    ensure!(failures.is_empty(), "{failures:?}");
    ensure!(leader_epochs(fleet)? == epochs, "a leader has changed");
    Ok(())
}

/// Writes through any broker, and reads the end of a log.
fn write_and_read(client: &Client, number: u64) -> Result<()> {
    let written = client.request(&format!("?key={number}"), Some("record"))?;
    let (shard, offset) = (
        &written["shard"],
        written["offset"].as_u64().context("an offset")?,
    );
    let read = client.request(&format!("/{shard}?offset={}", offset + 1), None)?;
    ensure!(read["records"].is_array(), "{read}");
    Ok(())
}

const KILL_AND_RESTART: [fn(&mut Fleet) -> Result<()>; 2] = [
    |fleet| fleet.center.kill(),
    |fleet| fleet.center.restart().map(drop),
];

#[test]
fn log_serves_while_the_center_is_down() -> Result<()> {
    let data = TempDir::new_in(binary::scratch()?)?;
    let (mut fleet, client) = Fleet::start(data.path())?;
    serves_through(
        &mut fleet,
        |number| write_and_read(&client, number),
        KILL_AND_RESTART,
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn rolling_restart_stops_no_broker_while_the_center_is_down() -> Result<()> {
    /// Three times the brokers' shutdown timeout.
    const WATCH_TIME: Duration = Duration::from_secs(3);
    static BROADCASTS: AtomicU64 = AtomicU64::new(0);
    let mut server = Server::center()?;
    let center = placement_client::Client::new([server.url()])?;
    let data = server.dir().join("brokers");
    let (brokers, mut running) = start_with(&center, &data, |options| {
        options
            .serve_without_center()
            .shutdown_timeout(WATCH_TIME / 3)
            .on_broadcast(|_, _, _| Ok(BROADCASTS.fetch_add(1, Relaxed).to_string()))
    })
    .await?;
    let (leader, shard) = leader_of(&brokers).await?;
    let registry = center.registry(cluster("log", "main"));
    let id = registry.start_restart(vec![1], 2 * DEADLINE).await?;
    let reaches_broker = async {
        while registry
            .restart(id)
            .await?
            .is_none_or(|restart| restart.node != 1)
        {
            wait::back_off().await;
        }
        anyhow::Ok(())
    };
    tokio::time::timeout(DEADLINE, reaches_broker).await??;
    // A broker gets its commands in order, so the broadcast proves that it has the restart.
    registry.publish("after", "", DEADLINE).await?;
    wait::until_async("the broadcast", DEADLINE, || BROADCASTS.load(Relaxed) == 3).await?;
    server.kill()?;
    wait::until_async("the end of the leases", DEADLINE, || {
        !brokers.values().any(|broker| broker.has_lease())
    })
    .await?;

    let mut restarting = tokio::spawn(running.remove(0).until(std::future::pending()));
    let early = tokio::time::timeout(WATCH_TIME, &mut restarting).await;
    ensure!(early.is_err(), "the broker has stopped: {early:?}");
    leader.append(shard, vec!["during".into()]).await?;
    server.restart()?;
    ensure!(tokio::time::timeout(DEADLINE, restarting).await??? == Exit::Restart);
    Ok(())
}

mod slow {
    use super::*;

    #[test]
    fn store_serves_while_the_center_is_down() -> Result<()> {
        let data = TempDir::new_in(binary::scratch()?)?;
        let program = Some(binary::example("tiny_store")?);
        let launch = |node| {
            (
                node,
                Launch {
                    program: program.clone(),
                    ..Launch::default()
                },
            )
        };
        let (mut fleet, client) =
            Fleet::start_with(data.path(), BTreeMap::from_iter((1..=BROKERS).map(launch)))?;
        let increment_and_read = |number: u64| {
            let path = format!("/{}", number % 16);
            let (written, read) = (
                client.request(&path, Some(""))?,
                client.request(&path, None)?,
            );
            ensure!(
                written.is_u64() && read.as_u64() >= written.as_u64(),
                "{read} after {written}"
            );
            Ok(())
        };
        serves_through(&mut fleet, increment_and_read, KILL_AND_RESTART)
    }

    #[test]
    fn center_that_hears_no_broker_disturbs_none() -> Result<()> {
        let data = TempDir::new_in(binary::scratch()?)?;
        let (mut fleet, client) = Fleet::start(data.path())?;
        let isolate = |fleet: &mut Fleet| {
            fleet.network.isolate(CENTER);
            fleet.shows("cluster health", "may be serving without it")
        };
        let heal = |fleet: &mut Fleet| {
            fleet.network.heal();
            Ok(())
        };
        serves_through(
            &mut fleet,
            |number| write_and_read(&client, number),
            [isolate, heal],
        )
    }

    #[test]
    fn leader_that_alone_is_cut_off_redirects_to_its_successor() -> Result<()> {
        let data = TempDir::new_in(binary::scratch()?)?;
        let (fleet, client) = Fleet::start(data.path())?;
        client.during(|| {
            let old = fleet.leader()?;
            fleet.network.hold(old, CENTER);
            fleet.network.hold(CENTER, old);
            wait::until("a redirect", DEADLINE, || {
                let (status, _) = client.ask(old, "orders/0?offset=0", None).ok()?;
                (status == 307).then_some(())
            })?;
            ensure!(fleet.leader()? != old);
            client.writes_everywhere()
        })
    }

    #[test]
    fn shard_whose_replica_dies_without_the_center_refuses_appends_and_reads() -> Result<()> {
        let data = TempDir::new_in(binary::scratch()?)?;
        let (mut fleet, client) = Fleet::start(data.path())?;
        fleet.add_topic("news")?;
        wait::until("a write", DEADLINE, || {
            client
                .ask(1, "news?key=a", Some("old"))
                .ok()
                .filter(|(status, _)| *status == 200)
        })?;
        fleet.center.kill()?;
        all_print(&fleet, "serving without the center")?;
        ensure!(client.metric(1, "serving_without_center") == Some(1.0));
        ensure!(client.metric(1, "served_without_center_seconds_total") > Some(0.0));
        fleet.kill(2)?;
        let is_refused = |path: &str, body| {
            client.ask(1, path, body).is_ok_and(|(status, text)| {
                status == 503 && text.contains("broker 2 does not confirm")
            })
        };
        wait::until("a refused read at the end", DEADLINE, || {
            is_refused("news/0?offset=1", None).then_some(())
        })?;
        ensure!(is_refused("news?key=a", Some("new")));
        ensure!(is_refused("news/0?offset=0", None));
        Ok(())
    }

    #[test]
    fn leader_that_is_cut_off_returns_no_record_of_a_topic_that_was_created_anew() -> Result<()> {
        let data = TempDir::new_in(binary::scratch()?)?;
        let (fleet, client) = Fleet::start(data.path())?;
        fleet.add_topic("news")?;
        wait::until("a write", DEADLINE, || {
            let (status, _) = client.ask(1, "news?key=a", Some("old")).ok()?;
            (status == 200).then_some(())
        })?;
        fleet.network.isolate(1);
        let ctl = fleet.center.ctl();
        ctl.run("group delete news")?;
        ctl.retry("group create news --shards 1 --replicas 2", DEADLINE)?;
        fleet.has_printed(1, "serving without the center")?;
        let (status, text) = client.ask(1, "news/0?offset=0", None)?;
        ensure!(status == 503, "{status}: {text}");
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn producer_goes_on_without_the_center_until_the_time_limit() -> Result<()> {
        const LIMIT: Duration = Duration::from_secs(6);
        let mut server = Server::center()?;
        let center = placement_client::Client::new([server.url()])?;
        let data = server.dir().join("brokers");
        let (brokers, _running) = start_with(&center, &data, |options| {
            options.serve_without_center_for(LIMIT)
        })
        .await?;
        let (leader, shard) = leader_of(&brokers).await?;
        let targets = brokers.clone();
        let deliver = move |delivery: Delivery| {
            let broker = targets[&delivery.address].clone();
            async move { broker.append(shard, delivery.values).await }
        };
        let producer = Producer::new(
            center.leaders(cluster("log", "main"), "orders").await?,
            LIMIT,
            deliver,
        );
        server.kill()?;
        wait::until_async("the end of the lease", DEADLINE, || !leader.has_lease()).await?;
        ensure!(leader.is_serving());
        producer.send("key", "without the center").await?;
        let end = leader.committed(shard).await?.end;
        ensure!(matches!(
            leader.read(shard, end + 1, 1).await,
            Err(Error::OutOfRange(_))
        ));

        tokio::time::timeout(DEADLINE, leader.wait_for(shard, end)).await?;
        ensure!(!leader.is_serving(), "a long poll has ended early");
        let refusal = leader.read(shard, 0, 1).await.err();
        ensure!(
            refusal
                == Some(Error::Unavailable(
                    "the broker's lease has expired".to_owned()
                )),
            "{refusal:?}"
        );
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn broker_without_the_option_stops_with_its_lease() -> Result<()> {
        let mut server = Server::center()?;
        let center = placement_client::Client::new([server.url()])?;
        let (brokers, _running) =
            start_with(&center, &server.dir().join("brokers"), |options| options).await?;
        let (leader, shard) = leader_of(&brokers).await?;
        server.kill()?;
        wait::until_async("the end of the lease", DEADLINE, || !leader.has_lease()).await?;
        ensure!(!leader.is_serving());
        ensure!(matches!(
            leader.read(shard, 0, 1).await,
            Err(Error::Unavailable(_))
        ));
        ensure!(matches!(
            leader.append(shard, vec!["late".into()]).await,
            Err(Error::Unavailable(_))
        ));
        Ok(())
    }
}
