//! The invariant checkers, which run after every step and keep the first violation.

mod attributes;
mod coordination;
mod kv;
mod leases;
mod log;
mod protocol;
mod quorum;

use crate::counters::Counters;
use crate::model::Coordination;
use crate::ops::Op;
use crate::queue::Micros;
use crate::watches::StoreHistory;
use std::fmt;
use storage::MemoryDisk;

pub(crate) use coordination::HealthCheckResult;
use coordination::RegistryObservations;
pub(crate) use kv::{ServedRead, observed_revision};
use leases::Promises;
use log::CommittedLog;
use protocol::MemberRecord;
use quorum::LeaderTerm;
use std::collections::BTreeMap;

/// An invariant violation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// Name of the invariant.
    pub rule: &'static str,
    /// What was observed.
    pub detail: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.rule, self.detail)
    }
}

/// The state of all checkers.
pub(crate) struct Checker {
    violation: Option<Violation>,
    disks: Vec<MemoryDisk>,
    /// The disk that was replaced. Its entries still count toward earlier commits.
    lost: Option<(usize, MemoryDisk)>,
    nodes: Vec<MemberRecord>,
    /// The leader of each term.
    leaders: BTreeMap<u64, LeaderTerm>,
    /// Each node's vote in each term.
    votes: BTreeMap<(u64, u64), u64>,
    /// Every entry ever appended, by index and term: its digest and the term of the preceding entry.
    appended: BTreeMap<(u64, u64), (u64, u64)>,
    committed: CommittedLog,
    promises: Promises,
    observations: RegistryObservations,
    /// The highest log index that any client has observed.
    floor: u64,
}

impl Checker {
    pub(crate) fn new(disks: Vec<MemoryDisk>, initial_voters: usize) -> Self {
        let nodes = disks.iter().map(|_| MemberRecord::default()).collect();
        Checker {
            violation: None,
            disks,
            lost: None,
            nodes,
            leaders: BTreeMap::new(),
            votes: BTreeMap::new(),
            appended: BTreeMap::new(),
            committed: CommittedLog::new((1..=initial_voters as u64).collect()),
            promises: Promises::default(),
            observations: RegistryObservations::default(),
            floor: 0,
        }
    }

    /// Records that a node's disk was replaced by an empty one. Its votes and acknowledgements are lost, so readmitting
    /// it is unsafe.
    pub(crate) fn wiped(&mut self, node: usize, disk: MemoryDisk) {
        let lost = std::mem::replace(&mut self.disks[node], disk);
        self.lost = Some((node, lost));
        self.nodes[node] = MemberRecord::default();
    }

    /// Reports a violation. Only the first is kept.
    pub(crate) fn fail(&mut self, rule: &'static str, detail: impl FnOnce() -> String) {
        if self.violation.is_none() {
            self.violation = Some(Violation {
                rule,
                detail: detail(),
            });
        }
    }

    pub(crate) fn require(
        &mut self,
        holds: bool,
        rule: &'static str,
        detail: impl FnOnce() -> String,
    ) {
        if !holds {
            self.fail(rule, detail);
        }
    }

    pub(crate) fn violation(&self) -> Option<&Violation> {
        self.violation.as_ref()
    }

    /// The highest log index that any client has observed.
    pub(crate) fn floor(&self) -> u64 {
        self.floor
    }

    /// The latest revision.
    pub(crate) fn revision(&self) -> i64 {
        self.committed.model.revision()
    }

    /// The key history that watchers must observe.
    pub(crate) fn past(&self) -> &StoreHistory {
        self.committed.model.past()
    }

    /// The placement and registry state according to the committed log.
    pub(crate) fn coordination(&self) -> &Coordination {
        &self.committed.model.coordination
    }

    /// Entries committed so far.
    pub(crate) fn committed_index(&self) -> u64 {
        self.committed.last()
    }
}

/// Simulation state that a check needs besides the checker's own.
pub(crate) struct CheckContext<'a> {
    /// The acting node.
    pub(crate) node: usize,
    pub(crate) now: Micros,
    pub(crate) ops: &'a [Op],
    pub(crate) counters: &'a mut Counters,
}
