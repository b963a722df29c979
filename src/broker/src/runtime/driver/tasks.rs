//! The loops on the driver's thread. They pass calls, layouts, the results of syncs and the time to the core.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use placement_client::cluster::Layout;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep, timeout};

use super::calls::Call;
use super::state::State;
use super::{Driver, machines};
use crate::core::{Lane, Lease};
use crate::{Error, clock};

/// How long one queue of calls is served before it yields to the driver's other tasks.
const TIME_SLICE: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);
/// The pause after a layout is this many times as long as applying it took. With thousands of replicas a layout takes
/// long to apply, and must leave time for the other tasks.
const LAYOUT_PAUSE_FACTOR: u32 = 10;
const LAYOUT_PAUSE_MAX: Duration = Duration::from_millis(100);
/// How often a log without room is asked again.
const ROOM_INTERVAL: Duration = Duration::from_millis(1);

/// What other threads send to the driver.
pub(crate) struct Inputs {
    pub(crate) calls: Vec<mpsc::Receiver<Call>>,
    pub(crate) stop: oneshot::Receiver<!>,
}

/// Runs after the core has applied a layout, and gets the brokers to which this one then needs a connection.
pub(crate) type OnLayout = Box<dyn FnMut(&Layout, &BTreeSet<u32>) + Send>;

impl Driver {
    /// Runs the driver on the current thread until it is stopped, and then closes the log.
    ///
    /// `start_links` spawns the tasks that exchange messages with other brokers. The driver fails if one of them ends.
    pub(crate) fn run(
        self,
        inputs: Inputs,
        start_links: impl FnOnce(&Arc<Driver>, &mut JoinSet<()>) -> OnLayout,
    ) -> Result<(), Error> {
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
            let on_layout = start_links(&driver, &mut tasks);
            tasks.spawn(Arc::clone(&driver).apply_layouts(on_layout));
            tasks.spawn(Arc::clone(&driver).sync());
            tasks.spawn(Arc::clone(&driver).tick());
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

    async fn apply_layouts(self: Arc<Self>, mut on_layout: OnLayout) {
        let mut machines = machines::Tasks::new(self.machines.clone());
        let mut view = self.view.clone();
        let mut earlier = None;
        while tokio::select! {
            changed = view.changed() => changed.is_ok(),
            () = self.has_new_upstreams.notified() => true,
        } {
            let began = Instant::now();
            // The excerpt is a copy, because the log may block, and the application's tasks need the view's lock.
            let excerpt = view.next_excerpt(earlier.take());
            let layout = &excerpt.layout;
            // A member of the center that lags shows a state from before this broker's registration.
            if layout.revision < self.session.member().epoch {
                continue;
            }
            let leaders = self.with(|state| {
                let (shards, groups) = (excerpt.changed.as_deref(), &excerpt.changed_groups);
                state.journal.learn_names(layout, groups);
                state.core.apply_excerpt(layout, shards, groups);
                state.revision = layout.revision;
                state.config_version = layout.config_version();
                if !state.core.crashed_peers().is_empty() || !state.core.silent_peers().is_empty() {
                    self.has_crash_news.notify_one();
                }
                self.publish_beats(state);
                state.core.upstreams()
            });
            machines.update(&self, layout);
            self.with(|state| state.journal.forget_deleted(layout));
            on_layout(layout, &leaders);
            self.layout_revision.send_replace(layout.revision);
            earlier = Some(excerpt.without_shards());
            sleep((LAYOUT_PAUSE_FACTOR * began.elapsed()).min(LAYOUT_PAUSE_MAX)).await;
        }
    }

    fn publish_beats(&self, state: &State) {
        let beats = state.core.beats().map(|beat| (beat.to.node, beat));
        *self.beats.lock() = beats.collect();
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
                self.publish_beats(state);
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
