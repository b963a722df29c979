//! Converts hub notices into etcd watch responses, including the details that individual clients depend on.

use crate::memory::{Account, Charge, UNIT_BYTES};
use crate::raft::Raft;
use crate::watch::hold_events;
use bytes::Bytes;
use protocol::WatchResponse;
use protocol::etcdserverpb::ResponseHeader;
use state_machine::watch::{Batch, Cause, Notice, Rejection};
use std::collections::VecDeque;
use std::sync::Arc;

/// The watch id for no watcher, or for the whole stream.
const NO_WATCHER: i64 = -1;
/// Encoding overhead per event: a tag and a length.
const EVENT_FRAME_BYTES: usize = 6;

/// The queue of responses to send. A notice becomes one response, or several if it is too large and fragmenting is
/// enabled.
pub(super) struct Responses {
    raft: Arc<Raft>,
    ready: VecDeque<WatchResponse>,
    /// The memory charged for the fragments in `ready`, which wait for the client. A single response is encoded at
    /// once.
    charge: Option<Charge>,
}

impl Responses {
    pub(super) fn new(raft: Arc<Raft>) -> Responses {
        Responses {
            raft,
            ready: VecDeque::new(),
            charge: None,
        }
    }

    pub(super) fn next(&mut self) -> Option<WatchResponse> {
        if self.ready.len() == 1 {
            self.charge = None;
        }
        self.ready.pop_front()
    }

    /// Queues the responses for a notice and returns how many events they hold.
    pub(super) fn add(&mut self, notice: Notice) -> usize {
        let response = match notice {
            Notice::Events(batch) => return self.add_events(&batch),
            Notice::Created { watch_id, revision } => WatchResponse {
                watch_id,
                created: true,
                ..self.at(revision)
            },
            Notice::Refused { revision, refusal } => WatchResponse {
                watch_id: NO_WATCHER,
                created: true,
                canceled: true,
                cancel_reason: refusal.to_string(),
                ..self.at(revision)
            },
            Notice::Progress { watch_id, revision } => WatchResponse {
                watch_id: watch_id.unwrap_or(NO_WATCHER),
                ..self.at(revision)
            },
            Notice::Canceled { watch_id, cause } => self.canceled(watch_id, cause),
        };
        self.ready.push_back(response);
        0
    }

    /// Queues the cancellation of a watcher whose user lost permission.
    pub(super) fn add_denied(&mut self, watch_id: i64, refusal: &Rejection) {
        self.ready.push_back(WatchResponse {
            watch_id,
            canceled: true,
            cancel_reason: refusal.to_string(),
            ..self.at(0)
        });
    }

    fn canceled(&self, watch_id: i64, cause: Cause) -> WatchResponse {
        let response = match cause {
            Cause::Requested { revision } => self.at(revision),
            // etcd omits the header revision here, and clients ignore it.
            Cause::Compacted { revision } => WatchResponse {
                compact_revision: revision,
                ..self.at(0)
            },
            Cause::Oversized(oversized) => WatchResponse {
                cancel_reason: format!("etcdserver: {oversized}"),
                ..self.at(0)
            },
            Cause::Unreadable => WatchResponse {
                cancel_reason: "etcdserver: the local store could not be read".to_owned(),
                ..self.at(0)
            },
        };
        WatchResponse {
            watch_id,
            canceled: true,
            ..response
        }
    }

    fn at(&self, revision: i64) -> WatchResponse {
        WatchResponse {
            header: Some(self.header(revision)),
            ..WatchResponse::default()
        }
    }

    fn header(&self, revision: i64) -> ResponseHeader {
        self.raft.header(revision)
    }

    fn add_events(&mut self, batch: &Batch) -> usize {
        // A batch takes the most memory while it is encoded, after the outbox has released it.
        if batch.bytes() >= UNIT_BYTES
            && let Some(account) = Account::current()
        {
            account.hold(batch.bytes()).keep_until_encoded();
        }
        let spec = batch.spec();
        let events: Vec<Bytes> = batch
            .events()
            .map(|event| event.encoded(spec.previous))
            .collect();
        let count = events.len();
        let response = WatchResponse {
            watch_id: batch.watch_id,
            ..self.at(batch.revision)
        };
        if !spec.fragment {
            self.ready.push_back(WatchResponse { events, ..response });
            return count;
        }
        let parts = split(events, self.raft.limits.request_bytes_max);
        let last = parts.len() - 1;
        if last > 0 {
            self.charge = hold_events(parts.iter().flatten());
        }
        for (place, events) in parts.into_iter().enumerate() {
            self.ready.push_back(WatchResponse {
                fragment: place < last,
                events,
                ..response.clone()
            });
        }
        count
    }
}

/// Splits events into parts of at most `bytes_max`, except for a single larger event. Returns at least one part.
fn split(events: Vec<Bytes>, bytes_max: usize) -> Vec<Vec<Bytes>> {
    let mut parts = vec![Vec::new()];
    let mut bytes = 0;
    for event in events {
        bytes += event.len() + EVENT_FRAME_BYTES;
        if bytes > bytes_max && parts.last().is_some_and(|part| !part.is_empty()) {
            bytes = event.len() + EVENT_FRAME_BYTES;
            parts.push(Vec::new());
        }
        if let Some(part) = parts.last_mut() {
            part.push(event);
        }
    }
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_batch_is_split_between_events() {
        let event = |bytes: usize| Bytes::from(vec![0; bytes - EVENT_FRAME_BYTES]);
        let sizes = |events: &[usize]| -> Vec<Vec<usize>> {
            let parts = split(events.iter().map(|bytes| event(*bytes)).collect(), 100);
            let size = |event: &Bytes| event.len() + EVENT_FRAME_BYTES;
            parts
                .iter()
                .map(|part| part.iter().map(size).collect())
                .collect()
        };
        assert_eq!(sizes(&[50, 50]), [[50, 50]]);
        assert_eq!(sizes(&[50, 51]), [[50], [51]]);
        assert_eq!(sizes(&[300]), [[300]]);
        assert_eq!(
            sizes(&[40, 300, 40, 40]),
            [vec![40], vec![300], vec![40, 40]]
        );
    }
}
