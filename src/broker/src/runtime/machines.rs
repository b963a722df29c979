//! Runs the state machines. Each replica has a task on the driver's thread, which calls the builder's code on tokio's
//! blocking pool.

use std::any::{Any, type_name};
use std::collections::HashMap;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use placement_client::cluster::Layout;
use tokio::sync::{Semaphore, oneshot};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep, timeout};

use super::Broker;
use super::appends::Reply;
use super::driver::{Driver, State};
use crate::batch::Content;
use crate::cause::{MachineFault, Unavailable, Unknown};
use crate::core::{Feed, Fetched, Payload};
use crate::state_machine::{Applier, Chunks, Factory, Phase, Waiter};
use crate::{Appended, Error, NewBatch, Record, Sequence, ShardId, StateMachine};

/// The most state machines that run at a time, not counting those whose call blocks.
const THREADS_MAX: usize = 16;
/// Limits all running calls of state machines in the process, including those that block. Tokio's pool has 512 threads,
/// which the builder needs too.
static BLOCKED: Semaphore = Semaphore::const_new(256);
/// How long one state machine applies records before another one gets the thread.
const TIME_SLICE: Duration = Duration::from_millis(20);
/// A call of a state machine that takes longer makes its replica failing. A request waits as long for the state
/// machine, and so does the next attempt after a failure.
const STUCK_TIME: Duration = Duration::from_secs(10);
/// The backoff before an unreadable record or a rejected snapshot chunk is tried again.
const RETRY_BACKOFF: Duration = Duration::from_millis(500);

/// One call of [`Options::state_machine`](super::Options::state_machine): which groups get which state machine.
#[derive(Clone)]
pub(super) struct Binding {
    pub(super) matches: Arc<dyn Fn(&str) -> bool + Send + Sync>,
    pub(super) factory: Factory,
}

/// The tasks of all replicas that have a state machine.
pub(super) struct Tasks {
    bindings: Vec<Binding>,
    threads: Arc<Semaphore>,
    running: JoinSet<()>,
    by_shard: HashMap<ShardId, AbortHandle>,
}

/// Runs the state machine of one replica.
#[derive(Clone)]
struct Task {
    driver: Arc<Driver>,
    shard: ShardId,
    threads: Arc<Semaphore>,
}

impl Tasks {
    pub(super) fn new(bindings: Vec<Binding>) -> Tasks {
        Tasks {
            bindings,
            threads: Arc::new(Semaphore::new(THREADS_MAX)),
            running: JoinSet::new(),
            by_shard: HashMap::new(),
        }
    }

    /// Starts a task for each replica in `layout` that needs a state machine and has none.
    pub(super) fn update(&mut self, driver: &Arc<Driver>, layout: &Layout) {
        while self.running.try_join_next().is_some() {}
        self.by_shard.retain(|_, task| !task.is_finished());
        let bound = |name| self.bindings.iter().find(|binding| (binding.matches)(name));
        let by_group: HashMap<_, _> = layout
            .groups
            .iter()
            .filter_map(|(id, group)| Some((*id, bound(&group.name)?)))
            .collect();
        for &shard in layout.shards.keys() {
            if let Some(binding) = by_group.get(&shard.group)
                && driver.with(|state| state.core.attach_machine(shard))
            {
                let task = Task {
                    driver: Arc::clone(driver),
                    shard,
                    threads: Arc::clone(&self.threads),
                };
                let running = self.running.spawn(task.run(Arc::clone(&binding.factory)));
                // Abort the shard's previous task, which may not have noticed yet that its replica was deleted.
                self.by_shard
                    .insert(shard, running)
                    .inspect(AbortHandle::abort);
            }
        }
    }
}

impl State {
    fn wait_for_machine(
        &mut self,
        shard: ShardId,
        end: u64,
        callback: impl FnOnce(&Applier) + Send + 'static,
    ) {
        self.waiters.entry(shard).or_default().push(Waiter {
            end,
            answer: Box::new(callback),
        });
        self.readers.remove(&shard);
    }

    /// Hands the new waiters to `applier`, and gets its next step from the core.
    fn feed(&mut self, shard: ShardId, applier: &mut Applier, fetched: Option<Fetched>) -> Feed {
        let was_new = applier.cursor.phase == Phase::New;
        let feed = self.core.feed(shard, &mut applier.cursor, fetched);
        applier
            .waiters
            .extend(self.waiters.remove(&shard).unwrap_or_default());
        applier
            .waiters
            .make_contiguous()
            .sort_by_key(|waiter| waiter.end);
        // The applier starts over, so its waiters are dropped: their offsets may have other records now.
        if applier.cursor.phase == Phase::New && !was_new {
            applier.waiters.clear();
        }
        feed
    }
}

impl Task {
    async fn run(self, factory: Factory) {
        while let Err(error) = self.serve(Arc::clone(&factory)).await {
            self.fail(MachineFault::Failed(error.to_string()));
            sleep(STUCK_TIME).await;
        }
    }

    fn fail(&self, cause: MachineFault) {
        self.driver
            .with(|state| state.core.fail_machine(self.shard, cause));
    }

    /// Runs the builder's code on the blocking pool, and reports the replica as failing if the call is stuck.
    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> io::Result<T> {
        let _thread = BLOCKED.acquire().await;
        let permit = self.threads.acquire().await;
        let mut running = self.driver.outside.spawn_blocking(work);
        if let Ok(ended) = timeout(2 * TIME_SLICE, &mut running).await {
            return Ok(ended?);
        }
        // A call that blocks must not keep the other shards waiting.
        drop(permit);
        if let Ok(ended) = timeout(STUCK_TIME, &mut running).await {
            return Ok(ended?);
        }
        self.fail(MachineFault::Stuck(STUCK_TIME));
        let ended = running.await;
        self.driver.with(|state| state.readers.remove(&self.shard));
        Ok(ended?)
    }

    /// Feeds the log to a new state machine, and writes its snapshots. Returns `Ok` when the replica has left this
    /// broker.
    async fn serve(&self, factory: Factory) -> io::Result<()> {
        let shard = self.shard;
        let mut applier = self.blocking(|| Box::new(Applier::new(factory))).await?;
        let mut writer = JoinSet::new();
        let mut fetched = None;
        loop {
            writer.try_join_next().transpose()?.transpose()?;
            let (feed, mut advanced) = self.driver.with(|state| {
                (
                    state.feed(shard, &mut applier, fetched.take()),
                    state.readers.entry(shard).or_default().subscribe(),
                )
            });
            // Abandon the snapshot that is being written, because the log may have lost records that it covers.
            if applier.cursor.phase == Phase::New {
                writer.shutdown().await;
            }
            match feed {
                Feed::End => return self.blocking(|| drop(applier)).await,
                Feed::Unreadable => sleep(RETRY_BACKOFF).await,
                Feed::Fetch(read) => fetched = Some(self.blocking(|| read.run()).await?),
                Feed::Records(records) => {
                    let is_at_end = records.is_empty() && applier.cursor.phase != Phase::New;
                    if !is_at_end || !applier.waiters.is_empty() {
                        applier = self.blocking(|| run_time_slice(applier, records)).await??;
                    }
                    let leads = |state: &mut State| {
                        state.core.committed(shard, state.lease.holds()).is_ok()
                    };
                    if applier.is_snapshot_due() && writer.is_empty() && self.driver.with(leads) {
                        let chunks;
                        (chunks, applier) = self.blocking(|| (applier.snapshot(), applier)).await?;
                        writer.spawn(self.clone().write(chunks));
                    }
                    if is_at_end {
                        let _ = advanced.changed().await;
                    }
                }
            }
        }
    }

    /// Appends the chunks of a snapshot, each after the commit of the previous one. Gives up if another broker leads,
    /// or if a chunk may be missing.
    async fn write(self, mut chunks: Chunks) -> io::Result<()> {
        while let (Some(chunk), rest) = self.blocking(|| (chunks.next(), chunks)).await? {
            chunks = rest;
            loop {
                let (sender, result) = oneshot::channel();
                let payload = Payload::Batch(chunk.clone().into(), None);
                self.driver.with(|state| {
                    state.submit(
                        self.shard,
                        payload,
                        Reply {
                            sender,
                            on_commit: None,
                        },
                    )
                });
                match result.await {
                    Ok(Ok(_)) => break,
                    Ok(Err(Error::Unavailable(_))) => sleep(RETRY_BACKOFF).await,
                    _ => return Ok(()),
                }
            }
        }
        Ok(())
    }
}

/// Passes `records` to the applier for one time slice. The core feeds the remaining records again.
fn run_time_slice(mut applier: Box<Applier>, records: Vec<Record>) -> io::Result<Box<Applier>> {
    let mut began = None;
    applier.take(
        records
            .into_iter()
            .take_while(|_| began.get_or_insert_with(Instant::now).elapsed() < TIME_SLICE),
    )?;
    Ok(applier)
}

impl Broker {
    /// Appends a command for the shard's [`StateMachine`], and returns what `apply` has returned. With a `sequence`, a
    /// repeat is not applied again and returns the same result. Order, failure and cancellation are as for
    /// [`Broker::append_batch`].
    ///
    /// # Errors
    /// Besides the errors of a batch: [`Error::Invalid`] if the group has no state machine, and [`Error::Unavailable`]
    /// while the state machine is failing or far behind. [`Error::OutcomeUnknown`] if the command is committed but has
    /// no result after ten seconds, and [`Error::Forgotten`] if the result of a repeat is no longer kept.
    pub async fn propose(
        &self,
        shard: ShardId,
        command: impl AsRef<[u8]>,
        sequence: Option<Sequence>,
    ) -> Result<Bytes, Error> {
        let batch = NewBatch::of(Content::Command, command.as_ref()).sequence(sequence);
        let (reply, result) = oneshot::channel();
        let on_commit = Box::new(move |state: &mut State, Appended { offset, .. }| {
            state.wait_for_machine(shard, offset + 1, move |applier| {
                drop(reply.send(applier.results.get(offset)))
            });
        });
        let submitted = self
            .submit(shard, Payload::Batch(batch.into(), None), Some(on_commit))
            .await;
        self.outcome(submitted).await?;
        match self.0.requests.within(STUCK_TIME, result).await {
            Some(Ok(Some(result))) => Ok(result),
            Some(Ok(None)) if sequence.is_some() => Err(Error::Forgotten),
            _ => Err(Unknown::NoResult.error()),
        }
    }

    /// Reads the state of a shard that this broker leads, with every command that was acknowledged before the call. The
    /// shard's commands wait for `read`. Cancel-safe.
    ///
    /// # Errors
    /// Those of [`Broker::committed`]. [`Error::Invalid`] if the group has no state machine of the type `M`, and
    /// [`Error::Unavailable`] if the state machine is failing, is far behind, or has not caught up within ten seconds.
    ///
    /// # Panics
    /// If `read` panics. The state machine goes on.
    pub async fn query<M: StateMachine, T: Send + 'static>(
        &self,
        shard: ShardId,
        read: impl FnOnce(&M) -> T + Send + 'static,
    ) -> Result<T, Error> {
        let (reply, result) = oneshot::channel();
        let callback = move |applier: &Applier| {
            let machine: &dyn Any = &*applier.machine;
            if !reply.is_closed() {
                let _ = reply.send(catch_unwind(AssertUnwindSafe(|| {
                    machine.downcast_ref().map(read)
                })));
            }
        };
        let queued = self.0.requests.reads.call(move |state| {
            let end = state.core.read_barrier(shard, state.lease.holds())?;
            state.wait_for_machine(shard, end, callback);
            Ok(())
        });
        self.with_leader(shard, queued.await?).await?;
        match self.0.requests.within(STUCK_TIME, result).await {
            Some(Ok(Ok(Some(value)))) => Ok(value),
            Some(Ok(Ok(None))) => Err(Error::Invalid(format!(
                "the group's state machine is no {}",
                type_name::<M>()
            ))),
            Some(Ok(Err(panic))) => resume_unwind(panic),
            Some(Err(_)) | None => Err(Unavailable::QueryTimedOut.error()),
        }
    }
}
