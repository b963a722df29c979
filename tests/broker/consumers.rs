//! A consumer group of the Rust client reads from `tiny_broker`, and retention limits what there is to read.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use harness::{binary, wait};
use placement_client::cluster::cluster;
use placement_client::{ConsumedShard, Consumer, Error, Options};
use serde_json::Value;
use tempfile::TempDir;
use tokio::runtime::Runtime;
use tokio::time::{Duration, timeout};

use super::DEADLINE;
use super::tiny::Fleet;

const RECORDS: usize = 40;

fn poll(runtime: &Runtime, consumer: &mut Consumer) -> Vec<ConsumedShard> {
    runtime
        .block_on(async { timeout(Duration::from_millis(200), consumer.poll()).await })
        .map_or(Vec::new(), Result::unwrap)
}

fn read(runtime: &Runtime, shard: &ConsumedShard) -> Option<Vec<String>> {
    let url = format!(
        "http://{}/orders/{}?offset={}",
        shard.address()?,
        shard.number(),
        shard.offset().unwrap_or(0)
    );
    let mut batch: Value = ureq::get(url).call().ok()?.body_mut().read_json().ok()?;
    runtime
        .block_on(shard.commit(batch["next"].as_u64()?))
        .ok()?;
    serde_json::from_value(batch["records"].take()).ok()
}

#[test]
fn consumers_read_each_record_through_the_death_of_a_member_and_of_a_broker() -> Result<()> {
    let data = TempDir::new_in(binary::scratch()?)?;
    let (mut fleet, producer) = Fleet::start(data.path())?;
    let endpoint = fleet.center.endpoint();
    let join = |runtime: &Runtime| {
        runtime.block_on(async {
            Options::new([&endpoint])
                .client()?
                .consume(cluster("tiny", "main"), "orders", "billing")
                .await
        })
    };
    let produce = || {
        (0..RECORDS)
            .try_for_each(|_| wait::until("a write", DEADLINE, || producer.write(0)).map(drop))
    };
    let [own, doomed] = [Runtime::new()?, Runtime::new()?];
    let [mut first, mut second] = [join(&own)?, join(&doomed)?];
    produce()?;
    fleet.shows("consumer list orders", &RECORDS.to_string())?;
    let mut records = Vec::new();
    wait::until("two shards each", DEADLINE, || {
        (poll(&own, &mut first).len() == 2 && poll(&doomed, &mut second).len() == 2).then_some(())
    })?;
    for shard in poll(&doomed, &mut second) {
        records.extend(wait::until("a read", DEADLINE, || read(&doomed, &shard))?);
    }
    drop(doomed);
    produce()?;
    fleet.kill(fleet.leader()?)?;
    wait::until("all records", DEADLINE, || {
        records.extend(
            poll(&own, &mut first)
                .iter()
                .filter_map(|shard| read(&own, shard))
                .flatten(),
        );
        (records.len() >= 2 * RECORDS).then_some(())
    })?;
    assert_eq!(BTreeSet::from_iter(&records).len(), 2 * RECORDS);
    let lag = r#"placement_consumer_lag_records{kind="tiny",cluster="main",group="orders",consumer="billing"} 0"#;
    let metrics = format!("{}/metrics", fleet.center.http_url());
    wait::until(lag, DEADLINE, || {
        ureq::get(&metrics)
            .call()
            .ok()?
            .body_mut()
            .read_to_string()
            .ok()
            .filter(|page| page.contains(lag))
    })?;

    let ctl = fleet.center.ctl();
    let before = own.block_on(first.poll())?.remove(0);
    for (command, cause) in [
        ("reset orders billing --to 999", "has the offsets 0 to"),
        ("delete orders billing", "has members"),
    ] {
        let refusal = format!("{:?}", ctl.run(&format!("consumer {command}")));
        ensure!(refusal.contains(cause), "{refusal}");
    }
    ctl.run("consumer reset orders billing --to earliest")?;
    assert_eq!(own.block_on(before.commit(999)), Err(Error::Deposed));
    wait::until("the reset", DEADLINE, || {
        poll(&own, &mut first)
            .first()?
            .offset()
            .is_none()
            .then_some(())
    })?;
    own.block_on(async { first.poll().await?[0].commit(999).await })?;
    fleet.shows("consumer show orders billing", "beyond the end")?;
    own.block_on(first.leave())?;
    ctl.run("consumer reset orders billing --to latest")?;
    let shown: Value = serde_json::from_str(&ctl.run("consumer show orders billing -o json")?)?;
    ensure!(shown["lag"] == 0, "{shown}");
    ctl.run("consumer delete orders billing")?;
    ensure!(!ctl.run("consumer list")?.contains("billing"));
    Ok(())
}

mod slow {
    use super::*;

    #[test]
    fn quiet_key_range_keeps_only_the_sealed_shards_with_its_keys() -> Result<()> {
        let data = TempDir::new_in(binary::scratch()?)?;
        let (fleet, producer) = Fleet::start(data.path())?;
        let ctl = fleet.center.ctl();
        ctl.run("load settings --report-interval-ms 500")?;
        ctl.run("group delete orders")?;
        ctl.run("group create orders --shards 1 --elastic --setting retention=32KiB")?;
        let write = |bytes| {
            wait::until("a write", DEADLINE, || {
                producer
                    .request("?key=busy", Some(&"x".repeat(bytes)))
                    .ok()?["shard"]
                    .as_u64()
            })
        };
        write(1)?;
        ctl.retry("shard split orders/0", DEADLINE)?;
        let busy = write(1)?;
        // The busy shard gets a quiet descendant too, which has none of its keys.
        ctl.retry("shard merge orders/1 orders/2", DEADLINE)?;
        ctl.retry("shard split orders/3", DEADLINE)?;
        write(40_000)?;
        let left = wait::until("the deletion of the busy range's shard", DEADLINE, || {
            ctl.run("shard list")
                .ok()
                .filter(|list| !list.contains(&format!("orders/{busy}")))
        })?;
        ensure!(left.contains("orders/0"), "{left}");
        Ok(())
    }
}
