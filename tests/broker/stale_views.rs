//! A broker whose view may be stale does not say that something is missing.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::{Server, binary, wait};
use placement_broker::{Broker, Delivery, Error, Producer, ShardId};
use placement_client::cluster::cluster;
use tempfile::TempDir;

use super::DEADLINE;
use super::in_process::{leader_of, start_with};
use super::tiny::{BROKERS, CENTER, Client, Fleet, Launch};

/// The broker without replicas, which the tests cut off from the center.
const CUT_OFF: u64 = BROKERS;

fn has_status(
    client: &Client,
    node: u64,
    path: &str,
    body: Option<&str>,
    status: u16,
) -> Result<()> {
    wait::until(&format!("{status} for {path}"), DEADLINE, || {
        let (found, _) = client.ask(node, path, body).ok()?;
        (found == status).then_some(())
    })
}

/// Runs `create` behind the back of one broker, and checks what that broker says of the new `paths`.
fn cut_off_broker_is_unavailable(
    program: &str,
    create: impl FnOnce(&Fleet, &Client) -> Result<()>,
    paths: &[&str],
) -> Result<()> {
    let data = TempDir::new_in(binary::scratch()?)?;
    let program = Some(binary::example(program)?);
    let launches = (1..=BROKERS).map(|node| {
        let launch = Launch {
            program: program.clone(),
            ..Launch::default()
        };
        (node, launch)
    });
    let (fleet, client) = Fleet::start_with(data.path(), BTreeMap::from_iter(launches))?;
    fleet
        .center
        .ctl()
        .run(&format!("broker cordon {CUT_OFF}"))?;
    has_status(&client, CUT_OFF, "absent/0", None, 404)?;
    fleet.network.hold(CUT_OFF, CENTER);
    fleet.network.hold(CENTER, CUT_OFF);
    create(&fleet, &client)?;
    let is_unavailable = || {
        paths.iter().try_for_each(|path| {
            let (status, text) = client.ask(CUT_OFF, path, None)?;
            ensure!(status == 503, "{path}: {status} {text}");
            Ok(())
        })
    };
    // The broker most likely still has its lease.
    is_unavailable()?;
    fleet.has_printed(CUT_OFF, "serving without the center")?;
    is_unavailable()?;
    fleet.network.heal();
    has_status(&client, CUT_OFF, "absent/0", None, 404)
}

/// The errors of the calls that name a group, a shard or a broker that does not exist.
async fn errors_for_missing(broker: &Broker, producer: &Producer, known: ShardId) -> Vec<Error> {
    let anywhere = broker.anywhere(Duration::ZERO);
    let in_other_group = ShardId { group: 99, ..known };
    let errors = [
        broker.shard("absent", 0).err(),
        broker.shard("orders", 99).err(),
        broker.shard_of("absent", "key").err(),
        broker.call(99, "request").await.err(),
        anywhere.committed(in_other_group).await.err(),
        producer.send_to(99, "value").await.err(),
    ];
    Vec::from_iter(errors.map(|error| error.expect("an error")))
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_find_nothing_missing_without_the_center() -> Result<()> {
    let mut server = Server::center()?;
    let center = placement_client::Client::new([server.url()])?;
    let data = server.dir().join("brokers");
    let (brokers, _running) =
        start_with(&center, &data, |options| options.serve_without_center()).await?;
    let (broker, shard) = leader_of(&brokers).await?;
    let leaders = center.leaders(cluster("log", "main"), "orders").await?;
    let producer = Producer::new(leaders, DEADLINE, async |_: Delivery| Ok(0));
    for error in errors_for_missing(broker, &producer, shard).await {
        ensure!(matches!(error, Error::NotFound(_)), "{error:?}");
    }
    server.kill()?;
    wait::until_async("the end of the lease", DEADLINE, || !broker.has_lease()).await?;
    for error in errors_for_missing(broker, &producer, shard).await {
        ensure!(matches!(error, Error::Unavailable(_)), "{error:?}");
    }
    assert_eq!(broker.shard("orders", 0), Ok(shard));
    Ok(())
}

mod slow {
    use super::*;

    #[test]
    fn cut_off_store_does_not_deny_an_acknowledged_key() -> Result<()> {
        let write = |_: &Fleet, client: &Client| has_status(client, 1, "new/key", Some(""), 200);
        cut_off_broker_is_unavailable("tiny_store", write, &["new/key"])
    }

    #[test]
    fn cut_off_broker_does_not_deny_a_new_topic_or_partition() -> Result<()> {
        let create = |fleet: &Fleet, _: &Client| {
            let ctl = fleet.center.ctl();
            ctl.run("group create new --shards 1")?;
            ctl.run("group update orders --shards 6 --yes").map(drop)
        };
        cut_off_broker_is_unavailable("tiny_broker", create, &["orders/5", "new/0"])
    }
}
