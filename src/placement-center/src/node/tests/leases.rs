//! Tests leases on three members: any member serves requests, and the leader tracks expiry.

use super::cluster::{Member, leader, three, until};
use super::*;
use crate::testing::put;
use protocol::etcdserverpb::lease_client::LeaseClient;
use protocol::etcdserverpb::*;
use tokio_stream::{StreamExt, iter};
use tonic::transport::Channel;

async fn leases(member: &Member) -> LeaseClient<Channel> {
    let address = format!("http://{}", member.node.addresses().grpc);
    LeaseClient::connect(address).await.expect("it listens")
}

async fn grant(member: &Member, id: i64, ttl: i64) {
    let mut client = leases(member).await;
    let granted = client.lease_grant(LeaseGrantRequest { ttl, id });
    let granted = timeout(TIMEOUT, granted).await.expect("in time");
    assert_eq!(granted.expect("granted").into_inner().ttl, ttl);
}

async fn renew(member: &Member, ids: &[i64]) -> Vec<i64> {
    let requests: Vec<_> = ids
        .iter()
        .map(|id| LeaseKeepAliveRequest { id: *id })
        .collect();
    let mut client = leases(member).await;
    let renewing = async {
        let responses = client.lease_keep_alive(iter(requests)).await;
        let responses: Vec<_> = responses.expect("a stream").into_inner().collect().await;
        responses
            .into_iter()
            .map(|response| response.expect("an answer").ttl)
            .collect()
    };
    timeout(TIMEOUT, renewing).await.expect("in time")
}

async fn time_to_live(member: &Member, id: i64) -> LeaseTimeToLiveResponse {
    let mut client = leases(member).await;
    let asking = client.lease_time_to_live(LeaseTimeToLiveRequest { id, keys: true });
    let response = timeout(TIMEOUT, asking).await.expect("in time");
    response.expect("an answer").into_inner()
}

async fn attach(member: &Member, key: &str, id: i64) {
    let request = PutRequest {
        lease: id,
        ..put(key.to_owned(), "v")
    };
    let address = format!("http://{}", member.node.addresses().grpc);
    let mut kv = kv_client::KvClient::connect(address)
        .await
        .expect("it listens");
    kv.put(request).await.expect("written");
}

async fn stop(members: Vec<Member>) {
    for member in members {
        member.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_member_serves_lease_requests() {
    let members = three().await;
    for (number, member) in members.iter().enumerate() {
        let id = 10 + number as i64;
        grant(member, id, 60).await;
        attach(member, &format!("key-{number}"), id).await;
    }
    for member in &members {
        assert_eq!(renew(member, &[10, 11, 99, 12]).await, [60, 60, 0, 60]);
        let response = time_to_live(member, 11).await;
        assert_eq!((response.granted_ttl, response.keys.len()), (60, 1));
        assert!((50..=60).contains(&response.ttl), "{}", response.ttl);
        assert_eq!(time_to_live(member, 99).await.ttl, -1);
    }
    for member in &members {
        let refused = leases(member)
            .await
            .lease_revoke(LeaseRevokeRequest { id: 99 })
            .await;
        let status = refused.expect_err("there is none");
        assert_eq!(status.message(), "etcdserver: requested lease not found");
    }
    let revoke = LeaseRevokeRequest { id: 11 };
    leases(&members[0])
        .await
        .lease_revoke(revoke)
        .await
        .expect("revoked");
    for member in &members {
        assert_eq!(renew(member, &[10, 11]).await, [60, 0]);
        assert_eq!(cluster::read(member, "key-1").await, None);
    }
    stop(members).await;
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn leases_expire_after_leader_change() {
        let mut members = three().await;
        // Longer than an election, shorter than the test's timeout.
        grant(&members[0], 1, 3).await;
        grant(&members[0], 2, 3600).await;
        attach(&members[0], "short", 1).await;
        attach(&members[0], "long", 2).await;
        let gone = members.remove(leader(&members).await);
        gone.stop().await;
        // If the transfer timed out, the election can take longer than a request waits for a leader.
        leader(&members).await;
        assert_eq!(renew(&members[0], &[2]).await, [3600], "it has survived");
        until("the unrenewed lease has expired", async || {
            cluster::read(&members[1], "short").await.is_none()
        })
        .await;
        for member in &members {
            assert_eq!(time_to_live(member, 1).await.ttl, -1);
            assert_eq!(renew(member, &[1, 2]).await, [0, 3600]);
            assert!(cluster::read(member, "long").await.is_some());
        }
        stop(members).await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_lease_that_is_renewed_outlives_three_leader_changes() {
        let members = three().await;
        grant(&members[0], 1, 3).await;
        attach(&members[0], "kept", 1).await;
        for _ in 0..3 {
            let old = leader(&members).await;
            let moved = members[old].node.handle.transfer_leader(None);
            timeout(TIMEOUT, moved)
                .await
                .expect("in time")
                .expect("handed over");
            for member in &members {
                assert_eq!(renew(member, &[1]).await, [3]);
            }
        }
        assert!(cluster::read(&members[0], "kept").await.is_some());
        stop(members).await;
    }
}
