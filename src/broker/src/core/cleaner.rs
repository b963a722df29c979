//! Runs the [passes](Pass) of all replicas of a broker, one at a time. Each step that reads, calls the application's
//! code or writes is a job for another thread.

mod queue;
mod trend;

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use self::queue::Queue;
use self::trend::Trend;
use super::Core;
use super::context::Context;
use super::event::Event;
use super::key::Key;
use super::message::GapSupport;
use super::node::disks::DefaultLag;
use super::replica::{Replica, Replicas};
use super::shard::log::{Goal, ReplicaLog};
use crate::cause::CompactionFault;
use crate::compaction::{Next, OpenScratch, Pass};
use crate::storage::{NO_RECORD, is_full};
use crate::{Compactor, ReadJob};

/// A step that takes longer counts as hanging, and the other replicas get their turn.
const STUCK_MS: u64 = 60_000;
/// No pass begins while this many jobs hang, because each may hold a map of keys.
const STUCK_JOBS_MAX: usize = 3;
/// The pause after a pass that has failed.
const FAILURE_MS: u64 = if cfg!(test) { 1_000 } else { 10_000 };

/// A step of a pass, for another thread.
pub(crate) struct Cleaning {
    shard: Key,
    pass: Box<Pass>,
    work: Work,
    /// Whether the cleaner is falling behind or the disk is full, so that it should pause less.
    pub(crate) is_urgent: bool,
}

type Work = Box<dyn FnOnce(&mut Pass) -> Outcome + Send>;

/// A [`Cleaning`] that has run.
pub(crate) struct Cleaned {
    shard: Key,
    pass: Box<Pass>,
    outcome: Outcome,
}

enum Outcome {
    Took,
    /// A rewrite is prepared, which frees this many bytes.
    Wrote(u64),
    ReadFailed(u64, io::Error),
    Failed(CompactionFault),
}

impl Cleaning {
    /// Runs the step, which blocks.
    pub(crate) fn run(mut self) -> Cleaned {
        let outcome = catch_unwind(AssertUnwindSafe(|| (self.work)(&mut self.pass)));
        Cleaned {
            shard: self.shard,
            pass: self.pass,
            outcome: outcome.unwrap_or(Outcome::Failed(CompactionFault::Panic)),
        }
    }
}

#[derive(Default)]
pub(super) struct Cleaner {
    running: Option<Running>,
    due: Queue,
    trend: Trend,
    open_scratch: Option<OpenScratch>,
    /// The shards with a job that has not come back, which get no other.
    busy: BTreeSet<Key>,
    queued: Option<Cleaning>,
}

struct Running {
    shard: Key,
    goal: Goal,
    /// The log's generation when the pass began.
    generation: u64,
    began_ms: u64,
    /// When the last step ended.
    advanced_ms: u64,
    /// The pass's [mapped bytes](Pass::mapped_bytes) after that step.
    mapped_bytes: u64,
    /// The pass, while it waits for the log to take a rewrite.
    waiting: Option<Box<Pass>>,
}

/// How a pass ends.
enum End {
    /// The pass has mapped the keys up to this offset.
    Finished(u64),
    /// The pass has mapped the keys up to this offset, and found nothing to do.
    Needless(u64),
    /// The log has changed, or is being repaired.
    Void,
    Failed(CompactionFault),
}

fn log_fault(error: &io::Error) -> CompactionFault {
    if is_full(error) {
        return CompactionFault::DiskFull;
    }
    CompactionFault::Log(error.to_string())
}

fn may_clean(replica: &Replica, goal: Goal) -> bool {
    let log = &replica.log;
    replica.is_assigned()
        && log.compaction.target.is_some()
        && goal.target <= log.committed()
        && !log.is_corrupt()
}

/// The goal of the pass that a replica could begin now, if there is one.
fn ready_goal(replica: &Replica, context: &Context) -> Option<Goal> {
    let goal = replica.log.due_goal()?;
    let failure = replica.log.compaction.failure.as_ref();
    let has_paused = failure.is_none_or(|(_, retry_ms)| *retry_ms <= context.now_ms);
    (may_clean(replica, goal) && has_paused).then_some(goal)
}

impl Cleaner {
    pub(super) fn tick(&mut self, replicas: &mut Replicas, context: &mut Context) {
        if let Some(running) = &mut self.running {
            if context.now_ms >= running.advanced_ms + STUCK_MS {
                self.end(End::Failed(CompactionFault::Hangs), replicas, context);
            } else if let Some(pass) = running.waiting.take() {
                self.advance(pass, None, replicas, context);
            }
        }
        if context.gap_support() == GapSupport::Compacts {
            let running = self.running.as_ref().map(|running| running.shard);
            for (shard, replica) in replicas.awake() {
                if running != Some(*shard) && ready_goal(replica, context).is_some() {
                    self.due.push(*shard);
                }
            }
        }
        self.begin(replicas, context);
        if context.compactor.is_some()
            && let Some(replica) = replicas.values().next()
            && context.storage.wants_sync()
        {
            context.syncs.request(replica.log.id());
        }
    }

    /// Measures the [backlog](trend). If that grows, one replica reports it: the in-sync one with the largest part.
    pub(super) fn watch_backlog(&mut self, replicas: &mut Replicas, context: &Context) {
        let (mut total_bytes, mut wait_ms, mut largest) = (0, 0, None);
        let mut reporting = Vec::new();
        for (shard, replica) in replicas.iter() {
            let log = &replica.log;
            if log.compaction.is_outgrowing {
                reporting.push(*shard);
            }
            // A replica that is still catching up cannot be cleaned yet.
            let target = log.compaction.target;
            if !replica.is_assigned() || target.is_none_or(|target| target > log.committed()) {
                continue;
            }
            let running = self.running.as_ref().filter(|own| own.shard == *shard);
            let excused_bytes = log.due_bytes() + running.map_or(0, |own| own.mapped_bytes);
            let bytes = log.cleanable_bytes(context).saturating_sub(excused_bytes);
            total_bytes += bytes;
            wait_ms = replica.compaction_wait_ms(context).max(wait_ms);
            if replica.assignment.is_in_isr(context.me.node) {
                largest = Some((bytes, *shard)).max(largest);
            }
        }
        for shard in reporting {
            if let Some(replica) = replicas.get_mut(&shard) {
                replica.log.compaction.is_outgrowing = false;
            }
        }
        if self.trend.record(context.now_ms, total_bytes, wait_ms)
            && let Some(replica) = largest.and_then(|(_, shard)| replicas.get_mut(&shard))
        {
            replica.log.compaction.is_outgrowing = true;
        }
    }

    /// Begins the next pass that is due, unless one is running.
    fn begin(&mut self, replicas: &mut Replicas, context: &mut Context) {
        if self.running.is_some() || self.busy.len() >= STUCK_JOBS_MAX {
            return;
        }
        let Some((shard, goal)) = self.due.pop(replicas, &self.busy, context) else {
            return;
        };
        let log = &replicas[&shard].log;
        let mut pass = Pass::new(log.marks().clean.max(log.start())..goal.target, log.marks());
        if goal.covers_last_batch {
            pass.cover_last_batch();
        }
        if matches!(log.compaction.failure, Some((CompactionFault::DiskFull, _))) {
            pass.save_room();
        }
        // The scratch file may be why the last pass has failed.
        if let Some(open) = &self.open_scratch
            && log.compaction.failure.is_none()
        {
            pass.allow_spill(Arc::clone(open), log.bytes(context));
        }
        self.running = Some(Running {
            shard,
            goal,
            generation: log.generation(),
            began_ms: context.now_ms,
            advanced_ms: context.now_ms,
            mapped_bytes: 0,
            waiting: None,
        });
        self.advance(pass.into(), None, replicas, context);
    }

    /// Takes the `outcome` of the last step, if any, and queues the next one or ends the pass.
    fn advance(
        &mut self,
        mut pass: Box<Pass>,
        outcome: Option<Outcome>,
        replicas: &mut Replicas,
        context: &mut Context,
    ) {
        let Some(running) = &mut self.running else {
            return;
        };
        running.mapped_bytes = pass.mapped_bytes();
        let replica = replicas.get_mut(&running.shard).filter(|replica| {
            may_clean(replica, running.goal) && replica.log.generation() == running.generation
        });
        let Some(replica) = replica else {
            return self.end(End::Void, replicas, context);
        };
        let work = outcome
            .map_or(Ok(()), |outcome| {
                take_outcome(outcome, &mut replica.log, context)
            })
            .and_then(|()| next_work(&mut pass, &mut replica.log, context));
        replica.report_failure(context);
        let is_urgent = replica.is_pass_urgent(context);
        match work {
            Ok(Some(work)) => {
                self.busy.insert(running.shard);
                self.queued = Some(Cleaning {
                    shard: running.shard,
                    pass,
                    work,
                    is_urgent,
                });
            }
            Ok(None) => running.waiting = Some(pass),
            Err(end) => self.end(end, replicas, context),
        }
    }

    fn end(&mut self, end: End, replicas: &mut Replicas, context: &mut Context) {
        let Some(running) = self.running.take() else {
            return;
        };
        let Some(Replica { log, .. }) = replicas.get_mut(&running.shard) else {
            return;
        };
        match end {
            End::Finished(mapped_end) | End::Needless(mapped_end) => {
                log.compaction.done = Goal {
                    target: mapped_end.min(running.goal.target),
                    ..running.goal
                };
                log.compaction.failure = None;
                log.compaction.due_since_ms = None;
                if matches!(end, End::Finished(_)) {
                    let took_ms = context.now_ms - running.began_ms;
                    log.compaction.last_pass = Some((context.now_ms, took_ms));
                    context.totals.compaction_passes += 1;
                }
            }
            End::Void => {}
            End::Failed(fault) => {
                if log.compaction.failure.is_none() {
                    context
                        .events
                        .push(Event::Warning(log.id(), fault.to_string()));
                }
                log.compaction.failure = Some((fault, context.now_ms + FAILURE_MS));
            }
        }
    }
}

fn take_outcome(outcome: Outcome, log: &mut ReplicaLog, context: &mut Context) -> Result<(), End> {
    match outcome {
        Outcome::Took => Ok(()),
        Outcome::Wrote(freed_bytes) => {
            let finished = log.finish_rewrite(log.generation(), context);
            finished.map_err(|error| End::Failed(log_fault(&error)))?;
            context.totals.compacted_bytes += freed_bytes;
            Ok(())
        }
        // The records have expired meanwhile.
        Outcome::ReadFailed(offset, _) if offset < log.start() => Ok(()),
        Outcome::ReadFailed(offset, error) => {
            log.locate_corruption(offset, &error, context);
            Err(if log.is_corrupt() {
                End::Void
            } else {
                End::Failed(log_fault(&error))
            })
        }
        Outcome::Failed(fault) => Err(End::Failed(fault)),
    }
}

/// The next step of a pass, or `None` if the log has it wait.
fn next_work(
    pass: &mut Pass,
    log: &mut ReplicaLog,
    context: &mut Context,
) -> Result<Option<Work>, End> {
    let failed = |error: crate::Error| End::Failed(CompactionFault::Log(error.to_string()));
    match pass.next(log.start()) {
        Next::Read { offsets, bytes } => {
            let (id, offset) = (log.id(), offsets.start);
            let job = context.storage.start_read(id, offset, bytes);
            let job = job.unwrap_or_else(|| {
                let records = context.storage.read(id, offset, bytes);
                Box::new(|| records)
            });
            let compactor = context.compactor.clone().ok_or(End::Void)?;
            Ok(Some(Box::new(move |pass| {
                read(pass, offset, job, &compactor)
            })))
        }
        Next::Scratch => Ok(Some(Box::new(|pass| match pass.use_scratch() {
            Ok(()) => Outcome::Took,
            Err(error) => Outcome::Failed(log_fault(&error)),
        }))),
        Next::Mapped => {
            // The records that are left to map may have expired.
            let mapped_end = pass.mapped_end().max(log.start());
            let marks = pass.begin_filtering(log.start(), log.marks());
            log.set_marks(marks.ok_or(End::Needless(mapped_end))?, context)
                .map_err(failed)?;
            next_work(pass, log, context)
        }
        Next::Rewrite(offset, records) => match log.start_rewrite(offset, records, context) {
            Ok(job) => Ok(Some(Box::new(|pass| match job() {
                Ok(()) => Outcome::Wrote(pass.end_piece()),
                Err(error) => Outcome::Failed(log_fault(&error)),
            }))),
            Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(None),
            Err(error) => Err(End::Failed(log_fault(&error))),
        },
        Next::Finished => {
            log.set_marks(pass.finish(log.marks()), context)
                .map_err(failed)?;
            Err(End::Finished(pass.mapped_end()))
        }
    }
}

fn read(pass: &mut Pass, offset: u64, job: ReadJob, compactor: &Arc<dyn Compactor>) -> Outcome {
    match job() {
        Ok(records) if records.is_empty() => {
            Outcome::ReadFailed(offset, io::Error::other(NO_RECORD))
        }
        Ok(records) => match pass.take(records, &**compactor) {
            Ok(()) => Outcome::Took,
            Err(error) => Outcome::Failed(CompactionFault::Compactor(error.to_string())),
        },
        Err(error) => Outcome::ReadFailed(offset, error),
    }
}

impl Core {
    /// Like [`Options::compactor`](crate::Options::compactor). The driver then runs [`Core::take_cleaning`].
    pub(crate) fn set_compactor(&mut self, compactor: Arc<dyn Compactor>) {
        self.context.compactor = Some(compactor);
    }

    /// Like [`Options::default_min_lag`](crate::Options::default_min_lag).
    pub(crate) fn set_default_lag(&mut self, lag: Option<DefaultLag>) {
        self.context.disks.default_lag = lag;
    }

    /// Passes in the size of the broker's disk, a part of which the default lag may take.
    pub(crate) fn set_disk_capacity(&mut self, bytes: u64) {
        self.context.disks.capacity_bytes = Some(bytes);
    }

    /// Divides that part among the replicas to which the default lag applies.
    pub(super) fn share_disk(&mut self) {
        if self.context.disks.default_lag.is_none() {
            return;
        }
        let replicas = self.replicas.values().filter(|replica| {
            let compaction = &replica.log.compaction;
            replica.is_assigned()
                && compaction.lifetime_ms.is_some()
                && compaction.least_lag_ms.is_none()
        });
        let sizes = replicas.map(|replica| replica.log.uncleaned_bytes(&self.context));
        let sizes = Vec::from_iter(sizes);
        self.context.disks.share(sizes);
    }

    /// Lets passes spill the keys that do not fit in their memory.
    pub(crate) fn set_scratch(&mut self, open: OpenScratch) {
        self.cleaner.open_scratch = Some(open);
    }

    /// Takes the next step of the cleaner, if any. Pass its result to [`Core::finish_cleaning`].
    pub(crate) fn take_cleaning(&mut self) -> Option<Cleaning> {
        self.cleaner.queued.take()
    }

    pub(crate) fn finish_cleaning(&mut self, cleaned: Cleaned) {
        let (cleaner, context) = (&mut self.cleaner, &mut self.context);
        context.storage.finish_jobs();
        cleaner.busy.remove(&cleaned.shard);
        let running = cleaner.running.as_mut();
        if let Some(running) = running.filter(|running| running.shard == cleaned.shard) {
            running.advanced_ms = context.now_ms;
            cleaner.advance(
                cleaned.pass,
                Some(cleaned.outcome),
                &mut self.replicas,
                context,
            );
        }
        cleaner.begin(&mut self.replicas, context);
    }
}
