//! A group as one object: its settings, its creation with brokers away, batches, and lookups by listener.

use anyhow::{Context, Result, ensure};
use harness::{Server, wait};
use placement_client::Code;
use placement_client::cluster::{GroupChange, Leaders, NewGroup, NodeState, Policy};
use tokio::time::timeout;

use super::brokers::{name, registration};
use super::scheduling::Worker;
use super::{DEADLINE, client};

fn single(name: &str, shards: u32) -> NewGroup {
    NewGroup::new(name, shards).policy(Policy {
        replicas: 1,
        ..Policy::default()
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn settings_are_atomic_bounded_watched_and_stored() -> Result<()> {
    let mut server = Server::center()?;
    let client = client([server.url()])?;
    let worker = Worker::start(&client, 1).await?;
    let refused = client
        .create(
            &name(),
            single("orders", 1).setting("large", "x".repeat(4_096)),
        )
        .await;
    ensure!(format!("{refused:?}").contains("4096 bytes"));

    server.ctl().run(
        "group create orders --shards 1 --replicas 1 --setting retention=7d --setting old=1",
    )?;
    let first = client.group_settings(&name(), "orders").await?;
    let mut view = worker.broker.follow();
    drop(
        timeout(
            DEADLINE,
            view.wait_for(|layout| layout.settings.values().eq([&first])),
        )
        .await??,
    );
    let change = GroupChange::new("orders")
        .setting("retention", "1d")
        .remove_setting("old")
        .if_version(first.version);
    let second = client.update_group(&name(), change.clone()).await?;
    assert_eq!(
        second.values,
        [("retention".to_owned(), "1d".to_owned())].into()
    );
    let stale = client.update_group(&name(), change.shards(2)).await;
    assert_eq!(stale.unwrap_err().code(), Some(Code::Aborted));
    drop(
        timeout(
            DEADLINE,
            view.wait_for(|layout| {
                layout.settings.values().eq([&second]) && layout.shards.len() == 1
            }),
        )
        .await??,
    );

    server.stop()?;
    server.restart()?;
    let edit = |version| {
        server
            .ctl()
            .run(&format!("group settings orders a=b --if-version {version}"))
    };
    ensure!(edit(first.version).is_err() && edit(second.version)?.contains("1d"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn each_group_of_a_batch_has_its_own_result() -> Result<()> {
    let server = Server::center()?;
    let client = client([server.url()])?;
    let _worker = Worker::start(&client, 1).await?;
    server
        .ctl()
        .run("group create a b --shards 1 --replicas 1")?;
    let created = client
        .create_groups(&name(), [single("a", 1), single("c", 2), single("d", 0)])
        .await?;
    let outcomes = Vec::from_iter(created.into_iter().map(|result| {
        result
            .map(|group| group.shards)
            .map_err(|error| error.code())
    }));
    assert_eq!(
        outcomes,
        [
            Err(Some(Code::AlreadyExists)),
            Ok(2),
            Err(Some(Code::InvalidArgument))
        ]
    );
    ensure!(client.delete_groups(&name(), ["a", "a"]).await.is_err());
    ensure!(matches!(
        client.delete_groups(&name(), ["d", "a"]).await?[..],
        [Err(_), Ok(())]
    ));
    assert_eq!(
        server.ctl().output("group delete a b")?.status.code(),
        Some(1)
    );
    let left = server.ctl().run("group leaders")?;
    ensure!(left.contains("c/1") && !left.contains("b/0"), "{left}");
    Ok(())
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn group_is_created_and_grown_while_a_broker_is_away() -> Result<()> {
        let center = harness::Cluster::three()?;
        let mut brokers = harness::brokers::Brokers::under(&center)?;
        for (node, rack) in [(1, "a"), (2, "b"), (3, "c")] {
            brokers.add(node, rack)?;
        }
        brokers.create_group("first", 1)?;
        brokers.kill(3)?;
        let mut view = harness::placement::View::new(center.urls());
        view.until("the fence", DEADLINE, |view| {
            (view.nodes.get(&3)?.state() == NodeState::Fenced).then_some(())
        })
        .await?;
        let ctl = center.ctl(&center.ids())?;
        for impossible in [
            "--strictness strict",
            "--min-isr 3",
            "--replicas 4 --min-isr 2",
        ] {
            let refused = ctl.run(&format!("group create orders --shards 2 {impossible}"));
            ensure!(
                format!("{refused:?}").contains("not enough brokers"),
                "{refused:?}"
            );
        }
        ctl.run("group create orders --shards 2")?;
        ctl.run("group update orders --shards 4")?;
        wait::until("writes", DEADLINE, || {
            (brokers.probe("orders").ok()?.len() == 4).then_some(())
        })?;
        brokers.start(3)?;
        view.until("the third replicas", DEADLINE, |view| {
            (view.fully_replicated() == 5).then_some(())
        })
        .await?;
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn one_stream_follows_groups_on_a_listener() -> Result<()> {
        let mut server = Server::center()?;
        let client = client([server.url()])?;
        let _outer = Worker::of(
            &client,
            &registration(1)?.listener("external", "one.example:9"),
        )
        .await?;
        let _inner = Worker::start(&client, 2).await?;
        client
            .create_groups(
                &name(),
                [
                    single("large", 4_500).adopt_from(1),
                    single("small", 1).adopt_from(2),
                ],
            )
            .await?;
        let tables = client.leader_tables(name(), Some("external"));
        let (large, small) = tokio::try_join!(tables.group("large"), tables.group("small"))?;
        assert_eq!(
            large.shard(4_499).context("a shard")?.address,
            "one.example:9"
        );
        assert_eq!(
            small.shard(0).map(|leader| (leader.node, leader.address)),
            Some((2, String::new()))
        );
        assert_eq!(
            tables.group("other").await.unwrap_err().code(),
            Some(Code::NotFound)
        );
        assert_eq!(
            client
                .leader_tables(name(), Some("extern"))
                .group("large")
                .await
                .unwrap_err()
                .code(),
            Some(Code::InvalidArgument)
        );
        assert_eq!(
            server
                .ctl()
                .run("locate large key --listener external")?
                .trim(),
            "one.example:9"
        );
        assert_eq!(server.ctl().run("locate large key")?.trim(), "127.0.0.1:1");

        drop(tables);
        let count = |leaders: &Leaders| leaders.read(<[_]>::len);
        client.delete_group(&name(), "small").await?;
        wait::until_async("the deletion", DEADLINE, || count(&small) == 0).await?;
        server.kill()?;
        server.restart()?;
        server
            .ctl()
            .retry("group create small --shards 3 --replicas 1", DEADLINE)?;
        wait::until_async("the new group", DEADLINE, || {
            count(&small) == 3 && large.trouble().is_none()
        })
        .await
    }
}
