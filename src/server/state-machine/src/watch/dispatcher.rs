//! The hub's event handling, in bounded units of work. It never blocks and has no clock: [`super::run`] drives it in
//! production and [`super::simulation`] in the simulator.

use super::catch_up::{Source, Step, StepResult};
use super::core::Core;
use super::core::register::CreateRequest;
use super::hub::{Command, Parts};
use super::metrics::WatchMetrics;
use super::recent::{Next, RevisionBuffer};
use super::signals::Signals;
use crate::kv;
use std::sync::Arc;
use std::time::Duration;
use storage::StateStore;

/// Revisions distributed per turn, a fraction of a millisecond of work.
const REVISIONS_AT_ONCE: usize = 256;

/// Connects the watchers to their event sources.
#[derive(Debug)]
pub(super) struct Dispatcher {
    core: Core,
    sources: Sources,
    signals: Arc<Signals>,
    is_watching: bool,
}

/// The hub's event sources.
struct Sources {
    store: StateStore,
    published: Arc<kv::KvReader>,
    recent: Arc<RevisionBuffer>,
}

impl std::fmt::Debug for Sources {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("Sources")
    }
}

/// The work left over from a turn.
#[derive(Debug)]
pub(super) struct PendingWork {
    /// Catch-up steps that are too slow to run inline.
    pub(super) steps: Vec<Step>,
    /// Another turn should run immediately.
    pub(super) has_more: bool,
}

impl Dispatcher {
    pub(super) fn new(
        parts: Parts,
        signals: Arc<Signals>,
        metrics: Arc<WatchMetrics>,
    ) -> Dispatcher {
        Dispatcher {
            core: Core::new(parts.limits, parts.tuning, metrics),
            sources: Sources {
                store: parts.state,
                published: parts.published,
                recent: parts.recent,
            },
            signals,
            is_watching: false,
        }
    }

    /// Signals from the streams.
    pub(super) fn signals(&self) -> &Signals {
        &self.signals
    }

    /// The buffer of new revisions.
    pub(super) fn recent(&self) -> &RevisionBuffer {
        &self.sources.recent
    }

    /// The store that catch-up steps read.
    pub(super) fn store(&self) -> &StateStore {
        &self.sources.store
    }

    /// Does a bounded amount of work and returns at most `steps_max` steps.
    pub(super) fn turn(&mut self, steps_max: usize) -> PendingWork {
        let signalled = self.signals.take();
        for stream in signalled.gone {
            self.core.close(stream);
        }
        for stream in signalled.have_room {
            self.core.unpark(stream);
        }
        self.watch_if_needed();
        let distributes = self.distribute();
        let mut turn = self.catch_up(steps_max);
        turn.has_more |= distributes;
        self.core.serve_progress_requests();
        self.core
            .pass_compaction(self.sources.published.compacted_revision());
        turn
    }

    fn watch_if_needed(&mut self) {
        let is_watching = self.core.is_watching();
        if std::mem::replace(&mut self.is_watching, is_watching) != is_watching {
            self.sources.recent.watch(is_watching);
        }
    }

    /// Delivers new revisions to synced watchers. Returns whether more may be pending.
    fn distribute(&mut self) -> bool {
        if !self.core.is_watching() {
            return false;
        }
        match self
            .sources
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

    /// Schedules catch-up steps, or runs a small one inline.
    fn catch_up(&mut self, steps_max: usize) -> PendingWork {
        let inline_max = self.core.tuning().inline_revisions_max;
        let mut steps = Vec::new();
        while steps.len() < steps_max {
            let Some(step) = self.core.next_step(&self.sources.recent) else {
                // The candidates examined have no room, but others may.
                let has_more = self.core.has_lagging();
                return PendingWork { steps, has_more };
            };
            let Step { source, .. } = &step;
            if matches!(source, Source::Memory(revisions) if revisions.len() <= inline_max) {
                let result = step.run(&self.sources.store);
                self.core.finish_step(result);
                return PendingWork {
                    steps,
                    has_more: true,
                };
            }
            steps.push(step);
        }
        PendingWork {
            steps,
            has_more: false,
        }
    }

    /// Applies the result of a step.
    pub(super) fn finish_step(&mut self, result: StepResult) {
        self.core.finish_step(result);
    }

    /// When [`Dispatcher::tick`] is next due, as time since the hub started.
    pub(super) fn tick_at(&self) -> Option<Duration> {
        self.core.tick_at()
    }

    /// Advances the clock to `now`, the time since the hub started.
    pub(super) fn tick(&mut self, now: Duration) {
        self.core.tick(now);
    }

    /// Ends all streams.
    pub(super) fn end(&mut self) {
        self.core.end_all();
        self.sources.recent.watch(false);
    }

    /// Handles a request from a stream or an operator.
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
                self.observe_latest();
                let creation = CreateRequest {
                    watch_id,
                    spec,
                    compacted: self.sources.published.compacted_revision(),
                    now,
                };
                self.core.create(stream, creation);
            }
            Command::Cancel { stream, watch_id } => {
                self.observe_latest();
                self.core.cancel(stream, watch_id);
            }
            Command::AskProgress { stream } => {
                self.observe_latest();
                self.core.request_progress(stream);
            }
            Command::EndLeaderless => self.core.end_leaderless(),
            Command::WatcherList { request, reply_tx } => {
                self.observe_latest();
                // The caller may have gone away.
                let _ = reply_tx.send(self.core.list_watchers(request));
            }
        }
    }

    /// Reads the latest revision. A new watcher must receive everything after it, so event collection is enabled first.
    fn observe_latest(&mut self) {
        if !std::mem::replace(&mut self.is_watching, true) {
            self.sources.recent.watch(true);
        }
        self.core.observe_latest(self.sources.published.revision());
    }
}
