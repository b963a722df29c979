//! Workers without ids.

use anyhow::{Result, bail, ensure};
use futures::{StreamExt, TryStreamExt, stream};
use harness::process::Signal;
use harness::usage::Usage;
use harness::{Server, wait};
use placement_client::broker::{FleetCommand, Registration};
use placement_client::cluster::{Caps, NodeState, Rules};
use placement_client::registry::Filter;
use tokio::time::timeout;

use super::brokers::name;
use super::scheduling::Worker;
use super::{DEADLINE, client};

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_can_keep_its_shards_without_the_center() -> Result<()> {
    let mut server = Server::center()?;
    let client = client([server.url()])?;
    let mut worker = Worker::of(&client, &Registration::ephemeral(name())?.keep_roles()).await?;
    client
        .create_assignment_group(&name(), "jobs", 1, Rules::default())
        .await?;
    let shard = worker.started().await?;
    server.process().signal(Signal::Pause)?;
    wait::until_async("the end of the lease", DEADLINE, || {
        !worker.broker.lease().is_exclusive()
    })
    .await?;
    ensure!(shard.is_held());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes: make agent-test"]
async fn ten_thousand_workers_leave_the_state_no_larger() -> Result<()> {
    const CONCURRENT: usize = 64;
    let mut server = Server::center()?;
    let client = client([server.url()])?;
    let mut admin = etcd_client::Client::connect([server.url()], None).await?;
    let mut sizes = Vec::new();
    for workers in [1, 5_000, 5_000] {
        let visits = stream::iter(0..workers).map(async |_| {
            let broker = client
                .register(&Registration::ephemeral(name())?, |_| {})
                .await?;
            broker.acted_on(broker.member().epoch, 0);
            wait::until_async("service", DEADLINE, || broker.state() == NodeState::Serving).await?;
            anyhow::Ok(())
        });
        visits
            .buffer_unordered(CONCURRENT)
            .try_collect::<()>()
            .await?;
        let mut view = client.follow(name());
        drop(
            timeout(
                DEADLINE,
                view.wait_for(|layout| layout.revision > 0 && layout.nodes.is_empty()),
            )
            .await??,
        );
        ensure!(
            client
                .registry(name())
                .list(Filter::default())
                .await?
                .is_empty()
        );
        let mut snapshot = admin.snapshot().await?;
        let mut bytes = 0;
        while let Some(part) = snapshot.message().await? {
            bytes += part.blob().len();
        }
        let resident = Usage::of(server.process().pid())?.resident_bytes >> 20;
        println!(
            "after {workers} more workers: a backup of {bytes} bytes, {resident} MiB resident"
        );
        sizes.push(bytes);
    }
    ensure!(sizes.iter().all(|size| *size == sizes[0]), "{sizes:?}");
    Ok(())
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_worker_keeps_to_its_cap_and_gets_a_new_id_when_forgotten() -> Result<()> {
        let server = Server::center()?;
        let client = client([server.url()])?;
        let registration = Registration::ephemeral(name())?.caps(Caps {
            replicas: Some(1),
            leaders: None,
        });
        let mut first = Worker::of(&client, &registration).await?;
        client
            .create_assignment_group(&name(), "jobs", 3, Rules::default())
            .await?;
        let shard = first.started().await?;
        let mut view = client.follow(name());
        let layout = timeout(DEADLINE, view.wait_for(|layout| layout.shards.len() == 3))
            .await??
            .clone();
        ensure!(
            layout
                .shards
                .values()
                .filter(|shard| shard.leader != 0)
                .count()
                == 1
        );

        first.broker.suspend_heartbeats(true);
        drop(timeout(DEADLINE, view.wait_for(|layout| layout.nodes.is_empty())).await??);
        first.broker.suspend_heartbeats(false);
        timeout(DEADLINE, first.broker.ended()).await?;
        let mut second = Worker::of(&client, &registration).await?;
        ensure!(second.broker.member().node > first.broker.member().node);
        ensure!(second.started().await?.is_held() && !shard.is_held());
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_broadcast_has_the_results_and_does_not_wait_for_a_worker_that_is_gone() -> Result<()>
    {
        let server = Server::center()?;
        let client = client([server.url()])?;
        let worker = Worker::of(&client, &Registration::ephemeral(name())?).await?;
        let gone = Worker::of(&client, &Registration::ephemeral(name())?).await?;
        let registry = client.registry(name());
        let id = registry.publish("version", "", 10 * DEADLINE).await?;
        drop(gone);
        let FleetCommand::Broadcast(request) =
            timeout(DEADLINE, worker.broker.commands().next()).await??
        else {
            bail!("expected the broadcast");
        };
        request.answer(Ok("1.2".to_owned())).await?;
        ensure!(
            registry.broadcast_results(id).await?
                == [(worker.broker.member().node, "1.2".to_owned())].into()
        );
        let closed = async {
            while !registry
                .broadcast(id)
                .await?
                .is_some_and(|broadcast| broadcast.closed)
            {
                wait::back_off().await;
            }
            Ok(())
        };
        timeout(DEADLINE, closed).await?
    }
}
