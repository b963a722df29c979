//! `etcdserverpb.Lease`: grants, renewals, expiry, and the responses for missing leases.

use crate::testing::*;
use config::LimitsConfig;
use protocol::etcdserverpb::lease_client::LeaseClient;
use protocol::etcdserverpb::*;
use state_machine::lease::Deadlines;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Streaming};

const NOT_FOUND: &str = "etcdserver: requested lease not found";

fn grant(id: i64, ttl: i64) -> LeaseGrantRequest {
    LeaseGrantRequest { ttl, id }
}

fn attached(key: &'static str, lease: i64) -> PutRequest {
    PutRequest {
        lease,
        ..put(key, "v")
    }
}

async fn granted(client: &mut LeaseClient<Channel>, id: i64, ttl: i64) -> LeaseGrantResponse {
    let reply = bounded(client.lease_grant(grant(id, ttl))).await;
    reply.expect("a lease").into_inner()
}

async fn time_to_live(client: &mut LeaseClient<Channel>, id: i64) -> LeaseTimeToLiveResponse {
    let request = LeaseTimeToLiveRequest { id, keys: true };
    let reply = bounded(client.lease_time_to_live(request)).await;
    reply.expect("no error, whatever the lease").into_inner()
}

/// Advances the clock past every deadline.
fn all_due(deadlines: &mut Deadlines) {
    // Leases just granted get their deadlines first.
    deadlines.collect_due(0);
    for _ in 0..10 {
        deadlines.collect_due(u64::MAX / 2);
    }
}

/// A stream of renewals.
struct KeepAliveStream {
    requests_tx: mpsc::Sender<LeaseKeepAliveRequest>,
    responses: Streaming<LeaseKeepAliveResponse>,
}

impl KeepAliveStream {
    async fn open(client: &mut LeaseClient<Channel>) -> KeepAliveStream {
        let (requests_tx, requests_rx) = mpsc::channel(2048);
        let opening = client.lease_keep_alive(ReceiverStream::new(requests_rx));
        let responses = bounded(opening).await.expect("a stream").into_inner();
        KeepAliveStream {
            requests_tx,
            responses,
        }
    }

    async fn send(&self, id: i64) {
        let sent = self.requests_tx.send(LeaseKeepAliveRequest { id }).await;
        sent.expect("the stream is open");
    }

    async fn next_response(&mut self) -> LeaseKeepAliveResponse {
        let response = bounded(self.responses.message()).await;
        response.expect("no error").expect("the stream goes on")
    }

    async fn renew(&mut self, id: i64) -> i64 {
        self.send(id).await;
        let response = self.next_response().await;
        assert_eq!(response.id, id);
        response.ttl
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn grant_responses_match_etcd() {
    let node = Fixture::start_with(Options {
        lease_ttl_min: 2,
        ..Options::default()
    })
    .await;
    let mut leases = node.lease().await;
    let chosen = granted(&mut leases, 0, 60).await;
    assert!(chosen.id > 0 && chosen.ttl == 60 && chosen.error.is_empty());
    let header = chosen.header.expect("a header");
    assert_eq!(
        (header.cluster_id, header.member_id, header.revision),
        (CLUSTER_ID, NODE_ID, 1)
    );
    assert!(header.raft_term > 0);
    assert_ne!(granted(&mut leases, 0, 60).await.id, chosen.id);
    assert_eq!(
        granted(&mut leases, 7, 0).await.ttl,
        2,
        "raised, not refused"
    );
    assert_eq!(granted(&mut leases, -8, -5).await.ttl, 2);
    let not_applied = |code, text: &str| (code, text.to_owned(), "not-applied".to_owned());
    assert_eq!(
        error_of(leases.lease_grant(grant(7, 60)).await),
        not_applied(Code::FailedPrecondition, "etcdserver: lease already exists")
    );
    assert_eq!(
        error_of(leases.lease_grant(grant(9, 9_000_000_001)).await),
        not_applied(Code::OutOfRange, "etcdserver: too large lease TTL")
    );
    assert_eq!(
        granted(&mut leases, 9, 9_000_000_000).await.ttl,
        9_000_000_000
    );
    let missing = LeaseRevokeRequest { id: 99 };
    assert_eq!(
        error_of(leases.lease_revoke(missing).await),
        not_applied(Code::NotFound, NOT_FOUND)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_number_of_leases_is_bounded() {
    let node = Fixture::start_with(Options {
        limits: LimitsConfig {
            leases_max: 2,
            request_timeout: TEST_TIMEOUT,
            ..LimitsConfig::default()
        },
        ..Options::default()
    })
    .await;
    let mut leases = node.lease().await;
    granted(&mut leases, 1, 60).await;
    granted(&mut leases, 2, 60).await;
    let (code, text, outcome) = error_of(leases.lease_grant(grant(3, 60)).await);
    assert_eq!(
        (code, text.as_str(), outcome.as_str()),
        (
            Code::ResourceExhausted,
            "etcdserver: too many leases",
            "not-applied"
        )
    );
    let revoke = LeaseRevokeRequest { id: 1 };
    bounded(leases.lease_revoke(revoke)).await.expect("revoked");
    granted(&mut leases, 3, 60).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_over_its_quota_grants_nothing() {
    let node = Fixture::with_quota(0).await;
    // The first write succeeds because the store is empty.
    node.fill("a", 1, 1).await;
    let mut leases = node.lease().await;
    let (code, text, _) = error_of(leases.lease_grant(grant(1, 60)).await);
    assert_eq!(
        (code, text.as_str()),
        (
            Code::ResourceExhausted,
            "etcdserver: mvcc: database space exceeded"
        )
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_live_as_long_as_their_lease() {
    let node = Fixture::start().await;
    let (mut leases, mut kv) = (node.lease().await, node.kv().await);
    granted(&mut leases, 7, 60).await;
    for key in ["b", "a"] {
        bounded(kv.put(attached(key, 7))).await.expect("written");
    }
    let seen = time_to_live(&mut leases, 7).await;
    assert_eq!((seen.id, seen.granted_ttl), (7, 60));
    assert_eq!(seen.keys, ["a", "b"]);
    assert!((1..=60).contains(&seen.ttl), "{}", seen.ttl);
    let listed = leases
        .lease_leases(LeaseLeasesRequest {})
        .await
        .expect("a list");
    assert_eq!(listed.into_inner().leases, [LeaseStatus { id: 7 }]);
    let revoked = leases.lease_revoke(LeaseRevokeRequest { id: 7 }).await;
    let header = revoked
        .expect("revoked")
        .into_inner()
        .header
        .expect("a header");
    assert_eq!((header.revision, header.member_id), (4, NODE_ID));
    let left = kv.range(range("a", "z")).await.expect("read").into_inner();
    assert_eq!(left.count, 0);
    let seen = time_to_live(&mut leases, 7).await;
    assert_eq!((seen.ttl, seen.granted_ttl, seen.keys.len()), (-1, 0, 0));
    assert_eq!(seen.header.expect("a header").revision, 4);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_unrenewed_lease_expires() {
    let node = Fixture::start().await;
    let (mut leases, mut kv) = (node.lease().await, node.kv().await);
    granted(&mut leases, 1, 1).await;
    granted(&mut leases, 2, 1).await;
    bounded(kv.put(attached("left", 1))).await.expect("written");
    bounded(kv.put(attached("kept", 2))).await.expect("written");
    let mut renewing = KeepAliveStream::open(&mut leases).await;
    // Renew until the first lease is gone, which takes longer than the TTL of both.
    let facts = |id| node.services.lease.leases.published().deadlines().info(id);
    bounded(async {
        while facts(1).is_some() {
            assert_eq!(renewing.renew(2).await, 1);
        }
    })
    .await;
    let left = kv.range(range("a", "z")).await.expect("read").into_inner();
    assert_eq!(left.kvs.len(), 1);
    assert_eq!(left.kvs[0].key, "kept");
    assert_eq!(renewing.renew(1).await, 0, "gone, and no error");
    assert_eq!(renewing.renew(2).await, 1, "the stream goes on");
}

#[tokio::test(flavor = "multi_thread")]
async fn late_renewal_waits_for_the_revocation() {
    let node = Fixture::start().await;
    let mut leases = node.lease().await;
    granted(&mut leases, 1, 60).await;
    granted(&mut leases, 2, 60).await;
    let published = node.services.lease.leases.published();
    // Take the expired leases from the expiry task, so that they are not revoked yet.
    let taken = {
        let mut deadlines = published.deadlines();
        all_due(&mut deadlines);
        deadlines.take_expired(2, 2)
    };
    assert_eq!(taken.len(), 2);
    let mut renewing = KeepAliveStream::open(&mut leases).await;
    renewing.send(1).await;
    renewing.send(99).await;
    assert_eq!(
        renewing.next_response().await.id,
        99,
        "the others do not wait with it"
    );
    published.deadlines().requeue(&taken);
    let response = renewing.next_response().await;
    assert_eq!((response.id, response.ttl), (1, 0));
    assert!(published.deadlines().info(1).is_none(), "it ended first");
}

#[tokio::test(flavor = "multi_thread")]
async fn burst_of_renewals_is_answered_in_order() {
    let node = Fixture::start().await;
    let mut leases = node.lease().await;
    for id in 1..=20 {
        granted(&mut leases, id, 60).await;
    }
    let mut renewing = KeepAliveStream::open(&mut leases).await;
    let ids = || (0..1000).map(|number| number % 25);
    for id in ids() {
        renewing.send(id).await;
    }
    for id in ids() {
        let response = renewing.next_response().await;
        let expected = if (1..=20).contains(&id) { 60 } else { 0 };
        assert_eq!((response.id, response.ttl), (id, expected));
    }
    drop(renewing.requests_tx);
    let end = bounded(renewing.responses.message()).await;
    assert_eq!(end.expect("no error"), None, "the client closed its side");
}

#[tokio::test(flavor = "multi_thread")]
async fn renewal_clears_the_checkpoint_before_responding() {
    let node = Fixture::start().await;
    let mut leases = node.lease().await;
    granted(&mut leases, 1, 3600).await;
    let published = node.services.lease.leases.published();
    let facts = || published.deadlines().info(1).expect("it lives");
    // As if ten minutes had passed.
    {
        let mut deadlines = published.deadlines();
        deadlines.collect_due(0);
        deadlines.collect_due(600_000);
    }
    until(|| facts().remaining_ms > 0).await;
    let mut renewing = KeepAliveStream::open(&mut leases).await;
    assert_eq!(renewing.renew(1).await, 3600);
    assert_eq!(facts().remaining_ms, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_of_renewals_ends_when_the_node_drains() {
    let mut node = Fixture::start().await;
    let mut leases = node.lease().await;
    let mut renewing = KeepAliveStream::open(&mut leases).await;
    assert_eq!(renewing.renew(1).await, 0);
    node.stop.cancel();
    let end = bounded(renewing.responses.message()).await;
    let status = end.expect_err("the client is to go elsewhere");
    assert_eq!(
        (status.code(), status.message()),
        (Code::Unavailable, "etcdserver: server stopped")
    );
    node.stopped().await;
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn mass_expiry_does_not_block_writes() {
        const COUNT: i64 = 10_000;
        let node = Fixture::start().await;
        let published = node.services.lease.leases.published();
        let handle = &node.raft.handle;
        let mut pending = Vec::new();
        for id in 1..=COUNT {
            let grant = grant(id, 3600);
            let command = state_machine::machine::encode_lease_grant(grant);
            pending.push(handle.submit(command).expect("room"));
            if pending.len() == 1000 {
                for reply in pending.drain(..) {
                    bounded(reply).await.expect("granted");
                }
            }
        }
        all_due(&mut published.deadlines());
        let mut seen_remaining = std::collections::BTreeSet::new();
        let mut kv = node.kv().await;
        let mut writes = 0;
        while !published.deadlines().is_empty() {
            writes += 1;
            assert!(writes < 1_000_000, "they do not end");
            bounded(kv.put(put("k", "v"))).await.expect("written");
            seen_remaining.insert(published.deadlines().len());
        }
        // Writes complete between the batches. If they waited for all, they would see only the first and the last
        // count.
        assert!(seen_remaining.len() > 4, "{seen_remaining:?}");
    }
}
