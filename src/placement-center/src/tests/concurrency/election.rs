//! `v3electionpb.Election`: a single leader, identified by its key, and observers that miss no leader.

use crate::testing::*;
use protocol::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest};
use protocol::v3electionpb::election_client::ElectionClient;
use protocol::v3electionpb::*;
use tokio::task::JoinSet;
use tonic::transport::Channel;
use tonic::{Code, Streaming};

async fn client(node: &Fixture) -> ElectionClient<Channel> {
    for id in 1..=3 {
        let grant = LeaseGrantRequest { ttl: 60, id };
        // For the second client the leases already exist.
        let _ = bounded(node.lease().await.lease_grant(grant)).await;
    }
    ElectionClient::new(node.channel().await)
}

fn campaign(lease: i64, value: &'static str) -> CampaignRequest {
    CampaignRequest {
        name: "e".into(),
        lease,
        value: value.into(),
    }
}

async fn elected(client: &mut ElectionClient<Channel>, request: CampaignRequest) -> LeaderKey {
    let reply = bounded(client.campaign(request)).await.expect("elected");
    reply.into_inner().leader.expect("a leadership")
}

fn proclaim(leader: &LeaderKey, value: &'static str) -> ProclaimRequest {
    ProclaimRequest {
        leader: Some(leader.clone()),
        value: value.into(),
    }
}

fn leader_request() -> LeaderRequest {
    LeaderRequest { name: "e".into() }
}

fn resign(leader: &LeaderKey) -> ResignRequest {
    ResignRequest {
        leader: Some(leader.clone()),
    }
}

/// The next observation: key, value, and whether the header revision is the key's mod revision.
async fn observed(stream: &mut Streaming<LeaderResponse>) -> (String, String, bool) {
    let seen = bounded(stream.message()).await.expect("no error");
    let seen = seen.expect("the stream goes on");
    let kv = seen.kv.expect("a leader");
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).expect("text");
    let is_exact = seen.header.expect("a header").revision == kv.mod_revision;
    (text(&kv.key), text(&kv.value), is_exact)
}

fn saw(key: &str, value: &str) -> (String, String, bool) {
    (key.to_owned(), value.to_owned(), true)
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_can_proclaim_until_it_resigns_or_its_lease_ends() {
    let node = Fixture::start().await;
    let mut client = client(&node).await;
    let no_leader = not_applied(Code::Unknown, "election: no leader");
    assert_eq!(error_of(client.leader(leader_request()).await), no_leader);
    let first = elected(&mut client, campaign(1, "one")).await;
    let expected = LeaderKey {
        name: "e".into(),
        key: "e/1".into(),
        rev: 2,
        lease: 1,
    };
    assert_eq!(first, expected);
    bounded(client.proclaim(proclaim(&first, "two")))
        .await
        .expect("it leads");
    let seen = client
        .leader(leader_request())
        .await
        .expect("a leader")
        .into_inner();
    let kv = seen.kv.expect("a leader");
    assert_eq!((&kv.value[..], kv.lease, kv.version), (&b"two"[..], 1, 2));
    // Omitting the lease keeps the current one.
    let unnamed = LeaderKey {
        lease: 0,
        ..first.clone()
    };
    bounded(client.proclaim(proclaim(&unnamed, "three")))
        .await
        .expect("it leads");
    let revoke = LeaseRevokeRequest { id: 1 };
    bounded(node.lease().await.lease_revoke(revoke))
        .await
        .expect("revoked");
    assert_eq!(error_of(client.leader(leader_request()).await), no_leader);
    let over = not_applied(Code::Unknown, "election: not leader");
    assert_eq!(
        error_of(client.proclaim(proclaim(&first, "four")).await),
        over
    );

    let second = elected(&mut client, campaign(2, "one")).await;
    let other = LeaderKey {
        rev: second.rev + 1,
        ..second.clone()
    };
    bounded(client.resign(resign(&other)))
        .await
        .expect("nothing to give up");
    client
        .leader(leader_request())
        .await
        .expect("still the leader");
    bounded(client.resign(resign(&second)))
        .await
        .expect("given up");
    assert_eq!(error_of(client.leader(leader_request()).await), no_leader);
}

#[tokio::test(flavor = "multi_thread")]
async fn observer_sees_every_leader_and_value() {
    let node = Fixture::start().await;
    let mut client = client(&node).await;
    let mut early = client
        .observe(leader_request())
        .await
        .expect("a stream")
        .into_inner();
    let first = elected(&mut client, campaign(1, "a")).await;
    assert_eq!(observed(&mut early).await, saw("e/1", "a"));
    let mut late = client
        .observe(leader_request())
        .await
        .expect("a stream")
        .into_inner();
    assert_eq!(observed(&mut late).await, saw("e/1", "a"));
    let mut candidate = self::client(&node).await;
    let mut second = JoinSet::new();
    second.spawn(async move { elected(&mut candidate, campaign(2, "b")).await });
    until(|| node.raft.published.kv.keys() == 2).await;
    bounded(client.proclaim(proclaim(&first, "a2")))
        .await
        .expect("it leads");
    bounded(client.resign(resign(&first)))
        .await
        .expect("given up");
    let second = bounded(second.join_next()).await;
    let second = second.expect("a candidate").expect("elected");
    bounded(client.resign(resign(&second)))
        .await
        .expect("given up");
    let third = elected(&mut client, campaign(3, "c")).await;
    assert!(first.rev < second.rev && second.rev < third.rev);
    for stream in [&mut early, &mut late] {
        assert_eq!(observed(stream).await, saw("e/1", "a2"));
        let (key, value, _) = observed(stream).await;
        assert_eq!((key.as_str(), value.as_str()), ("e/2", "b"));
        assert_eq!(observed(stream).await, saw("e/3", "c"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_need_a_valid_leader_key() {
    let node = Fixture::start().await;
    let mut client = client(&node).await;
    let missing = not_applied(Code::Unknown, "\"leader\" field must be provided");
    let nothing = ProclaimRequest::default();
    assert_eq!(error_of(client.proclaim(nothing).await), missing);
    let nothing = ResignRequest::default();
    assert_eq!(error_of(client.resign(nothing).await), missing);
    let no_key = not_applied(Code::Unknown, "etcdserver: key is not provided");
    let empty = LeaderKey::default();
    assert_eq!(
        error_of(client.proclaim(proclaim(&empty, "v")).await),
        no_key
    );
    assert_eq!(error_of(client.resign(resign(&empty)).await), no_key);
    let no_lease = not_applied(Code::Unknown, "etcdserver: requested lease not found");
    assert_eq!(error_of(client.campaign(campaign(99, "v")).await), no_lease);
}
