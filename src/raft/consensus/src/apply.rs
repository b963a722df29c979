//! Runs committed entries through the state machine in log order and writes the state store.
//!
//! Queued entries are applied as one batch, whose replies go to the driver once it is committed and published. It
//! never waits for a client or for fsync (the state store is not synced).

mod thread;

pub(crate) use thread::{ApplyInline, ApplyThread};

use crate::clock::Stopwatch;
use crate::core::{Committed, CommittedKind, Position};
use crate::error::{FatalError, ProposeError};
use crate::handle::{Shared, Waiter};
use crate::machine::{ApplyContext, StateMachine};
use crate::payload::{Decoder, PayloadError};
use crate::unclaimed::Unclaimed;
use bytes::Bytes;
use crossbeam_channel::Sender;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use storage::{Applied, ApplyBatch, LogStore, StagedSnapshot, StateWriter};
use xxhash_rust::xxh3::Xxh3;

/// Capacity of the apply queue, in entries. Further entries wait in the driver.
pub(crate) const QUEUE_MAX: usize = 256;
/// Payload bytes that end a batch. Bounds its memory use and the latency of its first command.
const BATCH_BYTES_MAX: usize = 2 << 20;
/// Written bytes that end a batch. A small command can delete or replace a lot of data.
const WRITTEN_BYTES_MAX: usize = 16 << 20;
/// A batch slower than this is counted and logged.
const SLOW_APPLY: Duration = Duration::from_millis(100);

/// A committed entry and the waiters for its commands (none on replay or on a follower).
pub(crate) struct Item<R> {
    pub(crate) committed: Committed,
    pub(crate) waiters: Vec<Waiter<R>>,
}

impl<R> Item<R> {
    /// Fails the waiters of an entry covered by an installed snapshot: its replies are unknown here.
    fn fail_unknown(self) {
        for waiter in self.waiters {
            waiter.answer(Err(ProposeError::OutcomeUnknown { leader: None }));
        }
    }
}

/// Input of the apply thread.
pub(crate) enum Work<R> {
    Entry(Item<R>),
    Install(Install),
}

/// A request to replace the log and state with a snapshot.
pub(crate) struct Install {
    pub(crate) staged: StagedSnapshot,
    /// Named log values to store with the snapshot.
    pub(crate) values: Vec<(&'static str, Bytes)>,
    /// Signalled once the installation is durable.
    pub(crate) done_tx: Sender<()>,
}

/// An applied, committed and published batch with its unsent replies.
pub(crate) struct AppliedBatch<R> {
    pub(crate) index: u64,
    replies: Vec<(Waiter<R>, R)>,
}

impl<R> AppliedBatch<R> {
    /// Sends all replies. Called by the driver rather than the apply thread: wake-ups are cheap inside the runtime, and
    /// all tasks of a connection are woken before any runs, so their responses go out in one write.
    pub(crate) fn answer(self) {
        for (waiter, reply) in self.replies {
            waiter.answer(Ok(reply));
        }
    }
}

/// The state machine and its store.
pub(crate) struct Apply<S: StateMachine> {
    pub(crate) machine: S,
    pub(crate) writer: StateWriter,
    pub(crate) applied: Applied,
    pub(crate) shared: Arc<Shared>,
    pub(crate) unclaimed: Arc<Unclaimed<S::Reply>>,
    /// The log, which is used only to clear it when a snapshot is installed.
    pub(crate) log: LogStore,
}

/// Hash over the whole log up to and including one entry; equal on all members at the same index.
pub fn chain_hash(previous: u64, position: Position, payload: &[u8]) -> u64 {
    let mut hasher = Xxh3::new();
    for word in [previous, position.index, position.term] {
        hasher.update(&word.to_le_bytes());
    }
    hasher.update(payload);
    hasher.digest()
}

impl<S: StateMachine> Apply<S> {
    /// Applies entries as one batch until it is full; `None` if all were applied already.
    fn apply(
        &mut self,
        items: impl Iterator<Item = Item<S::Reply>>,
    ) -> Result<Option<AppliedBatch<S::Reply>>, FatalError> {
        let watch = Stopwatch::start();
        let mut batch = self.writer.begin();
        let mut replies = Vec::new();
        let mut applied = self.applied;
        let (mut bytes, mut commands) = (0, 0);
        for item in items {
            if item.committed.position.index <= applied.index {
                // Covered by a snapshot that was installed in the meantime.
                item.fail_unknown();
                continue;
            }
            bytes += item.committed.payload.len();
            applied = next_applied(applied, &item.committed);
            let context = EntryContext {
                machine: &mut self.machine,
                batch: &mut batch,
                replies: &mut replies,
                unclaimed: &self.unclaimed,
            };
            commands += context.apply(item)?;
            let is_full = bytes >= BATCH_BYTES_MAX || batch.bytes() >= WRITTEN_BYTES_MAX;
            if is_full || self.machine.ends_batch() {
                break;
            }
        }
        let index = applied.index;
        if index == self.applied.index {
            return Ok(None);
        }
        let before_commit = watch.elapsed();
        batch
            .commit(applied)
            .map_err(|source| FatalError::CommitState { index, source })?;
        let commit_time = watch.elapsed().saturating_sub(before_commit);
        self.shared.counters.commit_duration.observe(commit_time);
        self.applied = applied;
        self.machine.committed(applied);
        self.record_metrics(commands, bytes, watch.elapsed());
        Ok(Some(AppliedBatch { index, replies }))
    }

    /// Replaces the log and state with a snapshot.
    fn install(&mut self, install: Install) -> Result<(), FatalError> {
        let applied = install.staged.applied();
        let index = applied.index;
        self.machine.replacing();
        self.writer
            .install(install.staged, &self.log, &install.values)
            .map_err(|source| FatalError::Install { index, source })?;
        self.applied = applied;
        self.machine
            .restored(self.writer.store())
            .map_err(|source| FatalError::Restore { index, source })?;
        // The log writer waits for this. If it has died, its own error stops the group.
        let _ = install.done_tx.send(());
        Ok(())
    }

    fn record_metrics(&self, commands: usize, bytes: usize, took: Duration) {
        let counters = &self.shared.counters;
        counters
            .proposals_applied
            .fetch_add(commands as u64, Ordering::Relaxed);
        counters
            .applied_bytes
            .fetch_add(bytes as u64, Ordering::Relaxed);
        if took > SLOW_APPLY {
            counters.slow_applies.fetch_add(1, Ordering::Relaxed);
            let millis = took.as_millis();
            let index = self.applied.index;
            ::log::warn!(target: "slow", "apply of {commands} commands ({bytes} bytes) up to index {index} took {millis} ms");
        }
    }

    /// Runs one housekeeping step and returns whether more work remains.
    fn housekeep(&mut self) -> Result<bool, FatalError> {
        let mut batch = self.writer.begin();
        let more = self
            .machine
            .housekeep(&mut batch)
            .map_err(FatalError::Housekeep)?;
        if batch.bytes() > 0 {
            batch
                .commit_housekeeping()
                .map_err(|source| FatalError::Housekeep(source.into()))?;
            self.machine.committed(self.applied);
        }
        Ok(more)
    }
}

/// The applied position after `committed`.
fn next_applied(applied: Applied, committed: &Committed) -> Applied {
    let position = committed.position;
    assert_eq!(
        position.index,
        applied.index + 1,
        "entries are applied in order, each once"
    );
    Applied {
        index: position.index,
        term: position.term,
        chain_hash: chain_hash(applied.chain_hash, position, &committed.payload),
    }
}

/// Borrowed state needed to apply one entry.
struct EntryContext<'a, 'b, S: StateMachine> {
    machine: &'a mut S,
    batch: &'a mut ApplyBatch<'b>,
    replies: &'a mut Vec<(Waiter<S::Reply>, S::Reply)>,
    unclaimed: &'a Unclaimed<S::Reply>,
}

impl<S: StateMachine> EntryContext<'_, '_, S> {
    /// Applies one entry; returns how many commands it held.
    fn apply(self, item: Item<S::Reply>) -> Result<usize, FatalError> {
        let Committed {
            position,
            payload,
            kind,
        } = item.committed;
        if let CommittedKind::Membership {
            conf_state,
            membership,
        } = kind
        {
            if let Some(conf_state) = conf_state {
                self.batch.set_conf_state(&conf_state);
                let index = position.index;
                let context = ApplyContext {
                    index,
                    term: position.term,
                    time_ms: 0,
                };
                self.machine
                    .membership(context, &membership, self.batch)
                    .map_err(|source| FatalError::Apply { index, source })?;
            }
            return Ok(0);
        }
        if payload.is_empty() {
            return Ok(0);
        }
        let index = position.index;
        let undecodable = |source: PayloadError| FatalError::Payload { index, source };
        let decoder = Decoder::new(payload).map_err(undecodable)?;
        let context = ApplyContext {
            index,
            term: position.term,
            time_ms: decoder.time_ms(),
        };
        let has_waiters = !item.waiters.is_empty();
        let mut waiters = item.waiters.into_iter();
        let (mut commands, mut unclaimed) = (0, Vec::new());
        for command in decoder {
            let command = command.map_err(undecodable)?;
            let format = S::data_format(&command);
            if format > storage::FORMAT_MIN {
                self.batch
                    .raise_format(format)
                    .map_err(|source| FatalError::CommitState { index, source })?;
            }
            let reply = self
                .machine
                .apply(context, command, self.batch)
                .map_err(|source| FatalError::Apply { index, source })?;
            if let Some(waiter) = waiters.next() {
                self.replies.push((waiter, reply));
            } else {
                assert!(
                    !has_waiters,
                    "an entry has a waiter for each of its commands"
                );
                unclaimed.push(Some(reply));
            }
            commands += 1;
        }
        assert!(
            waiters.next().is_none(),
            "an entry has a command for each of its waiters"
        );
        if !has_waiters {
            self.unclaimed.keep(context, unclaimed);
        }
        Ok(commands)
    }
}

#[cfg(test)]
mod tests;
