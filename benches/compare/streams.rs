//! Streaming workloads: watch fan-out and lease keep-alives.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use harness::client;
use harness::random::Random;
use hdrhistogram::Histogram;
use prost::Message;
use protocol::WatchResponse;
use protocol::etcdserverpb::lease_client::LeaseClient;
use protocol::etcdserverpb::watch_client::WatchClient;
use protocol::etcdserverpb::watch_request::RequestUnion;
use protocol::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, WatchCreateRequest, WatchRequest,
};
use protocol::mvccpb::Event;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::timeout_at;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;
use tonic::transport::{Channel, Endpoint};

use crate::data;
use crate::drive::{self, Sample, Window};

/// Prefix of the watched keys.
const PREFIX: &str = "/watch/";
/// Closed-loop writers, each on its own key.
const WRITERS: usize = 64;
/// Size of a watched value, which starts with its write timestamp.
const WATCHED_VALUE_BYTES: usize = 128;
/// Lease TTL in seconds; longer than any measurement.
const TTL: i64 = 600;

/// Opens `count` connections without a call timeout.
async fn connections(urls: &[String], count: usize) -> Result<Vec<Channel>> {
    let mut channels = Vec::new();
    for url in urls.iter().cycle().take(count) {
        let endpoint = Endpoint::from_shared(url.to_owned())?.tcp_nodelay(true);
        channels.push(endpoint.connect().await.context("connect")?);
    }
    Ok(channels)
}

/// Each client renews its own lease in a closed loop.
pub async fn keep_alive(
    urls: &[String],
    (clients, count): (usize, usize),
    window: &Window,
) -> Result<Sample> {
    let channels = connections(urls, count).await?;
    let mut tasks = JoinSet::new();
    for number in 0..clients {
        let leases = LeaseClient::new(channels[number % count].clone());
        tasks.spawn(renew(leases, window.start, window.end));
    }
    let used = window.usage().await?;
    let mut latency = drive::histogram()?;
    while let Some(joined) = tasks.join_next().await {
        latency.add(joined.context("a client panicked")??)?;
    }
    ensure!(!latency.is_empty(), "nothing was renewed in the window");
    Ok(window.sample(used, &latency, latency.len()))
}

async fn renew(
    mut leases: LeaseClient<Channel>,
    start: Instant,
    end: Instant,
) -> Result<Histogram<u64>> {
    let grant = LeaseGrantRequest { ttl: TTL, id: 0 };
    let id = leases.lease_grant(grant).await?.into_inner().id;
    let (requests_tx, requests_rx) = mpsc::channel(1);
    // etcd sends response headers only with the first response.
    requests_tx.send(LeaseKeepAliveRequest { id }).await?;
    let stream = leases.lease_keep_alive(ReceiverStream::new(requests_rx));
    let mut responses = stream.await?.into_inner();
    responses.message().await?.context("a response")?;
    let mut latency = drive::histogram()?;
    loop {
        let begin = Instant::now();
        if begin >= end {
            return Ok(latency);
        }
        requests_tx.send(LeaseKeepAliveRequest { id }).await?;
        let renewed = responses.message().await?.context("a response")?;
        ensure!(renewed.ttl > 0, "the lease has ended");
        if begin >= start && Instant::now() < end {
            latency.record(begin.elapsed().as_micros() as u64)?;
        }
    }
}

/// Watchers of a prefix under closed-loop writers. An operation is one event delivered to one watcher; its latency is
/// measured from just before the write.
pub async fn watch(
    urls: &[String],
    watchers: usize,
    count: usize,
    window: &Window,
) -> Result<Sample> {
    let channels = connections(urls, count).await?;
    let (started, start, end) = (Instant::now(), window.start, window.end);
    let (mut watching, mut requests) = (JoinSet::new(), Vec::new());
    for number in 0..watchers {
        let (requests_tx, responses) = open(channels[number % count].clone()).await?;
        requests.push(requests_tx);
        let reader = Reader {
            responses,
            // Only some watchers decode events: decoding costs more CPU than the server spends sending them.
            times: (number < count).then_some(started),
        };
        watching.spawn(reader.read(start, end));
    }
    let mut writing = JoinSet::new();
    for number in 0..WRITERS {
        let mut kv = client::over(channels[number % count].clone());
        writing.spawn(async move {
            while Instant::now() < end {
                let key = format!("{PREFIX}{number}");
                kv.put(client::put(key, timestamped_value(started))).await?;
            }
            anyhow::Ok(())
        });
    }
    let used = window.usage().await?;
    while let Some(written) = writing.join_next().await {
        written.context("a writer panicked")??;
    }
    let (mut latency, mut events) = (drive::histogram()?, 0);
    while let Some(read) = watching.join_next().await {
        let (seen, times) = read.context("a watcher panicked")??;
        events += seen;
        latency.add(times)?;
    }
    ensure!(events > 0, "no watcher received an event");
    Ok(window.sample(used, &latency, events))
}

/// Opens a watch, which ends when the returned sender is dropped.
async fn open(channel: Channel) -> Result<(mpsc::Sender<WatchRequest>, Streaming<WatchResponse>)> {
    let (requests_tx, requests_rx) = mpsc::channel(1);
    let create = WatchCreateRequest {
        key: PREFIX.into(),
        range_end: client::prefix_end(PREFIX.as_bytes()),
        ..WatchCreateRequest::default()
    };
    let request_union = Some(RequestUnion::CreateRequest(create));
    requests_tx.send(WatchRequest { request_union }).await?;
    let mut watches = WatchClient::new(channel);
    let stream = watches.watch(ReceiverStream::new(requests_rx));
    let mut responses = stream.await?.into_inner();
    let created = responses.message().await?.context("a response")?;
    ensure!(created.created && !created.canceled, "{created:?}");
    Ok((requests_tx, responses))
}

/// One watcher.
struct Reader {
    responses: Streaming<WatchResponse>,
    /// Origin of the writers' timestamps, if this watcher measures latency.
    times: Option<Instant>,
}

impl Reader {
    /// Reads until the window ends. Returns the number of events received within it, and their latencies.
    async fn read(mut self, start: Instant, end: Instant) -> Result<(u64, Histogram<u64>)> {
        let (mut seen, mut latency) = (0, drive::histogram()?);
        while let Ok(response) = timeout_at(end.into(), self.responses.message()).await {
            let response = response?.context("the stream ended")?;
            ensure!(!response.canceled, "{response:?}");
            if Instant::now() < start {
                continue;
            }
            seen += response.events.len() as u64;
            if let Some(started) = self.times {
                for event in response.events {
                    let age = started.elapsed().saturating_sub(timestamp_of(event)?);
                    latency.record(age.as_micros() as u64)?;
                }
            }
        }
        Ok((seen, latency))
    }
}

/// A value that starts with the current timestamp.
fn timestamped_value(started: Instant) -> Bytes {
    let now = started.elapsed().as_micros() as u64;
    let time = now.to_be_bytes();
    let rest = data::value(WATCHED_VALUE_BYTES - time.len(), Random::new(now).bits());
    [&time[..], &rest].concat().into()
}

fn timestamp_of(event: Bytes) -> Result<Duration> {
    let value = Event::decode(event)?.kv.context("a key")?.value;
    let bytes = value.first_chunk().context("a time")?;
    Ok(Duration::from_micros(u64::from_be_bytes(*bytes)))
}
