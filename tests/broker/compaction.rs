//! Compaction on real files, with the compactor of the guide.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use anyhow::{Context, Result, ensure};
use harness::{Server, binary, ports, wait};
use placement_broker::{
    Broker, Bytes, Compactor, Error, FileLog, NewBatch, RecordKey, Running, Sequence, ShardId,
    StoredBatch,
};
use placement_client::Client;

use super::DEADLINE;
use super::compaction_guide::{KeyValues, load};

const KEYS: u64 = 200;
const VALUE_BYTES: usize = 1_000;
/// Far below what the tests write, and above the live values with the last batch.
const CLEAN_BYTES: u64 = 3 * KEYS * VALUE_BYTES as u64;

/// The guide's compactor, which panics at the key `poison` while its flag is set.
#[derive(Clone, Default)]
struct Fragile(Arc<AtomicBool>);

impl Compactor for Fragile {
    fn keys(&self, batch: &StoredBatch) -> io::Result<Vec<RecordKey>> {
        let is_poison = |value: &Bytes| value.starts_with(b"poison");
        assert!(!(self.0.load(Relaxed) && batch.values.iter().any(is_poison)));
        KeyValues.keys(batch)
    }
}

struct Fleet {
    brokers: BTreeMap<u32, (Broker, Running)>,
    center: Server,
    ports: [u16; 3],
    compactor: Fragile,
}

/// What was written to one shard.
struct Table {
    shard: ShardId,
    state: BTreeMap<Bytes, Bytes>,
    /// The sequence number of the next batch.
    number: u64,
}

impl Fleet {
    async fn start() -> Result<Fleet> {
        let mut fleet = Fleet {
            brokers: BTreeMap::new(),
            center: Server::center()?,
            ports: ports::several()?,
            compactor: Fragile::default(),
        };
        for node in 1..=3 {
            fleet.spawn(node).await?;
        }
        Ok(fleet)
    }

    fn data(&self, node: u32) -> PathBuf {
        self.center.dir().join(format!("broker{node}"))
    }

    async fn spawn(&mut self, node: u32) -> Result<()> {
        let options =
            harness::embedded::options(node, self.ports[node as usize - 1], self.data(node))?
                .compactor(self.compactor.clone());
        let center = Client::new([self.center.url()])?;
        let started = Broker::start(center, options, FileLog::open).await?;
        self.brokers.insert(node, started);
        Ok(())
    }

    async fn stop(&mut self, node: u32) -> Result<()> {
        let (_, running) = self.brokers.remove(&node).context("a broker")?;
        running.until(async {}).await?.finish()?;
        Ok(())
    }

    fn any(&self) -> &Broker {
        &self.brokers.values().next().expect("a broker").0
    }

    async fn create(&self, name: &str, setting: &str) -> Result<Table> {
        let line = format!("group create {name} --shards 1 --setting {setting}");
        wait::until_async(&line, DEADLINE, || self.center.ctl().run(&line).is_ok()).await?;
        wait::until_async(name, DEADLINE, || self.any().shard(name, 0).is_ok()).await?;
        Ok(Table {
            shard: self.any().shard(name, 0)?,
            state: BTreeMap::new(),
            number: 0,
        })
    }

    /// Writes about 5 MB of updates, in which a third of the `keys` end up deleted.
    async fn update(&self, table: &mut Table, keys: std::ops::Range<u64>) -> Result<()> {
        let anywhere = self.any().anywhere(DEADLINE);
        for round in (0..25).rev() {
            let records = keys.clone().map(|key| {
                let name = Bytes::from(format!("key{key}"));
                if (key + round) % 3 == 0 {
                    table.state.remove(&name);
                    return format!("key{key}");
                }
                let value = format!("{:>VALUE_BYTES$}", table.number);
                table.state.insert(name, value.clone().into());
                format!("key{key}={value}")
            });
            let records = Vec::from_iter(records);
            for part in records.chunks(30) {
                let batch = NewBatch::new(part).sequence(Sequence::new(7, table.number));
                anywhere.append_batch(table.shard, batch).await?;
                table.number += part.len() as u64;
            }
        }
        // The last batch is never cleaned.
        anywhere.append(table.shard, vec!["last=".into()]).await?;
        table.state.insert("last".into(), Bytes::new());
        Ok(())
    }

    fn segments(&self, node: u32, shard: ShardId) -> Vec<PathBuf> {
        let prefix = format!("{}-{}-", shard.group, shard.number);
        let is_own = |path: &PathBuf| {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            name.starts_with(&prefix) && name.ends_with(".log")
        };
        let entries = fs::read_dir(self.data(node).join("logs")).into_iter();
        let paths = entries.flatten().flatten().map(|entry| entry.path());
        paths.filter(is_own).collect()
    }

    /// Waits until each running broker has only the live values in its files, and a reader finds no tombstone.
    async fn await_clean(&self, table: &Table) -> Result<()> {
        let size = |path: &PathBuf| path.metadata().map_or(0, |file| file.len());
        let is_small = |node: &u32| {
            let bytes: u64 = self.segments(*node, table.shard).iter().map(size).sum();
            (1..CLEAN_BYTES).contains(&bytes)
        };
        wait::until_async("small logs", DEADLINE, || self.brokers.keys().all(is_small)).await?;
        let anywhere = self.any().anywhere(DEADLINE);
        let records = async || {
            let (mut count, mut rest) = (0, anywhere.committed(table.shard).await?);
            while !rest.is_empty() {
                for batch in anywhere
                    .read_batches(table.shard, rest.start, 1 << 20)
                    .await?
                    .records
                {
                    (count, rest.start) = (count + batch.values.len(), batch.offsets.end);
                }
            }
            anyhow::Ok(count)
        };
        let waiting = async {
            while records().await? != table.state.len() {
                wait::rest(std::time::Duration::from_millis(100)).await;
            }
            anyhow::Ok(())
        };
        tokio::time::timeout(DEADLINE, waiting)
            .await
            .context("tombstones stay")?
    }

    /// Has each replica lead in turn, and checks its state and its producers.
    async fn check_each_replica(&self, name: &str, table: &Table) -> Result<()> {
        for (node, (broker, _)) in &self.brokers {
            let line = format!("shard transfer {name}/0 --to {node}");
            let transfer = || self.center.ctl().run(&line);
            let waited = wait::until_async(&line, DEADLINE, || transfer().is_ok()).await;
            waited.with_context(|| format!("{:?}", transfer()))?;
            broker
                .at_leader(DEADLINE, |_| broker.committed(table.shard))
                .await?;
            ensure!(load(&broker.anywhere(DEADLINE), table.shard).await? == table.state);
            let early = NewBatch::new(&["x"]).sequence(Sequence::new(7, table.number + 1));
            let refused = broker.append_batch(table.shard, early).await;
            assert_eq!(refused, Err(Error::OutOfSequence(table.number)));
        }
        Ok(())
    }

    async fn await_health(&self, holds: impl Fn(&str) -> bool) -> Result<()> {
        let health = || self.center.ctl().run("cluster health").unwrap_or_default();
        let waited = wait::until_async("the health", DEADLINE, || holds(&health())).await;
        waited.with_context(health)
    }
}

fn copy_tree(from: &Path, to: &Path) -> Result<()> {
    let status = std::process::Command::new("cp")
        .arg("-a")
        .args([from, to])
        .status()?;
    ensure!(status.success());
    Ok(())
}

#[test]
fn guide_has_the_tested_code() -> Result<()> {
    let (_, code) = include_str!("compaction_guide.rs")
        .split_once("\n\n")
        .context("code")?;
    let guide = fs::read_to_string(binary::workspace().join("docs/guides/compaction.md"))?;
    ensure!(guide.contains(&format!("```rust\n{code}```")));
    Ok(())
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn deleted_keys_stay_deleted_through_an_old_disk_an_empty_one_and_corruption()
    -> Result<()> {
        let mut fleet = Fleet::start().await?;
        let mut table = fleet.create("settings", "compaction=1s").await?;
        fleet.update(&mut table, 0..KEYS).await?;
        fleet.await_clean(&table).await?;
        let gap = fleet.any().anywhere(DEADLINE).read(table.shard, 0, 1).await;
        ensure!(
            gap.unwrap_err()
                .to_string()
                .contains("compaction has removed")
        );

        // The backup has values of the keys that are deleted next.
        let backup = fleet.center.dir().join("backup");
        fleet.stop(3).await?;
        copy_tree(&fleet.data(3), &backup)?;
        fleet.spawn(3).await?;
        fleet.update(&mut table, 1..KEYS / 2).await?;
        let deletions = (KEYS / 2..KEYS).map(|key| Bytes::from(format!("key{key}")));
        let deletions = Vec::from_iter(deletions.chain(["last=".into()]));
        table.state.retain(|key, _| !deletions.contains(key));
        let anywhere = fleet.any().anywhere(DEADLINE);
        anywhere.append(table.shard, deletions).await?;
        anywhere.append(table.shard, vec!["last=".into()]).await?;
        fleet.await_clean(&table).await?;
        fleet.stop(3).await?;
        fs::remove_dir_all(fleet.data(3))?;
        fs::rename(backup, fleet.data(3))?;
        fleet.spawn(3).await?;
        fleet.check_each_replica("settings", &table).await?;

        fleet.stop(2).await?;
        fs::remove_dir_all(fleet.data(2).join("logs"))?;
        fleet.spawn(2).await?;
        fleet.check_each_replica("settings", &table).await?;

        fleet.stop(1).await?;
        for path in fleet.segments(1, table.shard) {
            let mut bytes = fs::read(&path)?;
            bytes
                .iter_mut()
                .skip(100)
                .step_by(20_000)
                .for_each(|byte| *byte ^= 1);
            fs::write(path, bytes)?;
        }
        fleet.spawn(1).await?;
        fleet.check_each_replica("settings", &table).await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn health_names_the_command_that_gives_up_the_lost_records_of_the_only_replica()
    -> Result<()> {
        let mut fleet = Fleet::start().await?;
        // Without a pass, the largest file is a segment of the log.
        let flags = "compaction=1s --setting compaction.min_lag=1h --replicas 1";
        let mut table = fleet.create("single", flags).await?;
        fleet.update(&mut table, 0..KEYS).await?;
        let shard = table.shard;
        let shown = fleet.center.ctl().run("shard show single/0 -o json")?;
        let leader = serde_json::from_str::<serde_json::Value>(&shown)?["leader"].as_u64();
        let owner = leader.context("a leader")? as u32;
        // A start moves all records from the write-ahead log to their segments.
        fleet.stop(owner).await?;
        fleet.spawn(owner).await?;
        fleet.stop(owner).await?;
        let size = |path: &PathBuf| path.metadata().map_or(0, |file| file.len());
        let largest = fleet.segments(owner, shard).into_iter().max_by_key(size);
        let path = largest.context("a segment")?;
        let mut bytes = fs::read(&path)?;
        // This byte is in a value of the first batch, which later ones have replaced.
        bytes[1_500] ^= 1;
        fs::write(path, bytes)?;
        fleet.spawn(owner).await?;

        let line = "shard give-up single/0 --offsets 0..30";
        fleet.await_health(|health| health.contains(line)).await?;
        let ctl = fleet.center.ctl();
        ctl.run(line)?;
        ensure!(load(&fleet.any().anywhere(DEADLINE), shard).await? == table.state);
        let (code, text) = ctl.outcome(line)?;
        ensure!(code == 1 && text.contains("no lost records"), text);
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn compactor_that_panics_stops_only_its_shard_and_shows_in_health() -> Result<()> {
        let fleet = Fleet::start().await?;
        fleet.compactor.0.store(true, Relaxed);
        let mut sick = fleet.create("sick", "compaction=1s").await?;
        let anywhere = fleet.any().anywhere(DEADLINE);
        anywhere.append(sick.shard, vec!["poison=1".into()]).await?;
        sick.state.insert("poison".into(), "1".into());
        fleet.update(&mut sick, 0..KEYS).await?;
        let mut sound = fleet.create("sound", "compaction=1s").await?;
        fleet.update(&mut sound, 0..KEYS).await?;
        fleet.await_clean(&sound).await?;
        fleet
            .await_health(|health| health.contains("in sick/0, compaction is stuck"))
            .await?;
        let page = fleet.any().metrics().await;
        ensure!(
            page.contains("\nplacement_broker_compaction_failing_replicas 1\n"),
            page
        );
        assert_eq!(
            anywhere.read(sick.shard, 0, 100_000).await?.records[1].value,
            "key0"
        );

        fleet.compactor.0.store(false, Relaxed);
        fleet.await_clean(&sick).await?;
        fleet
            .await_health(|health| !health.is_empty() && !health.contains("compaction"))
            .await?;
        // The center refuses such a value, but 0.8.0 may have stored one.
        let ctl = fleet.center.ctl();
        ctl.run("broker config placement.own_settings=compaction")?;
        fleet.create("misspelled", "compaction=true").await?;
        fleet
            .await_health(|health| health.contains("such as compaction=1d"))
            .await
    }
}
