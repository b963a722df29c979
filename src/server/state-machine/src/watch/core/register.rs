//! Creating and cancelling watchers.

use super::{Core, StreamId, SyncState, Watcher, WatcherId};
use crate::watch::metrics::increment;
use crate::watch::outbox::{Cause, Notice};
use crate::watch::spec::{Rejection, Spec};
use mutants::mutant;
use std::sync::Arc;
use std::time::Duration;

/// A request to create a watcher.
#[derive(Debug)]
pub(crate) struct CreateRequest {
    /// The watcher's id within the stream; `None` lets the hub choose.
    pub(crate) watch_id: Option<i64>,
    /// The watch parameters, or an earlier rejection to report in order.
    pub(crate) spec: Result<Spec, Rejection>,
    /// The store's lowest readable revision.
    pub(crate) compacted: i64,
    /// Time since the hub started.
    pub(crate) now: Duration,
}

impl Core {
    /// Creates a watcher and responds. The caller has just passed the latest revision to [`Core::observe_latest`]. The
    /// watcher receives all later revisions, and earlier ones only if it asked for them.
    pub(crate) fn create(&mut self, stream: StreamId, request: CreateRequest) {
        let revision = self.newest;
        let Some(open) = self.streams.get(&stream) else {
            return;
        };
        let outbox = Arc::clone(&open.outbox);
        let admitted = request
            .spec
            .and_then(|spec| self.admit(stream, request.watch_id, spec));
        let (watch_id, spec) = match admitted {
            Ok(admitted) => admitted,
            Err(refusal) => return outbox.push_notice(Notice::Refused { revision, refusal }),
        };
        outbox.push_notice(Notice::Created { watch_id, revision });
        if (1..request.compacted).contains(&spec.start) {
            let cause = Cause::Compacted {
                revision: request.compacted,
            };
            return outbox.push_notice(Notice::Canceled { watch_id, cause });
        }
        if spec.progress {
            self.progress
                .enable_ticks(stream, request.now, &self.limits);
        }
        self.register(stream, watch_id, Arc::new(spec));
    }

    /// Validates a watcher, in etcd's error order, and assigns its id.
    fn admit(
        &mut self,
        stream: StreamId,
        watch_id: Option<i64>,
        spec: Spec,
    ) -> Result<(i64, Spec), Rejection> {
        let limits = self.limits;
        let Some(stream) = self.streams.get_mut(&stream) else {
            return Err(Rejection::StreamFull(0));
        };
        if spec.start < 0 {
            return Err(Rejection::NegativeStart);
        }
        if watch_id.is_some_and(|id| stream.watchers.contains_key(&id)) {
            return Err(Rejection::DuplicateId);
        }
        if spec.keys.bytes() > limits.key_bytes_max {
            return Err(Rejection::KeyTooLong(limits.key_bytes_max));
        }
        if stream.watchers.len() >= limits.watchers_per_stream_max {
            return Err(Rejection::StreamFull(limits.watchers_per_stream_max));
        }
        if self.watchers.len() >= limits.watchers_max {
            return Err(Rejection::NodeFull(limits.watchers_max));
        }
        let watch_id = watch_id.unwrap_or_else(|| {
            while stream.watchers.contains_key(&stream.next_id) {
                stream.next_id += 1;
            }
            stream.next_id += 1;
            stream.next_id - 1
        });
        Ok((watch_id, spec))
    }

    fn register(&mut self, stream: StreamId, watch_id: i64, spec: Arc<Spec>) {
        self.last_id += 1;
        let id = WatcherId(self.last_id);
        let next = match spec.start {
            0 => self.newest + 1,
            start => start,
        };
        self.index.insert(&spec.keys, id);
        let watcher = Watcher {
            stream,
            watch_id,
            spec,
            next,
            header: self.newest,
            state: SyncState::Synced,
            is_idle: true,
            group_max: self.tuning.group_max,
        };
        self.watchers.insert(id, watcher);
        increment(&self.metrics.watchers);
        if let Some(stream) = self.streams.get_mut(&stream) {
            stream.watchers.insert(watch_id, id);
        }
        self.progress.invalidate(stream);
        let is_behind = next <= self.distributed;
        let is_behind = is_behind && !mutant!(PastForgotten);
        if is_behind {
            self.fall_behind(id);
        }
    }

    /// Cancels a watcher and responds. As in etcd, an unknown id is ignored.
    pub(crate) fn cancel(&mut self, stream: StreamId, watch_id: i64) {
        let Some(open) = self.streams.get(&stream) else {
            return;
        };
        if let Some(id) = open.watchers.get(&watch_id).copied() {
            let cause = Cause::Requested {
                revision: self.newest,
            };
            self.cancel_for(id, cause);
        }
    }

    /// Removes a watcher and notifies it of the cause.
    pub(super) fn cancel_for(&mut self, id: WatcherId, cause: Cause) {
        let Some(watcher) = self.watchers.get(&id) else {
            return;
        };
        if let Some(stream) = self.streams.get(&watcher.stream) {
            let watch_id = watcher.watch_id;
            stream
                .outbox
                .push_notice(Notice::Canceled { watch_id, cause });
        }
        self.remove_watcher(id);
    }
}
