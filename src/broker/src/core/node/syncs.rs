//! The state of the log's syncs. One sync runs at a time, and covers the changes of all shards.

use std::collections::BTreeSet;
use std::io;

use super::outbox::Lane;
use super::slowness::{Slowness, Wait};
use super::throughput::Throughput;
use crate::ShardId;
use crate::cause::SyncFault;
use crate::core::key::{Key, key};
use crate::core::timing::{RETRY_MS, SLOW_FACTOR, transfer_ms};

/// No more records are received while this many bytes wait for a sync.
const UNSYNCED_BYTES_MAX: u64 = 16 << 20;
/// A disk whose syncs keep taking longer than this time is reported as slow.
const SLOW_MS: u64 = 1_000;

#[derive(Default)]
pub(crate) struct Syncs {
    /// The changes that the next sync covers.
    next: Changes,
    state: State,
    /// Why the last sync has failed, or why the running one is given up.
    failure: Option<SyncFault>,
    /// How long the last successful sync took.
    last_ms: u64,
    slowness: Slowness,
    synced: Throughput,
}

/// The changes that one sync makes durable.
#[derive(Default)]
struct Changes {
    shards: BTreeSet<Key>,
    bytes: u64,
}

#[derive(Default)]
enum State {
    #[default]
    Idle,
    Running {
        changes: Changes,
        began_ms: u64,
    },
    Failed {
        retry_ms: u64,
    },
}

/// A sync that has failed or is overdue.
pub(crate) struct FailedSync {
    pub(crate) cause: SyncFault,
    /// All shards with unsynced changes, including those that have changed since the sync began.
    pub(crate) shards: BTreeSet<Key>,
}

impl Syncs {
    /// Has the next sync cover a shard.
    pub(crate) fn request(&mut self, id: ShardId) {
        self.next.shards.insert(key(id));
    }

    /// Has the next sync cover `bytes` of new records of a shard.
    pub(crate) fn add_write(&mut self, id: ShardId, bytes: u64) {
        self.next.bytes += bytes;
        self.request(id);
    }

    /// The bytes that wait for the next sync.
    pub(crate) fn unsynced_bytes(&self) -> u64 {
        self.next.bytes
    }

    /// Why no record can be made durable now, if that is so.
    pub(crate) fn failure(&self) -> Option<&SyncFault> {
        self.failure.as_ref()
    }

    /// How long the last successful sync took.
    pub(crate) fn last_ms(&self) -> u64 {
        self.last_ms
    }

    pub(crate) fn is_slow(&self, now_ms: u64) -> bool {
        self.slowness.is_slow(now_ms)
    }

    /// Whether to go on receiving on a lane. A copy must not make the syncs long, because commits wait for them too.
    pub(crate) fn has_room(&self, lane: Lane) -> bool {
        let bytes_max = match lane {
            Lane::Main => UNSYNCED_BYTES_MAX,
            Lane::Bulk => self.synced.window().min(UNSYNCED_BYTES_MAX),
        };
        self.next.bytes <= bytes_max
    }

    /// Whether there are changes, and a sync may begin.
    pub(crate) fn is_due(&self, now_ms: u64) -> bool {
        let is_free = match self.state {
            State::Idle => true,
            State::Running { .. } => false,
            State::Failed { retry_ms } => now_ms >= retry_ms,
        };
        is_free && !self.next.shards.is_empty()
    }

    /// Begins a sync, and calls `on_shard` for each shard that it covers.
    pub(crate) fn begin(&mut self, now_ms: u64, on_shard: impl FnMut(Key)) {
        let changes = std::mem::take(&mut self.next);
        changes.shards.iter().copied().for_each(on_shard);
        self.state = State::Running {
            changes,
            began_ms: now_ms,
        };
    }

    /// Takes the result of the running sync, and returns the shards that it has made durable. Returns `None` if no
    /// sync is running.
    pub(crate) fn finish(
        &mut self,
        result: io::Result<()>,
        ended_ms: u64,
    ) -> Option<Result<BTreeSet<Key>, FailedSync>> {
        let State::Running { changes, began_ms } = std::mem::take(&mut self.state) else {
            return None;
        };
        if let Err(error) = result {
            self.state = State::Failed {
                retry_ms: ended_ms + RETRY_MS,
            };
            self.next.shards.extend(&changes.shards);
            let cause = SyncFault::Failed(error.to_string());
            return Some(Err(self.fail(changes.shards, cause)));
        }
        self.failure = None;
        self.last_ms = ended_ms - began_ms;
        self.synced.add(changes.bytes, self.last_ms);
        let limit_ms = SLOW_MS + transfer_ms(changes.bytes) / SLOW_FACTOR;
        self.slowness.record(Wait { began_ms, ended_ms }, limit_ms);
        Some(Ok(changes.shards))
    }

    /// The time that the data of the running sync explains; 0 if none is running.
    pub(crate) fn grace_ms(&self) -> u64 {
        match &self.state {
            State::Running { changes, .. } => transfer_ms(changes.bytes),
            State::Idle | State::Failed { .. } => 0,
        }
    }

    /// Returns a failure for as long as the running sync has taken more than `limit_ms`.
    pub(crate) fn tick(
        &mut self,
        elapsed_ms: u64,
        now_ms: u64,
        limit_ms: u64,
    ) -> Option<FailedSync> {
        self.synced.decay(elapsed_ms);
        match &self.state {
            State::Running { changes, began_ms } if now_ms > began_ms + limit_ms => {
                Some(self.fail(changes.shards.clone(), SyncFault::Overdue { limit_ms }))
            }
            _ => None,
        }
    }

    fn fail(&mut self, mut shards: BTreeSet<Key>, cause: SyncFault) -> FailedSync {
        shards.extend(&self.next.shards);
        self.failure = Some(cause.clone());
        FailedSync { cause, shards }
    }
}
