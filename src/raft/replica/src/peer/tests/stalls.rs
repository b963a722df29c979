//! Members that read slowly or stall: data waits instead of failing.

use super::relay::Relay;
use super::*;
use protocol::placement::internal::v1::SnapshotTaken;

/// Snapshot size: far more than the socket buffers hold.
const BYTES: usize = 8 << 20;

/// A listener with a small receive buffer.
pub(super) fn narrow() -> TcpListener {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let socket = socket2::SockRef::from(&listener);
    socket.set_recv_buffer_size(64 << 10).expect("an option");
    listener
}

#[tokio::test(flavor = "multi_thread")]
async fn blocked_requests_do_not_delay_messages() {
    let (one, mut two) = (end(settings(1)), end(settings(2)));
    one.knows(2, &two);
    one.link_is(|state| *state == LinkState::Connected).await;
    // The member reads no more requests once it has the maximum in progress.
    let host = Arc::clone(&two.host);
    host.is_blocked.send_replace(true);
    let request = |bytes| {
        one.transport
            .request(2, Priority::Urgent, Bytes::from(vec![7; bytes]))
    };
    let mut calls: Vec<_> = (0..requests::CALLS_MAX).map(|_| request(1)).collect();
    until("the member is saturated", || {
        host.seen.lock().len() == calls.len()
    })
    .await;
    calls.extend((0..8).map(|_| request(4 << 20)));
    one.sender.send_all(vec![heartbeat(1, 2, 1)]);
    assert_eq!(received(&mut two).await, [heartbeat(1, 2, 1)]);
    assert_eq!(host.seen.lock().len(), requests::CALLS_MAX);
}

#[tokio::test(flavor = "multi_thread")]
async fn large_requests_and_responses_do_not_deadlock() {
    let patient = |node_id| Settings {
        dead_after: Duration::from_secs(5),
        ..settings(node_id)
    };
    let (one, two) = (end(patient(1)), end_on(patient(2), narrow()));
    one.knows(2, &two);
    // Either way far more than the sockets hold.
    let request = Bytes::from(vec![7; 4 << 20]);
    let ask = || {
        let request = request.clone();
        one.transport.request(2, Priority::Ordinary, request)
    };
    let calls: Vec<_> = std::iter::repeat_with(ask).take(12).collect();
    for call in calls {
        let response = timeout(TIMEOUT, call).await.expect("in time");
        let response = response.expect("an answer").map(|response| response.len());
        assert_eq!(response, Ok(1 + request.len()));
    }
    one.transport.shutdown().await;
    two.transport.shutdown().await;
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn snapshot_survives_receiver_stall() {
        let two = end(settings(2));
        let relay = Relay::to(&two.address);
        let (parts, mut responses) = connect(1, Purpose::Snapshot, &relay.address).await;
        relay.stall(true);
        // The receiver reads all of this chunk before it finds it invalid.
        let chunk = vec![3; BYTES];
        assert!(storage::is_last_chunk(&chunk));
        let sending = async {
            for part in [heartbeat(1, 2, 1).encode(), chunk.into()] {
                parts.send(batch::single(part)).await.expect("open");
            }
        };
        let mut transfer =
            Box::pin(async { tokio::join!(sending, batch::next_single(&mut responses)).1 });
        let given_up = timeout(3 * settings(1).dead_after, &mut transfer).await;
        assert!(given_up.is_err(), "{given_up:?}");
        relay.stall(false);
        let response = timeout(TIMEOUT, transfer).await.expect("in time");
        let taken: SnapshotTaken = batch::decode(response.expect("a response")).expect("valid");
        assert!(taken.refused.contains("checksum"), "{taken:?}");
    }
}
