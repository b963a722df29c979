//! The states of one broker's turn in a rolling restart. This file follows the broker's process, and the parent module
//! chooses the [`Stage`] while that process serves.
//!
//! ```text
//! Stopping ──> Serving <──> ShutDown or Crashed
//!                 │
//!                 └ AwaitingShards ──> AwaitingCanaries ──> Soaking ──> Passed
//! ```
//!
//! Each new process begins at `AwaitingShards`, and trouble with a shard leads back there from every stage.

use super::Phase;
use placement_model::entity::*;
use placement_model::{Session, State};
use std::collections::BTreeSet;

/// What the process of a turn's broker is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TurnState {
    /// No new process has served yet.
    Stopping {
        previous: PreviousTurn,
        /// When the center was first seen to have deleted the broker, as it does with an ephemeral worker.
        deleted_at: Option<Millis>,
    },
    /// A new process serves.
    Serving {
        /// The broker's new registration, or the registration of the worker that replaces it.
        process: Session,
        stage: Stage,
    },
    /// A new process has served, and has then begun a graceful shutdown.
    ShutDown {
        /// When the center was first seen to have deleted the broker, as it does with an ephemeral worker.
        deleted_at: Option<Millis>,
    },
    /// A new process has served, and has then stopped without a shutdown.
    Crashed,
}

/// How far the test of a serving process has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// Shards that the broker has handed over, or that may run the new version, are starting or recovering.
    AwaitingShards,
    /// The worker was given canaries, which are starting.
    AwaitingCanaries,
    /// The broker and the shards work, and have to keep working until this time.
    Soaking { until: Millis },
    /// The restart may go on to the next broker.
    Passed,
}

impl From<Stage> for Phase {
    fn from(stage: Stage) -> Phase {
        match stage {
            Stage::AwaitingShards => Phase::Returned,
            Stage::AwaitingCanaries => Phase::Canary,
            Stage::Soaking { until } => Phase::Soaking(until),
            Stage::Passed => Phase::Passed,
        }
    }
}

/// How the turn before the current turn has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PreviousTurn {
    /// This Raft leader has seen no earlier turn of the restart.
    Unknown,
    /// A new process of the previous broker has served.
    Returned,
    /// No new process of the previous broker has served, so it was probably skipped as scaled in.
    NeverReturned,
}

/// Whether anything has gone wrong in a turn. A failure is remembered through all later states of the turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum History {
    Clean,
    /// The process has crashed, a shard has failed or a follower has stopped. The turn is then neither skipped nor cut
    /// short by its timeout.
    Failed,
}

/// The state of one turn, with the data that all of its states need.
#[derive(Debug)]
pub(super) struct TurnProgress {
    /// The broker's registration from before the restart, which identifies the turn.
    pub broker: Session,
    pub state: TurnState,
    pub history: History,
    /// The shards that the broker has handed over in this turn. A worker's canaries are chosen among them.
    pub handed_over: BTreeSet<ShardId>,
    /// The handed-over shards and the canaries that do not work on their new leader yet.
    pub starting: BTreeSet<ShardId>,
}

impl TurnProgress {
    /// Begins the first turn that this Raft leader sees of a restart.
    pub fn first(broker: Session) -> TurnProgress {
        TurnProgress::new(broker, PreviousTurn::Unknown)
    }

    /// Begins the turn of `broker`, which follows this turn.
    pub fn next(&self, broker: Session) -> TurnProgress {
        let previous = match self.state {
            TurnState::Stopping { .. } => PreviousTurn::NeverReturned,
            TurnState::Serving { .. } | TurnState::ShutDown { .. } | TurnState::Crashed => {
                PreviousTurn::Returned
            }
        };
        TurnProgress::new(broker, previous)
    }

    fn new(broker: Session, previous: PreviousTurn) -> TurnProgress {
        TurnProgress {
            broker,
            state: TurnState::Stopping {
                previous,
                deleted_at: None,
            },
            history: History::Clean,
            handed_over: BTreeSet::new(),
            starting: BTreeSet::new(),
        }
    }

    /// Sets the stage of the serving process. Does nothing while no new process serves.
    pub fn enter(&mut self, next: Stage) {
        if let TurnState::Serving { stage, .. } = &mut self.state {
            *stage = next;
        }
    }

    /// Follows the exits and returns of the broker's process. One pass can see an exit and the next return. The turn
    /// began at the log time `since`.
    pub fn track_process(&mut self, state: &State, since: Millis) {
        if let TurnState::Serving { process, .. } = self.state {
            match state
                .broker(process.node)
                .filter(|broker| broker.epoch == process.epoch)
            {
                Some(broker) if broker.may_follow() => return,
                Some(broker) if broker.stopping => {
                    self.state = TurnState::ShutDown { deleted_at: None }
                }
                _ => {
                    self.state = TurnState::Crashed;
                    self.history = History::Failed;
                }
            }
        }
        if let Some(process) = self.new_process(state, since) {
            self.state = TurnState::Serving {
                process,
                stage: Stage::AwaitingShards,
            };
        }
    }

    /// The serving registration of the restarted broker. An ephemeral worker that exits returns under a new id, so for
    /// a deleted broker this is the registration of any worker that has begun to serve after `since`.
    fn new_process(&self, state: &State, since: Millis) -> Option<Session> {
        let old = self.broker;
        let broker = match state.broker(old.node) {
            Some(broker) if broker.may_follow() && broker.epoch > old.epoch => broker,
            Some(_) => return None,
            None => scheduler::replacement_worker(state, old.node, since)?,
        };
        Some(Session {
            node: BrokerKey {
                cluster: old.node.cluster,
                node: broker.id,
            },
            epoch: broker.epoch,
        })
    }
}
