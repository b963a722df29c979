//! Misbehaving peers on protocol 1: idle connections, replayed handshakes, forged dismissals and malformed frames.

use super::frame::{MESSAGES, REQUEST};
use super::*;
use crate::ClusterToken;
use crate::peer::proof::Proof;
use crate::peer::tests::relay::{closed, from_elsewhere};
use crate::peer::tests::{End, Pair, TIMEOUT, heartbeat, received, settings};
use crate::peer::{Dismissal, LinkState, dial};
use futures::FutureExt;
use prost::Message as _;
use std::collections::BTreeMap;
use tokio::net::{TcpListener, TcpStream};

/// A member of this version.
fn end(settings: crate::peer::Settings) -> End {
    Pair::Current.end(settings)
}

/// Closes a caller's gRPC attempt and accepts its fallback.
async fn accept_fallback(listener: &TcpListener) -> TcpStream {
    let accept = || timeout(TIMEOUT, listener.accept());
    drop(accept().await);
    accept().await.expect("in time").expect("it connects").0
}

/// An authenticated raw connection as member `id`.
async fn member(id: u64, purpose: Purpose, to: &End) -> TcpStream {
    let mut stream = TcpStream::connect(&to.address).await.expect("it listens");
    let local = Pair::OldCaller.local(settings(id));
    let greeted = greet(&mut stream, &Call::new(&local, 2, purpose)).await;
    greeted.expect("a member is let in");
    stream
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
    let between = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = between.local_addr().expect("bound").to_string();
    let listening = async {
        let (mut inner, _) = between.accept().await.expect("the caller connects");
        let mut outer = TcpStream::connect(&two.address).await.expect("it listens");
        let challenge = frame::read(&mut outer, 4096).await.expect("a frame");
        let challenge = challenge.expect("it speaks first");
        let mut buffer = bytes::BytesMut::new();
        frame::put(&mut buffer, CHALLENGE, &challenge.body);
        inner.write_all(&buffer).await.expect("sent");
        let hello = frame::read(&mut inner, 4096).await.expect("a frame");
        hello.expect("a hello")
    };
    let one = Pair::OldCaller.local(settings(1));
    let connecting = dial::connect(&address, &one, 2, Purpose::Messages);
    let (connected, hello) = tokio::join!(connecting, listening);
    assert!(connected.is_err(), "no peer responded");
    assert_eq!(hello.kind, HELLO);
    let token = settings(1).token.expose().as_bytes().to_vec();
    assert!(
        !hello.body.windows(token.len()).any(|part| part == token),
        "the token travels"
    );
    let mut again = TcpStream::connect(&two.address).await.expect("it listens");
    let challenge = frame::read(&mut again, 4096).await.expect("a frame");
    assert_eq!(challenge.expect("it speaks first").kind, CHALLENGE);
    let proven: PeerProvenHello = batch::decode(hello.body).expect("a hello");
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
    let impostor = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = impostor.local_addr().expect("bound").to_string();
    one.transport.set_members(&BTreeMap::from([(2, address)]));
    let mut stream = accept_fallback(&impostor).await;
    let challenge = PeerChallenge::default();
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

fn proof_of(claimed: Dismissal, token: &ClusterToken) -> impl Fn(&[u8], &[u8]) -> Vec<u8> {
    move |nonce, hello| Proof::dismissing(claimed, nonce, hello).make(token)
}

/// Sends member 1 a dismissal with the proof that `prove` computes from its nonce and hello. Returns whether it is
/// accepted.
async fn accepts_dismissal(claimed: Dismissal, prove: impl Fn(&[u8], &[u8]) -> Vec<u8>) -> bool {
    let one = end(settings(1));
    let answering = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = answering.local_addr().expect("bound").to_string();
    one.transport.set_members(&BTreeMap::from([(2, address)]));
    let mut stream = accept_fallback(&answering).await;
    let challenge = PeerChallenge::default();
    frame::write(&mut stream, CHALLENGE, &challenge)
        .await
        .expect("sent");
    let frame = frame::read(&mut stream, 4096).await.expect("a frame");
    let proven: PeerProvenHello = batch::decode(frame.expect("a hello").body).expect("a hello");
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

#[tokio::test]
async fn frames_are_read_whole_or_refused() {
    let mut buffer = bytes::BytesMut::new();
    frame::put_numbered(&mut buffer, frame::REQUEST, 7, b"body");
    let mut stream = &buffer[..];
    let read = frame::read(&mut stream, 100).await.expect("well formed");
    let read = read.expect("a frame");
    let (number, body) = frame::numbered(read.body).expect("numbered");
    assert_eq!(
        (read.kind, number, &body[..]),
        (frame::REQUEST, 7, &b"body"[..])
    );
    assert_eq!(frame::read(&mut stream, 100).await.expect("the end"), None);
    for cut in 1..buffer.len() {
        let mut stream = &buffer[..cut];
        assert!(frame::read(&mut stream, 100).await.is_err(), "cut at {cut}");
    }
    for length in [0_u32, 101, u32::MAX] {
        let bytes = [&length.to_le_bytes()[..], &[0; 200]].concat();
        let read = frame::read(&mut &bytes[..], 100).await;
        let error = read.expect_err("no frame").to_string();
        assert!(error.contains("invalid frame length"), "{length}: {error}");
    }
}

#[tokio::test]
async fn corrupt_frame_is_refused() {
    let mut whole = bytes::BytesMut::new();
    frame::put_numbered(&mut whole, frame::REQUEST, 7, b"what was asked");
    for bit in 0..whole.len() * 8 {
        let mut bytes = whole.to_vec();
        bytes[bit / 8] ^= 1 << (bit % 8);
        let read = frame::read(&mut &bytes[..], 100).await;
        assert!(read.is_err(), "bit {bit}: {read:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn hello_cannot_be_rewritten_to_hide_grpc() {
    let two = end(settings(2));
    let mut stream = TcpStream::connect(&two.address).await.expect("it listens");
    let challenge: PeerChallenge = expect(&mut stream, CHALLENGE).await.expect("a challenge");
    let one = Pair::Current.local(settings(1));
    let call = Call::new(&one, 2, Purpose::Messages);
    let greeting = Greeting::new(&call, Protocol::V1, &challenge.nonce);
    let mut proven = greeting.expect("a nonce").proven;
    let support = PeerHelloSupport::decode(proven.hello.clone());
    assert!(support.expect("a hello").grpc);
    let hello = PeerHello::decode(proven.hello).expect("a hello");
    proven.hello = hello.encode_to_vec().into();
    frame::write(&mut stream, HELLO, &proven)
        .await
        .expect("sent");
    let response = expect::<_, PeerRefused>(&mut stream, WELCOME).await;
    let error = response.expect_err("it was admitted").to_string();
    assert!(error.contains("token mismatch"), "{error}");
}
