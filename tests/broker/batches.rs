//! The library's API for batches, state machines and topics.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, ensure};
use futures::future::join_all;
use harness::{Server, wait};
use placement_broker::{
    Broker, Bytes, Error, NewBatch, Record, Running, Sequence, ShardId, Snapshot, StateMachine,
};
use placement_client::Client;
use placement_client::cluster::{NewGroup, Policy};

use super::DEADLINE;
use super::in_process::start_with;

/// Keeps its last command, and returns the offset.
#[derive(Default)]
struct Last(Bytes);

impl StateMachine for Last {
    fn apply(&mut self, offset: u64, record: Record) -> Bytes {
        assert_ne!(record.value, "poison");
        self.0 = record.value;
        offset.to_string().into()
    }

    fn snapshot(&self) -> Snapshot {
        Box::new([self.0.clone()].into_iter())
    }

    fn restore(&mut self, piece: Bytes) -> std::io::Result<()> {
        self.0 = piece;
        Ok(())
    }
}

struct Rig {
    running: Vec<Running>,
    brokers: BTreeMap<String, Broker>,
    server: Server,
}

impl Rig {
    async fn start() -> Result<Rig> {
        let server = Server::center()?;
        let (brokers, running) = Rig::open(&server).await?;
        server.ctl().run("cluster balance manual")?;
        Ok(Rig {
            running,
            brokers,
            server,
        })
    }

    async fn open(server: &Server) -> Result<(BTreeMap<String, Broker>, Vec<Running>)> {
        let center = Client::new([server.url()])?;
        start_with(&center, &server.dir().join("brokers"), |options| {
            options.state_machine(|group| group.starts_with("state"), Last::default)
        })
        .await
    }

    /// Creates the group if necessary, appends one record, and returns the leader.
    async fn leader(&self, group: &str) -> Result<(&Broker, ShardId)> {
        let any = self.brokers.values().next().unwrap();
        any.create_group(NewGroup::new(group, 1)).await?;
        let shard = any.shard(group, 0)?;
        let attempt = |address: Option<String>| async move {
            let broker = address.map_or(any, |address| &self.brokers[&address]);
            let batch = NewBatch::new(&["first"])
                .timestamp(100)
                .sequence(Sequence::new(1, 0));
            broker
                .append_batch(shard, batch)
                .await
                .map(|_| (broker, shard))
        };
        Ok(any.at_leader(DEADLINE, attempt).await?)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_broker_sees_a_topic_that_one_has_created_and_one_hosts() -> Result<()> {
    let rig = Rig::start().await?;
    let group = NewGroup::new("lone", 1).policy(Policy {
        replicas: 1,
        min_isr: 1,
        ..Policy::default()
    });
    let mut creations = 0;
    for broker in rig.brokers.values() {
        let view = broker.cluster_view().await?;
        creations += u32::from(broker.create_group(group.clone()).await?);
        assert_eq!(
            view.layout().shards[&broker.shard("lone", 0)?]
                .replicas
                .len(),
            1
        );
    }
    assert_eq!(creations, 1);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn server_that_panics_stops_its_broker() -> Result<()> {
    let mut rig = Rig::start().await?;
    let running = rig
        .running
        .remove(0)
        .with_server(async { assert_eq!(1, 2) });
    let ended = running.until(wait::rest(DEADLINE)).await;
    ensure!(ended.unwrap_err().to_string().contains("panicked"));
    Ok(())
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn batches_are_ordered_read_and_found_by_time() -> Result<()> {
        let rig = Rig::start().await?;
        let (broker, shard) = rig.leader("events").await?;
        let mut appender = broker.appender(shard);
        let mut results = Vec::new();
        for batch in [
            NewBatch::new(&["a", "b", "c"]).timestamp(300),
            NewBatch::opaque("zipped", 1_000_000).timestamp(200),
            NewBatch::new(&["d"]).timestamp(400),
            NewBatch::opaque("invalid", 0),
            NewBatch::new(&["behind it"]),
        ] {
            results.push(appender.append(batch).await);
        }
        let offsets = join_all(results)
            .await
            .into_iter()
            .map(|result| Some(result.ok()?.offset));
        assert_eq!(
            Vec::from_iter(offsets),
            [Some(1), Some(4), Some(1_000_004), None, None]
        );
        ensure!(appender.has_failed());

        let records = broker.read(shard, 2, 1 << 20).await?.records;
        ensure!(records.iter().map(|record| &record.value).eq(["b", "c"]));
        ensure!(
            broker
                .read(shard, 9, 1)
                .await
                .unwrap_err()
                .to_string()
                .contains("opaque")
        );
        assert_eq!(
            broker.read_batches(shard, 9, 1).await?.records[0].offsets,
            4..1_000_004
        );
        for (time_ms, offset) in [
            (0, 0),
            (150, 1),
            (300, 1),
            (301, 1_000_004),
            (401, 1_000_005),
        ] {
            assert_eq!(broker.offset_at(shard, time_ms).await?, offset);
        }

        rig.server.ctl().run("group settings events retention=1s")?;
        let expiry = async {
            while !broker.committed(shard).await?.is_empty() {
                wait::rest(Duration::from_millis(100)).await;
            }
            anyhow::Ok(())
        };
        tokio::time::timeout(DEADLINE, expiry).await??;
        let repeat = NewBatch::new(&["first"]).sequence(Sequence::new(1, 0));
        assert_eq!(broker.append_batch(shard, repeat).await?.offset, 0);
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn state_and_results_outlast_their_records_and_a_restart() -> Result<()> {
        let mut rig = Rig::start().await?;
        let (broker, shard) = rig.leader("state").await?;
        let once = Some(Sequence::new(7, 0));
        assert_eq!(broker.propose(shard, "once", once).await?, "1");
        for _ in 0..20 {
            broker.propose(shard, vec![7; 700_000], None).await?;
        }
        ensure!(broker.committed(shard).await?.start > 1);
        join_all(rig.running.drain(..).map(|running| running.until(async {}))).await;
        rig.server.ctl().run("group delete orders --yes")?;
        (rig.brokers, rig.running) = Rig::open(&rig.server).await?;
        let (broker, shard) = rig.leader("state").await?;
        assert_eq!(broker.propose(shard, "once", once).await?, "1");
        let length = |_| broker.query(shard, |last: &Last| last.0.len());
        assert_eq!(broker.at_leader(DEADLINE, length).await?, 700_000);
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn state_machine_that_panics_fails_only_its_shard() -> Result<()> {
        let rig = Rig::start().await?;
        let (broker, shard) = rig.leader("state-1").await?;
        ensure!(matches!(
            broker.propose(shard, "poison", None).await,
            Err(Error::OutcomeUnknown(_))
        ));
        let is_reported = || {
            rig.server
                .ctl()
                .run("cluster health")
                .is_ok_and(|text| text.contains("state machine has failed"))
        };
        wait::until_async("the report", DEADLINE, is_reported).await?;
        let (broker, shard) = rig.leader("state-2").await?;
        assert_eq!(broker.propose(shard, "fine", None).await?, "1");
        let (broker, shard) = rig.leader("orders").await?;
        ensure!(matches!(
            broker.propose(shard, "fine", None).await,
            Err(Error::Invalid(_))
        ));
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn forgotten_producer_goes_on_under_kafkas_rule() -> Result<()> {
        let server = Server::center()?;
        let center = Client::new([server.url()])?;
        let configure = placement_broker::Options::accept_unknown_producers;
        let (brokers, _running) =
            start_with(&center, &server.dir().join("brokers"), configure).await?;
        let (broker, shard) = super::super::in_process::leader_of(&brokers).await?;
        let append = |producer, number| {
            broker.append_batch(
                shard,
                NewBatch::new(&["x"]).sequence(Sequence::new(producer, number)),
            )
        };
        append(1, 0).await?;
        futures::future::try_join_all((2..11_402).map(|producer| append(producer, 0))).await?;
        let resumed = append(1, 1).await?;
        assert_eq!(append(1, 1).await?, resumed);
        assert_eq!(append(1, 3).await, Err(Error::OutOfSequence(2)));
        Ok(())
    }
}
