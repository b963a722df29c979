//! Watchers that resume, each on a key and at a revision of its own in a long history.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use harness::usage::Usage;
use harness::{Options, Server, client};
use protocol::etcdserverpb::watch_client::WatchClient;
use protocol::etcdserverpb::watch_request::RequestUnion;
use protocol::etcdserverpb::{WatchCreateRequest, WatchRequest};
use tokio_stream::StreamExt;

use crate::subject::{self, Program};

const REVISIONS: i64 = 750_000;
const WATCHERS: i64 = 1_000;
const WRITERS: i64 = 500;

fn watched_key(watcher: i64) -> String {
    format!("/watched/{watcher}")
}

/// The server's CPU time until each of the first `count` watchers has the only event of its key, which is near the end.
async fn resume(server: &Server, count: i64) -> Result<Duration> {
    subject::idle(server.pid()).await?;
    let before = Usage::of(server.pid())?.cpu;
    let requests = (0..count).map(|watcher| WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(WatchCreateRequest {
            key: watched_key(watcher).into(),
            start_revision: 1 + watcher * REVISIONS / WATCHERS,
            ..WatchCreateRequest::default()
        })),
    });
    let requests = tokio_stream::iter(requests).chain(tokio_stream::pending());
    let channel = tonic::transport::Endpoint::new(server.url())?
        .connect()
        .await?;
    let mut responses = WatchClient::new(channel)
        .watch(requests)
        .await?
        .into_inner();
    let mut events = 0;
    while events < count {
        let response = responses.message().await?.context("a response")?;
        ensure!(!response.canceled, "{response:?}");
        events += response.events.len() as i64;
    }
    Ok(Usage::of(server.pid())?.cpu - before)
}

/// A row with the CPU time of one watcher that scans the whole history, and of all.
pub async fn measure(program: &Program) -> Result<String> {
    let options = Options {
        program: program.path.clone(),
        ..Options::default()
    };
    let server = Server::start(program.kind, options)?;
    let kv = client::kv(&server.url()).await?;
    let write = async |writer: i64| {
        let mut kv = kv.clone();
        for _ in 0..REVISIONS / WRITERS {
            kv.put(client::put(format!("/other/{writer}"), "value"))
                .await?;
        }
        anyhow::Ok(())
    };
    try_join_all((0..WRITERS).map(write)).await?;
    for watcher in 0..WATCHERS {
        kv.clone()
            .put(client::put(watched_key(watcher), "value"))
            .await?;
    }
    // The first scan fills the caches.
    resume(&server, 1).await?;
    let (one, all) = (resume(&server, 1).await?, resume(&server, WATCHERS).await?);
    let name = program.path.as_deref().unwrap_or("this build".as_ref());
    Ok(format!("| {} | {one:.2?} | {all:.2?} |", name.display()))
}
