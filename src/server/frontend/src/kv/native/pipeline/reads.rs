//! Tracks the pending reads of a pipeline: their read barriers and their keys.
//!
//! One barrier serves all reads that arrived before it began. It runs while the stream's earlier writes are still in
//! flight; a read executes when both are done.

use super::queue::{Queue, ReadKind};
use crate::error::ServiceError;
use bytes::Bytes;
use consensus::{Handle, ReadError};
use protocol::etcdserverpb::RangeRequest;
use state_machine::machine::Reply;
use std::collections::HashMap;
use std::pin::Pin;
use std::task::{Context, Poll};

type Barrier = Pin<Box<dyn Future<Output = Result<(), ReadError>> + Send>>;

/// A pending read.
pub(super) struct Read {
    pub(super) range: RangeRequest,
    pub(super) kind: ReadKind,
    /// Sequence number among the reads that need a barrier; 0 for a serializable read.
    ticket: u64,
}

#[derive(Default)]
pub(super) struct Reads {
    /// The highest ticket issued.
    issued: u64,
    /// Reads up to this ticket have passed a barrier.
    passed: u64,
    /// The barrier in progress, and the last ticket it serves.
    running: Option<(u64, Barrier)>,
    overloaded: bool,
    keys: Keys,
}

/// The number of pending reads per key.
#[derive(Default)]
struct Keys(HashMap<Bytes, u32>);

impl Keys {
    fn add(&mut self, key: Bytes) {
        *self.0.entry(key).or_default() += 1;
    }

    fn remove(&mut self, key: &[u8]) {
        if let Some(count) = self.0.get_mut(key) {
            *count -= 1;
            if *count == 0 {
                self.0.remove(key);
            }
        }
    }
}

impl Reads {
    pub(super) fn admit_get(&mut self, range: RangeRequest) -> Read {
        self.admit(range, ReadKind::Get)
    }

    pub(super) fn admit_exists(&mut self, range: RangeRequest) -> Read {
        self.admit(range, ReadKind::Exists)
    }

    fn admit(&mut self, range: RangeRequest, kind: ReadKind) -> Read {
        self.keys.add(range.key.clone());
        let ticket = if range.serializable {
            0
        } else {
            self.issued += 1;
            self.issued
        };
        Read {
            range,
            kind,
            ticket,
        }
    }

    /// Whether a read of `key` is pending.
    pub(super) fn has_pending(&self, key: &[u8]) -> bool {
        !self.keys.0.is_empty() && self.keys.0.contains_key(key)
    }

    pub(super) fn has_any_pending(&self) -> bool {
        !self.keys.0.is_empty()
    }

    pub(super) fn may_run(&self, read: &Read) -> bool {
        read.ticket <= self.passed
    }

    /// Records that a read of `key` has completed.
    pub(super) fn done(&mut self, key: &[u8]) {
        self.keys.remove(key);
    }

    /// Whether the last barrier was rejected as overloaded and must be retried.
    pub(super) fn needs_retry(&self) -> bool {
        self.overloaded
    }

    /// Polls the barrier, starting one if reads are waiting.
    pub(super) fn poll_barrier(
        &mut self,
        handle: &Handle<Reply>,
        queue: &mut Queue,
        task: &mut Context<'_>,
    ) {
        self.overloaded = false;
        while self.passed < self.issued {
            let issued = self.issued;
            let (serves, barrier) = self.running.get_or_insert_with(|| {
                let handle = handle.clone();
                (issued, Box::pin(async move { handle.read_barrier().await }))
            });
            let Poll::Ready(result) = barrier.as_mut().poll(task) else {
                return;
            };
            let serves = *serves;
            self.running = None;
            match result {
                Ok(()) => {}
                Err(ReadError::Overloaded) => {
                    self.overloaded = true;
                    return;
                }
                Err(error) => {
                    let keys = &mut self.keys;
                    let on_failed = |key: &[u8]| keys.remove(key);
                    queue.fail_reads(&ServiceError::from(error), self.passed, serves, on_failed);
                }
            }
            self.passed = serves;
        }
    }
}

impl Read {
    /// Whether the read holds one of the tickets `after + 1 ..= up_to`.
    pub(super) fn holds_ticket(&self, after: u64, up_to: u64) -> bool {
        after < self.ticket && self.ticket <= up_to
    }
}
