//! Runs the state machines. Each replica has a task on the driver's thread, which calls the application's code on the
//! [pool].

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use network::backoff::Backoff;
use placement_client::cluster::Layout;
use tokio::sync::Semaphore;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep, timeout};

use super::Driver;
use super::state::State;
use crate::cause::MachineFault;
use crate::core::{Chance, ChunkOutcome, Feed, Fetched};
use crate::pool::{self, Offloaded};
use crate::state_machine::{Applier, Binding, Chunks, Cursor, Due, Factory, Phase, Times, exceeds};
use crate::{Record, ShardId, clock};

/// The most state machines that run at a time, not counting those whose call blocks.
const THREADS_MAX: usize = 16;
/// The most running calls of the state machines of one group, including those that block. A command that blocks in all
/// shards of a group thus leaves threads for the other groups.
const GROUP_THREADS_MAX: usize = 128;
/// How long one state machine applies records before another one gets the thread.
const TIME_SLICE: Duration = Duration::from_millis(20);
/// A call of a state machine that takes longer makes its replica failing. A request waits as long for the state
/// machine, and so does the next attempt after a failure.
pub(crate) const STUCK_TIME: Duration = Duration::from_secs(10);
/// How long each new state machine of a replica writes no snapshot. If the snapshot is what fails, the state machine
/// can serve in that time.
const SNAPSHOT_BACKOFF: Backoff =
    Backoff::new(STUCK_TIME, Duration::from_secs(3_600)).starting_at_zero();
/// The backoff before a chunk of a snapshot is offered again, unless its shard advances.
const CHUNK_BACKOFF: Duration = Duration::from_millis(50);
/// The backoff before an unreadable record or a snapshot that cannot begin is tried again.
const RETRY_BACKOFF: Duration = Duration::from_millis(500);

/// The tasks of all replicas that have a state machine.
pub(crate) struct Tasks {
    bindings: Vec<Binding>,
    threads: Arc<Semaphore>,
    running: JoinSet<()>,
    by_shard: HashMap<ShardId, AbortHandle>,
    group_threads: HashMap<u32, Arc<Semaphore>>,
}

/// Runs the state machine of one replica.
#[derive(Clone)]
struct Task {
    driver: Arc<Driver>,
    shard: ShardId,
    threads: Arc<Semaphore>,
    group_threads: Arc<Semaphore>,
    /// The origin of the times that the task passes to its applier.
    began: Instant,
}

type Held = Offloaded<Box<Applier>>;

impl Tasks {
    pub(crate) fn new(bindings: Vec<Binding>) -> Tasks {
        Tasks {
            bindings,
            threads: Arc::new(Semaphore::new(THREADS_MAX)),
            running: JoinSet::new(),
            by_shard: HashMap::new(),
            group_threads: HashMap::new(),
        }
    }

    /// Starts a task for each replica in `layout` that needs a state machine and has none.
    pub(crate) fn update(&mut self, driver: &Arc<Driver>, layout: &Layout) {
        while self.running.try_join_next().is_some() {}
        self.by_shard.retain(|_, task| !task.is_finished());
        self.group_threads
            .retain(|_, threads| Arc::strong_count(threads) > 1);
        let mut by_group: HashMap<u32, Option<&Binding>> = HashMap::new();
        for &shard in layout.shards.keys() {
            let bound = *by_group.entry(shard.group).or_insert_with(|| {
                let group = layout.groups.get(&shard.group)?;
                Binding::find(&self.bindings, &group.name)
            });
            if let Some(binding) = bound
                && driver.with(|state| state.core.attach_machine(shard))
            {
                let group_threads = self
                    .group_threads
                    .entry(shard.group)
                    .or_insert_with(|| Arc::new(Semaphore::new(GROUP_THREADS_MAX)));
                let task = Task {
                    driver: Arc::clone(driver),
                    shard,
                    group_threads: Arc::clone(group_threads),
                    began: Instant::now(),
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

    /// The log's clock, if the applier has callers that wait for an answer. Where none can wait,
    /// because this broker does not serve the shard, they are sent away.
    fn read_log_clock(&mut self, shard: ShardId, applier: &mut Applier) -> Option<u64> {
        if applier.waits.is_empty() {
            return None;
        }
        self.check_lease();
        let log_ms = self.core.log_time_ms(shard, clock::unix_ms());
        if log_ms.is_none() {
            applier.waits.interrupt();
        }
        log_ms
    }
}

impl Task {
    async fn run(self, factory: Factory) {
        let mut backoff = SNAPSHOT_BACKOFF;
        while let Err(error) = self
            .serve(Arc::clone(&factory), Instant::now() + backoff.next_delay())
            .await
        {
            self.fail(MachineFault::Failed(error.to_string()));
            sleep(STUCK_TIME).await;
        }
    }

    fn fail(&self, cause: MachineFault) {
        self.driver.meters.lock().machine_failures += 1;
        self.driver
            .with(|state| state.core.fail_machine(self.shard, cause));
    }

    fn now_ms(&self) -> u64 {
        self.began.elapsed().as_millis() as u64
    }

    /// Returns a function that has a value of the application's dropped on the pool.
    fn offloader<T: Send + 'static>(&self) -> impl FnOnce(T) -> Offloaded<T> + use<T> {
        let (runtime, unfinished) = (self.driver.outside.clone(), self.driver.unfinished.clone());
        move |value| Offloaded::new(value, &runtime, Some(unfinished))
    }

    /// Runs the application's code on the pool, and reports the replica as failing if the call is stuck.
    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> io::Result<T> {
        let thread = Arc::clone(&self.group_threads).acquire_owned();
        let mut thread = std::pin::pin!(thread);
        let thread = match timeout(STUCK_TIME, &mut thread).await {
            Ok(thread) => thread,
            Err(_) => {
                self.fail(MachineFault::Stuck(STUCK_TIME));
                thread.await
            }
        };
        let permit = self.threads.acquire().await;
        let mut running = pool::spawn_within(&self.driver.outside, move || {
            let _thread = thread;
            work()
        });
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

    /// Feeds the log to a new state machine, and writes its snapshots from the time `snapshots_from` on. Returns `Ok`
    /// when the replica has left this broker.
    async fn serve(&self, factory: Factory, snapshots_from: Instant) -> io::Result<()> {
        let (shard, offload, version) = (self.shard, self.offloader(), self.driver.version);
        let mut applier = self
            .blocking(move || offload(Box::new(Applier::new(factory, version))))
            .await?;
        // Has at most one task, which writes a snapshot or measures the state.
        let mut writer = JoinSet::new();
        let mut has_shrunk = false;
        let mut fetched = None;
        loop {
            let (feed, log_ms, is_corrupt, mut advanced) = self.driver.with(|state| {
                (
                    state.feed(shard, &mut applier, fetched.take()),
                    state.read_log_clock(shard, &mut applier),
                    state.core.is_corrupt(shard),
                    state.readers.entry(shard).or_default().subscribe(),
                )
            });
            // Abandon the snapshot that is being written, because the log may have lost records that it covers.
            if applier.cursor.phase == Phase::New {
                writer.shutdown().await;
            }
            let records = match feed {
                Feed::End => return Ok(()),
                Feed::Unreadable => {
                    applier.waits.interrupt();
                    sleep(RETRY_BACKOFF).await;
                    continue;
                }
                Feed::Fetch(read) => {
                    fetched = Some(self.blocking(|| read.run()).await?);
                    continue;
                }
                Feed::Records(records) => records,
            };
            let is_at_end = records.is_empty() && applier.cursor.phase != Phase::New;
            let steady_ms = self.now_ms();
            let now = log_ms.map(|log_ms| Times { log_ms, steady_ms });
            if !is_at_end
                || !applier.waiters.is_empty()
                || wait_pause(&applier, now) == Some(Duration::ZERO)
            {
                applier = self.run_time_slice(applier, records, now).await?;
            }
            let pause = wait_pause(&applier, now);
            if let Some(ended) = writer.try_join_next() {
                has_shrunk |= self.end_writer(ended??, &mut applier);
            }
            let scheduled = if has_shrunk {
                Due::Snapshot
            } else {
                applier.schedule.due(self.now_ms())
            };
            let due = if writer.is_empty() && (scheduled != Due::Nothing || is_corrupt) {
                self.due(scheduled, applier.cursor, snapshots_from)
            } else {
                Due::Nothing
            };
            if let Due::Snapshot | Due::Measure { .. } = due {
                has_shrunk = false;
                applier = self.start_writer(due, applier, &mut writer).await?;
            }
            if is_at_end {
                tokio::select! {
                    _ = advanced.changed() => {}
                    () = sleep(RETRY_BACKOFF), if due == Due::Later => {}
                    () = sleep(pause.unwrap_or_default()), if pause.is_some() => {}
                    Some(ended) = writer.join_next() => has_shrunk |= self.end_writer(ended??, &mut applier),
                }
            }
        }
    }

    /// Passes `records` to the applier for one time slice, and then wakes the callers that have an answer at the time
    /// `now`. The core feeds the remaining records again.
    async fn run_time_slice(
        &self,
        mut applier: Held,
        records: Vec<Record>,
        now: Option<Times>,
    ) -> io::Result<Held> {
        let meters = Arc::clone(&self.driver.meters);
        let work = move || {
            let (began, mut first_taken) = (Instant::now(), None);
            let records = records.into_iter();
            applier.take(records.take_while(|_| {
                first_taken.get_or_insert_with(Instant::now).elapsed() < TIME_SLICE
            }))?;
            if let Some(now) = now {
                applier.wake_callers(now);
            }
            let mut meters = meters.lock();
            meters.applied_commands += std::mem::take(&mut applier.applied);
            meters.machine_time += began.elapsed();
            Ok(applier)
        };
        self.blocking(work).await?
    }

    /// What the replica should do about its next snapshot now, if its applier's schedule says `scheduled`.
    fn due(&self, scheduled: Due, cursor: Cursor, snapshots_from: Instant) -> Due {
        let chance = self.driver.with(|state| {
            if state.is_closing {
                Chance::NotLeader
            } else {
                state.core.snapshot_chance(self.shard, cursor)
            }
        });
        match chance.decide(scheduled) {
            Due::Nothing => Due::Nothing,
            _ if Instant::now() < snapshots_from => Due::Later,
            due => due,
        }
    }

    /// Takes a view of the state, and starts the task that measures it or writes it to the log.
    async fn start_writer(
        &self,
        due: Due,
        mut applier: Held,
        writer: &mut JoinSet<io::Result<Done>>,
    ) -> io::Result<Held> {
        if let Due::Measure { bytes } = due {
            applier.schedule.begin_measure();
            let (began, offload) = (Instant::now(), self.offloader());
            let pieces;
            (pieces, applier) = self
                .blocking(|| (offload(applier.pieces()), applier))
                .await?;
            // The whole iterator may take long without being stuck.
            let measuring = pool::spawn_within(&self.driver.outside, move || {
                exceeds(pieces.into_inner(), bytes)
            });
            writer.spawn(async move {
                Ok(Done::Measured {
                    has_shrunk: !measuring.await?,
                    took: began.elapsed(),
                })
            });
        } else if let Some(epoch) = self
            .driver
            .with(|state| state.core.begin_snapshot(self.shard))
        {
            let offload = self.offloader();
            let chunks;
            (chunks, applier) = self
                .blocking(|| (offload(applier.snapshot()), applier))
                .await?;
            writer.spawn(self.clone().write(chunks, epoch));
        }
        Ok(applier)
    }

    /// Takes the result of a task from [`Task::start_writer`], and returns whether the state was found to have shrunk.
    fn end_writer(&self, done: Done, applier: &mut Applier) -> bool {
        match done {
            Done::Written => self.driver.meters.lock().written_snapshots += 1,
            Done::Abandoned => applier.schedule.forget_measure(),
            Done::Measured { took, .. } => applier
                .schedule
                .end_measure(self.now_ms(), took.as_millis() as u64),
        }
        matches!(
            done,
            Done::Measured {
                has_shrunk: true,
                ..
            }
        )
    }

    /// Appends the chunks of a snapshot. Gives up when the leader `epoch` has ended.
    async fn write(self, mut chunks: Offloaded<Chunks>, epoch: u64) -> io::Result<Done> {
        while let (Some(chunk), rest) = self.blocking(|| (chunks.next(), chunks)).await? {
            chunks = rest;
            loop {
                let (outcome, mut advanced) = self.driver.with(|state| {
                    let outcome = if state.is_closing {
                        ChunkOutcome::Abandon
                    } else {
                        state
                            .core
                            .append_chunk(self.shard, &chunk, epoch, clock::unix_ms())
                    };
                    (
                        outcome,
                        state.readers.entry(self.shard).or_default().subscribe(),
                    )
                });
                match outcome {
                    ChunkOutcome::Written { .. } => break,
                    ChunkOutcome::Wait => drop(timeout(CHUNK_BACKOFF, advanced.changed()).await),
                    ChunkOutcome::Abandon => return Ok(Done::Abandoned),
                }
            }
        }
        Ok(Done::Written)
    }
}

/// How the task that works on a view of the state has ended.
enum Done {
    Written,
    Abandoned,
    Measured { has_shrunk: bool, took: Duration },
}

/// The time until the applier's waiting questions need attention, if they will without a command.
fn wait_pause(applier: &Applier, now: Option<Times>) -> Option<Duration> {
    let pause_ms = match now {
        Some(now) => applier.waits.pause_ms(now),
        // These callers have come since the log's clock would have been read.
        None => (!applier.waits.is_empty()).then_some(0),
    };
    pause_ms.map(Duration::from_millis)
}
