//! A node's watches: the production hub driven by the virtual clock, with one stream per connected watcher.

use super::{Halt, Running};
use crate::counters::Count;
use crate::queue::{MILLI, Micros, SECOND};
use crate::world::WatchCommand;
use crate::world::{Env, Event};
use state_machine::machine::StateReaders;
use state_machine::watch::simulation::SimulatedHub;
use state_machine::watch::{Hub, Limits, Parts, Subscription, Tuning};
use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use storage::StateStore;
use test_random::Random;

/// Mean delay before the hub's next turn.
const TURN_MEAN: Micros = MILLI;
/// Maximum notices that a stream reads at once.
const TAKEN_MAX: u64 = 4;
/// Per mille of reads after which a stream stalls for a while.
const STALL_PER_MILLE: u64 = 20;

/// The hub of one run and its streams.
pub(super) struct Watches {
    hub: Hub,
    driver: SimulatedHub,
    streams: BTreeMap<usize, Stream>,
    turn_due: bool,
    rng: Random,
}

struct Stream {
    session: u64,
    subscription: Subscription,
    /// Arrival time of the previous notice, to preserve order.
    latest: Micros,
    /// The stream reads nothing until this time.
    stalled_until: Micros,
}

impl Watches {
    pub(super) fn new(
        state: &StateStore,
        published: &StateReaders,
        tuning: Tuning,
        rng: Random,
    ) -> Watches {
        let (hub, driver) = SimulatedHub::new(Parts {
            state: state.clone(),
            published: published.kv.clone(),
            recent: published.recent.clone(),
            limits: Limits {
                watchers_per_stream_max: 10,
                watchers_max: 100,
                key_bytes_max: 100,
                progress_interval: Duration::from_millis(300),
            },
            tuning,
        });
        Watches {
            hub,
            driver,
            streams: BTreeMap::new(),
            turn_due: false,
            rng,
        }
    }

    /// Sends the pending request. The hub's queue is far larger than needed here.
    fn send(subscription: &mut Subscription) {
        let mut task = Context::from_waker(Waker::noop());
        let sent = subscription.poll_ready(&mut task);
        assert!(
            matches!(sent, Poll::Ready(Ok(()))),
            "the hub takes requests"
        );
    }

    /// Lets the streams read their notices. Returns whether any did.
    fn take(&mut self, env: &mut Env) -> bool {
        let mut has_taken = false;
        for (watcher, stream) in &mut self.streams {
            if env.now < stream.stalled_until {
                continue;
            }
            if !env.healed && self.rng.chance(STALL_PER_MILLE) {
                stream.stalled_until = env.now + self.rng.exponential(SECOND);
            }
            for _ in 0..self.rng.between(1, TAKEN_MAX) {
                let mut task = Context::from_waker(Waker::noop());
                let Poll::Ready(Ok(notice)) = stream.subscription.poll_notice(&mut task) else {
                    break;
                };
                has_taken = true;
                let delay = env.options.network.delay_min + self.rng.below(2 * MILLI);
                stream.latest = stream.latest.max(env.now + delay);
                let told = Event::WatchNotice {
                    watcher: *watcher,
                    session: stream.session,
                    notice: Box::new(notice),
                };
                env.queue.push(stream.latest, told);
            }
        }
        has_taken
    }

    /// Adds the hub's activity since `before` to the counters.
    fn count(&self, before: [u64; 2], env: &mut Env) {
        let counts = [Count::WatchReplays, Count::WatchersFellBehind];
        for (count, (before, now)) in counts.into_iter().zip(before.into_iter().zip(self.done())) {
            (before..now).for_each(|_| env.count(count));
        }
    }

    fn done(&self) -> [u64; 2] {
        let metrics = self.hub.metrics();
        [&metrics.replays, &metrics.fell_behind].map(|figure| figure.load(Relaxed))
    }
}

impl Running {
    /// Handles a watcher's request.
    pub(crate) fn handle_watch_request(
        &mut self,
        env: &mut Env,
        (watcher, session): (usize, u64),
        command: WatchCommand,
    ) -> Result<(), Halt> {
        let watches = &mut self.watches;
        let known = watches.streams.get_mut(&watcher);
        if known
            .as_ref()
            .is_some_and(|stream| stream.session > session)
        {
            // A late request from a connection that the watcher has since replaced.
            return Ok(());
        }
        let known = known.filter(|stream| stream.session == session);
        match (command, known) {
            (WatchCommand::Create(spec), _) => {
                let mut subscription = watches.hub.open(false);
                Watches::send(&mut subscription);
                subscription.create(None, Ok(*spec));
                Watches::send(&mut subscription);
                let stream = Stream {
                    session,
                    subscription,
                    latest: 0,
                    stalled_until: 0,
                };
                watches.streams.insert(watcher, stream);
            }
            (WatchCommand::Cancel(watch_id), Some(stream)) => {
                stream.subscription.cancel(watch_id);
                Watches::send(&mut stream.subscription);
            }
            (WatchCommand::Progress, Some(stream)) => {
                stream.subscription.request_progress();
                Watches::send(&mut stream.subscription);
            }
            (WatchCommand::Leave, Some(_)) => drop(watches.streams.remove(&watcher)),
            (_, None) => return Ok(()),
        }
        self.schedule_turn(env);
        Ok(())
    }

    /// Whether any watcher is connected.
    pub(super) fn is_watched(&self) -> bool {
        !self.watches.streams.is_empty()
    }

    /// Schedules a hub turn after a change, if any watcher is connected.
    pub(super) fn wake_watches(&mut self, env: &mut Env) {
        if self.is_watched() {
            self.schedule_turn(env);
        }
    }

    fn schedule_turn(&mut self, env: &mut Env) {
        let watches = &mut self.watches;
        if !std::mem::replace(&mut watches.turn_due, true) {
            let delay = 1 + watches.rng.exponential(TURN_MEAN);
            env.after(delay, Event::Watch(self.run));
        }
    }

    /// Runs a hub turn and lets the streams read.
    pub(crate) fn watch(&mut self, env: &mut Env) -> Result<(), Halt> {
        let now = Duration::from_micros(env.now - self.started);
        let watches = &mut self.watches;
        watches.turn_due = false;
        let done = watches.done();
        let mut is_busy = watches.driver.turn(now);
        // Delay catch-up reads and their results at random, so that the store changes in between.
        if watches.rng.chance(500) {
            watches.driver.read();
        }
        if watches.rng.chance(500) {
            watches.driver.arrive();
        }
        is_busy |= watches.take(env) | watches.driver.is_reading();
        watches.count(done, env);
        if is_busy {
            self.schedule_turn(env);
        }
        Ok(())
    }
}
