//! Compares watches on two servers with the same history: one watch of all keys, and random ones with any range and
//! start revision.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use harness::random::Random;
use prost::Message;
use protocol::WatchResponse;
use protocol::etcdserverpb::watch_client::WatchClient;
use protocol::etcdserverpb::watch_create_request::FilterType;
use protocol::etcdserverpb::watch_request::RequestUnion;
use protocol::etcdserverpb::{WatchCancelRequest, WatchCreateRequest, WatchRequest};
use protocol::mvccpb::Event;
use protocol::mvccpb::event::EventType;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;
use tonic::transport::{Channel, Endpoint};

/// Timeout for a watch response.
const TIMEOUT: Duration = Duration::from_secs(20);

/// A watcher on its own stream.
struct Watcher {
    requests_tx: mpsc::Sender<WatchRequest>,
    responses: Streaming<WatchResponse>,
}

/// Everything a watcher received.
#[derive(Debug, PartialEq)]
struct Transcript {
    /// The creation response: revision, canceled flag and cancel reason.
    created: (i64, bool, String),
    events: Vec<Event>,
    /// The compact revision in the final response.
    compacted: i64,
}

impl Watcher {
    async fn open(channel: &Channel, create: WatchCreateRequest) -> Result<Watcher> {
        let (requests_tx, requests_rx) = mpsc::channel(2);
        let create = WatchRequest {
            request_union: Some(RequestUnion::CreateRequest(create)),
        };
        requests_tx.send(create).await?;
        let mut client = WatchClient::new(channel.clone());
        let responses = client.watch(ReceiverStream::new(requests_rx)).await?;
        Ok(Watcher {
            requests_tx,
            responses: responses.into_inner(),
        })
    }

    async fn next(&mut self) -> Result<WatchResponse> {
        let response = timeout(TIMEOUT, self.responses.message()).await;
        response
            .context("no response")??
            .context("the stream ended")
    }

    /// Reads `count` events, cancels the watcher, and drains it.
    async fn transcript(mut self, count: usize) -> Result<Transcript> {
        let created = self.next().await?;
        ensure!(created.created, "{created:?} is not a creation response");
        let revision = created.header.context("a header")?.revision;
        let mut transcript = Transcript {
            created: (revision, created.canceled, created.cancel_reason),
            events: Vec::new(),
            compacted: 0,
        };
        if created.canceled {
            return Ok(transcript);
        }
        let mut is_canceled = false;
        loop {
            if transcript.events.len() >= count && !is_canceled {
                is_canceled = true;
                let cancel = WatchCancelRequest {
                    watch_id: created.watch_id,
                };
                let cancel = WatchRequest {
                    request_union: Some(RequestUnion::CancelRequest(cancel)),
                };
                self.requests_tx.send(cancel).await?;
            }
            let response = self.next().await?;
            transcript.events.extend(decoded(response.events)?);
            if response.canceled {
                transcript.compacted = response.compact_revision;
                return Ok(transcript);
            }
        }
    }
}

fn decoded(events: Vec<Bytes>) -> Result<Vec<Event>> {
    let events = events.into_iter().map(|event| Ok(Event::decode(event)?));
    events.collect()
}

/// The watches of both servers.
pub struct Watches {
    channels: [Channel; 2],
    /// The watchers of all keys.
    everything: [Watcher; 2],
    log: Vec<Event>,
    /// Lowest revision that can be read.
    pub compacted: i64,
    random: Random,
}

impl Watches {
    /// Opens the watches on two empty servers.
    pub async fn open(urls: [String; 2], random: Random) -> Result<Watches> {
        let [reference, subject] = urls;
        // No call timeout: the watch lasts for the whole test.
        let connect = async |url: String| anyhow::Ok(Endpoint::from_shared(url)?.connect().await?);
        let channels = [connect(reference).await?, connect(subject).await?];
        let everything = || WatchCreateRequest {
            range_end: Bytes::from_static(b"\0"),
            ..WatchCreateRequest::default()
        };
        let mut watchers = [
            Watcher::open(&channels[0], everything()).await?,
            Watcher::open(&channels[1], everything()).await?,
        ];
        for watcher in &mut watchers {
            ensure!(watcher.next().await?.created, "no watcher");
        }
        Ok(Watches {
            channels,
            everything: watchers,
            log: Vec::new(),
            compacted: 0,
            random,
        })
    }

    /// Compares the events of both servers up to revision `newest`.
    pub async fn compare(&mut self, newest: i64) -> Result<()> {
        let known = self.log.last().map_or(1, revision);
        if known >= newest {
            return Ok(());
        }
        let mut received = Vec::new();
        for watcher in &mut self.everything {
            let mut events: Vec<Event> = Vec::new();
            while events.last().map_or(known, revision) < newest {
                events.extend(decoded(watcher.next().await?.events)?);
            }
            received.push(events);
        }
        let [reference, subject] = &received[..] else {
            bail!("there are two servers");
        };
        for (expected, found) in reference.iter().zip(subject) {
            ensure!(
                expected == found,
                "etcd sent {expected:#?}\nwe sent {found:#?}"
            );
        }
        ensure!(reference.len() == subject.len(), "the event counts differ");
        self.log.extend(received.swap_remove(0));
        Ok(())
    }

    /// Runs a random watcher on both servers and compares its events with each other and with the log. There must be no
    /// concurrent writes.
    pub async fn compare_one(&mut self, newest: i64, key: Bytes, range_end: Bytes) -> Result<()> {
        let start = match self.random.below(4) {
            0 => 0,
            1 => newest + 1 + self.random.below(3) as i64,
            _ => (newest - self.random.below(80) as i64).max(1),
        };
        // etcd 3.4 may omit a delete at the compacted revision; later versions do not.
        let start = if start == self.compacted {
            start + 1
        } else {
            start
        };
        let filters = match self.random.below(6) {
            0 => vec![FilterType::Noput.into()],
            1 => vec![FilterType::Nodelete.into()],
            _ => Vec::new(),
        };
        let create = WatchCreateRequest {
            key,
            range_end,
            start_revision: start,
            filters,
            prev_kv: self.random.one_in(2),
            ..WatchCreateRequest::default()
        };
        let is_readable = start == 0 || start > self.compacted;
        let expected: Vec<Event> = if is_readable {
            self.log
                .iter()
                .filter(|event| should_deliver(&create, event))
                .cloned()
                .collect()
        } else {
            Vec::new()
        };
        let count = if is_readable {
            expected.len()
        } else {
            usize::MAX
        };
        let mut received = Vec::new();
        for channel in &self.channels {
            let watcher = Watcher::open(channel, create.clone()).await?;
            let transcript = watcher.transcript(count).await;
            received.push(
                transcript.with_context(|| format!("{create:?}: {} events", expected.len()))?,
            );
        }
        ensure!(
            received[0] == received[1],
            "{create:#?}\netcd sent {:#?}\nwe sent {:#?}",
            received[0],
            received[1]
        );
        let bare: Vec<Event> = received
            .swap_remove(0)
            .events
            .into_iter()
            .map(without_previous)
            .collect();
        ensure!(
            bare == expected,
            "{create:#?}\nboth sent {bare:#?} instead of {expected:#?}"
        );
        Ok(())
    }
}

fn revision(event: &Event) -> i64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision)
}

fn without_previous(event: Event) -> Event {
    Event {
        prev_kv: None,
        ..event
    }
}

/// Whether an event matches a watch, according to the API specification.
fn should_deliver(create: &WatchCreateRequest, event: &Event) -> bool {
    let Some(kv) = &event.kv else {
        return false;
    };
    let is_delete = event.r#type == i32::from(EventType::Delete);
    let filter = if is_delete {
        FilterType::Nodelete
    } else {
        FilterType::Noput
    };
    let start = match &create.key[..] {
        [] => &b"\0"[..],
        key => key,
    };
    let is_within = match &create.range_end[..] {
        [] => kv.key == start,
        [0] => &kv.key[..] >= start,
        end => &kv.key[..] >= start && &kv.key[..] < end,
    };
    create.start_revision > 0
        && kv.mod_revision >= create.start_revision
        && is_within
        && !create.filters.contains(&filter.into())
}
