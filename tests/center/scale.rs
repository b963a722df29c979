//! Scale tests: mass lease expiry, and many watchers with one slow reader. `SUITE_LEASES` and `SUITE_WATCHERS` set the
//! sizes; an acceptance run uses 100,000 and 10,000.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use harness::client::{self, Kv};
use harness::random::count_from;
use harness::usage::Usage;
use harness::{Server, wait};
use prost::Message;
use protocol::WatchResponse;
use protocol::etcdserverpb::lease_client::LeaseClient;
use protocol::etcdserverpb::request_op::Request;
use protocol::etcdserverpb::watch_client::WatchClient;
use protocol::etcdserverpb::watch_request::RequestUnion;
use protocol::etcdserverpb::*;
use protocol::mvccpb::Event;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tonic::Streaming;
use tonic::transport::{Channel, Endpoint};

const DEADLINE: Duration = Duration::from_secs(120);

/// Memory budget for 100,000 leases.
const LEASES_BYTES_MAX: u64 = 150 << 20;
/// Concurrent grants.
const GRANTS_AT_ONCE: i64 = 256;
/// Keys attached by one transaction.
const KEYS_AT_ONCE: i64 = 100;

/// Latencies, sorted.
struct Latencies(Vec<Duration>);

impl Latencies {
    fn of(mut all: Vec<Duration>) -> Latencies {
        all.sort_unstable();
        Latencies(all)
    }

    fn percentile(&self, percent: usize) -> Duration {
        let index = self.0.len() * percent / 100;
        let last = self.0.len().saturating_sub(1);
        self.0.get(index.min(last)).copied().unwrap_or_default()
    }
}

impl std::fmt::Display for Latencies {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (half, most, worst) = (
            self.percentile(50),
            self.percentile(99),
            self.percentile(100),
        );
        write!(
            f,
            "p50 {half:?}, p99 {most:?}, worst {worst:?} of {}",
            self.0.len()
        )
    }
}

/// Writes one key at a fixed rate until `stop` is cancelled or `writes` is reached.
async fn write_until(stop: CancellationToken, writes: usize, mut kv: Kv) -> Result<Latencies> {
    let mut ticker = tokio::time::interval(Duration::from_millis(5));
    let mut latencies = Vec::new();
    while !stop.is_cancelled() && latencies.len() < writes {
        ticker.tick().await;
        let start = Instant::now();
        kv.put(client::put("other", "work")).await?;
        latencies.push(start.elapsed());
    }
    Ok(Latencies::of(latencies))
}

/// Writes one key `writes` times at a fixed rate.
async fn write(writes: usize, kv: &Kv) -> Result<Latencies> {
    write_until(CancellationToken::new(), writes, kv.clone()).await
}

type Leases = LeaseClient<Channel>;

/// Grants the leases from 1 to `count`.
async fn grant(leases: &Leases, count: i64, ttl: i64) -> Result<()> {
    let mut granting = JoinSet::new();
    for first in 0..GRANTS_AT_ONCE {
        let mut leases = leases.clone();
        granting.spawn(async move {
            let mut id = 1 + first;
            while id <= count {
                leases.lease_grant(LeaseGrantRequest { ttl, id }).await?;
                id += GRANTS_AT_ONCE;
            }
            anyhow::Ok(())
        });
    }
    while let Some(granted) = granting.join_next().await {
        granted??;
    }
    Ok(())
}

/// Attaches a key to every lease.
async fn attach(kv: &mut Kv, count: i64) -> Result<()> {
    for first in (1..=count).step_by(KEYS_AT_ONCE as usize) {
        let last = count.min(first + KEYS_AT_ONCE - 1);
        let puts = (first..=last).map(|lease| PutRequest {
            lease,
            ..client::put(format!("leased/{lease:08}"), "x")
        });
        let success = puts.map(|put| RequestOp {
            request: Some(Request::RequestPut(put)),
        });
        kv.txn(TxnRequest {
            success: success.collect(),
            ..TxnRequest::default()
        })
        .await?;
    }
    Ok(())
}

/// Renews all leases over one stream, so that they expire together.
async fn renew(leases: &mut Leases, count: i64) -> Result<()> {
    let requests = (1..=count).map(|id| LeaseKeepAliveRequest { id });
    let mut responses = leases
        .lease_keep_alive(tokio_stream::iter(requests))
        .await?
        .into_inner();
    let mut renewed = 0;
    while let Some(response) = responses.message().await? {
        ensure!(response.ttl > 0, "lease {} has ended", response.id);
        renewed += 1;
    }
    ensure!(renewed == count, "{renewed} of {count} were renewed");
    Ok(())
}

async fn leased_keys(kv: &mut Kv) -> Result<i64> {
    let count = RangeRequest {
        range_end: "leased0".into(),
        count_only: true,
        ..client::get("leased/")
    };
    Ok(kv.range(count).await?.into_inner().count)
}

/// Watchers per connection.
const WATCHERS_PER_STREAM: u64 = 100;
/// Large enough for a slow reader's backlog to fill every buffer quickly.
const VALUE_BYTES: usize = 4096;
/// Changes per phase.
const CHANGES: u64 = 40;
/// Total event rate across all watchers; low enough for a machine that also runs the clients.
const EVENTS_PER_SECOND: u64 = 10_000;

/// A connection with many watchers of the same key.
struct WatchStream {
    responses: Streaming<WatchResponse>,
    watchers: usize,
    _requests_tx: mpsc::Sender<WatchRequest>,
}

impl WatchStream {
    async fn open(url: String, watchers: u64) -> Result<WatchStream> {
        // No call timeout: the watch lasts for the whole test.
        let channel = Endpoint::from_shared(url)?.connect().await?;
        let (requests_tx, requests_rx) = mpsc::channel(16);
        let requests = tokio_stream::wrappers::ReceiverStream::new(requests_rx);
        let watching = WatchClient::new(channel).watch(requests).await?;
        let mut responses = watching.into_inner();
        for _ in 0..watchers {
            let create = WatchCreateRequest {
                key: "news".into(),
                ..WatchCreateRequest::default()
            };
            let request_union = Some(RequestUnion::CreateRequest(create));
            requests_tx.send(WatchRequest { request_union }).await?;
            let created = responses.message().await?.context("a response")?;
            ensure!(created.created && !created.canceled, "{created:?}");
        }
        Ok(WatchStream {
            responses,
            watchers: watchers as usize,
            _requests_tx: requests_tx,
        })
    }

    /// Reads until every watcher has seen change `last`. Returns the latency of each event.
    async fn read_to(&mut self, last: u64, started: Instant) -> Result<Vec<Duration>> {
        let (mut ages, mut done) = (Vec::new(), 0);
        while done < self.watchers {
            let response = self.responses.message().await?;
            let response = response.context("the stream ended")?;
            ensure!(!response.canceled, "{response:?}");
            for event in &response.events {
                let (number, sent) = decode_change(event)?;
                ages.push(started.elapsed().saturating_sub(sent));
                done += usize::from(number == last);
            }
        }
        Ok(ages)
    }
}

/// A value holding a sequence number and a send time.
fn encode_change(number: u64, sent: Duration) -> Bytes {
    let mut value = [
        number.to_be_bytes(),
        (sent.as_micros() as u64).to_be_bytes(),
    ]
    .concat();
    value.resize(VALUE_BYTES, b'.');
    value.into()
}

fn decode_change(event: &Bytes) -> Result<(u64, Duration)> {
    let event = Event::decode(event.clone())?;
    let value = event.kv.context("a key")?.value;
    let number = |at: usize| -> Result<u64> {
        let bytes = value.get(at..at + 8).context("a number")?;
        Ok(u64::from_be_bytes(bytes.try_into()?))
    };
    Ok((number(0)?, Duration::from_micros(number(8)?)))
}

/// Writes changes at a fixed rate while all streams read. Returns the event latencies.
async fn write_and_watch(
    kv: &mut Kv,
    numbers: std::ops::Range<u64>,
    started: Instant,
    streams: &mut Vec<WatchStream>,
) -> Result<Latencies> {
    let last = numbers.end - 1;
    let watchers: usize = streams.iter().map(|stream| stream.watchers).sum();
    let mut reading = JoinSet::new();
    for mut stream in streams.drain(..) {
        reading.spawn(async move {
            let ages = stream.read_to(last, started).await?;
            anyhow::Ok((stream, ages))
        });
    }
    let between = Duration::from_secs(1) * watchers as u32 / EVENTS_PER_SECOND as u32;
    let mut ticker = tokio::time::interval(between);
    for number in numbers {
        ticker.tick().await;
        kv.put(client::put(
            "news",
            encode_change(number, started.elapsed()),
        ))
        .await?;
    }
    let mut all = Vec::new();
    while let Some(read) = tokio::time::timeout(DEADLINE, reading.join_next()).await? {
        let (stream, ages) = read??;
        streams.push(stream);
        all.extend(ages);
    }
    Ok(Latencies::of(all))
}

mod stress {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn writes_continue_during_mass_lease_expiry() -> Result<()> {
        let count = count_from("SUITE_LEASES", 2000) as i64;
        // Long enough to set up all leases at 1,000 per second, also on a busy machine.
        let ttl = 12 + count / 1000;
        let server = Server::center()?;
        let mut kv = client::kv(&server.url()).await?;
        let channel = Endpoint::from_shared(server.url())?.connect().await?;
        let mut leases = LeaseClient::new(channel);
        write(200, &kv).await?;
        let baseline = write(400, &kv).await?;
        let before = Usage::of(server.pid())?.resident_bytes;
        let start = Instant::now();
        grant(&leases, count, ttl).await?;
        let granted = start.elapsed();
        let held = Usage::of(server.pid())?
            .resident_bytes
            .saturating_sub(before);
        attach(&mut kv, count).await?;
        let start = Instant::now();
        renew(&mut leases, count).await?;
        let renewed = start.elapsed();
        ensure!(leased_keys(&mut kv).await? == count, "some ended early");
        let stop = CancellationToken::new();
        let writing = tokio::spawn(write_until(stop.clone(), usize::MAX, kv.clone()));
        let mut first = None;
        let ended = async {
            loop {
                let left = leased_keys(&mut kv).await?;
                if left < count {
                    first.get_or_insert_with(Instant::now);
                }
                if left == 0 {
                    return anyhow::Ok(());
                }
                wait::back_off().await;
            }
        };
        let deadline = Duration::from_secs(ttl.unsigned_abs()) + DEADLINE;
        tokio::time::timeout(deadline, ended).await??;
        let took = first.context("they have ended")?.elapsed();
        stop.cancel();
        let during_expiry = writing.await??;
        println!(
            "{count} leases: granted in {granted:?}, {} KiB; renewed in {renewed:?}; ended in {took:?}\n\
         writes before: {baseline}\nwrites meanwhile: {during_expiry}",
            held / 1024
        );
        ensure!(held <= LEASES_BYTES_MAX, "{held} bytes");
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn slow_reader_does_not_block_other_watchers() -> Result<()> {
        let count = count_from("SUITE_WATCHERS", 1000);
        let server = Arc::new(Server::center()?);
        let mut kv = client::kv(&server.url()).await?;
        let mut streams = Vec::new();
        for _ in 0..(count / WATCHERS_PER_STREAM).max(2) {
            streams.push(WatchStream::open(server.url(), WATCHERS_PER_STREAM).await?);
        }
        let before = Usage::of(server.pid())?.resident_bytes;
        let started = Instant::now();
        let baseline = write_and_watch(&mut kv, 0..CHANGES, started, &mut streams).await?;
        let mut slow = streams.pop().context("an audience")?;
        let others = write_and_watch(&mut kv, CHANGES..2 * CHANGES, started, &mut streams).await?;
        let kept = Usage::of(server.pid())?
            .resident_bytes
            .saturating_sub(before);
        println!(
            "{count} watchers\nall read: {baseline}\none does not: {others}; {} KiB more",
            kept / 1024
        );
        let late = slow.read_to(2 * CHANGES - 1, started);
        let seen = tokio::time::timeout(DEADLINE, late).await??;
        let expected = CHANGES * WATCHERS_PER_STREAM;
        ensure!(
            seen.len() as u64 == expected,
            "{} of {expected}",
            seen.len()
        );
        Ok(())
    }
}
