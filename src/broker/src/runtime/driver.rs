//! The thread that owns the core: it passes in calls, layouts, the time and the results of syncs, and carries out the
//! events.

use std::collections::{BTreeMap, HashMap};
use std::convert::Infallible;
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use parking_lot::Mutex;
use placement_client::broker::{Broker as Session, LeadershipLease};
use placement_client::cluster::ClusterView;
use tokio::sync::{Notify, Semaphore, mpsc, oneshot, watch};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep};

use super::peers::{self, Upstreams};
use super::tls::Identity;
use crate::core::{Core, Event, Link, Report};
use crate::{Error, ShardId, clock};

const CALLS_MAX: usize = 1_024;
/// Reports about single shards that are in flight. They share a connection with the heartbeats.
const REPORTS_MAX: usize = 64;
/// No more records are taken while this many bytes wait for a sync.
const UNSYNCED_BYTES_MAX: u64 = 16 << 20;
/// A disk that fails does so for thousands of replicas at once, and the center has the state of each.
const WARNINGS_PER_SECOND: u32 = 10;
const SECOND: Duration = Duration::from_secs(1);
/// With thousands of replicas a layout takes long to apply. The pause after one is this many times as long.
const LAYOUT_PAUSE_FACTOR: u32 = 10;
const LAYOUT_PAUSE_MAX: Duration = Duration::from_millis(100);

type Call = Box<dyn FnOnce(&mut State) + Send>;

/// Runs functions on the driver's thread.
#[derive(Clone)]
pub(super) struct Calls(mpsc::Sender<Call>);

pub(super) fn stopped() -> Error {
    Error::unavailable("the broker has stopped")
}

impl Calls {
    pub(super) fn new() -> (Calls, mpsc::Receiver<Call>) {
        let (sender, receiver) = mpsc::channel(CALLS_MAX);
        (Calls(sender), receiver)
    }

    pub(super) async fn send(
        &self,
        call: impl FnOnce(&mut State) + Send + 'static,
    ) -> Result<(), Error> {
        self.0.send(Box::new(call)).await.map_err(|_| stopped())
    }

    pub(super) async fn ask<T: Send + 'static>(
        &self,
        call: impl FnOnce(&mut State) -> T + Send + 'static,
    ) -> Result<T, Error> {
        let (reply, result) = oneshot::channel();
        self.send(move |state| drop(reply.send(call(state))))
            .await?;
        result.await.map_err(|_| stopped())
    }
}

pub(super) struct State {
    pub(super) core: Core,
    pub(super) lease: LeadershipLease,
    pub(super) reference: Arc<Mutex<clock::Reference>>,
    /// Of the last layout that was applied.
    pub(super) revision: u64,
    /// By ticket.
    pub(super) appends: HashMap<u64, oneshot::Sender<Result<u64, Error>>>,
    /// Dropping one wakes the readers that wait at the end of its shard.
    pub(super) readers: HashMap<ShardId, watch::Sender<()>>,
    /// The number of each link's newest stream, and its task if that waits for a message.
    pub(super) streams: BTreeMap<Link, (u64, Option<Waker>)>,
    reports: JoinSet<()>,
    warnings: u32,
    is_poisoned: bool,
}

pub(super) struct Driver {
    /// Only this thread locks it, but tonic's streams must be `Send`.
    state: Mutex<State>,
    pub(super) session: Arc<Session>,
    pub(super) view: ClusterView,
    pub(super) identity: Option<Identity>,
    calls: Calls,
    /// The caller's runtime, which has the connections to the center.
    outside: tokio::runtime::Handle,
    report_permits: Arc<Semaphore>,
    wants_sync: Notify,
    sync_began: Notify,
}

/// What other threads send to the driver.
pub(super) struct Inputs {
    pub(super) calls: mpsc::Receiver<Call>,
    pub(super) connections: mpsc::Receiver<std::net::TcpStream>,
    pub(super) stop: oneshot::Receiver<Infallible>,
}

impl Driver {
    pub(super) fn new(
        core: Core,
        session: Arc<Session>,
        view: ClusterView,
        identity: Option<Identity>,
        calls: Calls,
        reference: Arc<Mutex<clock::Reference>>,
    ) -> Driver {
        let state = State {
            core,
            lease: session.lease(),
            reference,
            revision: 0,
            appends: HashMap::new(),
            readers: HashMap::new(),
            streams: BTreeMap::new(),
            reports: JoinSet::new(),
            warnings: 0,
            is_poisoned: false,
        };
        Driver {
            state: Mutex::new(state),
            session,
            view,
            identity,
            calls,
            outside: tokio::runtime::Handle::current(),
            report_permits: Arc::new(Semaphore::new(REPORTS_MAX)),
            wants_sync: Notify::new(),
            sync_began: Notify::new(),
        }
    }

    /// Blocks until it is stopped, and closes the log.
    pub(super) fn run(self, inputs: Inputs) -> Result<(), Error> {
        let driver = Arc::new(self);
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .thread_name("broker-sync")
            .build()
            .map_err(Error::cannot("start a runtime"))?;
        runtime.block_on(async {
            let mut tasks = JoinSet::new();
            tasks.spawn(Arc::clone(&driver).serve_calls(inputs.calls));
            tasks.spawn(Arc::clone(&driver).apply_layouts());
            tasks.spawn(Arc::clone(&driver).sync());
            tasks.spawn(Arc::clone(&driver).tick());
            tasks.spawn(peers::serve(Arc::clone(&driver), inputs.connections));
            tokio::select! {
                biased;
                _ = inputs.stop => Ok(()),
                ended = tasks.join_next() => {
                    Err(Error::Fatal(format!("a task of the broker has ended: {ended:?}")))
                }
            }
        })?;
        // Waits for the running sync.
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

    /// Runs `call`, and carries out what follows from it.
    pub(super) fn with<T>(&self, call: impl FnOnce(&mut State) -> T) -> T {
        let state = &mut *self.state.lock();
        // After a panic in any task, such as in the builder's log, every other one fails too.
        assert!(
            !std::mem::replace(&mut state.is_poisoned, true),
            "the log or the core has panicked"
        );
        let result = call(state);
        state.is_poisoned = false;
        for event in state.core.take_events() {
            match event {
                Event::Appended(ticket, result) => drop(
                    state
                        .appends
                        .remove(&ticket)
                        .map(|reply| reply.send(result)),
                ),
                Event::Advanced(shard) => drop(state.readers.remove(&shard)),
                Event::Report(report) => {
                    drop(state.reports.spawn_on(self.send(report), &self.outside))
                }
                Event::Warning(ShardId { group, number }, text) => {
                    state.warnings += 1;
                    if state.warnings <= WARNINGS_PER_SECOND {
                        log::warn!("shard {number} of group id {group}: {text}");
                    }
                }
            }
        }
        for link in state.core.ready_links() {
            if let Some(waker) = state
                .streams
                .get_mut(&link)
                .and_then(|(_, waker)| waker.take())
            {
                waker.wake();
            }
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

    /// Waits while the disk is behind.
    pub(super) async fn has_room(&self) {
        while self.state.lock().core.unsynced_bytes() > UNSYNCED_BYTES_MAX {
            self.sync_began.notified().await;
        }
    }

    async fn serve_calls(self: Arc<Self>, mut calls: mpsc::Receiver<Call>) {
        while let Some(call) = calls.recv().await {
            self.has_room().await;
            self.with(call);
        }
    }

    async fn apply_layouts(self: Arc<Self>) {
        let mut view = self.view.clone();
        let mut upstreams = Upstreams::default();
        loop {
            let pause = match view.changed().await {
                Err(_) => return,
                // A member that lags shows a state from before this registration.
                Ok(layout) if layout.revision < self.session.member().epoch => continue,
                Ok(layout) => {
                    let began = Instant::now();
                    self.with(|state| {
                        state.core.apply(&layout);
                        state.revision = layout.revision;
                    });
                    self.session
                        .acted_on(layout.revision, layout.config_version());
                    upstreams.update(&self, &layout);
                    (LAYOUT_PAUSE_FACTOR * began.elapsed()).min(LAYOUT_PAUSE_MAX)
                }
            };
            sleep(pause).await;
        }
    }

    async fn sync(self: Arc<Self>) {
        loop {
            self.wants_sync.notified().await;
            // The records go to the followers first, in case the log syncs on this thread.
            tokio::task::yield_now().await;
            let Some(job) = self.with(|state| state.core.start_sync()) else {
                continue;
            };
            self.sync_began.notify_waiters();
            let Ok(result) = spawn_blocking(job).await else {
                return;
            };
            self.with(|state| state.core.finish_sync(result));
        }
    }

    async fn tick(self: Arc<Self>) {
        let origin = Instant::now();
        let mut next_second = origin;
        loop {
            let pause_ms = self.with(|state| {
                while state.reports.try_join_next().is_some() {}
                let now_ms = origin.elapsed().as_millis() as u64;
                state.reference.lock().tick(now_ms);
                state.core.set_wall_clock(clock::unix_ms());
                let pause_ms = state.core.tick(now_ms);
                if !state.lease.holds() {
                    state.readers.clear();
                }
                if Instant::now() >= next_second {
                    next_second = Instant::now() + SECOND;
                    state.warnings = 0;
                    state.core.probe_log();
                    // A broker that is cut off may have missed that the retention was extended.
                    if state.lease.holds() {
                        let time_ms = state.reference.lock().earliest(clock::unix_ms());
                        state.core.expire(time_ms);
                    }
                }
                pause_ms
            });
            sleep(Duration::from_millis(pause_ms)).await;
        }
    }
}
