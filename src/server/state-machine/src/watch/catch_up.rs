//! One catch-up step: reads a span of past revisions, from memory or the store, once for a group of lagging watchers.
//! May run on a blocking thread; the result goes back to the hub.

use super::core::WatcherId;
use super::index::Index;
use super::spec::Spec;
use super::tuning::Tuning;
use crate::kv::{self, Interest, ReplayRequest, Replayed, Revision, Skipped};
use mutants::mutant;
use std::sync::Arc;
use storage::StateStore;

/// A watcher in a catch-up step.
#[derive(Debug)]
pub(super) struct LaggingWatcher {
    pub(super) id: WatcherId,
    pub(super) spec: Arc<Spec>,
    /// The first revision not yet delivered to it.
    pub(super) next: i64,
}

/// Where a step reads from.
#[derive(Debug)]
pub(super) enum Source {
    /// Contiguous revisions still held in memory.
    Memory(Vec<Arc<Revision>>),
    /// The store, from the lowest revision that any watcher in the group needs.
    Store,
}

/// A catch-up step to run.
#[derive(Debug)]
pub(super) struct Step {
    pub(super) group: Vec<LaggingWatcher>,
    pub(super) source: Source,
    pub(super) tuning: Tuning,
}

#[derive(Debug)]
pub(super) struct StepResult {
    /// Each watcher, and whether any event matched it.
    pub(super) group: Vec<(LaggingWatcher, bool)>,
    /// The revisions read, or the read error.
    pub(super) read: Result<RevisionSpan, storage::Error>,
}

/// A span of past revisions.
#[derive(Debug)]
pub(super) struct RevisionSpan {
    pub(super) revisions: Arc<[Arc<Revision>]>,
    /// The span is complete up to this revision.
    pub(super) upto: i64,
    /// The group's events of the revision after `upto` exceed [`Tuning::revision_bytes_max`].
    pub(super) is_next_oversized: bool,
    /// The latest revision seen by the read.
    pub(super) newest: i64,
    /// The lowest readable revision.
    pub(super) compacted: i64,
    /// Revisions at which no watch may start. Memory never holds revisions on both sides of them.
    pub(super) skipped: Skipped,
}

impl Step {
    /// Runs the step. `state` is used only if the source is the store.
    pub(super) fn run(self, state: &StateStore) -> StepResult {
        let mut index = Index::default();
        for (slot, watcher) in self.group.iter().enumerate() {
            index.insert(&watcher.spec.keys, WatcherId(slot as u64));
        }
        let read = match self.source {
            Source::Memory(revisions) => Ok(from_memory(revisions, self.tuning.step_bytes_max)),
            Source::Store => from_store(&self.group, &index, state, &self.tuning),
        };
        let mut hit = vec![false; self.group.len()];
        if let Ok(read) = &read {
            mark(&self.group, &index, &read.revisions, &mut hit);
        }
        StepResult {
            group: self.group.into_iter().zip(hit).collect(),
            read,
        }
    }
}

/// Marks the watchers that have matching events.
fn mark(group: &[LaggingWatcher], index: &Index, revisions: &[Arc<Revision>], hit: &mut [bool]) {
    for revision in revisions {
        for event in revision.events() {
            index.find(event.key(), |WatcherId(slot)| {
                let slot = slot as usize;
                let watcher = &group[slot];
                hit[slot] |= revision.number() >= watcher.next
                    && watcher.spec.matches_kind(event.is_delete());
            });
        }
    }
}

/// Takes revisions up to the memory limit, but at least one.
fn from_memory(mut revisions: Vec<Arc<Revision>>, bytes_max: usize) -> RevisionSpan {
    let mut bytes = 0;
    let within = revisions.iter().take_while(|revision| {
        let has_room = bytes < bytes_max;
        bytes += revision.bytes();
        has_room
    });
    let taken = within.count();
    revisions.truncate(taken);
    let upto = revisions.last().map_or(0, |revision| revision.number());
    RevisionSpan {
        revisions: revisions.into(),
        upto,
        is_next_oversized: false,
        newest: upto,
        compacted: 0,
        skipped: Skipped::default(),
    }
}

fn from_store(
    group: &[LaggingWatcher],
    index: &Index,
    state: &StateStore,
    tuning: &Tuning,
) -> Result<RevisionSpan, storage::Error> {
    let request = ReplayRequest {
        from: group.iter().map(|watcher| watcher.next).min().unwrap_or(0),
        revisions_max: tuning.step_revisions_max,
        rows_max: tuning.step_rows_max,
        bytes_max: tuning.step_bytes_max,
        revision_bytes_max: tuning.revision_bytes_max,
    };
    let wanted = |revision: i64, key: &[u8], is_delete: bool| {
        let mut interest = Interest::Skip;
        index.find(key, |WatcherId(slot)| {
            let LaggingWatcher { spec, next, .. } = &group[slot as usize];
            let is_decided = interest == Interest::WithPrevious;
            let is_decided = is_decided && !mutant!(PreviousOfLast);
            if revision >= *next && spec.matches_kind(is_delete) && !is_decided {
                interest = if spec.previous {
                    Interest::WithPrevious
                } else {
                    Interest::Event
                };
            }
        });
        interest
    };
    let replayed: Replayed = kv::replay(&state.view(), &request, wanted)?;
    Ok(RevisionSpan {
        revisions: replayed.revisions.into(),
        upto: replayed.upto,
        is_next_oversized: replayed.is_next_oversized,
        newest: replayed.newest,
        compacted: replayed.compacted,
        skipped: replayed.skipped,
    })
}
