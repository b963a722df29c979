//! What the hub does when something has happened, a bounded amount at a time. It waits for nothing and has no clock:
//! [`super::run`] waits on its behalf, and [`super::simulation`] lets somebody else say what happens when.

use super::catch_up::{Source, Step, Stepped};
use super::core::Core;
use super::core::register::Creation;
use super::hub::{Command, Parts};
use super::metrics::Figures;
use super::recent::{Next, Recent};
use super::signals::Signals;
use crate::kv;
use std::sync::Arc;
use std::time::Duration;
use storage::StateStore;

/// Revisions distributed before anything else gets its turn: a fraction of a millisecond.
const REVISIONS_AT_ONCE: usize = 256;

/// The watchers, and what they are told from.
#[derive(Debug)]
pub(super) struct Desk {
    core: Core,
    state: State,
    signals: Arc<Signals>,
    is_watching: bool,
}

/// What the hub reads.
struct State {
    store: StateStore,
    published: Arc<kv::Published>,
    recent: Arc<Recent>,
}

impl std::fmt::Debug for State {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("State")
    }
}

/// What a turn leaves to be done.
#[derive(Debug)]
pub(super) struct Turn {
    /// Reads of the store that take their time, and belong elsewhere.
    pub(super) steps: Vec<Step>,
    /// There is more to do at once.
    pub(super) has_more: bool,
}

impl Desk {
    pub(super) fn new(parts: Parts, signals: Arc<Signals>, figures: Arc<Figures>) -> Desk {
        Desk {
            core: Core::new(parts.limits, parts.tuning, figures),
            state: State {
                store: parts.state,
                published: parts.published,
                recent: parts.recent,
            },
            signals,
            is_watching: false,
        }
    }

    /// What streams have to say.
    pub(super) fn signals(&self) -> &Signals {
        &self.signals
    }

    /// Where new revisions come from.
    pub(super) fn recent(&self) -> &Recent {
        &self.state.recent
    }

    /// What steps read.
    pub(super) fn store(&self) -> &StateStore {
        &self.state.store
    }

    /// Does a bounded amount of what can be done. Orders `steps_max` steps at most.
    pub(super) fn turn(&mut self, steps_max: usize) -> Turn {
        let signalled = self.signals.take();
        for stream in signalled.gone {
            self.core.close(stream);
        }
        for stream in signalled.have_room {
            self.core.has_room(stream);
        }
        self.watch_if_needed();
        let distributes = self.distribute();
        let mut turn = self.catch_up(steps_max);
        turn.has_more |= distributes;
        self.core.answer_progress();
        turn
    }

    fn watch_if_needed(&mut self) {
        let is_watching = self.core.is_watching();
        if std::mem::replace(&mut self.is_watching, is_watching) != is_watching {
            self.state.recent.watch(is_watching);
        }
    }

    /// Tells synced watchers of new revisions; returns whether there may be more.
    fn distribute(&mut self) -> bool {
        if !self.core.is_watching() {
            return false;
        }
        match self
            .state
            .recent
            .next(self.core.distributed(), REVISIONS_AT_ONCE)
        {
            Next::Nothing => false,
            Next::Revisions(revisions) => {
                for revision in &revisions {
                    self.core.distribute(revision);
                }
                revisions.len() == REVISIONS_AT_ONCE
            }
            Next::Missing(upto) => {
                self.core.skip(upto);
                true
            }
        }
    }

    /// Brings up those who are behind.
    fn catch_up(&mut self, steps_max: usize) -> Turn {
        let inline_max = self.core.tuning().inline_revisions_max;
        let mut steps = Vec::new();
        while steps.len() < steps_max {
            let Some(step) = self.core.next_step(&self.state.recent) else {
                // Those who were looked at have no room; others may have some.
                let has_more = self.core.is_anybody_behind();
                return Turn { steps, has_more };
            };
            let Step { source, .. } = &step;
            if matches!(source, Source::Memory(revisions) if revisions.len() <= inline_max) {
                let stepped = step.run(&self.state.store);
                self.core.stepped(stepped);
                return Turn {
                    steps,
                    has_more: true,
                };
            }
            steps.push(step);
        }
        Turn {
            steps,
            has_more: false,
        }
    }

    /// Takes in a step that is done.
    pub(super) fn stepped(&mut self, stepped: Stepped) {
        self.core.stepped(stepped);
    }

    /// When [`Desk::tick`] is due, in time since the start of the hub.
    pub(super) fn tick_at(&self) -> Option<Duration> {
        self.core.tick_at()
    }

    /// It is so late since the start of the hub.
    pub(super) fn tick(&mut self, now: Duration) {
        self.core.tick(now);
    }

    /// Ends all streams.
    pub(super) fn end(&mut self) {
        self.core.end_all();
        self.state.recent.watch(false);
    }

    /// Does what a stream or an operator asks for.
    pub(super) fn command(&mut self, command: Command, now: Duration) {
        match command {
            Command::Open {
                stream,
                outbox,
                needs_leader,
            } => self.core.open(stream, outbox, needs_leader),
            Command::Create {
                stream,
                watch_id,
                spec,
            } => {
                self.learn();
                let creation = Creation {
                    watch_id,
                    spec,
                    compacted: self.state.published.compacted_revision(),
                    now,
                };
                self.core.create(stream, creation);
            }
            Command::Cancel { stream, watch_id } => {
                self.learn();
                self.core.cancel(stream, watch_id);
            }
            Command::AskProgress { stream } => {
                self.learn();
                self.core.ask_progress(stream);
            }
            Command::EndLeaderless => self.core.end_leaderless(),
            Command::Survey { request, reply_tx } => {
                self.learn();
                // Whoever asked may have gone.
                let _ = reply_tx.send(self.core.survey(request));
            }
        }
    }

    /// Learns of the newest revision. Whoever watches from here on is told of everything behind it, so events
    /// must be wanted before it is read.
    fn learn(&mut self) {
        if !std::mem::replace(&mut self.is_watching, true) {
            self.state.recent.watch(true);
        }
        self.core.learn(self.state.published.revision());
    }
}
