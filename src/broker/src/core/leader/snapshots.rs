//! Appends the chunks of a state machine's snapshot between the commands, and says when a snapshot may begin.
//!
//! A held chunk is committed only together with a later record that is not held. A new leader whose log ends with held
//! chunks therefore knows that they are uncommitted, and removes them. Commands wait while chunks are held, because
//! each command would commit them.

use super::Leading;
use crate::ProducerTable;
use crate::core::assertions::CHECKS_BOOKKEEPING;
use crate::core::event::Event;
use crate::core::node::admission::Append;
use crate::core::node::settings::Settings;
use crate::core::payload::Payload;
use crate::state_machine::{Cursor, Due, NewChunk, Part};
use mutants::mutant;

/// Each byte of a command lets this many bytes of the snapshot pass, so that a flood of commands cannot outrun it.
const PACE_FACTOR: u64 = 2;
const CREDIT_BYTES_MAX: u64 = 64 << 20;
/// Commands wait for the held chunks of one snapshot for at most this time.
const HOLD_MS: u64 = 10_000;
/// Commands no longer wait once no held chunk has come for this time.
const HOLD_IDLE_MS: u64 = 1_000;

/// How far a leader has written its last snapshot.
#[derive(Default)]
pub(super) struct SnapshotProgress {
    /// The end of the last chunk.
    end: u64,
    /// The bytes of chunks that may be appended without waiting for the replicas.
    credit: u64,
    hold: Hold,
}

#[derive(Clone, Copy, Default)]
enum Hold {
    /// The log does not end with a held chunk.
    #[default]
    None,
    /// The log ends with held chunks, of which the first and the last were written at these times.
    Since { first_ms: u64, last_ms: u64 },
    /// A command could wait no longer. The rest of this snapshot is not held.
    Released,
}

/// Whether a replica can begin a snapshot now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Chance {
    NotLeader,
    /// The shard takes no writes, or the applier has yet to pass the chunks of an earlier snapshot.
    Later,
    Now,
    /// The state has records that the log can no longer read, so only a snapshot can save them.
    Urgent,
}

/// What has become of a chunk.
pub(crate) enum ChunkOutcome {
    /// The chunk is in the log, and gets an event with this ticket.
    Written {
        #[cfg_attr(
            not(test),
            expect(dead_code, reason = "only the simulation follows a chunk")
        )]
        ticket: u64,
    },
    /// Offer the chunk again when the shard has advanced, or after a pause.
    Wait,
    /// The snapshot cannot be completed, because its leader epoch has ended.
    Abandon,
}

impl Chance {
    /// What to do now, if the applier's schedule says `scheduled`.
    pub(crate) fn decide(self, scheduled: Due) -> Due {
        match self {
            Chance::Urgent => Due::Snapshot,
            Chance::Now => scheduled,
            Chance::Later if scheduled != Due::Nothing => Due::Later,
            Chance::Later | Chance::NotLeader => Due::Nothing,
        }
    }
}

impl SnapshotProgress {
    /// Records that a client's append of `bytes` was written.
    pub(super) fn add_command(&mut self, bytes: u64) {
        self.credit = CREDIT_BYTES_MAX.min(self.credit + PACE_FACTOR * bytes);
        if let Hold::Since { .. } = self.hold {
            self.hold = Hold::Released;
        }
    }

    /// Whether clients' appends have to wait for held chunks.
    pub(super) fn is_holding(&self, now_ms: u64) -> bool {
        let Hold::Since { first_ms, last_ms } = self.hold else {
            return false;
        };
        now_ms < first_ms + HOLD_MS && now_ms < last_ms + HOLD_IDLE_MS
    }
}

impl Leading<'_> {
    /// Whether an applier at `cursor` can begin a snapshot.
    pub(crate) fn snapshot_chance(&self, cursor: Cursor, settings: &Settings) -> Chance {
        if !self.takes_chunks(settings)
            || cursor.next < self.leader.inherited.max(self.leader.snapshot.end)
        {
            return Chance::Later;
        }
        let is_corrupt = self.log.lasting_corruption(self.context.now_ms).is_some()
            && !mutant!(NeverHealsBySnapshot);
        let has_lost_applied = || {
            let mut ranges = self
                .context
                .storage
                .damaged_ranges(self.log.id())
                .into_iter();
            ranges.any(|range| range.start < cursor.next && range.end > cursor.snapshot)
        };
        if is_corrupt && has_lost_applied() {
            Chance::Urgent
        } else {
            Chance::Now
        }
    }

    fn takes_chunks(&self, settings: &Settings) -> bool {
        self.check_writable().is_ok()
            && self.check_replicas_keep_batches(settings).is_ok()
            && !self.log.is_failing()
    }

    /// Records that a snapshot begins, and returns the leader epoch in which all its chunks must be appended.
    pub(crate) fn begin_snapshot(&mut self) -> u64 {
        self.leader.snapshot = SnapshotProgress {
            end: self.leader.snapshot.end,
            ..SnapshotProgress::default()
        };
        self.assignment.shard.leader_epoch
    }

    /// Appends the next chunk of the snapshot that began in `epoch`, with the Unix time `time_ms`.
    pub(crate) fn append_chunk(
        &mut self,
        chunk: &NewChunk,
        epoch: u64,
        time_ms: u64,
        settings: &Settings,
    ) -> ChunkOutcome {
        if epoch != self.assignment.shard.leader_epoch || self.check_leads().is_err() {
            return ChunkOutcome::Abandon;
        }
        let is_held = chunk.part == Part::Held && self.may_hold();
        let bytes = chunk.batch.bytes.len() as u64;
        let progress = &self.leader.snapshot;
        let is_turn =
            self.log.committed() >= progress.end || matches!(progress.hold, Hold::Since { .. });
        let has_room = progress.credit >= bytes || is_turn && self.has_window(bytes);
        if !has_room || !self.takes_chunks(settings) || self.context.clocks.awaits_center() {
            return ChunkOutcome::Wait;
        }
        let (offset, now_ms) = (self.log.end(), self.context.now_ms);
        let first = self.log.held_from(offset, self.context).unwrap_or(offset);
        let batch = chunk
            .batch
            .clone()
            .sequence(is_held.then(|| ProducerTable::held_chunk(first, offset)));
        let payload = Payload::Batch(batch.into(), None);
        let ticket = self.context.next_sequence();
        if self
            .write(Append {
                ticket,
                bytes: payload.bytes(),
                payload,
                time_ms,
                received_ms: now_ms,
            })
            .is_err()
        {
            return ChunkOutcome::Wait;
        }
        let progress = &mut self.leader.snapshot;
        progress.end = self.log.end();
        progress.credit = progress.credit.saturating_sub(bytes);
        progress.hold = match progress.hold {
            Hold::Released => Hold::Released,
            _ if !is_held => Hold::None,
            Hold::None => Hold::Since {
                first_ms: now_ms,
                last_ms: now_ms,
            },
            Hold::Since { first_ms, .. } => Hold::Since {
                first_ms,
                last_ms: now_ms,
            },
        };
        ChunkOutcome::Written { ticket }
    }

    /// Whether chunks can be held.
    fn may_hold(&self) -> bool {
        !matches!(self.leader.snapshot.hold, Hold::Released)
    }

    /// Raises the commit offset to `end`, or to the first of the held chunks that end there.
    pub(super) fn commit_unless_held(&mut self, end: u64) {
        if CHECKS_BOOKKEEPING {
            assert!(
                end <= self.log.synced_end().unwrap_or(0),
                "a leader commits only what it has synced"
            );
        }
        let held_from = self
            .log
            .held_from(end, self.context)
            .filter(|_| !mutant!(CommitsHeldChunks));
        if held_from.is_some() && self.leader.snapshot.is_holding(self.context.now_ms) {
            // The snapshot's writer waits for room, and no commit will wake it.
            self.context.events.push(Event::Advanced(self.log.id()));
        }
        self.log
            .commit(held_from.unwrap_or(end), self.pending, self.context);
    }
}
