//! Two transports in one process, and unauthenticated peers.

use super::batch::{Batch, Incoming};
use super::*;
use crate::ClusterToken;
use consensus::{Message, PeerInbox, Priority, peer_channel};
use futures::StreamExt;
use parking_lot::Mutex;
use protocol::placement::internal::v1::peer_hello::Purpose;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::timeout;

mod fuzz;
mod hostile;
pub(super) mod relay;
mod stalls;

pub(super) const TIMEOUT: Duration = Duration::from_secs(30);

/// Echoes requests, prefixed with the sender's id. Admits all but removed members.
#[derive(Default)]
pub(super) struct Echo {
    pub(super) seen: Mutex<Vec<Bytes>>,
    pub(super) removed: Mutex<BTreeSet<u64>>,
    /// Holds responses back.
    is_blocked: watch::Sender<bool>,
    /// The number of admission checks.
    pub(super) admissions: AtomicU64,
}

impl Host for Echo {
    fn admit(&self, hello: &Hello) -> Result<(), HandshakeRejection> {
        self.admissions.fetch_add(1, Ordering::Relaxed);
        if self.removed.lock().contains(&hello.from) {
            Err(HandshakeRejection {
                reason: format!("node {} was removed", hello.from),
                dismissal: Some(Dismissal::Removed),
            })
        } else {
            Ok(())
        }
    }

    fn request(&self, from: u64, request: Bytes) -> Answer {
        self.seen.lock().push(request.clone());
        if request == "at length" {
            return Box::pin(std::future::ready(vec![0; FRAME_BYTES_MAX].into()));
        }
        let mut blocked = self.is_blocked.subscribe();
        Box::pin(async move {
            let _ = blocked.wait_for(|is_blocked| !is_blocked).await;
            Bytes::from([&[from as u8][..], &request].concat())
        })
    }

    fn join(&self, request: Bytes) -> Answer {
        Box::pin(std::future::ready(request))
    }
}

pub(super) struct End {
    pub(super) transport: Transport,
    pub(super) sender: Sender,
    pub(super) inbox: PeerInbox,
    pub(super) host: Arc<Echo>,
    pub(super) address: String,
}

pub(super) async fn until(what: &str, condition: impl Fn() -> bool) {
    let waiting = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(TIMEOUT, waiting).await.expect(what);
}

pub(super) fn settings(node_id: u64) -> Settings {
    Settings {
        node_id,
        cluster_id: 77,
        token: ClusterToken::new("the-token-of-these-tests").expect("a token"),
        tls: None,
        instance: [node_id as u8; 16],
        incarnation: 1,
        boot: 5,
        queue_bytes_max: 1 << 20,
        snapshot_bytes_per_second: 64 << 20,
        dead_after: Duration::from_secs(1),
    }
}

fn state() -> storage::StateStore {
    storage::memory_stores(&[]).state
}

pub(super) fn end(settings: Settings) -> End {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    end_on(settings, listener)
}

fn end_on(settings: Settings, listener: TcpListener) -> End {
    let address = listener.local_addr().expect("bound").to_string();
    let host = Arc::new(Echo::default());
    let (handle, inbox) = peer_channel();
    let started = Transport::start(settings, listener, host.clone(), handle, state());
    let (transport, sender) = started.expect("the listener serves");
    End {
        transport,
        sender,
        inbox,
        host,
        address,
    }
}

/// An authenticated connection from member `id` to member 2.
pub(super) async fn connect(
    id: u64,
    purpose: Purpose,
    address: &str,
) -> (mpsc::Sender<Batch>, Incoming) {
    let connected = dial::connect(address, &Local::new(settings(id)), 2, purpose).await;
    let (batches_tx, batches) = batch::channel();
    (batches_tx, connected.expect("admitted").exchange(batches))
}

impl End {
    pub(super) fn knows(&self, id: u64, other: &End) {
        let members = BTreeMap::from([(id, other.address.clone())]);
        self.transport.set_members(&members);
    }

    pub(super) async fn link_is(&self, wanted: impl Fn(&LinkState) -> bool) {
        let status = || self.transport.status();
        until("the link gets there", || {
            status().iter().all(|link| wanted(&link.state))
        })
        .await;
    }

    pub(super) async fn request(&self, to: u64, text: &'static str) -> Result<Bytes, RequestError> {
        let response = self
            .transport
            .request(to, Priority::Ordinary, Bytes::from(text));
        timeout(TIMEOUT, response)
            .await
            .expect("in time")
            .expect("an answer")
    }
}

/// A heartbeat from one member to another, as raft-rs would encode it.
pub(super) fn heartbeat(from: u64, to: u64, term: u64) -> Message {
    // msg_type 8, to, from, term: fields 1 to 4 of the message.
    let bytes = [8, 8, 16, to as u8, 24, from as u8, 32, term as u8];
    Message::decode(&bytes).expect("a message")
}

pub(super) async fn received(end: &mut End) -> Vec<Message> {
    let batch = timeout(TIMEOUT, end.inbox.next_batch()).await;
    batch.expect("in time").expect("the transport lives")
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_arrive_in_order_and_in_batches() {
    let (one, mut two) = (end(settings(1)), end(settings(2)));
    one.knows(2, &two);
    one.link_is(|state| *state == LinkState::Connected).await;
    one.sender
        .send_all((1..=100).map(|term| heartbeat(1, 2, term)).collect());
    let mut messages = Vec::new();
    while messages.len() < 100 {
        messages.extend(received(&mut two).await);
    }
    let expected: Vec<Message> = (1..=100).map(|term| heartbeat(1, 2, term)).collect();
    assert_eq!(messages, expected);
    one.transport.shutdown().await;
    two.transport.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn link_reconnects_when_member_returns() {
    let (one, two) = (end(settings(1)), end(settings(2)));
    one.knows(2, &two);
    one.link_is(|state| *state == LinkState::Connected).await;
    let address = two.address.clone();
    two.transport.shutdown().await;
    drop(two);
    one.link_is(|state| matches!(state, LinkState::Failed(_)))
        .await;
    assert_eq!(one.request(2, "lost").await, Err(RequestError::NotSent));
    let listener = TcpListener::bind(&address).expect("the port is free again");
    let again = end_on(settings(2), listener);
    one.link_is(|state| *state == LinkState::Connected).await;
    assert_eq!(
        one.request(2, "kept").await.as_deref(),
        Ok(&b"\x01kept"[..])
    );
    one.transport.shutdown().await;
    again.transport.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_arrive_in_call_order() {
    let (one, two) = (end(settings(1)), end(settings(2)));
    one.knows(2, &two);
    let calls: Vec<_> = (0..500_u32)
        .map(|number| {
            one.transport.request(
                2,
                Priority::Ordinary,
                Bytes::from(number.to_be_bytes().to_vec()),
            )
        })
        .collect();
    for (number, call) in calls.into_iter().enumerate() {
        let response = timeout(TIMEOUT, call)
            .await
            .expect("in time")
            .expect("an answer");
        assert_eq!(
            response.expect("it arrived")[1..],
            (number as u32).to_be_bytes()
        );
    }
    let seen = two.host.seen.lock().clone();
    assert!(seen.is_sorted(), "out of order");
    assert_eq!(seen.len(), 500);
    assert_eq!(one.request(3, "nobody").await, Err(RequestError::NotSent));
    one.transport.shutdown().await;
    two.transport.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn oversized_response_fails_only_its_request() {
    let (one, other) = (end(settings(1)), end(settings(2)));
    one.knows(2, &other);
    let (long, short) = tokio::join!(one.request(2, "at length"), one.request(2, "short"));
    assert_eq!(long.as_deref(), Ok(&b""[..]), "no answer");
    assert_eq!(short.as_deref(), Ok(&b"\x01short"[..]));
}

#[tokio::test(flavor = "multi_thread")]
async fn full_queue_reserves_room_for_urgent_requests() {
    let one = end(settings(1));
    // Only the kernel accepts the connection; nothing responds.
    let silent = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = silent.local_addr().expect("bound").to_string();
    one.transport.set_members(&BTreeMap::from([(2, address)]));
    let ask = |priority| {
        let mut response = one.transport.request(2, priority, Bytes::new());
        response.try_recv().ok()
    };
    let refused = std::iter::repeat_with(|| ask(Priority::Ordinary)).find(Option::is_some);
    assert_eq!(refused, Some(Some(Err(RequestError::Overloaded))));
    assert_eq!(ask(Priority::Urgent), None, "it waits for an answer");
    one.transport.shutdown().await;
}

/// Why a link to member 2 fails when member 1 has these settings.
async fn refusal(settings_of_one: Settings) -> String {
    let (one, mut two) = (end(settings_of_one), end(settings(2)));
    two.host.removed.lock().insert(9);
    one.knows(2, &two);
    one.link_is(|state| matches!(state, LinkState::Failed(_)))
        .await;
    one.sender.send_all(vec![heartbeat(1, 2, 1)]);
    assert!(two.inbox.is_empty(), "nothing of a refused peer is taken");
    let LinkState::Failed(reason) = one.transport.status()[0].state.clone() else {
        panic!("it was refused a moment ago");
    };
    one.transport.shutdown().await;
    two.transport.shutdown().await;
    reason
}

#[tokio::test(flavor = "multi_thread")]
async fn foreign_peer_is_refused_with_reason() {
    let other_token = Settings {
        token: ClusterToken::new("another-token-than-theirs").expect("a token"),
        ..settings(1)
    };
    assert!(refusal(other_token).await.contains("token"));
    let no_token = Settings {
        token: ClusterToken::default(),
        ..settings(1)
    };
    assert!(refusal(no_token).await.contains("token"));
    let other_cluster = Settings {
        cluster_id: 78,
        ..settings(1)
    };
    let reason = refusal(other_cluster).await;
    assert!(reason.contains("cluster 000000000000004d"), "{reason}");
    assert!(refusal(settings(9)).await.contains("node 9 was removed"));
}

#[tokio::test(flavor = "multi_thread")]
async fn peer_must_be_the_expected_member() {
    let (one, two) = (end(settings(1)), end(settings(2)));
    one.knows(3, &two);
    one.link_is(|state| matches!(state, LinkState::Failed(_)))
        .await;
    let state = one.transport.status()[0].state.clone();
    assert!(
        format!("{state:?}").contains("this is node 2, not 3"),
        "{state:?}"
    );
    one.transport.shutdown().await;
    two.transport.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn garbage_connections_are_closed_while_members_are_served() {
    let (one, mut two) = (end(settings(1)), end(settings(2)));
    let mut clients = Vec::new();
    for number in 0..20_u8 {
        let mut client = TcpStream::connect(&two.address).await.expect("it listens");
        let noise: Vec<u8> = (0..200).map(|at| number.wrapping_mul(31) ^ at).collect();
        // A refused connection may be closed in the middle of the write.
        let _ = client.write_all(&noise).await;
        clients.push(client);
    }
    let mut huge = TcpStream::connect(&two.address).await.expect("it listens");
    huge.write_all(&[0xff; 8]).await.expect("sent");
    one.knows(2, &two);
    one.link_is(|state| *state == LinkState::Connected).await;
    one.sender.send_all(vec![heartbeat(1, 2, 1)]);
    assert_eq!(received(&mut two).await.len(), 1);
    for mut client in clients.into_iter().chain([huge]) {
        let mut output = Vec::new();
        let end = timeout(TIMEOUT, client.read_to_end(&mut output)).await;
        assert!(end.is_ok(), "the connection is still open");
        assert!(output.len() < 200, "it is told little");
    }
    one.transport.shutdown().await;
    two.transport.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn member_cannot_send_as_another() {
    let (one, mut two) = (end(settings(1)), end(settings(2)));
    one.knows(2, &two);
    one.link_is(|state| *state == LinkState::Connected).await;
    one.sender.send_all(vec![heartbeat(3, 2, 1)]);
    one.link_is(|state| matches!(state, LinkState::Failed(_)))
        .await;
    assert!(two.inbox.is_empty());
    one.transport.shutdown().await;
    two.transport.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn join_request_gets_its_reply() {
    let two = end(settings(2));
    let (requests, mut responses) = connect(4, Purpose::Join, &two.address).await;
    requests.send(batch::single("add me")).await.expect("open");
    let reply = timeout(TIMEOUT, batch::next_single(&mut responses)).await;
    assert_eq!(reply.expect("in time").expect("a reply"), "add me");
    let (requests, responses) = connect(4, Purpose::Join, &two.address).await;
    let oversized = vec![0; handshake::HANDSHAKE_BYTES_MAX + 1];
    requests.send(batch::single(oversized)).await.expect("open");
    ended(responses).await;
}

/// Waits until a connection ends without a further batch, and returns the reason.
pub(super) async fn ended(mut incoming: Incoming) -> String {
    let next = timeout(TIMEOUT, incoming.next()).await;
    let next = next.expect("the connection is still open");
    let error = next.map(|batch| batch.expect_err("no batch"));
    error.map(|error| error.to_string()).unwrap_or_default()
}
