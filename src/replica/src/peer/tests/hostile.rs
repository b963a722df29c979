//! Misbehaving peers: idle connections, replayed handshakes, removed members and malformed frames. They are
//! disconnected without affecting others.

use super::super::dial;
use super::super::frame::{self, CHALLENGE, HELLO, MESSAGES, REFUSED, REQUEST, WELCOME};
use super::super::proof::Proof;
use super::*;
use crate::socket::Socket;
use futures::FutureExt;
use prost::Message as _;
use protocol::placement::internal::v1::peer_hello::Purpose;
use protocol::placement::internal::v1::{PeerHello, PeerProvenHello, PeerRefused};
use std::net::SocketAddr;
use tokio::io::AsyncRead;
use tokio::net::TcpSocket;

/// A connection from another address of this machine.
async fn from_elsewhere(to: &str) -> TcpStream {
    let socket = TcpSocket::new_v4().expect("a socket");
    let elsewhere = SocketAddr::from(([127, 0, 0, 2], 0));
    socket.bind(elsewhere).expect("a loopback address");
    let to = to.parse().expect("an address");
    socket.connect(to).await.expect("it listens")
}

/// Waits until the other side closes, and returns what it sent.
async fn closed(mut stream: impl AsyncRead + Unpin) -> Vec<u8> {
    let mut output = Vec::new();
    // A reset is an end as well.
    let read = timeout(TIMEOUT, stream.read_to_end(&mut output)).await;
    let _ = read.expect("the connection is still open");
    output
}

/// An authenticated raw connection as member `id`.
async fn member(id: u64, purpose: Purpose, to: &End) -> Socket {
    let connected = dial::connect(&to.address, &settings(id), 2, purpose).await;
    connected.expect("a member is let in")
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_connections_are_limited_and_time_out() {
    let (one, two) = (end(settings(1)), end(settings(2)));
    let mut silent = Vec::new();
    for _ in 0..50 {
        silent.push(from_elsewhere(&two.address).await);
    }
    one.knows(2, &two);
    one.link_is(|state| *state == LinkState::Connected).await;
    let mut greeted = 0;
    for client in silent {
        greeted += u32::from(!closed(client).await.is_empty());
    }
    assert_eq!(greeted, 16, "more wait than one address may have");
    one.transport.shutdown().await;
    two.transport.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replayed_hello_is_refused() {
    let two = end(settings(2));
    // A man in the middle records the handshake.
    let between = tokio::net::TcpListener::bind("127.0.0.1:0")
        .await
        .expect("a free port");
    let address = between.local_addr().expect("bound").to_string();
    let listening = async {
        let (mut inner, _) = between.accept().await.expect("somebody connects");
        let mut outer = TcpStream::connect(&two.address).await.expect("it listens");
        let challenge = frame::read(&mut outer, 4096).await.expect("a frame");
        let challenge = challenge.expect("it speaks first");
        let mut buffer = bytes::BytesMut::new();
        frame::put(&mut buffer, CHALLENGE, &challenge.body);
        inner.write_all(&buffer).await.expect("sent");
        let hello = frame::read(&mut inner, 4096).await.expect("a frame");
        hello.expect("a hello")
    };
    let settings_of_one = settings(1);
    let connecting = dial::connect(&address, &settings_of_one, 2, Purpose::Messages);
    let (connected, hello) = tokio::join!(connecting, listening);
    assert!(connected.is_err(), "nobody answered");
    assert_eq!(hello.kind, HELLO);
    let token = settings(1).token.expose().as_bytes().to_vec();
    assert!(
        !hello.body.windows(token.len()).any(|part| part == token),
        "the token travels"
    );
    let mut again = TcpStream::connect(&two.address).await.expect("it listens");
    let challenge = frame::read(&mut again, 4096).await.expect("a frame");
    assert_eq!(challenge.expect("it speaks first").kind, CHALLENGE);
    let proven: PeerProvenHello = frame::decode(hello.body).expect("a hello");
    frame::write(&mut again, HELLO, &proven)
        .await
        .expect("sent");
    let response = frame::read(&mut again, 4096).await.expect("a frame");
    let response = response.expect("an answer");
    assert_eq!(response.kind, REFUSED, "a recording was let in");
    let refused = PeerRefused::decode(response.body).expect("a refusal");
    assert!(refused.reason.contains("token"), "{}", refused.reason);
    two.transport.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn responder_must_prove_the_token() {
    let one = end(settings(1));
    let impostor = tokio::net::TcpListener::bind("127.0.0.1:0")
        .await
        .expect("a free port");
    let address = impostor.local_addr().expect("bound").to_string();
    one.transport.set_members(&BTreeMap::from([(2, address)]));
    let (mut stream, _) = impostor.accept().await.expect("it connects");
    let challenge = protocol::placement::internal::v1::PeerChallenge::default();
    frame::write(&mut stream, CHALLENGE, &challenge)
        .await
        .expect("sent");
    let hello = frame::read(&mut stream, 4096).await.expect("a frame");
    assert_eq!(hello.map(|frame| frame.kind), Some(HELLO));
    let welcome = protocol::placement::internal::v1::PeerWelcome {
        protocol: 1,
        proof: vec![0; 32].into(),
    };
    frame::write(&mut stream, WELCOME, &welcome)
        .await
        .expect("sent");
    assert_eq!(closed(stream).await, b"", "it says nothing more");
    one.link_is(|state| matches!(state, LinkState::Failed(reason) if reason.contains("token")))
        .await;
    one.transport.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn removed_member_is_disconnected() {
    let (one, two) = (end(settings(1)), end(settings(2)));
    one.knows(2, &two);
    one.link_is(|state| *state == LinkState::Connected).await;
    let requests = member(3, Purpose::Requests, &two).await;
    let messages = member(3, Purpose::Messages, &two).await;
    two.host.removed.lock().insert(3);
    two.transport.set_members(&BTreeMap::new());
    assert_eq!(closed(requests).await, b"");
    assert_eq!(closed(messages).await, b"");
    let status = one.transport.status();
    assert_eq!(status[0].state, LinkState::Connected, "others stay");
    // The other way: links to a member that was removed.
    one.transport.set_members(&BTreeMap::new());
    assert!(one.transport.status().is_empty());
    assert_eq!(one.request(2, "gone").await, Err(RequestError::NotSent));
    one.transport.shutdown().await;
    two.transport.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reconnect_replaces_old_connection() {
    let two = end(settings(2));
    let mut connections = Vec::new();
    for _ in 0..10 {
        connections.push(member(1, Purpose::Messages, &two).await);
    }
    let last = connections.pop().expect("ten were made");
    for former in connections {
        assert_eq!(closed(former).await, b"");
    }
    let mut two = two;
    let mut last = last;
    let mut buffer = bytes::BytesMut::new();
    let message = heartbeat(1, 2, 1);
    let bytes = message.encoded_len();
    frame::put_messages(&mut buffer, [(message.clone(), bytes)].iter());
    last.write_all(&buffer).await.expect("sent");
    assert_eq!(received(&mut two).await, [message]);
    two.transport.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn removed_member_is_dismissed() {
    let (one, two) = (end(settings(1)), end(settings(2)));
    one.knows(2, &two);
    one.link_is(|state| *state == LinkState::Connected).await;
    two.host.removed.lock().insert(1);
    two.transport.set_members(&BTreeMap::new());
    let dismissal = timeout(TIMEOUT, one.transport.dismissed()).await;
    assert_eq!(dismissal, Ok(Dismissal::Removed));
    one.transport.shutdown().await;
    two.transport.shutdown().await;
}

fn proof_of(claimed: Dismissal, token: &ClusterToken) -> impl Fn(&[u8], &[u8]) -> Vec<u8> {
    move |nonce, hello| Proof::dismissing(claimed, nonce, hello).make(token)
}

/// Sends member 1 a dismissal with the proof that `prove` computes from its nonce and hello. Returns whether it is
/// accepted.
async fn accepts_dismissal(claimed: Dismissal, prove: impl Fn(&[u8], &[u8]) -> Vec<u8>) -> bool {
    let one = end(settings(1));
    let answering = tokio::net::TcpListener::bind("127.0.0.1:0")
        .await
        .expect("a free port");
    let address = answering.local_addr().expect("bound").to_string();
    one.transport.set_members(&BTreeMap::from([(2, address)]));
    let (mut stream, _) = answering.accept().await.expect("it connects");
    let challenge = protocol::placement::internal::v1::PeerChallenge::default();
    frame::write(&mut stream, CHALLENGE, &challenge)
        .await
        .expect("sent");
    let frame = frame::read(&mut stream, 4096).await.expect("a frame");
    let proven: PeerProvenHello = frame::decode(frame.expect("a hello").body).expect("a hello");
    let hello = PeerHello::decode(proven.hello.clone()).expect("a hello");
    let proof = prove(&hello.nonce, &proven.hello);
    let refused = claimed.refusal("you are no member".to_owned(), proof);
    frame::write(&mut stream, REFUSED, &refused)
        .await
        .expect("sent");
    one.link_is(
        |state| matches!(state, LinkState::Failed(reason) if reason.contains("you are no member")),
    )
    .await;
    let believed = one.transport.dismissed().now_or_never();
    one.transport.shutdown().await;
    assert!(believed.is_none_or(|believed| believed == claimed));
    believed.is_some()
}

#[tokio::test(flavor = "multi_thread")]
async fn dismissal_requires_valid_proof() {
    let token = settings(1).token;
    let other = ClusterToken::new("another-token-than-theirs").expect("a token");
    let kinds = [
        (Dismissal::Removed, Dismissal::OtherInstance),
        (Dismissal::OtherInstance, Dismissal::OlderIncarnation),
        (Dismissal::OlderIncarnation, Dismissal::Removed),
    ];
    for (claimed, other_kind) in kinds {
        assert!(accepts_dismissal(claimed, proof_of(claimed, &token)).await);
        assert!(!accepts_dismissal(claimed, |_, _| Vec::new()).await);
        assert!(!accepts_dismissal(claimed, proof_of(claimed, &other)).await);
        // Valid proofs from another handshake, or of another statement.
        let proof = proof_of(claimed, &token);
        assert!(!accepts_dismissal(claimed, |_, hello| proof(&[7; 32], hello)).await);
        assert!(!accepts_dismissal(claimed, proof_of(other_kind, &token)).await);
        let accepting = |nonce: &[u8], hello: &[u8]| Proof::accepting(nonce, hello, 1).make(&token);
        assert!(!accepts_dismissal(claimed, accepting).await);
    }
}

/// A frame of messages.
fn frame_of(kind: u8, body: &[u8]) -> Vec<u8> {
    let mut buffer = bytes::BytesMut::new();
    frame::put(&mut buffer, kind, body);
    buffer.to_vec()
}

#[tokio::test(flavor = "multi_thread")]
async fn malformed_frame_closes_only_its_connection() {
    let (one, mut two) = (end(settings(1)), end(settings(2)));
    one.knows(2, &two);
    one.link_is(|state| *state == LinkState::Connected).await;
    let message = heartbeat(3, 2, 1).encode();
    let length = (message.len() as u32).to_le_bytes();
    let whole = frame_of(MESSAGES, &[&length[..], &message].concat());
    let mut corrupt = whole.clone();
    *corrupt.last_mut().expect("a frame") ^= 1;
    let malformed = [
        frame_of(REQUEST, b"a request on the wrong connection"),
        frame_of(MESSAGES, &[1, 2]),
        frame_of(MESSAGES, &u32::MAX.to_le_bytes()),
        frame_of(MESSAGES, &[3, 0, 0, 0, 0xff, 0xff, 0xff]),
        frame_of(99, b""),
        vec![0xff; 100],
        vec![0; 100],
        corrupt,
        whole[..whole.len() - 1].to_vec(),
    ];
    for bytes in malformed {
        let mut stream = member(3, Purpose::Messages, &two).await;
        stream.write_all(&bytes).await.expect("sent");
        stream.shutdown().await.expect("all was said");
        assert_eq!(closed(stream).await, b"", "of {bytes:?}");
        assert!(two.inbox.is_empty(), "taken from {bytes:?}");
    }
    let mut stream = member(3, Purpose::Requests, &two).await;
    stream
        .write_all(&frame_of(REQUEST, b"short"))
        .await
        .expect("sent");
    assert_eq!(closed(stream).await, b"");
    assert!(two.host.seen.lock().is_empty());
    let status = one.transport.status();
    assert_eq!(status[0].state, LinkState::Connected);
    one.sender.send_all(vec![heartbeat(1, 2, 1)]);
    assert_eq!(received(&mut two).await.len(), 1);
    one.transport.shutdown().await;
    two.transport.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_member_queue_is_bounded() {
    let (one, two) = (end(settings(1)), end(settings(2)));
    one.knows(2, &two);
    // Nothing drains member 2's inbox: it fills, then the sockets, then member 1's queue.
    one.link_is(|state| *state == LinkState::Connected).await;
    let mut sent = 0;
    while one.transport.status()[0].dropped == 0 {
        assert!(sent < 10_000_000, "nothing is ever dropped");
        let batch: Vec<_> = (0..1000).map(|_| heartbeat(1, 2, 1)).collect();
        sent += batch.len();
        one.sender.send_all(batch);
        tokio::task::yield_now().await;
    }
    one.transport.shutdown().await;
    two.transport.shutdown().await;
}
