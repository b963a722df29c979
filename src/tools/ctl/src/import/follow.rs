//! Follows etcd's changes after the copy.
//!
//! Every etcd revision changes some key, so a watch of all keys has progressed exactly to its last event. Progress
//! notifications are not trusted: up to 3.4.24 and 3.5.7, etcd may report its newest revision before it has delivered
//! the events up to it.

use std::time::Duration;

use prost::Message;
use protocol::WatchResponse;
use protocol::etcdserverpb::watch_request::RequestUnion;
use protocol::etcdserverpb::{WatchCreateRequest, WatchProgressRequest, WatchRequest};
use protocol::mvccpb::Event;
use protocol::mvccpb::event::EventType;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use super::batch::{Change, is_checkpoint};
use super::copy::put;
use super::{Import, LOST, StageResult, inspect_source, report};
use crate::Error;
use crate::session::{Effect, Session};

/// Interval between progress requests on an idle watch.
const PROGRESS_REQUEST_INTERVAL: Duration = Duration::from_millis(250);
/// Interval between progress messages and between idle checkpoints.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);
/// Consecutive empty responses after which `--once` stops waiting for the last change. A restored etcd may have a
/// revision that changed nothing.
const EMPTY_RESPONSES_MAX: u32 = 20;
/// Time without any response after which etcd counts as unreachable.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// A stream of changes.
struct Changes<'a> {
    source: &'a Session,
    requests_tx: mpsc::Sender<WatchRequest>,
    responses: Streaming<WatchResponse>,
}

impl<'a> Changes<'a> {
    async fn open(source: &'a Session, create: WatchCreateRequest) -> Result<Changes<'a>, Error> {
        let (requests_tx, requests_rx) = mpsc::channel(2);
        let mut client = source.watch();
        let opening = client.watch(source.request_with_leader(ReceiverStream::new(requests_rx)));
        let create = request(RequestUnion::CreateRequest(create));
        // Cannot fail: the channel is empty and its receiver is alive.
        let _ = requests_tx.try_send(create);
        let responses = source.wait(Effect::Read, opening).await?;
        Ok(Changes {
            source,
            requests_tx,
            responses,
        })
    }

    /// Returns the next response, requesting progress while the watch is idle.
    async fn next(&mut self) -> Result<WatchResponse, Error> {
        let end = Instant::now() + IDLE_TIMEOUT;
        loop {
            match timeout(PROGRESS_REQUEST_INTERVAL, self.responses.message()).await {
                Ok(Ok(Some(response))) => return Ok(response),
                Ok(Ok(None)) => return Err(self.lost("the stream has ended")),
                Ok(Err(status)) => {
                    let endpoint = self.source.endpoint().to_string();
                    return Err(Error::from_status(endpoint, &status, false));
                }
                Err(_) if Instant::now() > end => {
                    return Err(self.lost("the watch stopped responding"));
                }
                Err(_) => {
                    let progress = RequestUnion::ProgressRequest(WatchProgressRequest {});
                    // One queued request is enough.
                    let _ = self.requests_tx.try_send(request(progress));
                }
            }
        }
    }

    fn lost(&self, reason: &str) -> Error {
        Error::Unreachable {
            endpoint: self.source.endpoint().to_string(),
            reason: reason.to_owned(),
        }
    }
}

fn request(union: RequestUnion) -> WatchRequest {
    WatchRequest {
        request_union: Some(union),
    }
}

impl Import {
    /// Applies every change after the checkpoint. With `once`, stops at etcd's current revision.
    pub(super) async fn follow(&mut self, once: bool) -> Result<StageResult, Error> {
        let source = self.source.clone();
        let newest = inspect_source(&source).await?.0.revision;
        let end = if once { newest } else { i64::MAX };
        let mut delivered = self.checkpoint.revision;
        if delivered > newest {
            return Ok(StageResult::Recopy("etcd was restored to an earlier state"));
        }
        if delivered == end {
            return Ok(StageResult::At(delivered));
        }
        let all_keys = WatchCreateRequest {
            key: vec![0].into(),
            range_end: vec![0].into(),
            start_revision: delivered + 1,
            ..WatchCreateRequest::default()
        };
        let mut changes = Changes::open(&source, all_keys).await?;
        let (mut quiet, mut last_report) = (0, Instant::now());
        while delivered < end {
            if self.leases.lost_any() {
                return Ok(StageResult::Recopy(LOST));
            }
            let response = changes.next().await?;
            if response.canceled {
                if response.compact_revision > 0 {
                    return Ok(StageResult::Recopy("etcd has compacted the next revision"));
                }
                return Err(changes.lost(&response.cancel_reason));
            }
            if !response.events.is_empty() {
                quiet = 0;
                delivered = delivered.max(self.apply_events(response.events).await?);
            } else if once && quiet == EMPTY_RESPONSES_MAX {
                return Ok(StageResult::Recopy("etcd did not deliver its last change"));
            } else {
                quiet += 1;
            }
            if last_report.elapsed() >= REPORT_INTERVAL {
                last_report = Instant::now();
                self.reached(delivered).await?;
                report(&format!(
                    "following etcd: imported up to revision {delivered}"
                ));
            }
        }
        self.reached(delivered).await?;
        Ok(StageResult::At(delivered))
    }

    /// Advances the checkpoint if the last batch did not.
    async fn reached(&mut self, delivered: i64) -> Result<(), Error> {
        if delivered > self.checkpoint.revision {
            self.writer().reached(delivered).await?;
        }
        Ok(())
    }

    /// Applies the events in the imported range, and returns the revision of the last event.
    async fn apply_events(&mut self, events: Vec<bytes::Bytes>) -> Result<i64, Error> {
        let (mut revisions, mut newest) = (Vec::<(i64, Vec<Change>)>::new(), 0);
        for event in events {
            let event = Event::decode(event).map_err(|_| Error::UnexpectedResponse {
                endpoint: self.source.endpoint().to_string(),
                reason: "an event cannot be decoded".to_owned(),
            })?;
            let is_delete = event.r#type == i32::from(EventType::Delete);
            let Some(kv) = event.kv else {
                continue;
            };
            newest = kv.mod_revision;
            if is_checkpoint(&kv.key) || !self.key_range.contains(&kv.key) {
                continue;
            }
            let change = if is_delete {
                Change::Delete(kv.key)
            } else {
                let lease = self.leases.ensure(kv.lease).await?;
                Change::Put(put(kv, lease))
            };
            match revisions.last_mut() {
                Some((revision, changes)) if *revision == newest => changes.push(change),
                _ => revisions.push((newest, vec![change])),
            }
        }
        if revisions.is_empty() {
            return Ok(newest);
        }
        let mut writer = self.writer();
        for (_, changes) in revisions {
            writer.add(changes).await?;
        }
        writer.reached(newest).await?;
        Ok(newest)
    }
}
