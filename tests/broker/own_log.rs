//! An application's own log, with only the methods that version 0.5.0 required.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::{Server, binary, ports, wait};
use placement_broker::{Broker, Directory, Extent, FileLog, Log, Record, ShardId, conformance};
use placement_client::Client;
use tempfile::TempDir;

use super::DEADLINE;

/// The log blocks while it is closed.
#[derive(Default)]
struct Gate {
    is_closed: AtomicBool,
    has_timed_out: AtomicBool,
}

struct Basic(FileLog, Arc<Gate>);

impl Log for Basic {
    fn shards(&self) -> Vec<ShardId> {
        self.0.shards()
    }

    /// It is first asked about a new shard while a layout is applied.
    fn extent(&self, shard: ShardId) -> Extent {
        let gate = &self.1;
        let is_open = || (!gate.is_closed.load(Relaxed)).then_some(());
        if wait::until("the gate", DEADLINE / 4, is_open).is_err() {
            gate.has_timed_out.store(true, Relaxed);
            gate.is_closed.store(false, Relaxed);
        }
        self.0.extent(shard)
    }

    fn read(&mut self, shard: ShardId, offset: u64, bytes: usize) -> io::Result<Vec<Record>> {
        self.0.read(shard, offset, bytes)
    }

    fn append(&mut self, shard: ShardId, records: &[Record]) -> io::Result<()> {
        self.0.append(shard, records)
    }

    fn truncate(&mut self, shard: ShardId, end: u64) -> io::Result<()> {
        self.0.truncate(shard, end)
    }

    fn reset(&mut self, shard: ShardId, start: u64) -> io::Result<()> {
        self.0.reset(shard, start)
    }

    fn sync(&mut self) -> io::Result<()> {
        self.0.sync()
    }
}

#[test]
fn log_without_the_optional_methods_conforms() -> Result<()> {
    let open = |directory: &Directory| Ok(Basic(FileLog::open(directory)?, Arc::default()));
    conformance::check(TempDir::new_in(binary::scratch()?)?, open, |_| "x".into())
        .map_err(anyhow::Error::msg)
}

mod slow {
    use super::*;

    #[tokio::test]
    async fn log_that_blocks_in_a_layout_stops_neither_the_runtime_nor_the_heartbeats() -> Result<()>
    {
        let server = Server::center()?;
        let [port] = ports::several()?;
        let options = harness::embedded::options(1, port, server.dir().join("broker"))?;
        let gate = Arc::new(Gate::default());
        let shared = Arc::clone(&gate);
        let open = |directory: &Directory| Ok(Basic(FileLog::open(directory)?, shared));
        let (broker, _running) = Broker::start(Client::new([server.url()])?, options, open).await?;
        gate.is_closed.store(true, Relaxed);
        for name in ["first", "second"] {
            let line = format!("group create {name} --shards 1 --replicas 1 --min-isr 1");
            wait::until_async(&line, DEADLINE, || server.ctl().run(&line).is_ok()).await?;
            wait::until_async(name, DEADLINE, || broker.shard(name, 0).is_ok()).await?;
            wait::rest(Duration::from_secs(2)).await;
        }
        let page = broker.metrics().await;
        gate.is_closed.store(false, Relaxed);
        ensure!(!gate.has_timed_out.load(Relaxed), "the runtime has hung");
        ensure!(
            page.contains("\nplacement_broker_blocked 1")
                && page.contains("\nplacement_broker_has_lease 1"),
            page
        );
        let shard = broker.shard("first", 0)?;
        broker
            .at_leader(DEADLINE, |_| broker.append(shard, vec!["plain".into()]))
            .await?;
        let refused = broker
            .append_batch(shard, placement_broker::NewBatch::new(&["new"]))
            .await;
        ensure!(refused.unwrap_err().to_string().contains("keeps_batches"));
        ensure!(
            broker
                .offset_at(shard, 0)
                .await
                .unwrap_err()
                .to_string()
                .contains("seek")
        );
        Ok(())
    }
}
