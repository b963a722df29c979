//! The syncs of the log. One runs at a time, for all shards.

use std::collections::BTreeSet;
use std::io;

use super::admission::Throughput;
use super::pace::{Pace, Wait};
use super::replica::Replica;
use super::{Core, Key, Lane, RETRY_MS, SLOW_FACTOR, transfer_ms};
use crate::SyncJob;
use crate::cause::{LogFault, SyncFault};

/// No more records are received while this many bytes wait for a sync.
const UNSYNCED_BYTES_MAX: u64 = 16 << 20;
/// A disk whose syncs keep taking longer is reported.
const SLOW_MS: u64 = 1_000;

#[derive(Default)]
pub(super) struct Syncs {
    /// What the next sync covers.
    pub(super) next: Changes,
    state: State,
    /// Why the last one has failed, or the running one is given up.
    pub(super) failure: Option<SyncFault>,
    /// How long the last one took.
    pub(super) last_ms: u64,
    pub(super) pace: Pace,
    synced: Throughput,
}

#[derive(Default)]
pub(super) struct Changes {
    pub(super) replicas: BTreeSet<Key>,
    pub(super) bytes: u64,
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

impl Core {
    /// The bytes that wait for the next sync. Stop receiving records while there are many.
    pub fn unsynced_bytes(&self) -> u64 {
        self.shared.syncs.next.bytes
    }

    /// Whether to go on receiving. A copy must not make the syncs long, because commits wait for the same ones.
    pub(crate) fn has_room(&self, lane: Lane) -> bool {
        self.unsynced_bytes()
            <= match lane {
                Lane::Main => UNSYNCED_BYTES_MAX,
                Lane::Bulk => self.shared.syncs.synced.window().min(UNSYNCED_BYTES_MAX),
            }
    }

    /// Whether [`Core::start_sync`] would start one.
    pub fn needs_sync(&self) -> bool {
        let is_free = match self.shared.syncs.state {
            State::Idle => true,
            State::Running { .. } => false,
            State::Failed { retry_ms } => self.shared.now_ms >= retry_ms,
        };
        is_free && !self.shared.syncs.next.replicas.is_empty()
    }

    /// Starts a sync if one is due. Run the job, and pass its result to [`Core::finish_sync`].
    pub fn start_sync(&mut self) -> Option<SyncJob> {
        if !self.needs_sync() {
            return None;
        }
        let changes = std::mem::take(&mut self.shared.syncs.next);
        for key in &changes.replicas {
            self.replicas.entry(*key).and_modify(Replica::begin_sync);
        }
        self.shared.syncs.state = State::Running {
            changes,
            began_ms: self.shared.now_ms,
        };
        Some(self.shared.log.start_sync())
    }

    /// Takes the result of a sync.
    pub fn finish_sync(&mut self, result: io::Result<()>) {
        let syncs = &mut self.shared.syncs;
        let State::Running { changes, began_ms } = std::mem::take(&mut syncs.state) else {
            return;
        };
        let ended_ms = self.shared.now_ms;
        if let Err(error) = result {
            syncs.state = State::Failed {
                retry_ms: ended_ms + RETRY_MS,
            };
            syncs.next.replicas.extend(&changes.replicas);
            return self.fail_sync(changes.replicas, SyncFault::Failed(error.to_string()));
        }
        syncs.failure = None;
        syncs.last_ms = ended_ms - began_ms;
        syncs.synced.add(changes.bytes, syncs.last_ms);
        syncs.pace.note(
            Wait { began_ms, ended_ms },
            SLOW_MS + transfer_ms(changes.bytes) / SLOW_FACTOR,
        );
        for key in changes.replicas {
            self.replicas
                .entry(key)
                .and_modify(|replica| replica.finish_sync(&mut self.shared));
        }
        self.admit_waiting();
    }

    pub(super) fn tick_syncs(&mut self, elapsed_ms: u64) {
        self.shared.syncs.synced.decay(elapsed_ms);
        let State::Running { changes, began_ms } = &self.shared.syncs.state else {
            return;
        };
        let limit_ms = self.shared.patience_ms(transfer_ms(changes.bytes));
        if self.shared.now_ms > began_ms + limit_ms {
            self.fail_sync(changes.replicas.clone(), SyncFault::Overdue { limit_ms });
        }
    }

    fn fail_sync(&mut self, mut keys: BTreeSet<Key>, cause: SyncFault) {
        keys.extend(&self.shared.syncs.next.replicas);
        for key in keys {
            self.replicas.entry(key).and_modify(|replica| {
                replica.fail(LogFault::Sync(cause.clone()), &mut self.shared)
            });
        }
        self.shared.syncs.failure = Some(cause);
    }

    /// Syncs the log for the last time. No sync may be running.
    pub fn close(mut self) -> io::Result<()> {
        self.shared.log.sync()
    }
}
