//! `placement.v1.KvService.Watch`: one watcher on a stream, whose every response says where to resume.

use super::change;
use super::translate::{item, label, selected};
use crate::error::{Outcome, ServiceError};
use crate::kv::service::KvService;
use crate::memory::{Account, Charge};
use crate::raft::{Deadline, Raft, not_applied};
use crate::server::grpc::feed::Source;
use prost::Message;
use protocol::placement::v1::key_event::Kind;
use protocol::placement::v1::{Item, KeyEvent, WatchRequest, WatchResponse};
use state_machine::auth::AccessRequest;
use state_machine::kv::{self, Event, Label};
use state_machine::watch::{Batch, Keys, Rejection, Spec, Update, Watch, WatchError};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// A response ends with the event that brings it to this size.
const RESPONSE_BYTES_MAX: usize = 512 << 10;
const PROGRESS_INTERVAL_DEFAULT: Duration = Duration::from_secs(60);
const PROGRESS_INTERVAL_MS_MIN: u32 = 100;

/// An open watch.
pub(super) struct NativeWatch {
    raft: Arc<Raft>,
    watch: Watch,
    keys: Keys,
    label: Option<Label>,
    /// The request, kept for the options that filter and shape events.
    request: WatchRequest,
    /// All events up to this revision are sent or in `ready`.
    position: i64,
    ready: VecDeque<WatchResponse>,
    /// The memory charged for `ready`.
    charge: Option<Charge>,
    /// What ends the stream after `ready`.
    failure: Option<ServiceError>,
    progress_interval: Duration,
    progress_at: Instant,
}

impl NativeWatch {
    pub(super) async fn open(
        service: &KvService,
        mut request: WatchRequest,
        deadline: Deadline,
    ) -> Result<NativeWatch, ServiceError> {
        let raft = Arc::clone(&service.raft);
        let (key, range_end) = selected(request.keys.take())?;
        let keys = Keys::new(key, range_end).map_err(|refusal| failure(refusal.into()))?;
        let label = label(request.label.take())?;
        let progress_interval = match request.progress_interval_ms {
            0 => PROGRESS_INTERVAL_DEFAULT,
            1..PROGRESS_INTERVAL_MS_MIN => {
                return Err(ServiceError::Invalid("progress_interval_ms is below 100"));
            }
            interval => Duration::from_millis(interval.into()),
        };
        if request
            .after_revision
            .is_some_and(|after| !(0..i64::MAX).contains(&after))
        {
            return Err(ServiceError::Invalid(
                "after_revision is negative or too large",
            ));
        }
        // A member that lags would begin with changes that the client has seen.
        raft.read_barrier(deadline).await?;
        raft.authorize(AccessRequest::Watch(&keys))?;
        let newest_revision = raft.published.kv.revision();
        let position = request.after_revision.unwrap_or(newest_revision);
        let spec = Spec {
            previous: request.with_previous || label.is_some(),
            no_delete: request.omit_deletes,
            // The hub then moves an idle watcher past each compaction.
            progress: true,
            // A put may take the label off, which the client hears of like a deletion.
            no_put: request.omit_puts && label.is_none(),
            ..Spec::new(keys.clone(), position + 1)
        };
        let watches = Account::watches(&service.watches);
        let watch = deadline.within(&raft.abort, watches.watch(spec)).await;
        let watch = watch.map_err(not_applied)?.map_err(failure)?;
        let first = WatchResponse {
            revision: position,
            newest_revision,
            ..WatchResponse::default()
        };
        Ok(NativeWatch {
            raft,
            watch,
            keys,
            label,
            request,
            position,
            ready: [first].into(),
            charge: None,
            failure: None,
            progress_interval,
            progress_at: Instant::now() + progress_interval,
        })
    }

    /// Waits for the hub or for the time to report progress, and queues any responses.
    async fn step(&mut self) -> Result<(), WatchError> {
        if Instant::now() >= self.progress_at {
            self.progress_at = Instant::now() + self.progress_interval;
            // A member without a leader may be missing changes, so it must not look current.
            if self.raft.handle.status().leader.is_some() {
                self.push(Vec::new());
                self.watch.request_progress().await?;
            }
            return Ok(());
        }
        match timeout_at(self.progress_at, self.watch.update())
            .await
            .ok()
            .transpose()?
        {
            Some(Update::Events(batch)) => self.add(&batch)?,
            Some(Update::Progress(revision)) if revision > self.position => {
                self.position = revision;
                self.push(Vec::new());
            }
            Some(Update::Progress(_)) | None => {}
        }
        Ok(())
    }

    fn add(&mut self, batch: &Batch) -> Result<(), WatchError> {
        let (mut events, mut bytes, mut last) = (Vec::new(), 0, self.position);
        for event in batch.events() {
            (self.position, last) = (event.revision() - 1, event.revision());
            if bytes >= RESPONSE_BYTES_MAX {
                self.push(std::mem::take(&mut events));
                bytes = 0;
            }
            // Only the compacted revision itself lacks its previous versions, and a batch begins with it.
            let kind = change::kind(event, self.label.as_ref())
                .map_err(|_| WatchError::Compacted(last + 1))?;
            let is_omitted = |kind: &Kind| match kind {
                Kind::Put => self.request.omit_puts,
                Kind::Delete | Kind::Unlabeled => self.request.omit_deletes,
            };
            if let Some(kind) = kind.filter(|kind| !is_omitted(kind)) {
                let event = key_event(event, kind, self.request.with_previous);
                bytes += event.encoded_len();
                events.push(event);
            }
        }
        self.position = last;
        if !events.is_empty() || !self.ready.is_empty() {
            self.push(events);
        }
        if self.ready.len() > 1 {
            self.charge = Account::current().map(|account| account.hold(batch.bytes()));
        }
        Ok(())
    }

    fn push(&mut self, events: Vec<KeyEvent>) {
        self.ready.push_back(WatchResponse {
            revision: self.position,
            events,
            ..WatchResponse::default()
        });
    }
}

impl Source for NativeWatch {
    type Message = WatchResponse;

    async fn message(&mut self) -> Result<Option<WatchResponse>, ServiceError> {
        loop {
            if let Some(response) = self.ready.pop_front() {
                // The user may have lost the permission, which is unknown while a snapshot is installed.
                self.raft.auth().known().await;
                self.raft.authorize(AccessRequest::Watch(&self.keys))?;
                return Ok(Some(response));
            }
            self.charge = None;
            if let Some(failure) = self.failure.take() {
                return Err(failure);
            }
            if let Err(error) = self.step().await {
                self.ready.clear();
                if let WatchError::Compacted(compacted_revision) = error {
                    let revision = self.position;
                    self.ready.push_back(WatchResponse {
                        revision,
                        compacted_revision,
                        ..WatchResponse::default()
                    });
                }
                self.failure = Some(failure(error));
            }
        }
    }
}

fn key_event(event: &Event, kind: Kind, with_previous: bool) -> KeyEvent {
    let deleted = || Item {
        key: event.key().clone(),
        mod_revision: event.revision(),
        ..Item::default()
    };
    KeyEvent {
        kind: kind.into(),
        item: Some(event.version().map_or_else(deleted, item)),
        previous: with_previous.then(|| event.previous()).flatten().map(item),
        by_deadline: event.is_by_deadline(),
    }
}

fn failure(error: WatchError) -> ServiceError {
    match error {
        // Another member may have room.
        WatchError::Refused(Rejection::NodeFull(_)) => consensus::ProposeError::Overloaded.into(),
        WatchError::Refused(_) | WatchError::Oversized(_) => {
            ServiceError::Harmful(error.to_string())
        }
        WatchError::Compacted(_) => kv::Rejection::Compacted.into(),
        WatchError::Unreadable => ServiceError::Store,
        WatchError::Stopping => ServiceError::Stopping(Outcome::NotApplied),
    }
}
