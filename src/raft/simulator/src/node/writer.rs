//! Simulates the log writer: merges all queued jobs into one write, which takes time to become durable. The log is
//! written first, then the ballot, and then completion is reported.

use super::{Halt, Running};
use crate::counters::Count;
use crate::mutant::Mutant;
use crate::queue::{Micros, SECOND};
use crate::world::{Env, Event};
use bytes::Bytes;
use consensus::core::{Ballot, Persist};
use consensus::simulation::{HARD_STATE, STAMP};
use storage::LogWrite;

/// The `LazySync` mutant syncs once per this many writes.
const LAZY_WRITES: u32 = 20;
/// The longest time for which a write hangs.
const HANG_MAX: Micros = 6 * SECOND;

/// A job for the log writer.
pub(super) enum Job {
    Persist(Persist),
    /// Replace the log and state with a snapshot.
    Install(Persist),
    /// Remove the records below `first`.
    Truncate {
        first: u64,
        boundary: Bytes,
        stamp: Bytes,
    },
}

impl Job {
    pub(super) fn new(persist: Persist) -> Self {
        if persist.snapshot.is_some() {
            Job::Install(persist)
        } else {
            Job::Persist(persist)
        }
    }
}

/// A write that is not durable yet.
pub(super) struct Writing {
    /// The snapshot to install, if any.
    install: Option<Persist>,
    number: Option<u64>,
    ballot: Option<Ballot>,
    must_sync: bool,
}

/// Several writes merged into one.
#[derive(Default)]
struct Group {
    write: LogWrite,
    number: Option<u64>,
    ballot: Option<Ballot>,
    must_sync: bool,
}

impl Group {
    fn add(&mut self, persist: Persist) {
        if let Some(first) = persist.records.first() {
            let keep = self
                .write
                .records
                .partition_point(|record| record.index < first.index);
            self.write.records.truncate(keep);
        }
        self.write.records.extend(persist.records);
        if let Some(state) = persist.hard_state {
            self.write.values = vec![(HARD_STATE, state)];
        }
        self.number = persist.number.or(self.number);
        self.ballot = persist.ballot.or(self.ballot);
        self.must_sync |= persist.must_sync;
    }

    fn is_empty(&self) -> bool {
        self.write.records.is_empty() && self.write.values.is_empty()
    }
}

impl Running {
    /// Starts a write if jobs are queued and none is in progress.
    pub(super) fn begin_write(&mut self, env: &mut Env) -> Result<(), Halt> {
        if self.writing.is_some() || self.jobs.is_empty() {
            return Ok(());
        }
        let mut group = Group::default();
        while let Some(job) = self.jobs.pop_front() {
            match job {
                Job::Persist(persist) => group.add(persist),
                Job::Install(persist) if group.is_empty() => {
                    return self.begin_install(env, persist);
                }
                Job::Install(persist) => {
                    self.jobs.push_front(Job::Install(persist));
                    break;
                }
                Job::Truncate {
                    first,
                    boundary,
                    stamp,
                } => {
                    if !env.has_mutant(Mutant::StampNotKept) {
                        let write = LogWrite {
                            records: Vec::new(),
                            values: vec![(STAMP, stamp)],
                        };
                        self.log.write(&write, false)?;
                    }
                    self.log.truncate_prefix(first, &boundary)?;
                    env.count(Count::Truncations);
                }
            }
        }
        if group.is_empty() {
            return Ok(());
        }
        let mut writing = Writing {
            install: None,
            number: group.number,
            ballot: group.ballot,
            must_sync: group.must_sync,
        };
        if env.has_mutant(Mutant::VoteNotSynced) && group.write.records.is_empty() {
            (writing.must_sync, writing.ballot) = (false, None);
        }
        if env.has_mutant(Mutant::LazySync) {
            self.unsynced_writes += 1;
            writing.must_sync = self.unsynced_writes.is_multiple_of(LAZY_WRITES);
            writing.ballot = None;
        }
        let written = self.log.write(&group.write, false);
        self.unless_ignored(env, written)?;
        self.writing = Some(writing);
        let took = self.write_time(env);
        env.after(took, Event::Written(self.run));
        if env.has_mutant(Mutant::AckBeforePersist)
            && let Some(number) = group.number
        {
            self.report_written(env, number);
            return self.finish_turn(env);
        }
        Ok(())
    }

    fn begin_install(&mut self, env: &mut Env, persist: Persist) -> Result<(), Halt> {
        self.writing = Some(Writing {
            number: persist.number,
            ballot: persist.ballot,
            must_sync: false,
            install: Some(persist),
        });
        let took = self.write_time(env);
        env.after(took, Event::Written(self.run));
        Ok(())
    }

    fn write_time(&mut self, env: &mut Env) -> u64 {
        let disk = &env.options.disk;
        let mut took = 1 + self.rng.exponential(disk.sync_mean);
        if !env.healed && self.rng.chance(disk.slow_per_mille) {
            took += self.rng.exponential(disk.slow_mean);
            env.count(Count::SlowWrites);
        }
        if !env.healed && self.rng.chance(env.options.disk.hang_per_mille) {
            took += self.rng.between(SECOND, HANG_MAX);
        }
        took
    }

    /// Completes the write in progress.
    pub(crate) fn written(&mut self, env: &mut Env) -> Result<(), Halt> {
        let Some(writing) = self.writing.take() else {
            return Ok(());
        };
        if let Some(persist) = writing.install {
            return self.install(env, persist);
        }
        if writing.must_sync {
            let synced = self.log.write(&LogWrite::default(), true);
            self.unless_ignored(env, synced)?;
            env.check.written(self.run.node);
        }
        if let Some(ballot) = writing.ballot {
            let saved = self.directory.save_ballot(ballot);
            self.unless_ignored(env, saved)?;
        }
        if let Some(number) = writing.number
            && !env.has_mutant(Mutant::AckBeforePersist)
        {
            self.report_written(env, number);
        }
        self.finish_turn(env)
    }

    fn report_written(&mut self, env: &mut Env, number: u64) {
        while self.writes.front().is_some_and(|first| *first <= number) {
            self.writes.pop_front();
        }
        self.core.persisted(number);
        if env.has_mutant(Mutant::ReplyBeforeCommit) {
            self.reply_early(env);
        }
    }

    fn unless_ignored(&self, env: &Env, result: Result<(), storage::Error>) -> Result<(), Halt> {
        match result {
            Err(error) if env.has_mutant(Mutant::WriteErrorIgnored) && !error.is_power_loss() => {
                Ok(())
            }
            other => Ok(other?),
        }
    }
}
