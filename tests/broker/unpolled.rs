//! An application's future that is no longer polled, or a call of theirs that never returns, holds up nothing else.

use std::future::ready;
use std::sync::mpsc;
use std::time::Duration;

use anyhow::{Result, ensure};
use futures::{FutureExt, StreamExt, stream};
use harness::{Server, wait};
use placement_broker::{Bytes, Delivery, Producer, Record, Snapshot, StateMachine};
use placement_client::Client;
use placement_client::cluster::cluster;
use tokio::time::timeout;

use super::DEADLINE;
use super::in_process::{leader_of, start_with};

#[tokio::test]
async fn record_that_is_left_unpolled_in_a_full_queue_stops_no_other() -> Result<()> {
    let server = Server::center()?;
    let center = Client::new([server.url()])?;
    let _brokers = start_with(&center, &server.dir().join("brokers"), |options| options).await?;
    let leaders = center.leaders(cluster("log", "main"), "orders").await?;
    let producer = Producer::new(leaders, DEADLINE, |_: Delivery| ready(Ok(0)));
    let mut sends = Vec::from_iter((0..2_000).map(|_| Box::pin(producer.send("key", "early"))));
    ensure!(sends.iter_mut().all(|send| send.now_or_never().is_none()));
    ensure!(
        timeout(DEADLINE / 4, producer.send("key", "late"))
            .await
            .is_ok(),
        "a record waits"
    );
    Ok(())
}

/// Never returns from `apply`, nor from `drop`.
struct Stuck;

fn hang() {
    let (_kept, never) = mpsc::sync_channel::<()>(0);
    let _ = never.recv_timeout(2 * DEADLINE);
}

impl StateMachine for Stuck {
    fn apply(&mut self, _: u64, _: Record) -> Bytes {
        hang();
        Bytes::new()
    }

    fn snapshot(&self) -> Snapshot {
        Box::new(std::iter::empty())
    }

    fn restore(&mut self, _: Bytes) -> std::io::Result<()> {
        Ok(())
    }
}

impl Drop for Stuck {
    fn drop(&mut self) {
        hang();
    }
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn reads_that_are_left_unpolled_stop_no_other() -> Result<()> {
        let server = Server::center()?;
        let center = Client::new([server.url()])?;
        let (brokers, _running) =
            start_with(&center, &server.dir().join("brokers"), |options| options).await?;
        let (broker, shard) = leader_of(&brokers).await?;
        // By the end of the second checkpoint, the records of the first have left the memory.
        for _ in 0..45 {
            broker.append(shard, vec![vec![0; 1 << 20].into()]).await?;
        }
        let mut reads = stream::iter(0..16)
            .map(|offset| broker.read(shard, offset % 4, 1))
            .buffered(16);
        reads.next().await.transpose()?;
        wait::rest(Duration::from_secs(1)).await;
        ensure!(
            timeout(DEADLINE / 4, broker.read(shard, 0, 1))
                .await
                .is_ok_and(|read| read.is_ok()),
            "an old read waits"
        );
        Ok(())
    }

    #[test]
    fn state_machine_that_is_stuck_does_not_keep_the_program_from_ending() -> Result<()> {
        let server = Server::center()?;
        let (url, data) = (server.url(), server.dir().join("brokers"));
        let program = std::thread::spawn(move || {
            tokio::runtime::Runtime::new()?.block_on(async {
                let configure =
                    |options: placement_broker::Options| options.state_machine(|_| true, || Stuck);
                let (brokers, running) = start_with(&Client::new([url])?, &data, configure).await?;
                let (broker, shard) = leader_of(&brokers).await?;
                broker.append(shard, vec!["command".into()]).await?;
                for exit in futures::future::join_all(
                    running.into_iter().map(|running| running.until(async {})),
                )
                .await
                {
                    exit?.finish()?;
                }
                anyhow::Ok(())
            })
        });
        wait::until("the end of the program", DEADLINE / 2, || {
            program.is_finished().then_some(())
        })?;
        program.join().unwrap()
    }
}
