//! What goes into the core, and what comes out.

use super::Proposal;
use crate::model::assignment::Record;
use crate::model::assignment::{Assignment, ShardName};
use crate::model::clock::Time;
use crate::model::error::Failure;
use crate::model::hook::{HookError, Kind};
use crate::model::sample::Sample;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

#[derive(Clone, Copy, Debug, Default)]
pub struct LeaseState {
    pub allows_leading: bool,
    /// The center stands behind it, which is not so while roles are only kept.
    pub is_exclusive: bool,
    pub length: Duration,
    /// When the center last extended it.
    pub renewed: Time,
}

#[derive(Debug)]
pub enum Event {
    /// Due many times a second.
    Tick,
    Assigned {
        revision: u64,
        assignments: BTreeMap<ShardName, Assignment>,
        /// The ids of all groups of the cluster.
        groups: BTreeSet<u32>,
    },
    Status(Sample),
    NoStatus {
        started: Time,
        error: HookError,
    },
    Shard(ShardName, ShardEvent),
    Program(ProgramEvent),
}

#[derive(Debug)]
pub enum ProgramEvent {
    /// The program's guard has frozen it at the end of the lease.
    LeaseEnded,
    /// [`Action::Freeze`] is done.
    Frozen,
    /// The registration cannot go on.
    Failed(Failure),
    /// The agent is about to exit, and asks the center to hand its shards over.
    Exiting,
    /// The program leads nothing from now on.
    GivenUp,
    /// An administrator wants it thawed, although it may lead beside a successor.
    ThawForced,
}

#[derive(Debug)]
pub enum ShardEvent {
    /// A hook from this [queue](ShardAction::Queue) may start now.
    Turn(Kind),
    Done(Outcome),
    /// The shard's own process has ended, for this reason.
    ProcessEnded(String),
    /// The result of the `ready` hook. A failure comes with the time at which the hook started.
    Probed(Result<(), (Time, String)>),
    /// The center has certainly not accepted this ISR.
    Refused(Proposal),
}

/// The result of a [`Task`].
#[derive(Debug)]
pub enum Outcome {
    Succeeded,
    HookFailed(HookError),
    Failed(String),
}

#[derive(Debug)]
pub enum Action {
    Shard(ShardName, ShardAction),
    /// Run the status hook without its pause.
    WantStatus,
    /// Suspend every process of the program, and kill the daemons of its hooks.
    Freeze,
    Thaw,
    /// Send SIGTERM to the program.
    Terminate,
    /// End the registration. The last action.
    End(Fate, Failure),
    Log(Level, String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    Info,
    Warn,
    Error,
}

/// What becomes of the program when a registration fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    Kill,
    /// The program leads nothing, and goes on running.
    Keep,
    /// The program may still lead, and is not the agent's to kill.
    Abandon,
}

#[derive(Debug)]
pub enum ShardAction {
    /// The program holds nothing under this name any more.
    Close,
    /// Wait for a turn in the queue of this kind of hook, in place of any other.
    Queue(Kind),
    /// A shard has one task at a time.
    Start(Task),
    /// End the running hook.
    CutOff,
    /// Start or stop running the `ready` hook.
    Probe(bool),
}

#[derive(Debug)]
pub enum Task {
    Hook {
        kind: Kind,
        goal: Goal,
        limit: Duration,
    },
    /// The `offline` hook, for the hook of kind `step`.
    Offline {
        step: Kind,
        goal: Goal,
    },
    /// Fails if the program had to be killed after `limit`.
    StopProgram {
        limit: Duration,
        ends_leadership: bool,
    },
    /// Succeeds when the program gives a status.
    StartProgram {
        step: Option<Kind>,
    },
    StartProcess,
    StopProcess,
    /// Succeeds if the program is empty although it reports this position. The failure says how to declare it so.
    CheckEmpty(u64),
    /// Succeeds if the center has removed the replica.
    CheckRemoved(Record),
    Store(Record),
    /// Removes a record, and notes the position that the emptied program has kept.
    Forget(Record, Option<u64>),
}

/// A state of the program, with the values of the hook that establishes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Goal {
    Lead {
        epoch: u64,
        /// The followers to wait for, and their addresses.
        awaited: BTreeSet<u32>,
        in_sync: Vec<String>,
        may_commit: bool,
        /// See [`Assignment::min_followers`]. Only the Redis driver gets it.
        min_followers: Option<u32>,
    },
    Follow {
        epoch: u64,
        leader: String,
    },
    Stop,
}

impl Goal {
    pub fn kind(&self) -> Kind {
        match self {
            Goal::Lead { .. } => Kind::Lead,
            Goal::Follow { .. } => Kind::Follow,
            Goal::Stop => Kind::Stop,
        }
    }

    /// The address to replicate from, or nothing.
    pub fn leader(&self) -> &str {
        match self {
            Goal::Follow { leader, .. } => leader,
            Goal::Lead { .. } | Goal::Stop => "",
        }
    }
}
