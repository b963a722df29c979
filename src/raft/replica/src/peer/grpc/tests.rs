//! Misbehaving peers on gRPC: missing, replayed and forged proofs, limits before authentication, malformed batches and
//! silent members.

use super::client::{self, Http2};
use super::meter::UNAUTHENTICATED_BYTES_MAX;
use super::{checksum, metadata};
use crate::ClusterToken;
use crate::peer::batch::{self, BATCH_REQUESTS_MAX, Item};
use crate::peer::connection::Local;
use crate::peer::dial::{self, Call};
use crate::peer::handshake::{Greeting, HANDSHAKE_BYTES_MAX, PROTOCOL};
use crate::peer::proof::Proof;
use crate::peer::tests::relay::{Relay, closed, from_elsewhere};
use crate::peer::tests::{self, End, TIMEOUT, connect, ended, heartbeat, received, settings};
use crate::peer::{Dismissal, LinkState, Refused, RequestError};
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt};
use prost::Message as _;
use protocol::placement::internal::v1::peer_hello::Purpose;
use protocol::placement::internal::v1::{PeerHello, PeerProvenHello, PeerWelcome};
use protocol::placement::peer::v1::peer_client::PeerClient;
use protocol::placement::peer::v1::peer_server::{Peer, PeerServer, SERVICE_NAME};
use protocol::placement::peer::v1::{Batch, ChallengeRequest, ChallengeResponse};
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::transport::server::TcpIncoming;
use tonic::{Code, Request, Response, Status, Streaming};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

const PURPOSES: [Purpose; 4] = [
    Purpose::Messages,
    Purpose::Requests,
    Purpose::Snapshot,
    Purpose::Join,
];
/// The HTTP/2 preface and empty settings.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

fn end(id: u64) -> End {
    tests::end(settings(id))
}

async fn open(to: &End) -> (Http2, http::Uri) {
    let stream = TcpStream::connect(&to.address).await.expect("it listens");
    let local = Local::new(settings(3));
    let origin = client::origin(stream.peer_addr().expect("connected"), &local);
    (Http2::open(stream, &local).await.expect("HTTP/2"), origin)
}

async fn peer_client(to: &End) -> PeerClient<Http2> {
    let (http2, origin) = open(to).await;
    PeerClient::with_origin(http2, origin)
}

/// The metadata with which member 3 authenticates one call.
async fn credentials(client: &mut PeerClient<Http2>, purpose: Purpose) -> MetadataMap {
    let challenge = client.challenge(ChallengeRequest {}).await;
    let nonce = challenge.expect("a challenge").into_inner().nonce;
    let local = Local::new(settings(3));
    let greeting = Greeting::new(&Call::new(&local, 2, purpose), &nonce);
    let mut headers = MetadataMap::new();
    headers.insert_bin(metadata::CHALLENGE, MetadataValue::from_bytes(&nonce));
    metadata::put(
        &mut headers,
        metadata::HELLO,
        &greeting.expect("a nonce").proven,
    );
    headers
}

/// Starts a call that sends `batches` and stays open.
async fn call(
    client: &mut PeerClient<Http2>,
    purpose: Purpose,
    headers: &MetadataMap,
    batches: Vec<Batch>,
) -> tonic::Result<Streaming<Batch>> {
    let mut request = Request::new(stream::iter(batches).chain(stream::pending()).boxed());
    *request.metadata_mut() = headers.clone();
    let response = timeout(TIMEOUT, client::start(client, purpose, request)).await;
    response.expect("in time").map(Response::into_inner)
}

fn assert_refused(response: tonic::Result<Streaming<Batch>>, reason: &str) {
    let status = response.expect_err("it was admitted");
    assert_eq!(status.code(), Code::Unauthenticated, "{status}");
    assert!(status.message().contains(reason), "{status}");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_health_is_served_without_the_token() {
    let mut two = end(2);
    let (http2, origin) = open(&two).await;
    let mut health = HealthClient::with_origin(http2.clone(), origin.clone());
    for service in ["", SERVICE_NAME].map(str::to_owned) {
        let response = health.check(HealthCheckRequest { service }).await;
        assert_eq!(
            response.expect("served").get_ref().status(),
            ServingStatus::Serving
        );
    }
    let mut client = PeerClient::with_origin(http2, origin);
    for purpose in PURPOSES {
        let batch = checksum::seal(batch::single(heartbeat(3, 2, 1).encode()));
        let response = call(&mut client, purpose, &MetadataMap::new(), vec![batch]).await;
        assert_refused(response, "no proof of the cluster token");
    }
    assert!(two.inbox.is_empty() && two.host.seen.lock().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn proof_is_valid_for_one_call_on_one_connection() {
    let two = end(2);
    let (mut first, mut second) = (peer_client(&two).await, peer_client(&two).await);
    let purpose = Purpose::Messages;
    let recorded = credentials(&mut first, purpose).await;
    assert_refused(
        call(&mut second, purpose, &recorded, vec![]).await,
        "no proof",
    );
    // The recorded hello with a challenge of the second connection.
    let mut spliced = credentials(&mut second, purpose).await;
    let hello = recorded.get_bin(metadata::HELLO).expect("a hello");
    spliced.insert_bin(metadata::HELLO, hello.clone());
    assert_refused(
        call(&mut second, purpose, &spliced, vec![]).await,
        "token mismatch",
    );
    let for_join = credentials(&mut second, Purpose::Join).await;
    assert_refused(
        call(&mut second, purpose, &for_join, vec![]).await,
        "another RPC",
    );
    assert_eq!(two.host.admissions.load(Ordering::Relaxed), 0);
    let _open = call(&mut first, purpose, &recorded, vec![])
        .await
        .expect("admitted");
    assert_refused(
        call(&mut first, purpose, &recorded, vec![]).await,
        "no proof",
    );
    // An authenticated call does not vouch for others on its connection.
    let response = call(&mut first, Purpose::Requests, &MetadataMap::new(), vec![]).await;
    assert_refused(response, "no proof");
}

#[tokio::test(flavor = "multi_thread")]
async fn data_before_authentication_is_limited() {
    let two = end(2);
    let (http2, origin) = open(&two).await;
    let mut health = HealthClient::with_origin(http2, origin);
    let mut check = async |bytes| {
        let service = "x".repeat(bytes);
        let response = health.check(HealthCheckRequest { service }).await;
        response.expect_err("no such service").code()
    };
    assert_eq!(check(HANDSHAKE_BYTES_MAX).await, Code::OutOfRange);
    let mut sent = HANDSHAKE_BYTES_MAX as u64;
    while check(1000).await == Code::NotFound {
        sent += 1000;
        assert!(sent <= UNAUTHENTICATED_BYTES_MAX, "still served");
    }
    assert!(sent > UNAUTHENTICATED_BYTES_MAX / 2, "closed after {sent}");
}

#[tokio::test(flavor = "multi_thread")]
async fn malformed_batch_ends_only_its_call() {
    let (one, mut two) = (end(1), end(2));
    one.knows(2, &two);
    one.link_is(|state| *state == LinkState::Connected).await;
    let sealed = |payload: Bytes| checksum::seal(batch::single(payload));
    let mut corrupt = sealed(heartbeat(3, 2, 1).encode());
    corrupt.checksum ^= 1;
    let crowded = checksum::seal(vec![Item::default(); BATCH_REQUESTS_MAX + 1]);
    let mut cases = vec![
        (
            Purpose::Messages,
            sealed(vec![0xff; 3].into()),
            "Raft message",
        ),
        (
            Purpose::Messages,
            sealed(heartbeat(1, 2, 1).encode()),
            "another member",
        ),
        (
            Purpose::Snapshot,
            sealed(heartbeat(1, 2, 1).encode()),
            "another member",
        ),
        (Purpose::Snapshot, crowded.clone(), "single item"),
        (Purpose::Requests, crowded, "too many requests"),
    ];
    cases.extend(PURPOSES.map(|purpose| (purpose, corrupt.clone(), "checksum")));
    for (purpose, batch, reason) in cases {
        let mut client = peer_client(&two).await;
        let headers = credentials(&mut client, purpose).await;
        let responses = call(&mut client, purpose, &headers, vec![batch]).await;
        let error = ended(checksum::verified(responses.expect("admitted"))).await;
        assert!(error.contains(reason), "{purpose:?}: {error}");
        assert!(two.inbox.is_empty() && two.host.seen.lock().is_empty());
    }
    one.sender.send_all(vec![heartbeat(1, 2, 1)]);
    assert_eq!(received(&mut two).await.len(), 1);
}

type Responses = BoxStream<'static, tonic::Result<Batch>>;

/// A server that responds to a Raft call with what its function makes of the caller's nonce and hello.
struct Impostor<F>(F);

#[tonic::async_trait]
impl<F> Peer for Impostor<F>
where
    F: Fn(&[u8], &[u8]) -> tonic::Result<MetadataMap> + Send + Sync + 'static,
{
    type RaftStream = Responses;
    type HeartbeatsStream = Responses;
    type ForwardStream = Responses;
    type SnapshotStream = Responses;
    type JoinStream = Responses;

    async fn challenge(
        &self,
        _: Request<ChallengeRequest>,
    ) -> tonic::Result<Response<ChallengeResponse>> {
        Ok(Response::new(ChallengeResponse::default()))
    }

    async fn raft(&self, call: Request<Streaming<Batch>>) -> tonic::Result<Response<Responses>> {
        let proven: PeerProvenHello =
            metadata::get(call.metadata(), metadata::HELLO).expect("a hello");
        let hello = PeerHello::decode(proven.hello.clone()).expect("a hello");
        let mut response = Response::new(call.into_inner().boxed());
        *response.metadata_mut() = self.0(&hello.nonce, &proven.hello)?;
        Ok(response)
    }

    async fn heartbeats(
        &self,
        call: Request<Streaming<Batch>>,
    ) -> tonic::Result<Response<Responses>> {
        self.raft(call).await
    }

    async fn forward(&self, call: Request<Streaming<Batch>>) -> tonic::Result<Response<Responses>> {
        self.raft(call).await
    }

    async fn snapshot(
        &self,
        call: Request<Streaming<Batch>>,
    ) -> tonic::Result<Response<Responses>> {
        self.raft(call).await
    }

    async fn join(&self, call: Request<Streaming<Batch>>) -> tonic::Result<Response<Responses>> {
        self.raft(call).await
    }
}

/// Returns the address of an impostor, and the future that serves it.
async fn impostor(
    respond: impl Fn(&[u8], &[u8]) -> tonic::Result<MetadataMap> + Send + Sync + 'static,
) -> (
    String,
    BoxFuture<'static, Result<(), tonic::transport::Error>>,
) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("bound").to_string();
    let incoming = TcpIncoming::from(listener).with_nodelay(Some(true));
    let serving = tonic::transport::Server::builder()
        .serve_with_incoming(PeerServer::new(Impostor(respond)), incoming);
    (address, serving.boxed())
}

/// The response of a member of this version that accepts a hello.
fn welcome_of(version: &'static str, welcome: &PeerWelcome) -> MetadataMap {
    let mut headers = MetadataMap::new();
    headers.insert(metadata::VERSION, MetadataValue::from_static(version));
    metadata::put(&mut headers, metadata::WELCOME, welcome);
    headers
}

/// The result of member 1's handshake with an impostor.
async fn greet(
    respond: impl Fn(&[u8], &[u8]) -> tonic::Result<MetadataMap> + Send + Sync + 'static,
) -> Result<(), Refused> {
    let (address, serving) = impostor(respond).await;
    let local = Local::new(settings(1));
    tokio::select! {
        connected = dial::connect(&address, &local, 2, Purpose::Messages) => connected.map(drop),
        ended = serving => panic!("the server ended: {ended:?}"),
    }
}

fn other_token() -> ClusterToken {
    ClusterToken::new("another-token-than-theirs").expect("a token")
}

#[tokio::test(flavor = "multi_thread")]
async fn responder_must_prove_the_token() {
    let welcome = |token: ClusterToken, protocol, is_replayed: bool| {
        greet(move |nonce, hello| {
            let nonce = if is_replayed { &[7; 32] } else { nonce };
            let proof = Proof::accepting(nonce, hello, protocol).make(&token).into();
            Ok(welcome_of("0.8.0", &PeerWelcome { protocol, proof }))
        })
    };
    let token = || settings(1).token;
    welcome(token(), 2, false).await.expect("a valid proof");
    for (result, reason) in [
        (
            welcome(other_token(), 2, false).await,
            "does not know the cluster token",
        ),
        (
            welcome(token(), 2, true).await,
            "does not know the cluster token",
        ),
        (welcome(token(), 1, false).await, "chose version 1"),
        (greet(|_, _| Ok(MetadataMap::new())).await, "no proof"),
    ] {
        let error = result.expect_err(reason).to_string();
        assert!(error.contains(reason), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn dismissal_requires_valid_proof() {
    let is_accepted = async |claimed: Dismissal, proved, token: ClusterToken, is_replayed: bool| {
        let greeted = greet(move |nonce, hello| {
            let nonce = if is_replayed { &[7; 32] } else { nonce };
            let proof = Proof::dismissing(proved, nonce, hello).make(&token);
            let mut status = Status::unauthenticated("");
            let refusal = claimed.refusal("not a member".to_owned(), proof);
            metadata::put(status.metadata_mut(), metadata::REFUSED, &refusal);
            Err(status)
        });
        match greeted.await {
            Err(Refused::Dismissed { dismissal, .. }) => dismissal == claimed,
            Err(Refused::ByPeer(_)) => false,
            other => panic!("{other:?}"),
        }
    };
    let token = || settings(1).token;
    for (claimed, other) in [
        (Dismissal::Removed, Dismissal::OtherInstance),
        (Dismissal::OtherInstance, Dismissal::OlderIncarnation),
        (Dismissal::OlderIncarnation, Dismissal::Removed),
    ] {
        assert!(is_accepted(claimed, claimed, token(), false).await);
        assert!(!is_accepted(claimed, claimed, other_token(), false).await);
        assert!(!is_accepted(claimed, claimed, token(), true).await);
        assert!(!is_accepted(claimed, other, token(), false).await);
    }
}

/// Accepts every hello as a member of this version.
fn member_of(version: &'static str) -> impl Fn(&[u8], &[u8]) -> tonic::Result<MetadataMap> {
    move |nonce, hello| {
        let proof = Proof::accepting(nonce, hello, PROTOCOL)
            .make(&settings(1).token)
            .into();
        Ok(welcome_of(
            version,
            &PeerWelcome {
                protocol: PROTOCOL,
                proof,
            },
        ))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_members_from_0_8_0_on_are_called() {
    for version in ["0.8.0", "0.10.0", "1.0.0-rc.1"] {
        greet(member_of(version)).await.expect(version);
    }
    for version in ["0.2.0", "0.7.9", "new"] {
        let error = greet(member_of(version))
            .await
            .expect_err(version)
            .to_string();
        assert!(
            error.starts_with(&format!("version {version} cannot run")),
            "{error}"
        );
        assert!(
            error.contains("upgrade every member to 0.8.0 first"),
            "{error}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_of_an_outdated_member_end_until_it_is_upgraded() {
    let (one, two) = (end(1), end(2));
    let (_open, earlier) = connect(1, Purpose::Requests, &two.address).await;
    let (address, serving) = impostor(member_of("0.7.0")).await;
    let mut tasks = JoinSet::new();
    tasks.spawn(serving);
    two.transport.set_members(&BTreeMap::from([(1, address)]));
    ended(earlier).await;
    one.knows(2, &two);
    for end in [&one, &two] {
        end.link_is(
            |state| matches!(state, LinkState::Failed(reason) if reason.contains("version 0.7.0")),
        )
        .await;
    }
    two.knows(1, &one);
    for end in [&one, &two] {
        end.link_is(|state| *state == LinkState::Connected).await;
    }
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn idle_connections_are_limited_and_time_out() {
        let (one, two) = (end(1), end(2));
        let mut idle = Vec::new();
        for _ in 0..50 {
            let mut client = from_elsewhere(&two.address).await;
            // It may be closed already.
            let _ = client.write_all(PREFACE).await;
            idle.push(client);
        }
        one.knows(2, &two);
        one.link_is(|state| *state == LinkState::Connected).await;
        let mut served = 0;
        for client in idle {
            served += u32::from(!closed(client).await.is_empty());
        }
        assert_eq!(served, 16, "the limit per address");
        // An authenticated connection outlives the handshake timeout.
        one.sender.send_all(vec![heartbeat(1, 2, 1)]);
        assert_eq!(one.transport.status()[0].dropped, 0);
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn silent_member_is_noticed_behind_a_proxy() {
        let (one, two) = (end(1), end(2));
        let relay = Relay::to(&two.address);
        relay.route(&one);
        one.link_is(|state| *state == LinkState::Connected).await;
        one.request(2, "first").await.expect("a response");
        // Keepalives hold an idle link open.
        let failed = one.link_is(|state| *state != LinkState::Connected);
        assert!(timeout(3 * settings(1).dead_after, failed).await.is_err());
        relay.stall(true);
        let (response, ()) = tokio::join!(
        one.request(2, "second"),
        one.link_is(
            |state| matches!(state, LinkState::Failed(reason) if reason.contains("sent nothing"))
        ),
    );
        assert_eq!(response, Err(RequestError::Unknown));
        relay.stall(false);
        one.link_is(|state| *state == LinkState::Connected).await;
    }
}
