//! Locks requested through followers while the leader fails.

use anyhow::{Context, Result, ensure};
use harness::fleet::cluster;
use harness::{Cluster, client, wait};
use protocol::etcdserverpb::lease_client::LeaseClient;
use protocol::etcdserverpb::{LeaseGrantRequest, RangeRequest};
use protocol::placement::v1::coordination_service_client::CoordinationServiceClient;
use protocol::placement::v1::placement_service_client::PlacementServiceClient;
use protocol::placement::v1::{
    AcquireRequest, AcquireResponse, CreateClusterRequest, Entry, Holder, Kind,
    ListRegistryRequest, Owner, entry, owner,
};
use protocol::v3electionpb::LeaderRequest;
use protocol::v3electionpb::election_client::ElectionClient;
use protocol::v3lockpb::lock_client::LockClient;
use protocol::v3lockpb::{LockRequest, LockResponse, UnlockRequest};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};

use super::helpers::DEADLINE;

/// Much longer than the test.
const TTL: i64 = 600;

async fn long_timeout_channel(url: &str) -> Result<Channel> {
    let endpoint = Endpoint::from_shared(url.to_owned())?.timeout(DEADLINE);
    Ok(endpoint.connect().await?)
}

async fn lock_client(url: &str) -> Result<LockClient<Channel>> {
    Ok(LockClient::new(long_timeout_channel(url).await?))
}

async fn grant(url: &str) -> Result<()> {
    let mut leases = LeaseClient::new(client::connect(url).await?);
    for id in 1..=3 {
        leases
            .lease_grant(LeaseGrantRequest { ttl: TTL, id })
            .await?;
    }
    Ok(())
}

async fn acquire_lock(url: String, lease: i64) -> Result<LockResponse> {
    let request = LockRequest {
        name: "l".into(),
        lease,
    };
    Ok(lock_client(&url).await?.lock(request).await?.into_inner())
}

async fn queue_length(url: &str) -> Result<i64> {
    let request = RangeRequest {
        range_end: "l0".into(),
        count_only: true,
        ..client::get("l/")
    };
    let reply = client::kv(url).await?.range(request).await?;
    Ok(reply.into_inner().count)
}

/// Waits until the lock's queue has `count` entries.
async fn queued(url: &str, count: i64) -> Result<()> {
    let queued = async {
        while queue_length(url).await? != count {
            wait::back_off().await;
        }
        anyhow::Ok(())
    };
    tokio::time::timeout(DEADLINE, queued).await?
}

/// Acquires a registry lock, waiting if it is held.
async fn acquire_claim(url: String, lease: i64) -> Result<AcquireResponse> {
    let owner = Owner {
        owner: Some(owner::Owner::Lease(lease)),
    };
    let request = AcquireRequest {
        cluster: cluster(),
        kind: Kind::Lock.into(),
        name: "l".to_owned(),
        holder: Some(Holder {
            owner: Some(owner),
            ..Holder::default()
        }),
        wait_ms: 1_000 * TTL as u64,
        hold_ms: 0,
    };
    let mut registry = CoordinationServiceClient::new(long_timeout_channel(&url).await?);
    Ok(registry.acquire(request).await?.into_inner())
}

fn revision(reply: &LockResponse) -> Result<i64> {
    Ok(reply.header.context("a header")?.revision)
}

#[tokio::test(flavor = "multi_thread")]
async fn lock_is_granted_in_order_across_failover() -> Result<()> {
    let mut cluster = Cluster::three()?;
    let leader = cluster.leader(DEADLINE)?;
    let others = cluster.others(leader);
    let urls = [cluster.url(others[0])?, cluster.url(others[1])?];
    grant(&urls[0]).await?;
    let mut held = acquire_lock(urls[0].clone(), 1).await?;
    let mut waiters = Vec::new();
    for (lease, url) in [(2, &urls[0]), (3, &urls[1])] {
        waiters.push((lease, tokio::spawn(acquire_lock(url.clone(), lease))));
        queued(&urls[0], lease).await?;
    }
    cluster.kill(leader)?;
    for (lease, waiter) in waiters {
        ensure!(!waiter.is_finished(), "lease {lease} before its turn");
        // The first unlock waits for the new leader.
        let key = held.key.clone();
        let mut client = lock_client(&urls[1]).await?;
        while let Err(status) = client.unlock(UnlockRequest { key: key.clone() }).await {
            println!("unlock again after {status}");
            wait::back_off().await;
        }
        let next = waiter.await??;
        ensure!(next.key == format!("l/{lease}"), "{:?} is next", next.key);
        ensure!(revision(&next)? > revision(&held)?, "no fencing token");
        held = next;
    }
    Ok(())
}

/// Waits until a registry lock has a waiter.
async fn awaited(url: &str) -> Result<()> {
    let mut registry = CoordinationServiceClient::new(long_timeout_channel(url).await?);
    let is_awaited = |found: &Entry| match &found.entry {
        Some(entry::Entry::Claim(claim)) => !claim.waiting.is_empty(),
        _ => false,
    };
    let awaited = async {
        loop {
            let request = ListRegistryRequest {
                cluster: cluster(),
                ..ListRegistryRequest::default()
            };
            let listed = registry.list_registry(request).await?.into_inner();
            if listed.entries.iter().any(is_awaited) {
                return anyhow::Ok(());
            }
            wait::back_off().await;
        }
    };
    tokio::time::timeout(DEADLINE, awaited).await?
}

/// Checks that a request blocked on a leaderless member is failed by the server, before the client's own timeout.
async fn expect_unavailable<T>(what: &str, waited: impl Future<Output = Result<T>>) -> Result<()> {
    let response = tokio::time::timeout(DEADLINE / 2, waited).await;
    let response =
        response.with_context(|| format!("the {what} is still blocked on the isolated member"))?;
    let error = response.err().context("succeeded without a leader")?;
    let code = error.downcast_ref::<Status>().map(Status::code);
    let codes = [Some(Code::Unavailable), Some(Code::DeadlineExceeded)];
    ensure!(codes.contains(&code), "{what}: {error:?}");
    Ok(())
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn waiter_on_isolated_member_fails_and_keeps_queue_position() -> Result<()> {
        let center = Cluster::three_with_network()?;
        let others = center.others(center.leader(DEADLINE)?);
        let (isolated, healthy) = (center.url(others[0])?, center.url(others[1])?);
        grant(&healthy).await?;
        let create = CreateClusterRequest { cluster: cluster() };
        let mut placement = PlacementServiceClient::new(client::connect(&healthy).await?);
        placement.create_cluster(create).await?;
        acquire_claim(healthy.clone(), 1).await?;
        let claim = tokio::spawn(acquire_claim(isolated.clone(), 2));
        awaited(&isolated).await?;
        let held = acquire_lock(healthy.clone(), 1).await?;
        let first = tokio::spawn(acquire_lock(isolated.clone(), 2));
        queued(&isolated, 2).await?;
        let second = tokio::spawn(acquire_lock(healthy.clone(), 3));
        queued(&isolated, 3).await?;
        let mut elections = ElectionClient::new(long_timeout_channel(&isolated).await?);
        let name = "l".into();
        let leaders = elections.observe(LeaderRequest { name }).await?;
        let mut leaders = leaders.into_inner();
        ensure!(leaders.message().await?.context("a leader")?.kv.is_some());

        center.network()?.isolate(others[0]);
        expect_unavailable("lock", async { first.await? }).await?;
        expect_unavailable("claim", async { claim.await? }).await?;
        expect_unavailable("observer", async { Ok(leaders.message().await?) }).await?;
        let again = tokio::spawn(acquire_lock(healthy.clone(), 2));
        let key = held.key;
        let mut locks = lock_client(&healthy).await?;
        locks.unlock(UnlockRequest { key }).await?;
        ensure!(again.await??.key == "l/2" && !second.is_finished());
        Ok(())
    }
}
