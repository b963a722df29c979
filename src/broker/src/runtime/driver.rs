//! The thread that owns the core: it passes in calls, layouts, the time and the results of syncs, and carries out the
//! events.

use std::collections::{BTreeMap, HashMap};
use std::convert::Infallible;
use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

use log::Level;
use parking_lot::{Mutex, RwLock};
use placement_client::broker::Broker as Session;
use placement_client::cluster::{ClusterView, IsrMember};
use tokio::sync::{Notify, Semaphore, mpsc, oneshot, watch};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep, timeout};

use super::appends::Reply;
use super::calls::{Call, Calls};
use super::disk_reads::{DiskReads, Pace};
use super::journal::Journal;
use super::lost_groups::LostGroups;
use super::machines::{self, Binding};
use super::metrics::Meters;
use super::outage::Tenure;
use super::peers::{self, Outlet};
use super::tls::Identity;
use super::upstreams::Upstreams;
use super::{Handle, Options, crashes};
use crate::core::{Core, Event, Lane, Lease, Link, Read, Reader, Report};
use crate::pool::Unfinished;
use crate::state_machine::Waiter;
use crate::{Appended, Error, ShardId, clock};

/// The most reports about single shards that are in flight. They share a connection with the heartbeats.
const REPORTS_MAX: usize = 64;
/// The most jobs for copies and repairs that wait for the disk at a time.
const READS_MAX: usize = 2;
/// How long one queue of calls is served before it yields to the driver's other tasks.
const TIME_SLICE: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);
/// The pause after a layout is this many times as long as applying it took. With thousands of replicas a layout takes
/// long to apply, and must leave time for the other tasks.
const LAYOUT_PAUSE_FACTOR: u32 = 10;
const LAYOUT_PAUSE_MAX: Duration = Duration::from_millis(100);
/// How often a log without room is asked again.
const ROOM_INTERVAL: Duration = Duration::from_millis(1);
const ROOM_WAIT_MAX: Duration = Duration::from_millis(100);

/// The core and all else that the driver's tasks share. They reach it through [`Driver::with`].
pub(super) struct State {
    pub(super) core: Core,
    pub(super) tenure: Tenure,
    pub(super) reference: Arc<Mutex<clock::Reference>>,
    /// The revision of the last layout that was applied.
    pub(super) revision: u64,
    /// The replies of the appends that the core has accepted, by ticket.
    pub(super) appends: HashMap<u64, Reply>,
    /// The replies of the answers that wait for their round, by ticket.
    pub(super) rounds: HashMap<u64, oneshot::Sender<Result<(), Error>>>,
    /// The requests that the state machines have yet to take.
    pub(super) waiters: HashMap<ShardId, Vec<Waiter>>,
    /// A channel for each shard with waiting readers. Dropping the sender wakes the readers that wait at the shard's
    /// end.
    pub(super) readers: HashMap<ShardId, watch::Sender<()>>,
    pub(super) outlets: BTreeMap<(Link, Lane), Outlet>,
    /// See [`Broker::first_offset`](super::Broker::first_offset).
    pub(super) first_offsets: Arc<RwLock<HashMap<ShardId, u64>>>,
    /// When the last sync ended.
    pub(super) synced: Instant,
    /// Whether the broker is shutting down, and rejects new appends.
    pub(super) is_closing: bool,
    /// The applied revision that was last passed to the heartbeats.
    applied_revision: u64,
    /// The version of the configuration in the last layout, which the heartbeats report with `applied_revision`.
    config_version: u64,
    /// The tasks of the reports and the disk reads in flight.
    jobs: JoinSet<()>,
    pub(super) journal: Journal,
    /// Set during a call of [`Driver::with`], so that it stays set if the call panics.
    is_poisoned: bool,
}

pub(super) struct Driver {
    /// Only the driver's thread locks the state. The mutex is there because tonic's streams must be `Send`.
    state: Mutex<State>,
    pub(super) session: Arc<Session>,
    pub(super) view: ClusterView,
    pub(super) identity: Option<Arc<Identity>>,
    calls: Calls,
    /// The caller's runtime, which has the connections to the center.
    pub(super) outside: tokio::runtime::Handle,
    report_permits: Arc<Semaphore>,
    pub(super) disk_reads: Arc<DiskReads>,
    pub(super) lost_groups: Arc<LostGroups>,
    /// Wakes the task that stores the names of the groups.
    pub(super) has_new_groups: Arc<Notify>,
    /// Wakes the task that reports the crashed peers.
    pub(super) has_crash_news: Arc<Notify>,
    /// Takes the peers whose streams have closed.
    pub(super) closed_streams: mpsc::Sender<IsrMember>,
    /// The other end of `closed_streams`, until the driver runs.
    unprobed: Option<mpsc::Receiver<IsrMember>>,
    pub(super) unfinished: Unfinished,
    /// Limits the jobs for copies and repairs.
    copy_permits: Arc<Semaphore>,
    /// Limits the core's other disk reads to one at a time.
    check_permits: Arc<Semaphore>,
    pub(super) meters: Arc<Mutex<Meters>>,
    wants_sync: Notify,
    sync_began: Notify,
}

/// What other threads send to the driver.
pub(super) struct Inputs {
    pub(super) calls: Vec<mpsc::Receiver<Call>>,
    pub(super) connections: mpsc::Receiver<std::net::TcpStream>,
    pub(super) stop: oneshot::Receiver<Infallible>,
    pub(super) machines: Vec<Binding>,
    /// The broker that serves relayed requests.
    pub(super) broker: Weak<Handle>,
}

impl Driver {
    pub(super) fn new(
        core: Core,
        session: Arc<Session>,
        view: ClusterView,
        identity: Option<Arc<Identity>>,
        calls: Calls,
        options: &Options,
        unfinished: Unfinished,
    ) -> io::Result<Driver> {
        let state = State {
            core,
            tenure: Tenure::new(session.lease(), options.outage_limit),
            rounds: HashMap::new(),
            reference: Arc::default(),
            revision: 0,
            appends: HashMap::new(),
            waiters: HashMap::new(),
            readers: HashMap::new(),
            outlets: BTreeMap::new(),
            first_offsets: Arc::default(),
            synced: Instant::now(),
            is_closing: false,
            applied_revision: 0,
            config_version: 0,
            jobs: JoinSet::new(),
            journal: Journal::start(unfinished.clone())?,
            is_poisoned: false,
        };
        let (closed_streams, unprobed) = mpsc::channel(crashes::PROBES_MAX);
        Ok(Driver {
            has_crash_news: Arc::default(),
            closed_streams,
            unprobed: Some(unprobed),
            state: Mutex::new(state),
            disk_reads: Arc::default(),
            lost_groups: Arc::new(LostGroups::new(options.machines.clone())),
            has_new_groups: Arc::default(),
            unfinished,
            session,
            view,
            identity,
            calls,
            outside: tokio::runtime::Handle::current(),
            report_permits: Arc::new(Semaphore::new(REPORTS_MAX)),
            copy_permits: Arc::new(Semaphore::new(READS_MAX)),
            check_permits: Arc::new(Semaphore::new(1)),
            meters: Arc::default(),
            wants_sync: Notify::new(),
            sync_began: Notify::new(),
        })
    }

    pub(super) fn tenure(&self) -> Tenure {
        self.state.lock().tenure.clone()
    }

    /// The clock against which the wall clock is checked.
    pub(super) fn reference(&self) -> Arc<Mutex<clock::Reference>> {
        Arc::clone(&self.state.lock().reference)
    }

    /// Runs the driver on the current thread until it is stopped, and then closes the log.
    pub(super) fn run(mut self, inputs: Inputs) -> Result<(), Error> {
        let unprobed = self.unprobed.take();
        let driver = Arc::new(self);
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .thread_name("broker-sync")
            .build()
            .map_err(Error::cannot("start a runtime"))?;
        runtime.block_on(async {
            let mut tasks = JoinSet::new();
            let (close, closing) = watch::channel(());
            for calls in inputs.calls {
                tasks.spawn(Arc::clone(&driver).serve_calls(calls, closing.clone()));
            }
            drop(closing);
            tasks.spawn(Arc::clone(&driver).apply_layouts(inputs.machines));
            tasks.spawn(Arc::clone(&driver).sync());
            tasks.spawn(Arc::clone(&driver).tick());
            tasks.extend(unprobed.map(|unprobed| crashes::probe(Arc::clone(&driver), unprobed)));
            tasks.spawn(peers::serve(
                Arc::clone(&driver),
                inputs.broker,
                inputs.connections,
            ));
            tokio::select! {
                biased;
                _ = inputs.stop => {}
                ended = tasks.join_next() => {
                    return Err(Error::Fatal(format!("a task of the broker has ended: {ended:?}")));
                }
            }
            // Drain the queues, because an append that was dropped from its queue would have an unknown outcome.
            driver.with(|state| state.is_closing = true);
            close.send_replace(());
            close.closed().await;
            Ok(())
        })?;
        // Dropping the runtime waits for the running sync.
        drop(runtime);
        let driver = Arc::into_inner(driver)
            .ok_or_else(|| Error::Fatal("the log is still in use".to_owned()))?;
        driver
            .state
            .into_inner()
            .core
            .close()
            .map_err(Error::cannot("close the log"))
    }

    /// Runs `call` on the state, and then carries out the core's events, reads and messages, and requests a sync if one
    /// is due.
    pub(super) fn with<T>(&self, call: impl FnOnce(&mut State) -> T) -> T {
        let state = &mut *self.state.lock();
        // After a panic in any task, such as in the builder's log, every other task fails too.
        assert!(
            !std::mem::replace(&mut state.is_poisoned, true),
            "the log or the core has panicked"
        );
        let result = call(state);
        state.is_poisoned = false;
        // Events wait for the first layout, because the warnings of the start would lack their groups' names.
        let events = (state.revision > 0).then(|| state.core.take_events());
        for event in events.into_iter().flatten() {
            match event {
                // The caller of a plain append takes only the offset.
                Event::Appended(ticket, result) => state
                    .complete_append(ticket, result.map(|offset| Appended { offset, time_ms: 0 })),
                Event::BatchAppended(ticket, appended) => {
                    state.complete_append(ticket, Ok(appended))
                }
                Event::Confirmed(ticket, result) => {
                    let reply = state.rounds.remove(&ticket);
                    drop(reply.map(|reply| reply.send(result)))
                }
                Event::Advanced(shard) => drop(state.readers.remove(&shard)),
                Event::Report(report) => {
                    drop(state.jobs.spawn_on(self.send(report), &self.outside))
                }
                Event::Warning(shard, text) => state.journal.write(Level::Warn, shard, &text),
                Event::Notice(shard, text) => state.journal.write(Level::Info, shard, &text),
            }
        }
        for read in state.core.take_reads() {
            state.jobs.spawn(self.read(read));
        }
        for lane in [Lane::Main, Lane::Bulk] {
            for link in state.core.ready_on(lane) {
                state.outlets.entry((link, lane)).and_modify(Outlet::wake);
            }
        }
        if std::mem::take(&mut state.core.has_new_groups) {
            self.lost_groups
                .set(state.core.settings.known_groups.lost().collect());
            self.has_new_groups.notify_one();
        }
        let applied = state.core.applied_revision();
        if std::mem::replace(&mut state.applied_revision, applied) != applied {
            self.session.acted_on(applied, state.config_version);
        }
        if state.core.needs_sync() {
            self.wants_sync.notify_one();
        }
        result
    }

    fn send(&self, report: Report) -> impl Future<Output = ()> + use<> {
        let session = Arc::clone(&self.session);
        let permit = Arc::clone(&self.report_permits).acquire_owned();
        let calls = self.calls.clone();
        async move {
            let _permit = permit.await;
            let verdict = Box::pin(report.send(&session)).await;
            let _ = calls
                .send(move |state| state.core.resolve(&report, verdict))
                .await;
        }
    }

    fn read(&self, read: Read) -> impl Future<Output = ()> + use<> {
        let turns = match read.reader {
            Reader::Verifier | Reader::Scrubber | Reader::Client => &self.check_permits,
            Reader::Follower(_)
            | Reader::Supplier { .. }
            | Reader::Repairer
            | Reader::Installer(_) => &self.copy_permits,
        };
        let (reply, fetched) = oneshot::channel();
        let running =
            Arc::clone(&self.disk_reads).run(read, Arc::clone(turns), Pace::NoPause, reply);
        let calls = self.calls.clone();
        async move {
            running.await;
            let fetched = fetched.await;
            let finish = |state: &mut State| {
                state
                    .core
                    .finish_read(fetched.expect("the log has panicked"))
            };
            let _ = calls.send(finish).await;
        }
    }

    /// Waits while the log has too many unsynced bytes to receive more records on `lane`.
    pub(super) async fn has_room(&self, lane: Lane) {
        while !self.state.lock().core.has_room(lane) {
            // A log can lose its room without a sync, and then nothing notifies.
            let _ = timeout(ROOM_WAIT_MAX, self.sync_began.notified()).await;
        }
    }

    async fn serve_calls(
        self: Arc<Self>,
        mut calls: mpsc::Receiver<Call>,
        mut closing: watch::Receiver<()>,
    ) {
        let serving = async {
            while let Some(first) = calls.recv().await {
                let end = Instant::now() + TIME_SLICE;
                self.with(|state| {
                    first(state);
                    while Instant::now() < end
                        && let Ok(call) = calls.try_recv()
                    {
                        call(state);
                    }
                });
                if !calls.is_empty() {
                    tokio::task::yield_now().await;
                }
            }
        };
        tokio::select! {
            () = serving => {}
            _ = closing.changed() => {}
        }
        calls.close();
        while let Some(call) = calls.recv().await {
            self.with(call);
        }
    }

    async fn apply_layouts(self: Arc<Self>, bindings: Vec<Binding>) {
        let mut machines = machines::Tasks::new(bindings);
        let mut view = self.view.clone();
        let mut upstreams = Upstreams::default();
        let mut version = None;
        while view.changed().await.is_ok() {
            let began = Instant::now();
            // The excerpt is a copy, because the log may block, and the builder's tasks need the view's lock.
            let excerpt = view.excerpt(version);
            let layout = &excerpt.layout;
            // A member of the center that lags shows a state from before this broker's registration.
            if layout.revision < self.session.member().epoch {
                continue;
            }
            version = Some(excerpt.version);
            let leaders = self.with(|state| {
                state.journal.learn_names(layout);
                state.core.apply_excerpt(layout, excerpt.changed.as_deref());
                state.revision = layout.revision;
                state.config_version = layout.config_version();
                if !state.core.crashed_peers().is_empty() {
                    self.has_crash_news.notify_one();
                }
                state.core.followed.clone()
            });
            machines.update(&self, layout);
            self.with(|state| state.journal.forget_deleted(layout));
            upstreams.update(&self, layout, &leaders);
            sleep((LAYOUT_PAUSE_FACTOR * began.elapsed()).min(LAYOUT_PAUSE_MAX)).await;
        }
    }

    /// Waits until a sync is wanted. Meanwhile it polls a log that `is_braked`, since nothing says when that has room.
    async fn await_due_sync(&self, is_braked: &mut bool) {
        while *is_braked {
            *is_braked = !self.with(|state| state.core.poll_log_room());
            if !*is_braked {
                self.sync_began.notify_waiters();
            } else if timeout(ROOM_INTERVAL, self.wants_sync.notified())
                .await
                .is_ok()
            {
                return;
            }
        }
        self.wants_sync.notified().await;
    }

    async fn sync(self: Arc<Self>) {
        let mut is_braked = false;
        loop {
            self.await_due_sync(&mut is_braked).await;
            // The records go to the followers first, in case the log syncs on this thread.
            tokio::task::yield_now().await;
            let began = Instant::now();
            let Some(job) = self.with(|state| state.core.start_sync()) else {
                continue;
            };
            is_braked = !self.state.lock().core.has_room(Lane::Main);
            self.sync_began.notify_waiters();
            let Ok(result) = spawn_blocking(job).await else {
                return;
            };
            self.meters.lock().syncs.observe(began.elapsed());
            self.with(|state| {
                state.synced = Instant::now();
                state.core.finish_sync(result);
            });
        }
    }

    async fn tick(self: Arc<Self>) {
        let mut last = Instant::now();
        let mut next_second = last;
        let mut time = Duration::ZERO;
        loop {
            let pause_ms = self.with(|state| {
                while state.jobs.try_join_next().is_some() {}
                // A tick counts for at most a second. Otherwise, after this thread was blocked, followers would seem
                // late and syncs slow.
                time += std::mem::replace(&mut last, Instant::now())
                    .elapsed()
                    .min(SECOND);
                let now_ms = time.as_millis() as u64;
                state.reference.lock().tick(now_ms);
                let center_ms = state.reference.lock().times();
                state.core.set_clocks(clock::unix_ms(), center_ms);
                let lease = state.tick_lease();
                let pause_ms = state.core.tick(now_ms);
                if !lease.allows_requests() {
                    state.readers.clear();
                }
                if Instant::now() >= next_second {
                    next_second = Instant::now() + SECOND;
                    state.journal.end_second();
                    state.core.set_stuck_reads(self.disk_reads.stuck_shards());
                    state.core.probe_log();
                    // Records expire only under a lease. A broker that is cut off may have missed that the retention
                    // was extended.
                    if lease == Lease::Held {
                        let time_ms = state.reference.lock().earliest(clock::unix_ms());
                        state.core.expire(time_ms);
                    }
                    let first_offsets = state.core.first_offsets().collect();
                    *state.first_offsets.write() = first_offsets;
                }
                pause_ms
            });
            sleep(Duration::from_millis(pause_ms)).await;
        }
    }
}
