//! Coordination through followers while the leader is killed: locks stay exclusive with increasing tokens, names are
//! released, and watchers miss nothing.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use anyhow::{Context, Result, bail, ensure};
use harness::{Cluster, client, wait};
use protocol::etcdserverpb::LeaseGrantRequest;
use protocol::etcdserverpb::lease_client::LeaseClient;
use protocol::placement::v1::coordination_service_client::CoordinationServiceClient;
use protocol::placement::v1::placement_service_client::PlacementServiceClient;
use protocol::placement::v1::*;
use tokio::task::JoinSet;
use tonic::transport::Channel;

use super::helpers::DEADLINE;
use harness::fleet::{Fleet, cluster};

const WORKERS: i64 = 4;
/// Lock acquisitions per worker.
const TURNS: usize = 25;
/// Much longer than the test.
const TTL: i64 = 600;

type Client = CoordinationServiceClient<Channel>;

async fn connect(url: &str) -> Result<Client> {
    Ok(CoordinationServiceClient::new(client::connect(url).await?))
}

fn holder(lease: i64) -> Option<Holder> {
    Some(Holder {
        owner: Some(Owner {
            owner: Some(owner::Owner::Lease(lease)),
        }),
        ..Holder::default()
    })
}

/// The shared state that the lock protects.
#[derive(Default)]
struct Guarded {
    is_taken: AtomicBool,
    token: AtomicU64,
    turns: AtomicU64,
}

/// Acquires the lock repeatedly, switching members on errors. Returns the fencing tokens it held.
async fn work(urls: Vec<String>, lease: i64, guarded: Arc<Guarded>) -> Result<Vec<u64>> {
    let mut tokens = Vec::new();
    let mut at = lease as usize;
    let mut api = connect(&urls[at % urls.len()]).await?;
    while tokens.len() < TURNS {
        let request = AcquireRequest {
            cluster: cluster(),
            kind: Kind::Lock.into(),
            name: "l".to_owned(),
            holder: holder(lease),
            wait_ms: 2_000,
            hold_ms: 0,
        };
        let token = match api.acquire(request).await.map(tonic::Response::into_inner) {
            Ok(AcquireResponse {
                acquired: true,
                claim: Some(claim),
                ..
            }) => claim.token,
            Ok(_) => continue,
            Err(status) => {
                println!("worker {lease} switches members after {status}");
                wait::back_off().await;
                at += 1;
                api = connect(&urls[at % urls.len()]).await?;
                continue;
            }
        };
        ensure!(
            !guarded.is_taken.swap(true, Ordering::SeqCst),
            "two have the lock"
        );
        let last = guarded.token.swap(token, Ordering::SeqCst);
        ensure!(token > last, "token {token} after {last}");
        tokio::task::yield_now().await;
        guarded.turns.fetch_add(1, Ordering::SeqCst);
        guarded.is_taken.store(false, Ordering::SeqCst);
        tokens.push(token);
        let request = ReleaseRequest {
            cluster: cluster(),
            kind: Kind::Lock.into(),
            name: "l".to_owned(),
            holder: holder(lease),
            token,
        };
        while let Err(status) = api.release(request.clone()).await {
            println!("worker {lease} releases again after {status}");
            wait::back_off().await;
            at += 1;
            api = connect(&urls[at % urls.len()]).await?;
        }
    }
    Ok(tokens)
}

/// Watches the lock up to revision `until`. Returns each holder's lease and token, in order.
async fn watch(url: String, after: u64, until: Arc<AtomicU64>) -> Result<Vec<(i64, u64)>> {
    let mut api = connect(&url).await?;
    let filter = Filter {
        kinds: vec![Kind::Lock.into()],
        ..Filter::default()
    };
    let request = WatchRegistryRequest {
        cluster: cluster(),
        filter: Some(filter),
        after_revision: after,
        ..Default::default()
    };
    let mut stream = api.watch_registry(request).await?.into_inner();
    let mut seen: Vec<(i64, u64)> = Vec::new();
    loop {
        let response = stream.message().await?.context("the watch goes on")?;
        ensure!(!response.reset, "it knows where it was");
        for event in response.events {
            let Some(registry_event::Event::Set(Entry {
                entry: Some(entry::Entry::Claim(claim)),
            })) = event.event
            else {
                continue;
            };
            let owner = claim.holder.and_then(|holder| holder.owner?.owner);
            let Some(owner::Owner::Lease(lease)) = owner else {
                bail!("a lease has the lock");
            };
            if seen.last() != Some(&(lease, claim.token)) {
                seen.push((lease, claim.token));
            }
        }
        if response.revision >= until.load(Ordering::SeqCst) {
            return Ok(seen);
        }
    }
}

/// Increments a counter on any available member and returns the revision.
async fn mark(urls: &[String]) -> Result<u64> {
    for url in urls.iter().cycle() {
        let request = AddCounterRequest {
            cluster: cluster(),
            name: "mark".to_owned(),
            add: 1,
            expected: None,
        };
        match connect(url).await?.add_counter(request).await {
            Ok(added) => return Ok(added.into_inner().revision),
            Err(status) => println!("mark again after {status}"),
        }
        wait::back_off().await;
    }
    bail!("there is no member")
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn lock_is_exclusive_and_watched_across_failover() -> Result<()> {
        let mut center = Cluster::three()?;
        let leader = center.leader(DEADLINE)?;
        let others = center.others(leader);
        let urls = vec![center.url(others[0])?, center.url(others[1])?];
        let mut placement = PlacementServiceClient::new(client::connect(&urls[0]).await?);
        let create = CreateClusterRequest { cluster: cluster() };
        placement.create_cluster(create).await?;
        let mut leases = LeaseClient::new(client::connect(&urls[0]).await?);
        for id in 1..=WORKERS {
            leases
                .lease_grant(LeaseGrantRequest { ttl: TTL, id })
                .await?;
        }
        let start = mark(&urls).await?;
        let until = Arc::new(AtomicU64::new(u64::MAX));
        let watching = urls
            .iter()
            .map(|url| tokio::spawn(watch(url.clone(), start, Arc::clone(&until))));
        let watching: Vec<_> = watching.collect();
        let guarded = Arc::new(Guarded::default());
        let mut workers = JoinSet::new();
        for lease in 1..=WORKERS {
            let work = work(urls.clone(), lease, Arc::clone(&guarded));
            workers.spawn(async move { anyhow::Ok((lease, work.await?)) });
        }
        let half = (TURNS as u64 * WORKERS as u64) / 2;
        while guarded.turns.load(Ordering::SeqCst) < half {
            ensure!(!workers.is_empty(), "they work");
            wait::back_off().await;
        }
        center.kill(leader)?;
        let mut had = Vec::new();
        while let Some(done) = tokio::time::timeout(DEADLINE, workers.join_next()).await? {
            let (lease, tokens) = done??;
            had.extend(tokens.into_iter().map(|token| (token, lease)));
        }
        had.sort_unstable();
        let had: Vec<_> = had
            .into_iter()
            .map(|(token, lease)| (lease, token))
            .collect();
        until.store(mark(&urls).await?, Ordering::SeqCst);
        // One more event wakes watchers that have already seen the previous mark.
        mark(&urls).await?;
        for watching in watching {
            let seen = tokio::time::timeout(DEADLINE, watching).await???;
            ensure!(
                seen.is_sorted_by(|one, next| one.1 < next.1),
                "tokens rise: {seen:?}"
            );
            // A waiter that retried on another member may have held the lock an extra time without knowing.
            let mut seen = seen.into_iter();
            for holder in &had {
                ensure!(
                    seen.any(|reported| reported == *holder),
                    "{holder:?} was not reported"
                );
            }
        }
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn dead_brokers_name_is_released_despite_leader_failure() -> Result<()> {
        let mut center = Cluster::three()?;
        let leader = center.leader(DEADLINE)?;
        let others = center.others(leader);
        let urls = vec![center.url(others[0])?, center.url(others[1])?];
        let mut fleet = Fleet::new(urls.clone());
        for node in 1..=2 {
            fleet.start(node, 1).await?;
        }
        let mut placement = PlacementServiceClient::new(client::connect(&urls[0]).await?);
        let list = ListNodesRequest { cluster: cluster() };
        let nodes = placement.list_nodes(list).await?.into_inner().nodes;
        let register = |node: &Node, wait_ms| AcquireRequest {
            cluster: cluster(),
            kind: Kind::Name.into(),
            name: "coordinator".to_owned(),
            holder: Some(Holder {
                owner: Some(Owner {
                    owner: Some(owner::Owner::Node(NodeOwner {
                        node: node.id,
                        epoch: node.epoch,
                    })),
                }),
                value: format!("broker {}", node.id),
                ..Holder::default()
            }),
            wait_ms,
            hold_ms: 0,
        };
        let mut api = connect(&urls[0]).await?;
        let first = api.acquire(register(&nodes[0], 0)).await?.into_inner();
        ensure!(first.acquired, "the name was free");
        let rival = api.acquire(register(&nodes[1], 0)).await?.into_inner();
        ensure!(
            !rival.acquired && rival.claim == first.claim,
            "a failed acquire returns the current holder"
        );
        fleet.kill(nodes[0].id);
        center.kill(leader)?;
        let taking = async {
            loop {
                match api
                    .acquire(register(&nodes[1], 1_000))
                    .await
                    .map(tonic::Response::into_inner)
                {
                    Ok(response) if response.acquired => return response,
                    Ok(_) => {}
                    Err(status) => println!("retrying after {status}"),
                }
                wait::back_off().await;
            }
        };
        let second = tokio::time::timeout(DEADLINE, taking).await?;
        let token = |response: &AcquireResponse| response.claim.as_ref().map(|claim| claim.token);
        ensure!(token(&second) > token(&first), "a greater token");
        Ok(())
    }
}
