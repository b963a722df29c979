//! The watches of a node: the product's hub, given its turns on the virtual clock, and a stream for each watcher that
//! is connected.

use super::{Halt, Running};
use crate::counters::Count;
use crate::queue::{MILLI, Micros, SECOND};
use crate::rng::Dice;
use crate::world::{Around, Event};
use placement_center::machine::Published;
use placement_center::watch::simulation::Stage;
use placement_center::watch::{Hub, Limits, Parts, Spec, Subscription, Tuning};
use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use storage::StateStore;

/// Mean time until the hub gets its turn.
const TURN_MEAN: Micros = MILLI;
/// Notices that a stream takes at once, at most.
const TAKEN_MAX: u64 = 4;
/// Times that a stream has taken something and then takes nothing for a while, in a thousand.
const REST_PER_MILLE: u64 = 20;

/// What a watcher asks of a member it is connected to, or wants to be.
#[derive(Clone, Debug)]
pub(crate) enum Ask {
    Create(Box<Spec>),
    Cancel(i64),
    Progress,
    /// The connection ends.
    Leave,
}

/// The hub of one run, and who is connected to it.
pub(super) struct Watches {
    hub: Hub,
    stage: Stage,
    streams: BTreeMap<usize, Stream>,
    turn_due: bool,
    dice: Dice,
}

struct Stream {
    session: u64,
    subscription: Subscription,
    /// When the notice before arrives: none overtakes another.
    latest: Micros,
    /// It takes nothing until then.
    rests_until: Micros,
}

impl Watches {
    pub(super) fn new(state: &StateStore, published: &Published, parts: (Tuning, Dice)) -> Watches {
        let (tuning, dice) = parts;
        let (hub, stage) = Stage::new(Parts {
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
            stage,
            streams: BTreeMap::new(),
            turn_due: false,
            dice,
        }
    }

    /// Hands requests to the hub, which has room for many more than there are.
    fn send(subscription: &mut Subscription) {
        let mut task = Context::from_waker(Waker::noop());
        let sent = subscription.poll_ready(&mut task);
        assert!(
            matches!(sent, Poll::Ready(Ok(()))),
            "the hub takes requests"
        );
    }

    /// Streams take what waits for them; returns whether there was something.
    fn take(&mut self, around: &mut Around) -> bool {
        let mut has_taken = false;
        for (watcher, stream) in &mut self.streams {
            if around.now < stream.rests_until {
                continue;
            }
            if !around.healed && self.dice.chance(REST_PER_MILLE) {
                stream.rests_until = around.now + self.dice.around(SECOND);
            }
            for _ in 0..self.dice.between(1, TAKEN_MAX) {
                let mut task = Context::from_waker(Waker::noop());
                let Poll::Ready(Ok(notice)) = stream.subscription.poll_notice(&mut task) else {
                    break;
                };
                has_taken = true;
                let delay = around.options.network.delay_min + self.dice.below(2 * MILLI);
                stream.latest = stream.latest.max(around.now + delay);
                let told = Event::Told {
                    watcher: *watcher,
                    session: stream.session,
                    notice: Box::new(notice),
                };
                around.queue.push(stream.latest, told);
            }
        }
        has_taken
    }

    /// Counts what the hub has done since `before`.
    fn count(&self, before: [u64; 2], around: &mut Around) {
        let counts = [Count::WatchReplays, Count::WatchersFellBehind];
        for (count, (before, now)) in counts.into_iter().zip(before.into_iter().zip(self.done())) {
            (before..now).for_each(|_| around.count(count));
        }
    }

    fn done(&self) -> [u64; 2] {
        let figures = self.hub.figures();
        [&figures.replays, &figures.fell_behind].map(|figure| figure.load(Relaxed))
    }
}

impl Running {
    /// A watcher asks for something.
    pub(crate) fn hear(
        &mut self,
        around: &mut Around,
        (watcher, session): (usize, u64),
        ask: Ask,
    ) -> Result<(), Halt> {
        let watches = &mut self.watches;
        let known = watches.streams.get_mut(&watcher);
        if known
            .as_ref()
            .is_some_and(|stream| stream.session > session)
        {
            // It comes late: the watcher has gone on with another connection.
            return Ok(());
        }
        let known = known.filter(|stream| stream.session == session);
        match (ask, known) {
            (Ask::Create(spec), _) => {
                let mut subscription = watches.hub.open(false);
                Watches::send(&mut subscription);
                subscription.create(None, Ok(*spec));
                Watches::send(&mut subscription);
                let stream = Stream {
                    session,
                    subscription,
                    latest: 0,
                    rests_until: 0,
                };
                watches.streams.insert(watcher, stream);
            }
            (Ask::Cancel(watch_id), Some(stream)) => {
                stream.subscription.cancel(watch_id);
                Watches::send(&mut stream.subscription);
            }
            (Ask::Progress, Some(stream)) => {
                stream.subscription.ask_progress();
                Watches::send(&mut stream.subscription);
            }
            (Ask::Leave, Some(_)) => drop(watches.streams.remove(&watcher)),
            (_, None) => return Ok(()),
        }
        self.order_turn(around);
        Ok(())
    }

    /// Whether anybody is connected to watch.
    pub(super) fn is_watched(&self) -> bool {
        !self.watches.streams.is_empty()
    }

    /// Something changed that watchers may have to hear of.
    pub(super) fn wake_watches(&mut self, around: &mut Around) {
        if self.is_watched() {
            self.order_turn(around);
        }
    }

    fn order_turn(&mut self, around: &mut Around) {
        let watches = &mut self.watches;
        if !std::mem::replace(&mut watches.turn_due, true) {
            let delay = 1 + watches.dice.around(TURN_MEAN);
            around.after(delay, Event::Watch(self.run));
        }
    }

    /// The hub has its turn, and streams take what waits for them.
    pub(crate) fn watch(&mut self, around: &mut Around) -> Result<(), Halt> {
        let now = Duration::from_micros(around.now - self.started);
        let watches = &mut self.watches;
        watches.turn_due = false;
        let done = watches.done();
        let mut is_busy = watches.stage.turn(now);
        // Reads of the past take a while, and so does what they find: the store goes on meanwhile.
        if watches.dice.chance(500) {
            watches.stage.read();
        }
        if watches.dice.chance(500) {
            watches.stage.arrive();
        }
        is_busy |= watches.take(around) | watches.stage.is_reading();
        watches.count(done, around);
        if is_busy {
            self.order_turn(around);
        }
        Ok(())
    }
}
