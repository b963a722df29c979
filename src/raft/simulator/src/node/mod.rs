//! One simulated node: its disk, which survives crashes, and its current run. A run performs the steps of the
//! production driver and its threads one at a time, in virtual time. Power may fail during any step.

mod applier;
mod expiry;
mod leases;
mod maintenance;
mod registry_controller;
mod requests;
mod run;
mod search;
mod snapshots;
mod start;
mod watches;
mod writer;

pub(crate) use snapshots::Received;

use crate::ops::OpId;
use crate::queue::Micros;
use crate::world::Run;
use consensus::core::{Committed, Core, Position};
use consensus::simulation::Directory;
use leases::Leases;
use registry_controller::RegistryController;
use requests::Readers;
use snapshots::Snapshots;
use state_machine::machine::{Machine, Reply, StateReaders};
use std::collections::VecDeque;
use storage::{Applied, Fault, LogStore, MemoryDisk, StateStore, StateWriter};
use test_random::Random;
use watches::Watches;
use writer::{Job, Writing};

/// Length of a tick without clock drift.
pub(crate) const TICK: Micros = 100_000;
/// The minimum election timeout, in ticks.
pub(crate) const ELECTION_TICKS: usize = 10;

/// Why a run ends.
#[derive(Debug)]
pub(crate) enum Halt {
    /// An injected crash at this point.
    Crash(CrashPoint),
    /// The storage failed.
    Storage(storage::Error),
    /// The node refuses to start.
    Refused(String),
    /// The state machine failed.
    Fatal(String),
}

impl std::fmt::Display for Halt {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Halt::Crash(point) => write!(f, "crashed at {point:?}"),
            Halt::Storage(error) => write!(f, "{error} ({error:?})"),
            Halt::Refused(reason) => write!(f, "refuses to start: {reason}"),
            Halt::Fatal(reason) => write!(f, "fatal error: {reason}"),
        }
    }
}

impl From<storage::Error> for Halt {
    fn from(error: storage::Error) -> Self {
        Halt::Storage(error)
    }
}

/// Where a crash is injected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CrashPoint {
    AfterSend,
    AfterVote,
    BetweenBatches,
    AtChange,
    AtInstall,
}

/// One node.
pub(crate) struct Node {
    pub(crate) at: usize,
    pub(crate) id: u64,
    pub(crate) disk: MemoryDisk,
    pub(crate) running: Option<Box<Running>>,
    pub(crate) boot: u64,
    /// The node is paused, and its events are deferred, until this time.
    pub(crate) paused_until: Micros,
    /// The disk operation at which a fault is scheduled.
    pub(crate) fails_at: Option<(u64, Fault)>,
    pub(crate) tick: Micros,
    /// Whether the current pause has deferred any event.
    pub(crate) has_paused: bool,
    /// The node was removed and never restarts.
    pub(crate) gone: bool,
    /// The node is temporarily kept from restarting.
    pub(crate) stays_down: bool,
    /// Wall clock offset.
    pub(crate) wall_ms: i64,
    pub(crate) rng: Random,
    /// Randomness for watches, which must not affect the rest of the run.
    pub(crate) watch_rng: Random,
}

impl Node {
    pub(crate) fn new(at: usize, tick: Micros, rng: Random, watch_rng: Random) -> Self {
        Node {
            at,
            id: at as u64 + 1,
            disk: MemoryDisk::new(),
            running: None,
            boot: 0,
            paused_until: 0,
            fails_at: None,
            tick,
            has_paused: false,
            gone: false,
            stays_down: false,
            wall_ms: 0,
            rng,
            watch_rng,
        }
    }

    /// Sets the offset of its wall clock, for this run and later ones.
    pub(crate) fn set_wall_clock(&mut self, offset_ms: i64) {
        self.wall_ms = offset_ms;
        if let Some(running) = &mut self.running {
            running.wall_ms = offset_ms;
        }
    }

    /// The scheduled disk fault, if it has occurred.
    pub(crate) fn disk_failed(&self) -> Option<Fault> {
        let (_, fault) = self
            .fails_at
            .filter(|(operation, _)| self.disk.operations() >= *operation)?;
        Some(fault)
    }
}

/// A committed entry and the requests waiting for it.
struct Item {
    committed: Committed,
    ops: Vec<OpId>,
}

/// A proposed entry and its requests.
struct Waiting {
    position: Position,
    ops: Vec<OpId>,
}

/// The replies of an applied entry that have not been reported yet.
struct Unreported {
    position: Position,
    replies: Vec<(OpId, Reply)>,
}

/// A running node.
pub(crate) struct Running {
    pub(crate) run: Run,
    pub(crate) core: Core,
    log: LogStore,
    pub(crate) state: StateStore,
    writer: StateWriter,
    machine: Machine,
    published: StateReaders,
    directory: Directory,
    tick: Micros,
    pub(crate) wall_ms: i64,
    /// Start time, the origin of its monotonic clock.
    started: Micros,
    rng: Random,
    /// An armed crash point.
    pub(crate) crash_at: Option<CrashPoint>,
    jobs: VecDeque<Job>,
    writing: Option<Writing>,
    /// Numbers of the writes that are not durable yet.
    writes: VecDeque<u64>,
    items: VecDeque<Item>,
    apply_due: bool,
    applied: Applied,
    unreported: VecDeque<Unreported>,
    proposals: Vec<OpId>,
    waiting: VecDeque<Waiting>,
    readers: Readers,
    snapshots: Snapshots,
    leases: Leases,
    watches: Watches,
    controller: RegistryController,
    /// This member's latest proposal to act on the deadlines of keys.
    expiring: Option<OpId>,
    ticks: u64,
    maintenance_pending: bool,
    flushed_index: u64,
    flush_at: Micros,
    unsynced_writes: u32,
    led: bool,
}
