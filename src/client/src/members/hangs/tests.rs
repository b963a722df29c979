//! The members of these tests answer HTTP/2 pings and the deadlines are long, so only a probe finds one that hangs.

use super::*;
use crate::client::CallOptions;
use crate::cluster::cluster;
use crate::endpoint::Address;
use crate::{Client, Outcome};
use futures::future::BoxFuture;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::task::{Context, Poll};
use tokio::task::JoinSet;
use tonic::body::Body;
use tonic::codec::EncodeBody;
use tonic::codegen::{Service, http};
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tonic::{Response, Status};

const DEADLINE: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, PartialEq)]
enum Behavior {
    Responds,
    Hangs,
    /// The first probe gets no response, as if it queued behind data.
    Congested,
    /// The same for the first probe on a new connection too, as if the member's own link were full.
    Saturated,
}

/// A member whose streams open and stay empty.
#[derive(Clone)]
struct Mock {
    behavior: Behavior,
    paths: watch::Sender<Vec<String>>,
}

impl Mock {
    async fn receives(&self, method: &str, count: usize) {
        let mut paths = self.paths.subscribe();
        let received = paths.wait_for(|paths| calls_of(paths, method) >= count);
        drop(timeout(DEADLINE, received).await.expect("a request"));
    }
}

fn calls_of(paths: &[String], method: &str) -> usize {
    paths.iter().filter(|path| path.ends_with(method)).count()
}

impl Service<http::Request<Body>> for Mock {
    type Response = http::Response<Body>;
    type Error = !;
    type Future = BoxFuture<'static, Result<Self::Response, !>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), !>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let path = request.uri().path();
        self.paths.send_modify(|paths| paths.push(path.to_owned()));
        let count = calls_of(&self.paths.borrow(), path);
        let response = match self.behavior {
            _ if path != PROBE_METHOD => {
                let messages = futures::stream::pending::<Result<(), Status>>();
                let codec = Contiguous::<(), ()>::default();
                let body = EncodeBody::new_server(codec, messages, None, Default::default(), None);
                http::Response::new(Body::new(body))
            }
            Behavior::Hangs => return Box::pin(pending()),
            Behavior::Congested if count == 1 => return Box::pin(pending()),
            Behavior::Saturated if count <= 2 => return Box::pin(pending()),
            _ => Status::unimplemented("").into_http(),
        };
        Box::pin(async { Ok(response) })
    }
}

/// A broker's client that begins with the first of these members.
fn start<const N: usize>(behaviors: [Behavior; N]) -> (Client, [Mock; N], JoinSet<()>) {
    let (mut servers, mut members) = (JoinSet::new(), Vec::new());
    let mocks = behaviors.map(|behavior| {
        let incoming = TcpIncoming::bind(([127, 0, 0, 1], 0).into()).expect("a port");
        let address = incoming.local_addr().expect("bound").to_string();
        let address = Address::parse(&address, false).expect("valid");
        members.push(crate::options::member(&address, None).expect("valid"));
        let mock = Mock {
            behavior,
            paths: watch::Sender::default(),
        };
        let serving = Server::builder().serve_with_incoming(mock.clone(), incoming);
        servers.spawn(async { serving.await.expect("it serves") });
        mock
    });
    let client = Client::with(Members::new(members, 0), None, 60 * DEADLINE);
    client.rotation().expect_heartbeats(Duration::ZERO);
    (client, mocks, servers)
}

/// A call whose first attempt gets no response. Returns the number of attempts.
async fn call(client: &Client, options: CallOptions) -> Result<usize, crate::Error> {
    let attempts = AtomicUsize::new(0);
    let attempt = |_, _| async {
        match attempts.fetch_add(1, SeqCst) {
            0 => pending().await,
            earlier => Ok(Response::new(earlier + 1)),
        }
    };
    let calling = timeout(DEADLINE, client.call(options, (), attempt));
    calling.await.expect("the call ends")
}

#[tokio::test]
async fn idempotent_call_goes_on_at_the_member_that_responds() {
    let (client, _, _servers) = start([Behavior::Hangs, Behavior::Hangs, Behavior::Responds]);
    assert_eq!(call(&client, CallOptions::IDEMPOTENT).await, Ok(2));
    assert_eq!(client.rotation().current().0, MemberCursor(2));
}

#[tokio::test]
async fn urgent_write_to_a_hung_member_has_an_unknown_outcome() {
    let (client, _, _servers) = start([Behavior::Hangs, Behavior::Responds]);
    let result = call(&client, CallOptions::URGENT_WRITE).await;
    assert_eq!(result.expect_err("given up").outcome(), Outcome::Unknown);
}

#[tokio::test]
async fn other_writes_wait_for_a_hung_member() {
    let (client, _, _servers) = start([Behavior::Hangs, Behavior::Responds]);
    let slow = |_, _| async {
        client.rotation().hangs(MemberCursor(0)).await;
        client.rotation().hangs(MemberCursor(0)).await;
        Ok(Response::new(()))
    };
    let writing = timeout(DEADLINE, client.call(CallOptions::AT_MOST_ONCE, (), slow));
    assert_eq!(writing.await, Ok(Ok(())));
}

#[tokio::test]
async fn view_of_the_whole_cluster_leaves_a_hung_member() {
    let (client, [_, other], _servers) = start([Behavior::Hangs, Behavior::Responds]);
    let _view = client.follow(cluster("log", "main"));
    other.receives("WatchCluster", 1).await;
}

#[tokio::test]
async fn table_of_leaders_leaves_a_hung_member() {
    let (client, _, _servers) = start([Behavior::Hangs, Behavior::Responds]);
    let leaders = client.leaders(cluster("log", "main"), "orders").await;
    let error = leaders.expect_err("no table").to_string();
    assert!(error.contains("hangs"), "{error}");
}

#[tokio::test]
async fn member_behind_a_full_connection_is_kept_and_gets_a_longer_probe_delay() {
    let (client, [own, other], _servers) = start([Behavior::Congested, Behavior::Responds]);
    let _view = client.follow(cluster("log", "main"));
    own.receives(PROBE_METHOD, 3).await;
    assert_eq!(calls_of(&other.paths.borrow(), "WatchCluster"), 0);
    let (cursor, member) = client.rotation().current();
    assert_eq!(cursor, MemberCursor(0));
    assert!(member.liveness.signs().probe_delay() > PROBE_DELAY_MIN);
}

#[tokio::test]
async fn member_that_responds_once_it_was_left_gets_a_longer_probe_delay() {
    let (client, [own, _], _servers) = start([Behavior::Saturated, Behavior::Responds]);
    assert_eq!(call(&client, CallOptions::IDEMPOTENT).await, Ok(2));
    own.receives(PROBE_METHOD, 3).await;
    let mut probes = std::mem::take(&mut *client.rotation().probes.lock());
    while probes.join_next().await.is_some() {}
    let (_, member) = client.rotation().at(MemberCursor(0));
    assert!(member.liveness.signs().probe_delay() > PROBE_DELAY_MIN);
}

#[tokio::test]
async fn call_leaves_only_one_member() {
    let behaviors = [Behavior::Saturated, Behavior::Responds];
    let (client, _, _servers) = start(behaviors);
    let attempts = AtomicUsize::new(0);
    let attempt = |_, _| async {
        if attempts.fetch_add(1, SeqCst) == 0 {
            pending::<()>().await;
        }
        let hangs = &client.rotation().current().1.liveness.hangs;
        for _ in 0..3 {
            hangs.send_replace(());
            tokio::task::yield_now().await;
        }
        Ok(Response::new(()))
    };
    let calling = timeout(DEADLINE, client.call(CallOptions::IDEMPOTENT, (), attempt));
    assert_eq!(calling.await, Ok(Ok(())));
    assert_eq!(attempts.load(SeqCst), 2);
}
