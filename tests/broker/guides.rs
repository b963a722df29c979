//! The code and the commands of the guides, in the faults of which the README says that they outlast them.

use std::sync::Mutex;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::{Brokers, Server, binary, wait};
use placement_broker::{Broker, Bytes, Error, Record};
use placement_client::cluster::NewGroup;

use super::DEADLINE;
use super::crashes::center_with_long_leases;
use super::in_process::start_with;

/// The flags of the example broker for the options that the README names.
const OPTIONS: [&str; 1] = ["--fail-over-fast"];

/// What the reader of [`deliver`] has got.
static RECEIVED: Mutex<Vec<Bytes>> = Mutex::new(Vec::new());

fn document(path: &str) -> Result<String> {
    std::fs::read_to_string(binary::workspace().join(path)).context(path.to_owned())
}

async fn send_to_reader(records: Vec<Record>) {
    let values = records.into_iter().map(|record| record.value);
    RECEIVED.lock().unwrap().extend(values);
}

/// Delivers a partition to its only reader, and deletes what that has read.
async fn deliver(broker: Broker, queue: u32) -> Result<(), Error> {
    broker.wait_for_group("queues").await?;
    let shard = broker.shard("queues", queue)?;
    let anywhere = broker.anywhere(Duration::from_secs(15));
    anywhere.append(shard, vec![Bytes::from("welcome")]).await?;
    let mut offset = anywhere.committed(shard).await?.start;
    let (delivered, mut due) = tokio::sync::watch::channel(offset);
    // A deletion needs the center, so the delivery does not wait for it.
    let mut deleting = tokio::task::JoinSet::new();
    let deleter = anywhere.clone();
    deleting.spawn(async move {
        while due.changed().await.is_ok() {
            let offset = *due.borrow_and_update();
            if let Err(error) = deleter.delete_before(shard, offset).await {
                eprintln!("the records before {offset} stay for now: {error}");
                tokio::time::sleep(Duration::from_secs(1)).await;
                due.mark_changed();
            }
        }
    });
    loop {
        tokio::select! {
            () = anywhere.wait_for(shard, offset) => {}
            () = broker.lease_lost() => return Ok(()), // other brokers may take this one for dead
            () = broker.stopping() => break,
        }
        let records = anywhere.read(shard, offset, 1 << 20).await?.records;
        offset += records.len() as u64;
        send_to_reader(records).await;
        delivered.send_replace(offset);
    }
    // One last attempt, so that the next delivery repeats nothing.
    let once = broker.anywhere(Duration::ZERO);
    once.delete_before(shard, offset).await.map(drop)
}

#[test]
fn guide_has_the_tested_delivery() -> Result<()> {
    let function = |text: &str| {
        let (_, rest) = text.split_once("\nasync fn deliver(broker")?;
        Some(rest.split_once("\n}\n")?.0.to_owned())
    };
    let tested = function(include_str!("guides.rs")).context("the function")?;
    let guide = document("docs/guides/build-a-broker.md")?;
    assert_eq!(function(&guide), Some(tested));
    Ok(())
}

/// Kills one of three brokers that have the options with which a document or script starts its own.
fn fails_over_within_the_lease(path: &str) -> Result<()> {
    const NODES: [u32; 3] = [1, 2, 3];
    const SHARDS: u32 = 6;
    let text = document(path)?.replace("\\\n", "");
    let starts = Vec::from_iter(text.lines().filter(|line| line.contains(" serve --node ")));
    ensure!(!starts.is_empty(), "{path} starts no broker");
    let is_given = |option: &&str| starts.iter().all(|line| line.contains(option));
    let center = center_with_long_leases()?;
    let mut brokers = Brokers::under(&center)?;
    brokers.flags = Vec::from_iter(OPTIONS.into_iter().filter(is_given).map(str::to_owned));
    NODES.iter().try_for_each(|node| brokers.add(*node, ""))?;
    brokers.create_group("orders", SHARDS)?;
    let takes_writes = |brokers: &Brokers| {
        wait::until("writes to all shards", DEADLINE, || {
            (brokers.probe("orders").ok()?.len() == SHARDS as usize).then_some(())
        })
    };
    takes_writes(&brokers)?;
    brokers.kill(3)?;
    takes_writes(&brokers).context("no failover before the end of the lease")?;
    assert_eq!(brokers.flags, OPTIONS);
    Ok(())
}

#[test]
fn brokers_of_the_quick_start_fail_over_at_once() -> Result<()> {
    fails_over_within_the_lease("docs/getting-started/quick-start.md")
}

#[test]
fn brokers_of_the_demo_fail_over_at_once() -> Result<()> {
    fails_over_within_the_lease("bin/demo.sh")
}

#[test]
fn readmes_name_the_options() -> Result<()> {
    for path in ["README.md", "README.zh-CN.md"] {
        let text = document(path)?;
        ensure!(text.contains("`fail_over_fast`"), "{path} lacks the option");
    }
    Ok(())
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn delivery_goes_on_without_the_center_and_deletes_afterwards() -> Result<()> {
        let mut server = Server::center()?;
        let center = placement_client::Client::new([server.url()])?;
        let (brokers, _running) = start_with(&center, &server.dir().join("brokers"), |options| {
            let options = options.fail_over_fast();
            options.group(NewGroup::new("queues", 1))
        })
        .await?;
        let broker = brokers.values().next().context("a broker")?;
        wait::until_async("the group", DEADLINE, || broker.shard("queues", 0).is_ok()).await?;
        let shard = broker.shard("queues", 0)?;
        let is_deleted_before = |offset| {
            brokers
                .values()
                .all(|one| one.first_offset(shard) == offset)
        };
        let outage = async {
            wait::until_async("the first deletion", DEADLINE, || is_deleted_before(1)).await?;
            server.kill()?;
            let has_lease = || brokers.values().any(Broker::has_lease);
            wait::until_async("the end of the leases", DEADLINE, || !has_lease()).await?;
            for value in ["first", "second", "third"] {
                let anywhere = broker.anywhere(DEADLINE);
                anywhere.append(shard, vec![value.into()]).await?;
                let is_received = || RECEIVED.lock().unwrap().contains(&value.into());
                wait::until_async(value, DEADLINE, is_received).await?;
            }
            server.restart()?;
            wait::until_async("the last deletion", DEADLINE, || is_deleted_before(4)).await
        };
        tokio::select! {
            ended = deliver(broker.clone(), 0) => anyhow::bail!("the delivery has ended: {ended:?}"),
            result = outage => result?,
        }
        let received = RECEIVED.lock().unwrap();
        assert_eq!(*received, ["welcome", "first", "second", "third"]);
        Ok(())
    }
}
