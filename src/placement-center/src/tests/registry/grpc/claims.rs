//! Names, locks and elections.

use super::*;
use crate::testing::until;
use protocol::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest};
use tokio::task::JoinSet;
use tonic::Code;

#[tokio::test]
async fn revoking_a_lease_releases_its_claims() {
    let mut rig = Rig::start().await;
    rig.broker(1).await;
    let mut leases = rig.fixture.lease().await;
    let grant = LeaseGrantRequest { ttl: 3600, id: 9 };
    leases.lease_grant(grant).await.unwrap();
    let mut client = rig.coordination().await;
    assert!(
        client
            .acquire(lock(lease(9), 0))
            .await
            .unwrap()
            .into_inner()
            .acquired
    );
    leases
        .lease_revoke(LeaseRevokeRequest { id: 9 })
        .await
        .unwrap();
    assert!(
        client
            .acquire(lock(rig.owner(1), 0))
            .await
            .unwrap()
            .into_inner()
            .acquired
    );
    let gone = client.acquire(lock(lease(9), 0)).await;
    assert_eq!(gone.unwrap_err().code(), Code::NotFound);
}

#[tokio::test]
async fn timed_out_waiter_leaves_the_queue() {
    let rig = Rig::with_brokers(2).await;
    let mut client = rig.coordination().await;
    client.acquire(lock(rig.owner(1), 0)).await.unwrap();
    let response = bounded(client.acquire(lock(rig.owner(2), 20)))
        .await
        .unwrap()
        .into_inner();
    let claim = response.claim.expect("it is held");
    assert!(!response.acquired && claim.waiting.is_empty(), "{claim:?}");
    let release = ReleaseRequest {
        cluster: cluster(),
        kind: Kind::Lock.into(),
        name: "a".to_owned(),
        holder: claim.holder,
        token: claim.token,
    };
    let released = client.release(release.clone()).await.unwrap().into_inner();
    assert!(released.released);
    assert!(!client.release(release).await.unwrap().into_inner().released);
    assert_eq!(rig.entries(Kind::Lock).await, []);
}

/// Whether an incarnation is waiting for any claim.
fn waits(state: &registry::State, run: u128) -> bool {
    state.entries().any(|(_, entry)| match &**entry {
        registry::entity::Entry::Claim(claim) => {
            let mut waiting = claim.waiting.iter();
            waiting.any(|waiter| waiter.holder.identity.incarnation == run)
        }
        _ => false,
    })
}

#[tokio::test]
async fn later_incarnation_replaces_the_earlier_one_in_the_queue() {
    let mut rig = Rig::start().await;
    rig.broker(1).await;
    let mut leases = rig.fixture.lease().await;
    let grant = LeaseGrantRequest { ttl: 3600, id: 7 };
    leases.lease_grant(grant).await.unwrap();
    let mut client = rig.coordination().await;
    let held = client.acquire(lock(rig.owner(1), 0)).await.unwrap();
    let held = held.into_inner().claim.expect("it has it");
    let mut waiting = JoinSet::new();
    for run in 1..=2 {
        let mut request = lock(lease(7), 3_600_000);
        request.holder.as_mut().expect("a holder").identity = Some(Identity {
            incarnation: vec![run; 16].into(),
            ..Identity::default()
        });
        let mut client = rig.coordination().await;
        waiting.spawn(async move { (run, client.acquire(request).await) });
        let known = &rig.fixture.services.placement.raft.published.registry;
        until(|| known.read(|state| waits(state, u128::from_be_bytes([run; 16])))).await;
    }
    let release = ReleaseRequest {
        cluster: cluster(),
        kind: Kind::Lock.into(),
        name: "a".to_owned(),
        holder: held.holder,
        token: held.token,
    };
    client.release(release).await.unwrap();
    let mut acquired = Vec::new();
    while let Some(response) = bounded(waiting.join_next()).await {
        let (run, response) = response.unwrap();
        if response.unwrap().into_inner().acquired {
            acquired.push(run);
        }
    }
    assert_eq!(acquired, [2]);
}

#[tokio::test]
async fn invalid_requests_are_rejected() {
    let mut rig = Rig::start().await;
    rig.broker(1).await;
    let good = lock(rig.owner(1), 0);
    let mut client = rig.coordination().await;
    let holder = |holder: Holder| Some(holder);
    for wrong in [
        AcquireRequest {
            kind: Kind::Service.into(),
            ..good.clone()
        },
        AcquireRequest {
            kind: 99,
            ..good.clone()
        },
        AcquireRequest {
            name: String::new(),
            ..good.clone()
        },
        AcquireRequest {
            name: "x".repeat(1 << 20),
            ..good.clone()
        },
        AcquireRequest {
            holder: None,
            ..good.clone()
        },
        AcquireRequest {
            holder: holder(Holder::default()),
            ..good.clone()
        },
        AcquireRequest {
            cluster: None,
            ..good.clone()
        },
    ] {
        let refused = bounded(client.acquire(wrong)).await.unwrap_err();
        assert_eq!(refused.code(), Code::InvalidArgument, "{refused}");
    }
    let elsewhere = ClusterName {
        kind: "log".to_owned(),
        name: "other".to_owned(),
    };
    let unknown = AcquireRequest {
        cluster: Some(elsewhere),
        ..good
    };
    assert_eq!(
        client.acquire(unknown).await.unwrap_err().code(),
        Code::NotFound
    );
    assert_eq!(rig.entries(Kind::Lock).await, []);
}

mod slow {
    use super::*;

    #[tokio::test]
    async fn a_lock_passes_on_when_its_holder_is_fenced() {
        let mut rig = Rig::with_brokers(2).await;
        let mut client = rig.coordination().await;
        let first = client
            .acquire(lock(rig.owner(1), 0))
            .await
            .unwrap()
            .into_inner();
        let refused = client
            .acquire(lock(rig.owner(2), 0))
            .await
            .unwrap()
            .into_inner();
        assert!(first.acquired && !refused.acquired);
        assert_eq!(
            refused.claim, first.claim,
            "a failed attempt reports the holder"
        );
        let mut waiting = JoinSet::new();
        let request = lock(rig.owner(2), 3_600_000);
        waiting.spawn(async move { client.acquire(request).await });
        rig.kill(1).await;
        let second = bounded(waiting.join_next()).await.expect("one waits");
        let second = second.unwrap().unwrap().into_inner();
        let token = |response: &AcquireResponse| response.claim.as_ref().expect("a claim").token;
        assert!(second.acquired && token(&second) > token(&first));
        let stale = rig
            .coordination()
            .await
            .acquire(lock(rig.owner(1), 0))
            .await;
        assert_eq!(stale.unwrap_err().code(), Code::FailedPrecondition);
    }
}
