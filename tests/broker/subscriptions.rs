//! Slow and hung consumers with the default settings, and the options of a subscription.

use std::time::SystemTime;

use anyhow::{Context, Result, ensure};
use harness::{binary, wait};
use placement_client::cluster::cluster;
use placement_client::{Client, Code, Consumer, Seek, StartAt, Subscription};
use protocol::placement::v1;
use protocol::placement::v1::consumer_service_client::ConsumerServiceClient;
use serde_json::Value;
use tempfile::TempDir;
use tokio::runtime::Runtime;
use tokio::time::{Duration, timeout};

use super::DEADLINE;
use super::tiny::{self, Fleet};

pub(super) struct Rig {
    pub fleet: Fleet,
    pub producer: tiny::Client,
    pub client: Client,
}

impl Rig {
    /// The topic `orders` is created with these flags.
    pub fn run(flags: &str, test: impl AsyncFnOnce(Rig) -> Result<()>) -> Result<()> {
        let data = TempDir::new_in(binary::scratch()?)?;
        let (fleet, producer) = Fleet::start(data.path())?;
        fleet.center.ctl().run("group delete orders")?;
        fleet
            .center
            .ctl()
            .run(&format!("group create orders {flags}"))?;
        Runtime::new()?.block_on(async {
            let client = Client::new([fleet.center.endpoint()])?;
            timeout(
                2 * DEADLINE,
                test(Rig {
                    fleet,
                    producer,
                    client,
                }),
            )
            .await?
        })
    }

    pub fn ctl(&self, command: &str) -> Result<String> {
        self.fleet.center.ctl().run(command)
    }

    pub fn show(&self, topic: &str) -> Result<Value> {
        Ok(serde_json::from_str(
            &self.ctl(&format!("consumer show {topic} billing -o json"))?,
        )?)
    }

    pub fn write(&self, count: usize) -> Result<()> {
        (0..count)
            .try_for_each(|_| wait::until("a write", DEADLINE, || self.producer.write(0)).map(drop))
    }

    pub async fn join(&self) -> Result<Consumer> {
        Ok(self
            .client
            .consume(cluster("tiny", "main"), "orders", "billing")
            .await?)
    }
}

pub(super) fn subscription(name: &str) -> Subscription {
    Subscription::new(cluster("tiny", "main"), ["orders"], name)
}

/// With one call for each topic, as `consume` makes them.
#[test]
fn three_programs_share_six_topics() -> Result<()> {
    Rig::run("--shards 1", async |rig| {
        let mut service = ConsumerServiceClient::connect(format!(
            "http://{}",
            rig.fleet.center.endpoint().trim_start_matches("http://")
        ))
        .await?;
        let mut requests = Vec::new();
        for topic in 0..6 {
            rig.ctl(&format!("group create t{topic} --shards 1"))?;
            requests.extend((0..3).map(|program| v1::ConsumeRequest {
                consumer: Some(v1::Consumer {
                    cluster: Some(cluster("tiny", "main")),
                    group: format!("t{topic}"),
                    name: "billing".to_owned(),
                    incarnation: vec![program + 1; 16].into(),
                }),
                alias: program.to_string(),
                poll_age_ms: Some(0),
                ..Default::default()
            }));
        }
        let mut shares = [0; 3];
        for _ in 0..100 {
            shares = [0; 3];
            for request in &mut requests {
                let response = service.consume(request.clone()).await?.into_inner();
                (request.member, request.applied_revision) = (response.member, response.revision);
                shares[request.alias.parse::<usize>()?] += response.shards.len();
            }
            if shares == [2; 3] {
                break;
            }
            wait::rest(Duration::from_millis(200)).await;
        }
        assert_eq!(shares, [2; 3]);
        Ok(())
    })
}

mod slow {
    use super::*;

    #[test]
    fn slow_consumer_commits_although_another_has_joined() -> Result<()> {
        Rig::run("--shards 2", async |rig| {
            let mut first = rig.join().await?;
            let shards = first.poll_changes().await?.gained;
            let mut second = rig.join().await?;
            wait::rest(Duration::from_secs(16)).await;
            shards[0].commit(1).await?;
            let changes = first.poll_changes().await?;
            ensure!(
                timeout(Duration::from_secs(2), second.poll())
                    .await
                    .is_err()
            );
            first
                .commit(&[(&changes.shards[0], 2), (&changes.lost[0], 3)])
                .await?;
            ensure!(first.poll_changes().await?.lost.is_empty());
            assert_eq!(second.poll().await?[0].offset(), Some(3));
            Ok(())
        })
    }

    #[test]
    fn slow_consumer_keeps_its_shards_through_a_roll_and_a_visit() -> Result<()> {
        Rig::run("--shards 3 --elastic", async |rig| {
            let mut consumer = rig.join().await?;
            let shards = consumer.poll().await?;
            rig.fleet
                .center
                .ctl()
                .retry("shard roll orders/0", DEADLINE)?;
            wait::rest(Duration::from_secs(18)).await;
            shards[1].commit(1).await?;
            for visitor in [rig.join().await?, rig.join().await?] {
                visitor.leave().await?;
            }
            Ok(shards[2].commit(1).await?)
        })
    }

    #[test]
    fn hung_consumer_is_evicted_by_command_or_after_the_poll_limit() -> Result<()> {
        Rig::run("--shards 1", async |rig| {
            let mut first = rig.join().await?;
            first.poll().await?;
            let mut second = rig.join().await?;
            rig.ctl(&format!(
                "consumer evict orders billing {}",
                rig.show("orders")?["members"][0]["id"]
            ))?;
            second.poll().await?;
            rig.ctl("consumer update orders billing --poll-limit 2s")?;
            rig.write(1)?;
            rig.fleet.shows("consumer list", "stalled")?;
            first.poll().await?;
            rig.fleet.shows("events", "by an administrator")?;
            rig.fleet.shows("events", "exceeded the poll limit")
        })
    }

    #[test]
    fn offset_far_beyond_the_end_has_no_lag() -> Result<()> {
        Rig::run("--shards 1", async |rig| {
            rig.write(10)?;
            let mut consumer = rig.join().await?;
            rig.fleet.shows("consumer list", "10")?;
            consumer.poll().await?[0].commit(500).await?;
            assert_eq!(rig.show("orders")?["lag"], Value::Null);
            consumer.poll().await?[0].seek(Seek::Offset(11)).await?;
            rig.fleet.shows("consumer list", "beyond_end")
        })
    }

    #[test]
    fn consumers_start_seek_and_reset_by_time() -> Result<()> {
        Rig::run("--shards 1", async |rig| {
            rig.write(3)?;
            let mut consumer = rig
                .client
                .subscribe(subscription("billing").start(StartAt::Latest))
                .await?;
            assert_eq!(consumer.poll().await?[0].offset(), Some(3));
            let middle = SystemTime::UNIX_EPOCH.elapsed()?.as_millis() as u64;
            rig.write(2)?;
            for (target, offset) in [
                (Seek::Earliest, 0),
                (Seek::Latest, 5),
                (Seek::TimeMs(middle), 3),
            ] {
                consumer.poll().await?[0].seek(target).await?;
                let changes = consumer.poll_changes().await?;
                ensure!(changes.gained.is_empty() && changes.lost.is_empty());
                assert_eq!(changes.shards[0].offset(), Some(offset));
            }
            consumer.leave().await?;
            rig.ctl("consumer reset orders billing --to -2h")?;
            assert_eq!(rig.show("orders")?["lag"], 5);
            let findings = format!("{:?}", rig.ctl("doctor"));
            ensure!(findings.contains("lag and no member"), "{findings}");

            // A member that has to join again skips nothing.
            let mut consumer = rig
                .client
                .subscribe(subscription("billing").start(StartAt::Latest))
                .await?;
            let epoch = consumer.poll().await?[0].epoch();
            rig.ctl("group delete orders")?;
            rig.ctl("group create orders --shards 1")?;
            wait::until("a write", DEADLINE, || {
                rig.producer.request("?key=1", Some("new")).ok()
            })?;
            while !consumer
                .poll()
                .await
                .is_ok_and(|shards| shards[0].epoch() != epoch)
            {
                wait::back_off().await;
            }
            assert_eq!(consumer.poll().await?[0].offset(), None);
            Ok(())
        })
    }

    #[test]
    fn offset_that_retention_has_passed_moves_as_the_subscription_says() -> Result<()> {
        Rig::run("--shards 1 --setting retention=1s", async |rig| {
            rig.write(3)?;
            wait::until("the expiry", DEADLINE, || {
                rig.producer.request("/0", None).ok()?["records"][0]
                    .is_null()
                    .then_some(())
            })?;
            rig.ctl("group settings orders retention=1h")?;
            rig.write(2)?;
            rig.client
                .subscribe(subscription("fresh").start(StartAt::Latest))
                .await?;
            for (position, expected) in [
                (StartAt::Earliest, Ok(3)),
                (StartAt::Latest, Ok(5)),
                (StartAt::Error, Err(Some(Code::OutOfRange))),
            ] {
                let options = subscription(&format!("{position:?}")).on_expired(position);
                let mut earlier = rig.client.subscribe(options.clone()).await?;
                earlier
                    .poll()
                    .await?
                    .first()
                    .context("a shard")?
                    .commit(1)
                    .await?;
                earlier.leave().await?;
                let polled = rig.client.subscribe(options).await?.poll().await;
                assert_eq!(
                    polled
                        .map(|shards| shards[0].offset())
                        .map_err(|error| error.code()),
                    expected.map(Some)
                );
            }
            Ok(())
        })
    }
}
