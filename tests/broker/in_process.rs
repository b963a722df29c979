//! The library's API: the producer, long polls, and who may replicate under TLS.

use futures::FutureExt;
use std::collections::BTreeMap;
use std::future::{poll_fn, ready};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::task::Poll;
use std::time::Duration;

use anyhow::{Result, ensure};
use futures::future::{join_all, try_join_all};
use harness::{Ctl, Kind, Server, binary, ports, wait};
use placement_broker::{Broker, Delivery, Exit, FileLog, Options, Producer, Running};
use placement_client::cluster::{NewGroup, NodeState, cluster};
use placement_client::{Client, Tls};
use tempfile::TempDir;
use tokio::time::timeout;
use tonic::metadata::MetadataValue;

use super::DEADLINE;

/// Three brokers by their addresses, with a group of one shard.
async fn start(center: &Client, data: &Path) -> Result<(BTreeMap<String, Broker>, Vec<Running>)> {
    start_with(center, data, |options| options).await
}

pub(super) async fn start_with(
    center: &Client,
    data: &Path,
    configure: impl Fn(Options) -> Options,
) -> Result<(BTreeMap<String, Broker>, Vec<Running>)> {
    let starts = (1..).zip(ports::several::<3>()?).map(async |(node, port)| {
        let options = harness::embedded::options(node, port, data.join(node.to_string()))?;
        let (broker, running) =
            Broker::start(center.clone(), configure(options), FileLog::open).await?;
        wait::until_async("it serves", DEADLINE, || {
            broker.view().layout().nodes[&node].state() == NodeState::Serving
        })
        .await?;
        // The first lease comes with a later heartbeat, and a broker that never had one does not serve on.
        wait::until_async("its lease", DEADLINE, || broker.has_lease()).await?;
        anyhow::Ok(((format!("127.0.0.1:{port}"), broker), running))
    });
    let started = try_join_all(starts).await?.into_iter().unzip();
    center
        .create(&cluster("log", "main"), NewGroup::new("orders", 1))
        .await?;
    Ok(started)
}

/// The leader of `orders/0`, once it has taken a record.
pub(super) async fn leader_of(
    brokers: &BTreeMap<String, Broker>,
) -> Result<(&Broker, placement_broker::ShardId)> {
    let any = brokers.values().next().unwrap();
    wait::until_async("the group", DEADLINE, || any.shard("orders", 0).is_ok()).await?;
    let shard = any.shard("orders", 0)?;
    let attempt = |address: Option<String>| async move {
        let broker = address.map_or(any, |address| &brokers[&address]);
        broker
            .append(shard, vec!["first".into()])
            .await
            .map(|_| (broker, shard))
    };
    Ok(any.at_leader(DEADLINE, attempt).await?)
}

async fn producer(center: &Client, brokers: BTreeMap<String, Broker>) -> Result<Producer> {
    let deliver = move |delivery: Delivery| {
        let broker = brokers[&delivery.address].clone();
        async move {
            broker
                .append(broker.shard("orders", delivery.shard)?, delivery.values)
                .await
        }
    };
    Ok(Producer::new(
        center.leaders(cluster("log", "main"), "orders").await?,
        DEADLINE,
        deliver,
    ))
}

#[tokio::test(flavor = "multi_thread")]
async fn long_poll_on_many_shards_names_only_those_to_read() -> Result<()> {
    const SHARDS: u32 = 30;
    let server = Server::center()?;
    let center = Client::new([server.url()])?;
    let (brokers, running) = start(&center, &server.dir().join("brokers")).await?;
    server.ctl().run("cluster balance manual")?;
    center
        .create(&cluster("log", "main"), NewGroup::new("many", SHARDS))
        .await?;
    let broker = brokers.values().next().unwrap();
    wait::until_async("the group", DEADLINE, || broker.shard("many", 0).is_ok()).await?;
    let (mut led, mut foreign) = (Vec::new(), Vec::new());
    for number in 0..SHARDS {
        let shard = broker.shard("many", number)?;
        let attempt = async |address: Option<String>| {
            let leader = address.as_ref().map_or(broker, |address| &brokers[address]);
            leader.committed(shard).await.map(|_| address.is_none())
        };
        let is_led = broker.at_leader(DEADLINE, attempt).await?;
        if is_led { &mut led } else { &mut foreign }.push((shard, 0));
    }
    let with_foreign = led.iter().chain(&foreign[..1]).copied();
    assert_eq!(broker.wait_for_any(with_foreign).await, [foreign[0].0]);

    let mut poll = std::pin::pin!(broker.wait_for_any(led.clone()));
    ensure!(
        timeout(Duration::from_millis(200), &mut poll)
            .await
            .is_err()
    );
    broker.append(led[2].0, vec!["news".into()]).await?;
    assert_eq!(timeout(DEADLINE, poll).await?, [led[2].0]);

    led[2].1 = 1;
    drop(running);
    ensure!(
        !timeout(DEADLINE, broker.wait_for_any(led))
            .await?
            .is_empty()
    );
    Ok(())
}

#[tokio::test]
async fn record_that_waits_for_a_full_queue_is_not_overtaken() -> Result<()> {
    const QUEUED: u64 = 1_024;
    let server = Server::center()?;
    let center = Client::new([server.url()])?;
    let _brokers = start(&center, &server.dir().join("brokers")).await?;
    let end = AtomicU64::new(0);
    let deliver =
        move |delivery: Delivery| ready(Ok(end.fetch_add(delivery.values.len() as u64, Relaxed)));
    let producer = Producer::new(
        center.leaders(cluster("log", "main"), "orders").await?,
        DEADLINE,
        deliver,
    );
    let mut sends = Vec::from_iter((0..=QUEUED).map(|_| Box::pin(producer.send("key", "early"))));
    ensure!(sends.iter_mut().all(|send| send.now_or_never().is_none()));
    let waiting = sends.pop().unwrap();
    try_join_all(sends).await?;
    let (later, earlier) = futures::future::try_join(producer.send("key", "late"), waiting).await?;
    assert_eq!([earlier.offset, later.offset], [QUEUED, QUEUED + 1]);
    Ok(())
}

#[tokio::test]
async fn records_for_a_child_wait_for_those_queued_for_its_ancestors() -> Result<()> {
    const KEYS: usize = 8;
    let server = Server::center()?;
    let center = Client::new([server.url()])?;
    let name = cluster("log", "main");
    let (brokers, _running) = start(&center, &server.dir().join("brokers")).await?;
    server.ctl().run("cluster balance manual")?;
    center
        .create(&name, NewGroup::new("events", 1).elastic())
        .await?;
    let leaders = center.leaders(name.clone(), "events").await?;
    let (release, released) = tokio::sync::watch::channel(false);
    let reached = brokers.clone();
    let producer = Producer::new(leaders.clone(), DEADLINE, move |delivery: Delivery| {
        let broker = reached[&delivery.address].clone();
        let is_held = !*released.borrow() && delivery.values[0] == "0";
        async move {
            if is_held {
                return Err(placement_broker::Error::Unavailable("held back".to_owned()));
            }
            broker
                .append(broker.shard("events", delivery.shard)?, delivery.values)
                .await
        }
    });
    let mut sends = Vec::new();
    for (round, (parents, children)) in [(&[0][..], 2), (&[1, 2], 1), (&[3], 3)]
        .into_iter()
        .enumerate()
    {
        for key in 0..KEYS {
            let mut send = Box::pin(producer.send(key.to_string(), round.to_string()));
            ensure!((&mut send).now_or_never().is_none());
            sends.push(send);
        }
        center.reshard(&name, "events", parents, children).await?;
        wait::until_async("the children", DEADLINE, || {
            leaders.shard(parents[0]).is_none()
        })
        .await?;
    }
    release.send(true)?;
    let written = try_join_all(sends).await?;
    for key in 0..KEYS {
        ensure!(
            written[key..]
                .iter()
                .step_by(KEYS)
                .is_sorted_by_key(|record| (record.shard, record.offset)),
            "{written:?}"
        );
    }

    let leader = &brokers[&leaders.shard(written[0].shard).unwrap().address];
    let shard = leader.shard("events", written[0].shard)?;
    ensure!(
        leader
            .delete(shard)
            .await
            .is_err_and(|error| error.to_string().contains("not sealed"))
    );
    leader.roll(shard).await?;
    timeout(
        DEADLINE,
        leader.wait_for(shard, leader.committed(shard).await?.end),
    )
    .await?;
    ensure!(leader.read(shard, 0, 1 << 20).await?.is_last);
    assert_eq!(
        leader.append(shard, vec!["late".into()]).await,
        Err(placement_broker::Error::Sealed)
    );
    leader.delete(shard).await?;
    ensure!(center.shard(&name, "events", shard.number).await.is_err());
    Ok(())
}

/// Whether a caller without TLS that names itself as broker 2 gets a stream from broker 1.
async fn may_follow(broker: &Broker) -> Result<bool> {
    let nodes = broker.view().layout().nodes.clone();
    let mut grpc = tonic::client::Grpc::new(
        tonic::transport::Endpoint::new(format!("http://{}", nodes[&1].addresses[0]))?
            .connect_lazy(),
    );
    let mut request = tonic::Request::new(futures::stream::pending::<()>());
    request.metadata_mut().insert_bin(
        "follower-bin",
        MetadataValue::from_bytes(&nodes[&2].incarnation),
    );
    grpc.ready().await?;
    let codec = tonic_prost::ProstCodec::<(), ()>::default();
    Ok(grpc
        .streaming(
            request,
            "/placement.broker.v1.Replication/Follow".parse()?,
            codec,
        )
        .await
        .is_ok())
}

#[tokio::test(flavor = "multi_thread")]
async fn signal_while_the_log_closes_turns_a_restart_into_a_stop() -> Result<()> {
    let server = Server::center()?;
    let center = Client::new([server.url()])?;
    let data = server.dir().join("brokers");
    let (_brokers, mut running) = start(&center, &data).await?;
    let shutdown_mark = || std::fs::read(data.join("1/stopped")).ok();
    let unmarked = shutdown_mark();
    let signal = async || {
        poll_fn(|_| {
            if shutdown_mark() != unmarked {
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        })
        .await
    };
    let registry = center.registry(cluster("log", "main"));
    registry.start_restart(vec![1], DEADLINE).await?;
    let exit = timeout(DEADLINE, running.remove(0).until_each(signal)).await??;
    ensure!(exit == Exit::Stop, "{exit:?}");
    Ok(())
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn producer_keeps_its_order_through_a_failover() -> Result<()> {
        let server = Server::center()?;
        let center = Client::new([server.url()])?;
        let (brokers, mut running) = start(&center, &server.dir().join("brokers")).await?;
        let producer = producer(&center, brokers.clone()).await?;
        let leaders = center.leaders(cluster("log", "main"), "orders").await?;
        let first = leaders.shard(0).unwrap();
        drop(running.remove(first.node as usize - 1));
        wait::until_async("its end", DEADLINE, || {
            brokers[&first.address]
                .writer(Default::default())
                .is_err_and(|error| error.to_string().contains("stopped"))
        })
        .await?;

        let written =
            join_all((0..3_000).map(|number| producer.send("key", number.to_string()))).await;
        ensure!(
            written
                .into_iter()
                .map(|result| result.map(|written| written.offset))
                .eq((0..3_000).map(Ok))
        );
        let leader = &brokers[&leaders.shard(0).unwrap().address];
        let shard = leader.shard("orders", 0)?;
        let mut poll = std::pin::pin!(leader.wait_for(shard, 3_000));
        ensure!(
            timeout(Duration::from_millis(200), &mut poll)
                .await
                .is_err()
        );
        producer.send("key", "last").await?;
        timeout(DEADLINE, poll).await?;
        ensure!(
            leader
                .read(shard, 2_999, 100)
                .await?
                .records
                .iter()
                .map(|record| &record.value)
                .eq(["2999", "last"])
        );
        leader.writer(shard)?.put("offset", "3001").await?;
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn brokers_of_a_center_with_tls_replicate_only_over_tls() -> Result<()> {
        let directory = TempDir::new_in(binary::scratch()?)?;
        let file = |name| directory.path().join("certificates").join(name);
        for line in [
            "cert init --dir certificates",
            "cert issue --dir certificates member 1",
        ] {
            Ctl::default().in_directory(&directory).run(line)?;
        }
        let config = format!(
            "[tls]\ncert = {:?}\nkey = {:?}",
            file("node-1.crt"),
            file("node-1.key")
        );
        let secure = Server::start(
            Kind::Center,
            harness::Options {
                config,
                ..Default::default()
            },
        )?;
        let plain = Server::center()?;
        let tls = Tls::from_files(&file("client-ca.crt"), None)?;
        for (server, center) in [
            (&plain, Client::new([plain.url()])?),
            (
                &secure,
                placement_client::Options::new([secure.endpoint()])
                    .tls(tls)
                    .client()?,
            ),
        ] {
            let (brokers, _running) = start(&center, &server.dir().join("brokers")).await?;
            producer(&center, brokers.clone())
                .await?
                .send("key", "value")
                .await?;
            for broker in brokers.values() {
                let values = vec!["relayed".into()];
                let (_, shard) = leader_of(&brokers).await?;
                broker.anywhere(DEADLINE).append(shard, values).await?;
            }
            assert_eq!(
                may_follow(brokers.values().next().unwrap()).await?,
                !center.uses_tls()
            );
        }
        Ok(())
    }
}
