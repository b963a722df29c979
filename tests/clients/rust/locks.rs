//! Leases, locks and elections: mutual exclusion and increasing fencing tokens, also across Raft leader failures.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::{Cluster, Server};
use placement_client::{Code, Error, Operation, Txn, Watch};
use tokio::time::timeout;

use super::{DEADLINE, bounce_leader, client};

/// Longer than an election takes on a busy machine.
const TIME: Duration = Duration::from_secs(20);

#[tokio::test(flavor = "multi_thread")]
async fn locked_waits_for_lock_and_releases_it() -> Result<()> {
    let mut cluster = Cluster::three()?;
    let client = client(cluster.urls())?;
    let held = client.lock("l", TIME).await?;
    let brief = client
        .lock_within("l", TIME, Duration::from_millis(200))
        .await;
    let error = brief.err().context("it is taken")?;
    ensure!(error.may_retry(), "{error:?}");
    let token = held.token();
    let waiting = client.clone();
    let later = tokio::spawn(async move {
        let work = |token| async move { token };
        waiting.locked("l", TIME, work).await
    });
    bounce_leader(&mut cluster, &client).await?;
    ensure!(
        held.holds() && !later.is_finished(),
        "it is ours all the time"
    );
    drop(held);
    ensure!(timeout(DEADLINE, later).await??? > token);
    let next = client.lock_within("l", TIME, DEADLINE).await?;
    next.release().await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn observer_sees_leader_that_campaigned_before_last_proclaim() -> Result<()> {
    let server = Server::center()?;
    let client = client([server.url()])?;
    let mut observer = client.observe("e");
    let first = client.campaign("e", "one", TIME).await?;
    ensure!(timeout(DEADLINE, observer.next()).await??.value == "one");
    let mut candidates = client.watch(Watch::prefix("e/")).await?;
    let waiting = client.clone();
    let second = tokio::spawn(async move { waiting.campaign("e", "two", TIME).await });
    timeout(DEADLINE, candidates.next()).await??;
    first.proclaim("one, again").await?;
    ensure!(timeout(DEADLINE, observer.next()).await??.value == "one, again");
    first.resign().await?;
    let _second = timeout(DEADLINE, second).await???;
    let response = timeout(DEADLINE, observer.next()).await;
    ensure!(response.context("the next leader is not reported")??.value == "two");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn election_has_one_leader_and_notifies_observers() -> Result<()> {
    let mut cluster = Cluster::three()?;
    let client = client(cluster.urls())?;
    ensure!(client.leader("e").await?.is_none());
    let mut observer = client.observe("e");
    let first = client.campaign("e", "one", TIME).await?;
    let waiting = client.clone();
    let second = tokio::spawn(async move { waiting.campaign("e", "two", TIME).await });
    ensure!(timeout(DEADLINE, observer.next()).await??.value == "one");
    first.proclaim("one, again").await?;
    ensure!(timeout(DEADLINE, observer.next()).await??.value == "one, again");
    let leader = cluster.leader(DEADLINE)?;
    cluster.kill(leader)?;
    ensure!(first.holds() && !second.is_finished());
    let token = first.token();
    first.resign().await?;
    let second = timeout(DEADLINE, second).await???;
    ensure!(second.token() > token);
    ensure!(timeout(DEADLINE, observer.next()).await??.value == "two");
    let response = client.leader("e").await?.context("a leader")?;
    ensure!(response.value == "two");

    // Revoke the leadership externally.
    client.delete_prefix("e/").await?;
    let error = second
        .proclaim("still here?")
        .await
        .err()
        .context("it leads no more")?;
    ensure!(
        matches!(
            error,
            Error::Refused {
                code: Code::Unknown,
                ..
            }
        ),
        "{error:?}"
    );
    ensure!(
        !client
            .txn(Txn::new().when(second.condition()))
            .await?
            .succeeded
    );
    Ok(())
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn lease_is_kept_alive_while_held() -> Result<()> {
        let server = Server::center()?;
        let client = client([server.url()])?;
        let short = Duration::from_secs(2);
        let lease = client.lease(short).await?;
        client.put_leased("alive", "1", &lease).await?;
        // Longer than the TTL.
        let ended = timeout(Duration::from_secs(5), lease.ended()).await;
        ensure!(ended.is_err() && lease.holds());
        ensure!(client.get("alive").await?.is_some());
        lease.release().await?;
        ensure!(client.get("alive").await?.is_none(), "released");

        let lease = client.lease(short).await?;
        client.put_leased("alive", "1", &lease).await?;
        let mut watcher = client.watch(Watch::key("alive")).await?;
        drop(lease);
        timeout(DEADLINE, watcher.next())
            .await
            .context("dropped, and its key stays")??;
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn lease_expires_locally_when_server_is_down() -> Result<()> {
        let mut server = Server::center()?;
        let client = client([server.url()])?;
        let lease = client.lease(Duration::from_secs(3)).await?;
        ensure!(lease.holds());
        server.kill()?;
        timeout(DEADLINE, lease.ended())
            .await
            .context("the lease did not expire")?;
        ensure!(!lease.holds());
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn lock_is_exclusive_with_increasing_tokens_across_failovers() -> Result<()> {
        let mut cluster = Cluster::three()?;
        let (inside, newest) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicI64::new(0)));
        let turns = Arc::new(AtomicUsize::new(0));
        let mut workers = Vec::new();
        for _ in 0..6 {
            let client = client(cluster.urls())?;
            let (inside, newest, turns) = (inside.clone(), newest.clone(), turns.clone());
            workers.push(tokio::spawn(async move {
                for _ in 0..15 {
                    let lock = client.lock("l", TIME).await?;
                    ensure!(inside.fetch_add(1, SeqCst) == 0, "two hold the lock");
                    let before = newest.swap(lock.token(), SeqCst);
                    ensure!(
                        before < lock.token(),
                        "token {} after {before}",
                        lock.token()
                    );
                    let count = Txn::new()
                        .when(lock.condition())
                        .then(Operation::put("guarded", lock.token().to_string()));
                    let response = client.txn(count).await;
                    // An unknown outcome is acceptable; a failed condition would mean that the lock was lost.
                    ensure!(response.is_ok_and(|response| response.succeeded) || lock.holds());
                    turns.fetch_add(1, SeqCst);
                    inside.fetch_sub(1, SeqCst);
                    lock.release().await?;
                }
                Ok(())
            }));
        }
        let waiting = client(cluster.urls())?;
        for _ in 0..2 {
            bounce_leader(&mut cluster, &waiting).await?;
        }
        for worker in workers {
            timeout(2 * DEADLINE, worker)
                .await
                .context("a lock was never free again")???;
        }
        ensure!(turns.load(SeqCst) == 90);
        Ok(())
    }
}
