//! Labels and deadlines, in pipelines and watches and through failures of the center.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use harness::cluster::Plan;
use harness::{Cluster, Server, client as wire, wait};
use placement_client::{
    Change, Client, Condition, Deadline, Operation, Put, Txn, Watch, WatchEvent, Watcher,
};
use tokio::time::timeout;

use super::{DEADLINE, client};

const HOUR: Duration = Duration::from_secs(3600);

/// The changes of the next revision, each as its kind and its key.
async fn next(watcher: &mut Watcher) -> Result<Vec<String>> {
    let WatchEvent::Changes { changes, .. } = timeout(DEADLINE, watcher.next()).await?? else {
        bail!("the history is compacted");
    };
    let text = |change: &Change| {
        let kind = match change {
            Change::Put { .. } => "put",
            Change::Delete { .. } => "delete",
            _ => "unlabeled",
        };
        format!("{kind} {}", String::from_utf8_lossy(change.key()))
    };
    Ok(changes.iter().map(text).collect())
}

async fn until_count(client: &Client, keys: u64) -> Result<()> {
    let counting = async {
        while client.count("s/").await? != keys {
            wait::back_off().await;
        }
        Ok(())
    };
    timeout(DEADLINE, counting).await?
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_by_label_reports_losses_and_causes_live_and_from_history() -> Result<()> {
    let server = Server::center()?;
    let client = client([server.url()])?;
    let watch = Watch::prefix("s/").label("user", "ann");
    let live = client.watch(watch.clone()).await?;
    let first = client
        .write(Put::new("s/1", "").label("user", "ann"))
        .await?;
    client
        .write(Put::new("s/2", "").label("user", "bob"))
        .await?;
    let found = wire::kv(&server.url())
        .await?
        .range(wire::get("s/1"))
        .await?
        .into_inner();
    ensure!(
        found.kvs[0].attributes.is_none(),
        "etcd's clients see no labels"
    );
    client.put("s/1", "").await?;
    client
        .write(
            Put::new("s/3", "")
                .label("user", "ann")
                .expire_after(Duration::ZERO),
        )
        .await?;
    until_count(&client, 2).await?;

    for mut watcher in [live, client.watch(watch.from(first)).await?] {
        for (change, by_deadline) in [
            ("put s/1", false),
            ("unlabeled s/1", false),
            ("put s/3", false),
            ("delete s/3", true),
        ] {
            assert_eq!(next(&mut watcher).await?, [change]);
            assert_eq!(watcher.by_deadline(), by_deadline, "{change}");
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pipeline_keeps_its_order_among_all_kinds_of_writes() -> Result<()> {
    let server = Server::center()?;
    let client = client([server.url()])?;
    let pipeline = client.pipeline();
    // The deadline of a large value takes its turn, and the others are proposed at once.
    client.put("s/large", vec![0; 500_000]).await?;
    let mut rounds = Vec::new();
    for round in 0..50 {
        let put = pipeline
            .write(Put::new("s/small", "").label("round", round.to_string()))
            .await?;
        let large = pipeline
            .set_deadline("s/large", Deadline::DueAfter(HOUR))
            .await?;
        let small = pipeline
            .set_deadline("s/small", Deadline::ExpireAfter(HOUR))
            .await?;
        let read = pipeline.get("s/small").await?;
        let txn = Txn::new().when(Condition::count_labeled_below(
            "s/",
            "round",
            round.to_string(),
            2,
        ));
        let deleted = pipeline.txn(txn.then(Operation::delete("s/small"))).await?;
        rounds.push((put, large, small, read, deleted));
    }
    for (put, large, small, read, deleted) in rounds {
        let first = put.await?;
        assert_eq!(
            (large.await?, small.await?),
            (Some(first + 1), Some(first + 2))
        );
        ensure!(
            read.await?
                .is_some_and(|item| item.expires_at.is_some() && item.labels.len() == 1)
        );
        assert_eq!(deleted.await?.revision, first + 3);
    }
    assert_eq!(client.set_deadline("s/small", Deadline::Never).await?, None);
    Ok(())
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn sessions_can_be_renewed_after_an_outage_but_a_new_center_does_not_wait() -> Result<()>
    {
        let config = "[storage]\ndeadline_grace_ms = '1h'".to_owned();
        let mut cluster = Cluster::start(Plan {
            config,
            ..Plan::default()
        })?;
        let client = client(cluster.urls())?;
        client
            .write(Put::new("s/new", "").expire_after(Duration::ZERO))
            .await?;
        until_count(&client, 0).await?;

        client
            .write(Put::new("s/live", "").expire_after(Duration::from_secs(8)))
            .await?;
        for id in cluster.ids() {
            cluster.kill(id)?;
        }
        wait::outlast("the deadline", Duration::from_secs(8));
        for id in cluster.ids() {
            cluster.respawn(id)?;
        }
        for id in cluster.ids() {
            cluster.ready(id)?;
        }
        // The next leader goes on with the grace.
        super::super::bounce_leader(&mut cluster, &client).await?;
        wait::outlast("several checks of the deadlines", Duration::from_secs(1));
        ensure!(
            client
                .set_deadline("s/live", Deadline::ExpireAfter(HOUR))
                .await?
                .is_some()
        );
        Ok(())
    }
}
