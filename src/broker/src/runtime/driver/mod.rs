//! The thread that owns the core. [`Driver::with`] passes a call in and carries out the events, and [`tasks`] has the
//! loops that make the calls. The driver knows of no connection to another broker, and of no [`Broker`](crate::Broker).

pub(super) mod answers;
pub(super) mod calls;
mod cleanings;
pub(super) mod disk_reads;
mod journal;
pub(super) mod lost_groups;
pub(super) mod machines;
pub(super) mod meters;
pub(super) mod outage;
pub(super) mod scratch;
pub(super) mod settings;
pub(super) mod state;
pub(super) mod tasks;

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use log::Level;
use parking_lot::Mutex;
use placement_client::broker::Broker as Session;
use placement_client::cluster::ClusterView;
use tokio::sync::{Notify, Semaphore, oneshot, watch};
use tokio::time::timeout;

use self::calls::Calls;
use self::disk_reads::{DiskReads, Pace};
use self::journal::Journal;
use self::lost_groups::LostGroups;
use self::meters::Meters;
use self::outage::Tenure;
use self::state::{Outlet, State};
use crate::batch::appended_at;
use crate::clock;
use crate::core::{Beat, Change, Core, Event, Lane, Read, Reader, Report};
use crate::pool::Unfinished;
use crate::state_machine::Binding;

/// The most reports about single shards that are in flight. They share a connection with the heartbeats.
const REPORTS_MAX: usize = 64;
/// The most jobs for copies and repairs that wait for the disk at a time.
const READS_MAX: usize = 2;
/// How long a lane without room waits before it asks the log again.
const ROOM_WAIT_MAX: Duration = Duration::from_millis(100);

/// What the tasks on the driver's thread share.
pub(crate) struct Driver {
    /// Only the driver's thread locks the state. The mutex is there because tonic's streams must be `Send`.
    state: Mutex<State>,
    pub(crate) session: Arc<Session>,
    pub(crate) view: ClusterView,
    /// The revision of the last layout that was applied, for callers on other threads.
    pub(crate) layout_revision: watch::Sender<u64>,
    calls: Calls,
    machines: Vec<Binding>,
    /// The version of the application.
    version: u32,
    /// The caller's runtime, which has the connections to the center.
    pub(crate) outside: tokio::runtime::Handle,
    report_permits: Arc<Semaphore>,
    pub(crate) disk_reads: Arc<DiskReads>,
    pub(crate) lost_groups: Arc<LostGroups>,
    /// Wakes the task that stores the names of the groups.
    pub(crate) has_new_groups: Arc<Notify>,
    /// Wakes the task that reports the crashed and the silent peers.
    pub(crate) has_crash_news: Arc<Notify>,
    /// Wakes the task that applies layouts, although the view has not changed.
    has_new_upstreams: Notify,
    /// The beat for each neighbor as of the last tick, for a thread that must not wait for this one.
    pub(crate) beats: Arc<Mutex<BTreeMap<u32, Beat>>>,
    pub(crate) unfinished: Unfinished,
    /// Limits the jobs for copies and repairs.
    copy_permits: Arc<Semaphore>,
    /// Limits the core's other disk reads to one at a time.
    check_permits: Arc<Semaphore>,
    cleaner: cleanings::Worker,
    pub(crate) meters: Arc<Mutex<Meters>>,
    wants_sync: Notify,
    sync_began: Notify,
}

/// The application's options that concern the driver.
pub(crate) struct DriverOptions {
    /// For how long the broker serves without the center, if at all.
    pub(crate) outage_limit: Option<Duration>,
    pub(crate) machines: Vec<Binding>,
    pub(crate) version: u32,
}

/// The log line for the beginning or the end of a silence.
fn describe(change: Change) -> (Level, String) {
    match change {
        Change::FellSilent { node, limit_ms } => (
            Level::Warn,
            format!(
                "broker {node} is silent: it has not been heard, or has not heard this one, for {limit_ms} ms"
            ),
        ),
        Change::Returned { node, silent_ms } => (
            Level::Info,
            format!("broker {node} is heard again after {silent_ms} ms"),
        ),
    }
}

impl Driver {
    pub(crate) fn new(
        core: Core,
        session: Arc<Session>,
        view: ClusterView,
        calls: Calls,
        options: DriverOptions,
        unfinished: Unfinished,
    ) -> io::Result<Driver> {
        let tenure = Tenure::new(session.lease(), options.outage_limit);
        let state = State::new(core, tenure, Journal::start(unfinished.clone())?);
        Ok(Driver {
            has_crash_news: Arc::default(),
            has_new_upstreams: Notify::new(),
            beats: Arc::default(),
            state: Mutex::new(state),
            disk_reads: Arc::default(),
            lost_groups: Arc::new(LostGroups::new(options.machines.clone())),
            machines: options.machines,
            version: options.version,
            has_new_groups: Arc::default(),
            unfinished,
            session,
            view,
            layout_revision: watch::Sender::new(0),
            calls,
            outside: tokio::runtime::Handle::current(),
            report_permits: Arc::new(Semaphore::new(REPORTS_MAX)),
            copy_permits: Arc::new(Semaphore::new(READS_MAX)),
            check_permits: Arc::new(Semaphore::new(1)),
            meters: Arc::default(),
            cleaner: cleanings::Worker::default(),
            wants_sync: Notify::new(),
            sync_began: Notify::new(),
        })
    }

    pub(crate) fn tenure(&self) -> Tenure {
        self.state.lock().tenure.clone()
    }

    /// The limit in effect, if this broker watches for silence.
    pub(crate) fn silence_limit_ms(&self) -> Option<u64> {
        self.state.lock().core.silence_limit_ms()
    }

    /// The clock against which the wall clock is checked.
    pub(crate) fn reference(&self) -> Arc<Mutex<clock::Reference>> {
        Arc::clone(&self.state.lock().reference)
    }

    /// Runs `call` on the state, and then carries out the core's events, reads and messages, and requests a sync if one
    /// is due.
    pub(crate) fn with<T>(&self, call: impl FnOnce(&mut State) -> T) -> T {
        let state = &mut *self.state.lock();
        // After a panic in any task, such as in the application's log, every other task fails too.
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
                Event::Appended(ticket, result) => {
                    state.complete_append(ticket, result.map(|offset| appended_at(offset, 0)))
                }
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
        for change in state.core.take_silence_changes() {
            let (level, line) = describe(change);
            state.journal.write_line(level, line);
            self.has_crash_news.notify_one();
        }
        if state.core.take_upstream_change() {
            self.has_new_upstreams.notify_one();
        }
        for read in state.core.take_reads() {
            state.jobs.spawn(self.read(read));
        }
        if let Some(step) = state.core.take_cleaning() {
            let cleaning = self.cleaner.clone().run(
                step,
                state.synced,
                self.calls.clone(),
                self.outside.clone(),
            );
            state.jobs.spawn(cleaning);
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
    pub(crate) async fn has_room(&self, lane: Lane) {
        while !self.state.lock().core.has_room(lane) {
            // A log can lose its room without a sync, and then nothing notifies.
            let _ = timeout(ROOM_WAIT_MAX, self.sync_began.notified()).await;
        }
    }
}
