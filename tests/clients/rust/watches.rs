//! Watches deliver every change once and in order, even when the serving member fails.

use anyhow::{Context, Result, ensure};
use harness::{Cluster, Server, client as wire};
use placement_client::{Change, Client, Code, Watch, WatchEvent, Watcher};
use protocol::etcdserverpb::CompactionRequest;
use tokio::time::timeout;

use super::{DEADLINE, bounce_leader, client};

/// The revision and keys of the next batch of changes.
async fn next(watcher: &mut Watcher) -> Result<(i64, Vec<String>)> {
    let response = timeout(DEADLINE, watcher.next())
        .await
        .context("no watch event")??;
    let WatchEvent::Changes { revision, changes } = response else {
        anyhow::bail!("{response:?}");
    };
    let key = |change: &Change| String::from_utf8_lossy(change.key()).into_owned();
    Ok((revision, changes.iter().map(key).collect()))
}

#[tokio::test(flavor = "multi_thread")]
async fn watch_honors_its_options() -> Result<()> {
    let server = Server::center()?;
    let client = client([server.url()])?;
    let first = client.put("a/1", "old").await?;
    let mut all = client.watch(Watch::prefix("a/").with_previous()).await?;
    let mut past = client.watch(Watch::key("a/1").from(first)).await?;
    let mut deletes = client.watch(Watch::prefix("").only_deletes()).await?;
    client.put("b", "not in the prefix").await?;
    let second = client.put("a/1", "new").await?;
    client.delete_prefix("").await?;

    let WatchEvent::Changes { revision, changes } = all.next().await? else {
        anyhow::bail!("no changes");
    };
    let [Change::Put { item, previous }] = changes.as_slice() else {
        anyhow::bail!("{changes:?}");
    };
    ensure!(revision == second && item.value == "new");
    ensure!(previous.as_ref().is_some_and(|item| item.value == "old"));
    ensure!(next(&mut all).await? == (second + 1, vec!["a/1".to_owned()]));
    for revision in [first, second, second + 1] {
        ensure!(next(&mut past).await?.0 == revision);
    }
    ensure!(next(&mut deletes).await? == (second + 1, vec!["a/1".to_owned(), "b".to_owned()]));
    ensure!(all.revision() == second + 1);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn watch_reports_compaction_and_continues() -> Result<()> {
    let server = Server::center()?;
    let client = client([server.url()])?;
    let first = client.put("a", "0").await?;
    let mut last = first;
    for number in 1..10 {
        last = client.put("a", number.to_string()).await?;
    }
    let until = last - 2;
    let compact = CompactionRequest {
        revision: until,
        physical: false,
    };
    wire::kv(&server.url()).await?.compact(compact).await?;
    let mut watcher = client.watch(Watch::key("a").from(first)).await?;
    let response = timeout(DEADLINE, watcher.next()).await??;
    let WatchEvent::Compacted { from, until: start } = response else {
        anyhow::bail!("{response:?}");
    };
    ensure!(from == first && start >= until, "from {from} until {start}");
    for revision in start..=last {
        ensure!(next(&mut watcher).await?.0 == revision);
    }
    Ok(())
}

/// Writes `keys` keys and then an end marker, retrying writes whose outcome is unknown.
async fn write(client: Client, keys: usize) {
    for number in 0..keys {
        while client.put(format!("k/{number:05}"), "1").await.is_err() {}
    }
    while client.put_if("k/end", "1", 0).await.is_err() {}
}

/// Collects revisions up to that of the end marker.
async fn follow(mut watcher: Watcher) -> Result<Vec<i64>> {
    let mut revisions = Vec::new();
    loop {
        let (revision, keys) = next(&mut watcher).await?;
        revisions.push(revision);
        if keys == ["k/end"] {
            return Ok(revisions);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn watch_fails_over_from_hung_member() -> Result<()> {
    let mut cluster = Cluster::three()?;
    let urls = cluster.urls();
    let mut watchers = Vec::new();
    // With three watchers, one is served by the member that will hang.
    for first in 0..3 {
        let only = client([urls[first].clone()])?;
        only.put("warm", "up").await?;
        watchers.push(client(urls.clone())?.watch(Watch::key("a")).await?);
    }
    let leader = cluster.leader(DEADLINE)?;
    let follower = cluster.others(leader)[0];
    cluster.pause(follower)?;
    let written = client([cluster.url(leader)?])?.put("a", "1").await?;
    for watcher in &mut watchers {
        let response = timeout(DEADLINE, next(watcher)).await;
        ensure!(response.context("it waits for a member that hangs")??.0 == written);
    }
    cluster.resume(follower)?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_watch_is_rejected() -> Result<()> {
    let server = Server::center()?;
    let client = client([server.url()])?;
    let error = client.watch(Watch::key("a".repeat(1 << 20))).await.err();
    let error = error.context("a key of a megabyte")?;
    ensure!(error.code() == Some(Code::FailedPrecondition), "{error:?}");
    Ok(())
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn watches_skip_and_repeat_nothing_when_members_are_killed() -> Result<()> {
        const KEYS: usize = 1_000;
        let mut cluster = Cluster::three()?;
        let mut watchers = Vec::new();
        for _ in 0..6 {
            let watcher = client(cluster.urls())?.watch(Watch::prefix("k/")).await?;
            watchers.push(tokio::spawn(follow(watcher)));
        }
        let writing = tokio::spawn(write(client(cluster.urls())?, KEYS));
        let reader = client(cluster.urls())?;
        let mut rounds = 0;
        // Each failover takes seconds, during which little is written.
        while !writing.is_finished() && rounds < 5 {
            bounce_leader(&mut cluster, &reader).await?;
            rounds += 1;
        }
        writing.await?;
        let mut response = Vec::new();
        for watcher in watchers {
            response.push(timeout(DEADLINE, watcher).await???);
        }
        // Ground truth: the total number of versions of all keys.
        let now = client(cluster.urls())?.list("k/").all().await?;
        let versions: i64 = now.iter().map(|item| item.version).sum();
        for revisions in &response {
            ensure!(
                *revisions == response[0],
                "two watches received different events"
            );
            ensure!(
                revisions.is_sorted_by(|one, next| one < next),
                "out of order, or twice"
            );
            ensure!(
                i64::try_from(revisions.len())? == versions,
                "{} changes received, {versions} made",
                revisions.len()
            );
        }
        println!(
            "{versions} changes received {} times over {rounds} leaders",
            response.len()
        );
        Ok(())
    }

    /// Each event arrives in a frame of its own, and h2 closes a connection that has too many small ones unread.
    #[tokio::test(flavor = "multi_thread")]
    async fn unread_events_do_not_cost_the_connection() -> Result<()> {
        let server = Server::center()?;
        let client = client([server.url()])?;
        let mut watchers = Vec::new();
        for _ in 0..100 {
            watchers.push(client.watch(Watch::key("key")).await?);
        }
        let mut kv = wire::kv(&server.url()).await?;
        let connections = || {
            let page = ureq::get(format!("{}/metrics", server.http_url()))
                .call()?
                .body_mut()
                .read_to_string()?;
            let line = page
                .lines()
                .find(|line| line.starts_with("placement_grpc_connections_accepted_total"));
            line.map(str::to_owned).context("the metric")
        };
        kv.put(wire::put("key", "")).await?;
        let before = connections()?;
        for _ in 0..600 {
            kv.put(wire::put("key", "")).await?;
            harness::wait::rest(std::time::Duration::from_millis(2)).await;
        }
        for _ in 0..=600 {
            next(&mut watchers[0]).await?;
        }
        client.put("other", "").await?;
        ensure!(connections()? == before, "the client had to reconnect");
        Ok(())
    }
}
