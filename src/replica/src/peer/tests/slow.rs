//! Members that read slowly or stall: data waits instead of failing.

use super::super::{dial, handshake};
use super::*;
use protocol::placement::internal::v1::peer_hello::Purpose;
use tokio::task::JoinSet;

/// Snapshot size: far more than the socket buffers hold.
const BYTES: usize = 8 << 20;

/// A listener with a small receive buffer.
fn narrow() -> TcpListener {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let socket = socket2::SockRef::from(&listener);
    socket.set_recv_buffer_size(64 << 10).expect("an option");
    listener
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_survives_receiver_stall() {
    let listener = narrow();
    listener.set_nonblocking(true).expect("an option");
    let listener = tokio::net::TcpListener::from_std(listener).expect("it listens");
    let address = listener.local_addr().expect("bound").to_string();
    let (sender, receiver) = (settings(1), settings(2));
    let stall = 3 * sender.dead_after;
    let mut sending = JoinSet::new();
    sending.spawn(async move {
        let connected = dial::connect(&address, &sender, 2, Purpose::Snapshot).await;
        let mut stream = connected.expect("a member is let in");
        stream.write_all(&vec![7; BYTES]).await?;
        stream.shutdown().await
    });
    let (mut stream, _) = listener.accept().await.expect("it connects");
    let greeted = handshake::accept(&mut stream, &receiver, |_, _| Ok(())).await;
    greeted.expect("a member");
    let given_up = timeout(stall, sending.join_next()).await;
    assert!(given_up.is_err(), "{given_up:?}");
    let mut received = Vec::new();
    let read = stream.read_to_end(&mut received).await;
    assert_eq!(read.expect("the whole"), BYTES);
    let sent = sending.join_next().await.expect("it was begun");
    sent.expect("no panic")
        .expect("the connection was given up");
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
