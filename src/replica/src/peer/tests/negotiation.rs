//! The choice of protocol across upgrades, rollbacks and interference on the path.

use super::relay::Relay;
use super::*;

async fn uses(caller: &End, protocol: Protocol) {
    let current = || caller.transport.negotiated(2).map(|link| link.protocol);
    until("the expected protocol", || current() == Some(protocol)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn link_follows_upgrade_and_rollback() {
    let (one, mut two) = (
        Pair::Current.end(settings(1)),
        Pair::OldReceiver.end(settings(2)),
    );
    one.knows(2, &two);
    uses(&one, Protocol::V1).await;
    for (pair, protocol, version) in [
        (
            Pair::Current,
            Protocol::Grpc,
            Some(env!("CARGO_PKG_VERSION")),
        ),
        (Pair::OldReceiver, Protocol::V1, None),
        (
            Pair::Current,
            Protocol::Grpc,
            Some(env!("CARGO_PKG_VERSION")),
        ),
    ] {
        two.transport.shutdown().await;
        until("the link is down", || one.transport.negotiated(2).is_none()).await;
        let listener = TcpListener::bind(&two.address).expect("the port is free again");
        two = pair.end_on(settings(2), listener);
        uses(&one, protocol).await;
        let link = one.transport.negotiated(2).expect("connected");
        assert_eq!(link.version.as_deref(), version);
        assert!(one.request(2, "forwarded").await.is_ok());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn blocking_grpc_does_not_downgrade_a_link() {
    let (one, two) = (
        Pair::Current.end(settings(1)),
        Pair::Current.end(settings(2)),
    );
    let relay = Relay::to(&two.address);
    relay.block_grpc(usize::MAX);
    relay.route(&one);
    assert_eq!(one.request(2, "lost").await, Err(RequestError::NotSent));
    assert!(relay.has_carried(v1::USE_GRPC.as_bytes()));
    assert_eq!(two.host.admissions.load(Ordering::Relaxed), 0);
    relay.block_grpc(0);
    uses(&one, Protocol::Grpc).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn transient_grpc_failure_is_retried_in_the_same_attempt() {
    let two = Pair::Current.end(settings(2));
    let relay = Relay::to(&two.address);
    relay.block_grpc(1);
    let connected = dial::connect(&relay.address, &Local::new(settings(1)), 2, Purpose::Join).await;
    let protocol = connected.expect("admitted").negotiated.protocol;
    assert_eq!(protocol, Protocol::Grpc);
}
