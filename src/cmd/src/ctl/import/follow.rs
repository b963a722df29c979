//! The changes since the copy, from a watch.
//!
//! Every revision of etcd changes some key, so a watch of all keys is as far as the last change that it told. What etcd
//! says about its progress does not count: up to 3.4.24 and 3.5.7, it may name its newest revision before it has told
//! the changes up to there.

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

use super::batch::{Change, is_mark};
use super::copy::put;
use super::{Ended, Import, LOST, look, say};
use crate::ctl::Error;
use crate::ctl::session::{Effect, Session};

/// How often etcd is asked for a sign of life when it tells no change.
const ASK_INTERVAL: Duration = Duration::from_millis(250);
/// How often a person hears how far the import is. The center does too when none of its keys change.
const SAY_INTERVAL: Duration = Duration::from_secs(10);
/// Signs of life in a row after which an import that is to end waits no longer for the last change. A restored etcd may
/// have a revision that changed nothing.
const QUIET_ANSWERS_MAX: u32 = 20;
/// Silence after which etcd is given up.
const SILENCE_MAX: Duration = Duration::from_secs(30);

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
        let opening = client.watch(source.request_without_end(ReceiverStream::new(requests_rx)));
        let create = request(RequestUnion::CreateRequest(create));
        // There is room, and the other end is right here.
        let _ = requests_tx.try_send(create);
        let responses = source.answer(Effect::Read, opening).await?;
        Ok(Changes {
            source,
            requests_tx,
            responses,
        })
    }

    /// The next response. Asks for one when etcd says nothing.
    async fn next(&mut self) -> Result<WatchResponse, Error> {
        let end = Instant::now() + SILENCE_MAX;
        loop {
            match timeout(ASK_INTERVAL, self.responses.message()).await {
                Ok(Ok(Some(response))) => return Ok(response),
                Ok(Ok(None)) => return Err(self.lost("the stream has ended")),
                Ok(Err(status)) => {
                    let endpoint = self.source.endpoint().to_string();
                    return Err(Error::of_status(endpoint, &status, false));
                }
                Err(_) if Instant::now() > end => return Err(self.lost("it says nothing any more")),
                Err(_) => {
                    let ask = RequestUnion::ProgressRequest(WatchProgressRequest {});
                    // One question that waits is enough.
                    let _ = self.requests_tx.try_send(request(ask));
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
    /// Takes over every change behind the mark. With `once`, ends when everything is here that etcd has now.
    pub(super) async fn follow(&mut self, once: bool) -> Result<Ended, Error> {
        let source = self.source.clone();
        let newest = look(&source).await?.0.revision;
        let end = if once { newest } else { i64::MAX };
        let mut told = self.mark.revision;
        if told > newest {
            return Ok(Ended::Again("etcd was restored to an earlier state"));
        }
        if told == end {
            return Ok(Ended::At(told));
        }
        let all_keys = WatchCreateRequest {
            key: vec![0].into(),
            range_end: vec![0].into(),
            start_revision: told + 1,
            ..WatchCreateRequest::default()
        };
        let mut changes = Changes::open(&source, all_keys).await?;
        let (mut quiet, mut said) = (0, Instant::now());
        while told < end {
            if self.leases.lost_any() {
                return Ok(Ended::Again(LOST));
            }
            let response = changes.next().await?;
            if response.canceled {
                if response.compact_revision > 0 {
                    return Ok(Ended::Again("etcd has compacted what was to come next"));
                }
                return Err(changes.lost(&response.cancel_reason));
            }
            if !response.events.is_empty() {
                quiet = 0;
                told = told.max(self.take(response.events).await?);
            } else if once && quiet == QUIET_ANSWERS_MAX {
                return Ok(Ended::Again("etcd does not tell its last change"));
            } else {
                quiet += 1;
            }
            if said.elapsed() >= SAY_INTERVAL {
                said = Instant::now();
                self.reached(told).await?;
                say(&format!(
                    "following etcd: everything up to revision {told} is here"
                ));
            }
        }
        self.reached(told).await?;
        Ok(Ended::At(told))
    }

    /// Remembers how far the watch is, where the last changes did not do so.
    async fn reached(&mut self, told: i64) -> Result<(), Error> {
        if told > self.mark.revision {
            self.writer().reached(told).await?;
        }
        Ok(())
    }

    /// Writes those of the changes that are to be imported; returns the revision of the last one.
    async fn take(&mut self, events: Vec<bytes::Bytes>) -> Result<i64, Error> {
        let (mut revisions, mut newest) = (Vec::<(i64, Vec<Change>)>::new(), 0);
        for event in events {
            let event = Event::decode(event).map_err(|_| Error::Strange {
                endpoint: self.source.endpoint().to_string(),
                reason: "an event that cannot be read".to_owned(),
            })?;
            let is_delete = event.r#type == i32::from(EventType::Delete);
            let Some(kv) = event.kv else {
                continue;
            };
            newest = kv.mod_revision;
            if is_mark(&kv.key) || !self.span.holds(&kv.key) {
                continue;
            }
            let change = match is_delete {
                true => Change::Delete(kv.key),
                false => {
                    let lease = self.leases.ensure(kv.lease).await?;
                    Change::Put(put(kv, lease))
                }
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
