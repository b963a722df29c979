//! The watch behaviour of the etcd version that the server reports.

use anyhow::{Context, Result};
use etcd_client::{Client, ConnectOptions};
use harness::client::put;
use harness::{Cluster, Server, server::START_DEADLINE};
use protocol::WatchResponse;
use protocol::etcdserverpb::watch_request::RequestUnion;
use protocol::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, PutResponse, StatusResponse, WatchCreateRequest,
    WatchProgressRequest, WatchRequest,
};
use serde_json::Value;

use super::page;
use super::wire::{PUT, WATCH, Wire, framed, plain};

/// A request to watch one key from now on.
pub fn create(key: &'static str) -> WatchRequest {
    create_at(key, 0)
}

fn create_at(key: &'static str, start_revision: i64) -> WatchRequest {
    WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(WatchCreateRequest {
            key: key.into(),
            start_revision,
            ..WatchCreateRequest::default()
        })),
    }
}

#[test]
fn reported_version_satisfies_kubernetes() -> Result<()> {
    let server = Server::center()?;
    let status =
        Wire::connect(&server)?.call("/etcdserverpb.Maintenance/Status", &framed(0, &[]))?;
    let version = status.message::<StatusResponse>()?.version;
    let numbers = version.split('.').map(str::parse);
    let numbers = numbers.collect::<Result<Vec<u32>, _>>()?;
    assert!(numbers >= vec![3, 5, 24], "{version}");
    let page: Value = serde_json::from_str(&page(&server, "/version")?)?;
    assert_eq!(page["etcdserver"], version);
    assert_eq!(page["etcdcluster"], "3.5.0");
    Ok(())
}

#[test]
fn delete_at_compacted_revision_is_delivered() -> Result<()> {
    let server = Server::center()?;
    let mut wire = Wire::connect(&server)?;
    wire.call(PUT, &plain(&put("key", "")))?;
    let delete = DeleteRangeRequest {
        key: "key".into(),
        ..DeleteRangeRequest::default()
    };
    wire.call("/etcdserverpb.KV/DeleteRange", &plain(&delete))?;
    let compact = CompactionRequest {
        revision: 3,
        physical: true,
    };
    let compacted = wire.call("/etcdserverpb.KV/Compact", &plain(&compact))?;
    assert_eq!(compacted.status(), ("0", ""));
    let watch = wire.open(WATCH);
    wire.send(watch, &plain(&create_at("key", 3)));
    let mut response: WatchResponse = wire.data(watch)?.message()?;
    if response.events.is_empty() {
        response = wire.data(watch)?.message()?;
    }
    assert_eq!(response.events.len(), 1, "{response:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn unauthenticated_watch_is_rejected_in_stream() -> Result<()> {
    let server = Server::center()?;
    let mut client = Client::connect([server.url()], None).await?;
    client.user_add("root", "secret", None).await?;
    client.role_add("root").await?;
    client.user_grant_role("root", "root").await?;
    client.auth_enable().await?;
    let options = ConnectOptions::new().with_user("root", "secret");
    let mut root = Client::connect([server.url()], Some(options)).await?;
    root.put("key", "secret", None).await?;
    let invalid = "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token";
    let missing = "rpc error: code = InvalidArgument desc = etcdserver: user name is empty";
    for (token, reason) in [(Some("expired.1"), invalid), (None, missing)] {
        let mut wire = Wire::connect(&server)?;
        wire.headers.extend(token.map(|token| ("token", token)));
        wire.headers.push(("hasleader", "true"));
        let watch = wire.open(WATCH);
        // The stream stays open after a rejection.
        for _ in 0..2 {
            wire.send(watch, &plain(&create_at("key", 1)));
            let response: WatchResponse = wire.data(watch)?.message()?;
            assert!(response.created && response.canceled && response.events.is_empty());
            assert_eq!((response.watch_id, &*response.cancel_reason), (-1, reason));
        }
    }

    // The released Rust client logs in again only if the stream fails.
    let mut wire = Wire::connect(&server)?;
    wire.headers = vec![
        ("token", "expired.1"),
        ("hasleader", "true"),
        ("user-agent", "tonic/0.14.9"),
    ];
    let failed = wire.call(WATCH, &plain(&create("key")))?;
    assert_eq!(failed.status(), ("16", "etcdserver: invalid auth token"));
    Ok(())
}

mod slow {
    use super::*;

    /// kube-apiserver reads the current revision, then requests progress until its watch has reached it.
    #[test]
    fn progress_reaches_revisions_without_events_on_every_member() -> Result<()> {
        let cluster = Cluster::three()?;
        let mut writer = Wire::connect(cluster.member(cluster.leader(START_DEADLINE)?)?)?;
        let progress = WatchRequest {
            request_union: Some(RequestUnion::ProgressRequest(WatchProgressRequest {})),
        };
        for id in cluster.ids() {
            let mut wire = Wire::connect(cluster.member(id)?)?;
            let watch = wire.open(WATCH);
            wire.send(watch, &plain(&create("quiet")));
            wire.data(watch)?;
            let written: PutResponse = writer.call(PUT, &plain(&put("other", "")))?.message()?;
            let revision = written.header.context("a header")?.revision;
            let reached = harness::wait::until("progress", START_DEADLINE, || {
                wire.send(watch, &plain(&progress));
                let response: WatchResponse = wire.data(watch).ok()?.message().ok()?;
                (response.header?.revision == revision).then_some(response)
            })?;
            assert!(reached.watch_id == -1 && reached.events.is_empty());
        }
        Ok(())
    }
}
