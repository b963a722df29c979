//! Clients cannot get a member killed in a cgroup of 256 MiB. Each request ends with its response or a clear refusal,
//! while a writer keeps succeeding and no broker is fenced. `MEMORY_SECONDS` sets how long all loads run together.

mod budget;
mod idle;
mod revisions;

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use futures::future::try_join_all;
use futures::{StreamExt, stream};
use harness::fleet::Fleet;
use harness::random::count_from;
use harness::server::Options;
use harness::usage::Usage;
use harness::{Kind, Server, binary, client, wait};
use protocol::WatchResponse;
use protocol::etcdserverpb::request_op::Request;
use protocol::etcdserverpb::watch_client::WatchClient;
use protocol::etcdserverpb::watch_request::RequestUnion;
use protocol::etcdserverpb::{
    RangeRequest, RequestOp, TxnRequest, WatchCreateRequest, WatchRequest,
};
use tempfile::TempDir;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status, Streaming};

/// Time limits for a machine that runs other tests too.
const CONFIG: &str = "[limits]\nrequest_timeout_ms = 9000\n[placement]\nlease_ms = 10000";
/// Keys of 10 kB under `data/small/`.
const SMALL_KEYS: usize = 2000;
/// Keys of 1 MB under `data/large/`.
const LARGE_KEYS: usize = 130;
const CLIENTS: usize = 50;

struct Member {
    server: Server,
    _script: TempDir,
    /// The revision of the last of the small keys.
    revision: i64,
}

impl Member {
    fn empty(config: &str) -> Result<Member> {
        let directory = TempDir::new_in(binary::scratch()?)?;
        let (script, limited) = (
            directory.path().join("server"),
            binary::workspace().join("tests/harness/cgroup.sh"),
        );
        let line = format!(
            "exec {limited:?} 256 {:?} \"$@\"",
            binary::placement_center()?
        );
        // Written by another process: a file that this one has had open may still be open in a child.
        let mut write = Command::new("sh");
        write.args([
            "-c",
            r#"printf '#!/bin/sh\n%s\n' "$1" >"$0" && chmod +x "$0""#,
        ]);
        ensure!(write.arg(&script).arg(line).status()?.success());
        let options = Options {
            program: Some(script),
            config: config.to_owned(),
            ..Options::default()
        };
        Ok(Member {
            server: Server::start(Kind::Center, options)?,
            _script: directory,
            revision: 1,
        })
    }

    async fn filled(large_keys: usize) -> Result<Member> {
        let member = Member::empty(CONFIG)?;
        let mut kv = client::kv(&member.server.url()).await?;
        for (name, keys, bytes) in [
            ("large", large_keys, 1_000_000),
            ("small", SMALL_KEYS, 10_000),
        ] {
            // JSON needs six bytes for this one.
            let value = Bytes::from(vec![1; bytes]);
            for number in 0..keys {
                kv.put(client::put(
                    format!("data/{name}/{number:05}"),
                    value.clone(),
                ))
                .await?;
            }
        }
        let revision = client::revision(&mut kv).await?;
        Ok(Member { revision, ..member })
    }

    fn ensure_alive(&self, load: &str) -> Result<()> {
        let usage = Usage::of(self.server.pid()).with_context(|| format!("{load}: killed"))?;
        // A process that has not been reaped yet has no memory.
        ensure!(usage.peak_bytes > 0, "{load}: killed");
        println!("{load}: at most {} MiB resident", usage.peak_bytes >> 20);
        Ok(())
    }

    /// Lets `clients` read at once, and returns how many were served.
    async fn read(&self, clients: usize, request: RangeRequest, keys: usize) -> Result<usize> {
        let reads = (0..clients).map(async |_| {
            let kv = client::over(Endpoint::from_shared(self.server.url())?.connect().await?);
            match kv
                .max_decoding_message_size(usize::MAX)
                .range(request.clone())
                .await
            {
                Ok(response) => ensure!(response.into_inner().kvs.len() == keys),
                Err(status) => return refused(&status).map(|()| 0),
            }
            Ok(1)
        });
        Ok(try_join_all(reads).await?.into_iter().sum())
    }

    /// A connection on which the server can send only 64 KiB of a stream that is not read.
    async fn narrow_connection(&self) -> Result<Channel> {
        let endpoint = Endpoint::from_shared(self.server.url())?;
        let endpoint = endpoint.initial_stream_window_size(64 << 10);
        Ok(endpoint
            .initial_connection_window_size(1 << 30)
            .connect()
            .await?)
    }

    /// Opens watches that begin `back` revisions in the past, each on a stream of its own.
    async fn watch(&self, count: usize, back: usize) -> Result<Vec<Streaming<WatchResponse>>> {
        let mut client = WatchClient::new(self.narrow_connection().await?);
        let mut watches = Vec::new();
        for _ in 0..count {
            let create = WatchCreateRequest {
                key: "data/".into(),
                range_end: client::prefix_end(b"data/"),
                start_revision: self.revision + 1 - back as i64,
                ..WatchCreateRequest::default()
            };
            let request_union = Some(RequestUnion::CreateRequest(create));
            let requests = stream::iter([WatchRequest { request_union }]).chain(stream::pending());
            watches.push(client.watch(requests).await?.into_inner());
        }
        Ok(watches)
    }

    /// Sends an HTTP request on each of `CLIENTS` connections, and reads nothing.
    async fn unread(&self, address: &str, line: &str, body: &str) -> Result<Vec<TcpStream>> {
        let length = body.len();
        let request =
            format!("{line} HTTP/1.1\r\nhost: localhost\r\ncontent-length: {length}\r\n\r\n{body}");
        let streams = (0..CLIENTS).map(async |_| {
            let mut stream = TcpStream::connect(address).await?;
            stream.write_all(request.as_bytes()).await?;
            Ok(stream)
        });
        try_join_all(streams).await
    }
}

/// Accepts a refusal, and the eviction of a slow reader: on a busy machine, the test is one itself.
fn refused(status: &Status) -> Result<()> {
    let is_evicted = status.code() == Code::DeadlineExceeded;
    let names_setting = status.message().contains("limits.client_memory_mib");
    ensure!(
        (status.code() == Code::ResourceExhausted || is_evicted) && names_setting,
        "{status:?}"
    );
    Ok(())
}

fn list(prefix: &'static str, limit: i64) -> RangeRequest {
    RangeRequest {
        range_end: client::prefix_end(prefix.as_bytes()),
        limit,
        ..client::get(prefix)
    }
}

fn transaction(requests: impl IntoIterator<Item = Request>) -> TxnRequest {
    let operations = requests.into_iter().map(|request| RequestOp {
        request: Some(request),
    });
    TxnRequest {
        success: operations.collect(),
        ..TxnRequest::default()
    }
}

/// Writes the keys `k/000` and following, with 1 MB each. Returns a client without a deadline or a size limit.
async fn write_megabytes(server: &Server, keys: usize) -> Result<client::Kv> {
    let mut kv = client::over(Endpoint::from_shared(server.url())?.connect().await?);
    let value = Bytes::from(vec![1; 1_000_000]);
    for number in 0..keys {
        kv.put(client::put(format!("k/{number:03}"), value.clone()))
            .await?;
    }
    Ok(kv.max_decoding_message_size(usize::MAX))
}

/// Runs `load` until `end`, and until it was served once. Returns how often it was.
async fn repeat(end: Instant, load: &impl AsyncFn() -> Result<usize>) -> Result<usize> {
    let mut served = 0;
    while served == 0 || Instant::now() < end {
        served += load().await?;
        ensure!(end.elapsed() < Duration::from_secs(120), "never served");
    }
    Ok(served)
}

/// Reads `count` events.
async fn receive(watch: &mut Streaming<WatchResponse>, mut count: usize) -> Result<()> {
    while count > 0 {
        count -= watch
            .message()
            .await?
            .context("the stream has ended")?
            .events
            .len();
    }
    Ok(())
}

mod stress {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "needs a memory cgroup: make test"]
    async fn lists_and_unread_watches_stay_within_the_limit() -> Result<()> {
        let member = Member::filled(LARGE_KEYS).await?;
        let mut brokers = Fleet::new(vec![member.server.url()]);
        brokers.start(1, 1).await?;
        let lists = async || {
            member
                .read(CLIENTS, list("data/small/", 0), SMALL_KEYS)
                .await
        };
        let pages = async || member.read(CLIENTS, list("data/small/", 500), 500).await;
        let everything = async || member.read(1, list("data/", 0), 0).await;
        ensure!(lists().await? > 0, "no list of 20 MB was served");
        member.ensure_alive("50 lists of 20 MB")?;
        ensure!(everything().await? == 0);
        member.ensure_alive("one list of 150 MB")?;
        ensure!(pages().await? > 0, "no page of 5 MB was served");
        member.ensure_alive("50 pages of 5 MB")?;

        let _unread = member.watch(400, 1000).await?;
        let end = Instant::now() + Duration::from_secs(count_from("MEMORY_SECONDS", 3));
        let kv = client::kv(&member.server.url()).await?;
        let write = async || {
            kv.clone().put(client::put("writer", "value")).await?;
            wait::rest(Duration::from_millis(20)).await;
            Ok(1)
        };
        let others = async || {
            everything().await?;
            receive(&mut member.watch(1, 1000).await?[0], 1000).await?;
            Ok(1)
        };
        let served = tokio::try_join!(
            repeat(end, &lists),
            repeat(end, &pages),
            repeat(end, &write),
            repeat(end, &others),
        )?;
        println!("lists, pages, writes and watches that were served: {served:?}");
        member.ensure_alive("all together")?;
        ensure!(brokers.all_fenced().is_empty(), "the broker was fenced");
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "needs a memory cgroup: make test"]
    async fn slow_clients_of_any_api_stay_within_the_limit_and_starve_no_other() -> Result<()> {
        let member = Member::filled(10).await?;
        let (grpc, http) = (member.server.endpoint(), member.server.http_endpoint());
        let served = async |load| {
            for _ in 0..10 {
                if member.read(1, list("data/small/", 0), SMALL_KEYS).await? == 1 {
                    return member.ensure_alive(load);
                }
            }
            bail!("{load}: another client is starved")
        };
        // Values of 1 MB, of which each stream makes a copy.
        let mut watches = member.watch(400, SMALL_KEYS + 10).await?;
        served("unread watches").await?;
        let ended = receive(&mut watches[0], SMALL_KEYS + 10).await.err();
        let code = ended
            .as_ref()
            .and_then(|error| error.downcast_ref())
            .map(Status::code);
        ensure!(
            code != Some(Code::ResourceExhausted),
            "a client would not resume: {ended:?}"
        );
        drop(watches);

        let kv = client::over(member.narrow_connection().await?);
        let streams = (0..300).map(async |_| kv.clone().range_stream(list("data/", 0)).await);
        let unread = futures::future::join_all(streams).await;
        served("unread range streams").await?;
        drop(unread);

        // 500 keys from `data/small/` on.
        let page = r#"{"key":"ZGF0YS9zbWFsbC8=","range_end":"AA==","limit":500}"#;
        for (address, line, body) in [
            (&grpc, "POST /v3/kv/range", page),
            (&http, "GET /v1/kv?prefix=data/&limit=1000", ""),
            (&http, "GET /v1/watch?prefix=data/&from=2", ""),
        ] {
            let _unread = member.unread(address, line, body).await?;
            served(line).await?;
        }
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "needs a memory cgroup: make test"]
    async fn large_writes_and_their_responses_stay_within_the_limit() -> Result<()> {
        let member = Member::filled(0).await?;
        let kv = client::over(
            Endpoint::from_shared(member.server.url())?
                .connect()
                .await?,
        )
        .max_decoding_message_size(usize::MAX);
        let operation = |request| RequestOp {
            request: Some(request),
        };
        let txn = TxnRequest {
            success: vec![
                operation(Request::RequestPut(client::put("key", "value"))),
                operation(Request::RequestRange(list("data/", 700))),
            ],
            ..TxnRequest::default()
        };
        let txns = (0..CLIENTS).map(async |_| match kv.clone().txn(txn.clone()).await {
            Ok(_) => Ok(1),
            Err(status) => refused(&status).map(|()| 0),
        });
        ensure!(
            try_join_all(txns).await?.contains(&1),
            "no transaction succeeded"
        );
        member.ensure_alive("50 transactions that return 7 MB")?;

        let value = Bytes::from(vec![b'v'; 1_500_000]);
        let get = operation(Request::RequestRange(client::get("key")));
        kv.clone().put(client::put("key", value.clone())).await?;
        let mut txn = TxnRequest {
            success: vec![get; 4],
            ..TxnRequest::default()
        };
        txn.success.push(operation(Request::RequestPut(client::put(
            "other", "value",
        ))));
        let txns = (0..4 * CLIENTS).map(async |_| match kv.clone().txn(txn.clone()).await {
            Ok(_) => Ok(1),
            Err(status) => refused(&status).map(|()| 0),
        });
        ensure!(
            try_join_all(txns).await?.contains(&1),
            "no transaction with single keys succeeded"
        );
        member.ensure_alive("200 transactions that return four keys of 1.5 MB")?;

        let puts = (0..300).map(async |_| {
            let mut kv = client::over(member.narrow_connection().await?);
            match kv.put(client::put("key", value.clone())).await {
                Ok(_) => Ok(1),
                Err(status) if status.message() == "etcdserver: too many requests" => Ok(0),
                // How fast 450 MB are written is up to the disk.
                Err(status) if status.message() == "etcdserver: request timed out" => Ok(0),
                // The member closes the connection of a client that stalls, as one of 300 can on a busy machine.
                Err(status) if status.message() == "transport error" => Ok(0),
                Err(status) => refused(&status).map(|()| 0),
            }
        });
        ensure!(try_join_all(puts).await?.contains(&1), "no put succeeded");
        member.ensure_alive("300 puts of 1.5 MB")
    }
}
