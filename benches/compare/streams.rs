//! Long-lived streams: what watchers are told of every write, and leases that are kept alive.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use harness::client;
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

use crate::drive::{self, Sample, Window};

/// Under which the watched keys lie.
const PREFIX: &str = "/watch/";
/// Each a closed loop on a key of its own.
const WRITERS: usize = 64;
/// Of a watched value, which begins with the time of its write.
const NEWS_BYTES: usize = 128;
/// Seconds that a lease lives without being renewed: more than any measurement takes.
const TTL: i64 = 600;

/// A connection on which calls may last; several share it.
async fn connections(urls: &[String], count: usize) -> Result<Vec<Channel>> {
    let mut channels = Vec::new();
    for url in urls.iter().cycle().take(count) {
        let endpoint = Endpoint::from_shared(url.to_owned())?.tcp_nodelay(true);
        channels.push(endpoint.connect().await.context("connect")?);
    }
    Ok(channels)
}

/// Clients that renew a lease of their own, each as soon as the last renewal is answered.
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
    // etcd answers with headers only once there is something to answer.
    requests_tx.send(LeaseKeepAliveRequest { id }).await?;
    let stream = leases.lease_keep_alive(ReceiverStream::new(requests_rx));
    let mut answers = stream.await?.into_inner();
    answers.message().await?.context("an answer")?;
    let mut latency = drive::histogram()?;
    loop {
        let begin = Instant::now();
        if begin >= end {
            return Ok(latency);
        }
        requests_tx.send(LeaseKeepAliveRequest { id }).await?;
        let renewed = answers.message().await?.context("an answer")?;
        ensure!(renewed.ttl > 0, "the lease has ended");
        if begin >= start && Instant::now() < end {
            latency.record(begin.elapsed().as_micros() as u64)?;
        }
    }
}

/// Watchers of everything that some writers change as fast as they can; an operation is one event that one watcher is
/// told. Its latency is the time since before the write.
pub async fn watch(
    urls: &[String],
    (watchers, count): (usize, usize),
    window: &Window,
) -> Result<Sample> {
    let channels = connections(urls, count).await?;
    let (began, start, end) = (Instant::now(), window.start, window.end);
    let (mut watching, mut requests) = (JoinSet::new(), Vec::new());
    for number in 0..watchers {
        let (requests_tx, responses) = open(channels[number % count].clone()).await?;
        requests.push(requests_tx);
        let reader = Reader {
            responses,
            // To look into every event would cost the machine more than it costs a server to send it.
            times: (number < count).then_some(began),
        };
        watching.spawn(reader.read(start, end));
    }
    let mut writing = JoinSet::new();
    for number in 0..WRITERS {
        let mut kv = client::over(channels[number % count].clone());
        writing.spawn(async move {
            while Instant::now() < end {
                let key = format!("{PREFIX}{number}");
                kv.put(client::put(key, news(began))).await?;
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
    ensure!(events > 0, "no watcher was told anything");
    Ok(window.sample(used, &latency, events))
}

/// Opens a watch; it ends with the sender of its requests.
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
    let created = responses.message().await?.context("an answer")?;
    ensure!(created.created && !created.canceled, "{created:?}");
    Ok((requests_tx, responses))
}

/// One who watches.
struct Reader {
    responses: Streaming<WatchResponse>,
    /// If it looks at the age of what it is told: what the writers count their time from.
    times: Option<Instant>,
}

impl Reader {
    /// Reads to the end of the window; returns how many events were told within it, and how old they were.
    async fn read(mut self, start: Instant, end: Instant) -> Result<(u64, Histogram<u64>)> {
        let (mut seen, mut latency) = (0, drive::histogram()?);
        while let Ok(response) = timeout_at(end.into(), self.responses.message()).await {
            let response = response?.context("the stream ended")?;
            ensure!(!response.canceled, "{response:?}");
            if Instant::now() < start {
                continue;
            }
            seen += response.events.len() as u64;
            if let Some(began) = self.times {
                for event in response.events {
                    let age = began.elapsed().saturating_sub(told(event)?);
                    latency.record(age.as_micros() as u64)?;
                }
            }
        }
        Ok((seen, latency))
    }
}

/// A value that says when it was written.
fn news(began: Instant) -> Bytes {
    let mut value = (began.elapsed().as_micros() as u64).to_be_bytes().to_vec();
    value.resize(NEWS_BYTES, b'x');
    value.into()
}

fn told(event: Bytes) -> Result<Duration> {
    let value = Event::decode(event)?.kv.context("a key")?.value;
    let bytes = value.first_chunk().context("a time")?;
    Ok(Duration::from_micros(u64::from_be_bytes(*bytes)))
}
