//! Who keeps a place among the connections that are reserved for brokers, and who waits.

use super::*;
use crate::tests::placement::grpc::rig::cluster;
use config::LimitsConfig;
use protocol::placement::v1::placement_service_client::PlacementServiceClient;
use protocol::placement::v1::*;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::task::JoinSet;

const RESERVE: usize = 4;

fn one_connection() -> Options {
    Options {
        limits: LimitsConfig {
            connections_max: 1,
            connections_reserved: RESERVE,
            request_timeout: TEST_TIMEOUT,
            ..LimitsConfig::default()
        },
        ..Options::default()
    }
}

fn registration(node: u32) -> RegisterNodeRequest {
    RegisterNodeRequest {
        cluster: cluster(),
        node,
        incarnation: vec![1; 16].into(),
        ..RegisterNodeRequest::default()
    }
}

fn watch(only_node: u32) -> WatchClusterRequest {
    WatchClusterRequest {
        cluster: cluster(),
        only_node,
        ..WatchClusterRequest::default()
    }
}

/// A request of the user with this token, or of none.
fn request<T>(token: Option<&str>, message: T) -> Request<T> {
    match token {
        Some(token) => by(token, message),
        None => Request::new(message),
    }
}

/// Leaks more connections than the reserve has, each with one `call`. A broker with the token `broker` must keep its
/// connection meanwhile, and another one must register afterwards.
async fn brokers_get_past<T>(
    node: &Fixture,
    broker: Option<&str>,
    call: impl AsyncFn(&mut PlacementServiceClient<Channel>) -> T,
) {
    let mut first = node.placement().await;
    let registered = first.register_node(request(broker, registration(1)));
    bounded(registered).await.unwrap();
    let watching = bounded(first.watch_cluster(request(broker, watch(1)))).await;
    let mut changes = watching.unwrap().into_inner();
    let mut leaked = Vec::new();
    for _ in 0..2 * RESERVE {
        let mut client = node.placement().await;
        // A request that waits is abandoned, as a client with a deadline would.
        let outcome = tokio::time::timeout(Duration::from_millis(100), call(&mut client)).await;
        leaked.push((client, outcome));
    }
    let mut second = node.placement().await;
    let registered = second.register_node(request(broker, registration(2)));
    bounded(registered).await.unwrap();
    let mut shown = String::new();
    while !shown.contains("id: 2") {
        let change = bounded(changes.message()).await;
        shown = format!("{:?}", change.unwrap().expect("the watch goes on"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn watches_of_the_whole_cluster_keep_no_place_without_logins() {
    let node = Fixture::start_with(one_connection()).await;
    let mut regular = node.kv().await;
    regular.range(range("a", "")).await.unwrap();
    brokers_get_past(&node, None, async |client| {
        client.watch_cluster(watch(0)).await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_write_is_refused_unapplied_when_the_reserve_runs_short() {
    let node = Fixture::start_with(one_connection()).await;
    let mut regular = node.kv().await;
    regular.range(range("a", "")).await.unwrap();
    let mut writes = JoinSet::new();
    let metrics = &node.services.frontend.metrics;
    for _ in 0..RESERVE {
        let mut client = node.kv().await;
        let mut probe = client.clone();
        writes.spawn(async move { client.put(put("a", "b")).await });
        // Its end shows that the member has received the write, which was sent first or with it.
        let mut hurried = Request::new(range("a", ""));
        hurried.set_timeout(Duration::from_millis(100));
        bounded(probe.range(hurried)).await.unwrap_err();
    }
    let first = bounded(writes.join_next()).await.unwrap().unwrap();
    let cause = "etcdserver: too many connections: limits.connections_max is used up";
    assert_eq!(error_of(first), not_applied(Code::Unavailable, cause));
    until(|| metrics.connections_refused.load(Relaxed) > 0).await;
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn watches_without_broker_access_keep_no_place() {
        for has_login in [false, true] {
            let guarded = Guarded::start_with(one_connection()).await;
            let token = has_login.then_some(guarded.ann.as_str());
            brokers_get_past(&guarded.node, Some(&guarded.root), async |client| {
                client.watch_cluster(request(token, watch(1))).await
            })
            .await;
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn refused_registrations_keep_no_place() {
        let guarded = Guarded::start_with(one_connection()).await;
        brokers_get_past(&guarded.node, Some(&guarded.root), async |client| {
            let registered = client.register_node(by(&guarded.ann, registration(3)));
            registered.await
        })
        .await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn write_outwaits_a_request_with_an_earlier_deadline() {
        let node = Fixture::start_with(one_connection()).await;
        let mut regular = node.kv().await;
        regular.range(range("a", "")).await.unwrap();
        let mut waiting = node.kv().await;
        let mut patient = waiting.clone();
        let mut write = JoinSet::new();
        write.spawn(async move { patient.put(put("a", "b")).await });
        let mut hurried = Request::new(range("a", ""));
        hurried.set_timeout(Duration::from_millis(1500));
        bounded(waiting.range(hurried)).await.unwrap_err();
        drop(regular);
        bounded(write.join_next()).await.unwrap().unwrap().unwrap();
    }
}
