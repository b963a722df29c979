//! Snapshots taken for members but not sent yet, and pending requests for them. raft-rs asks the log for a snapshot
//! synchronously, so the first request is recorded and answered with "temporarily unavailable".

use raft::eraftpb::Snapshot;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(crate) struct Offers {
    /// Snapshot for each member, and its age in ticks.
    taken: BTreeMap<u64, (Snapshot, u32)>,
    wanted: RefCell<BTreeSet<u64>>,
}

fn index(snapshot: &Snapshot) -> u64 {
    let metadata = snapshot.metadata.as_ref();
    metadata.map_or(0, |metadata| metadata.index)
}

impl Offers {
    /// Returns the member's snapshot if it reaches `index_min`; otherwise records a request.
    pub(super) fn get(&self, to: u64, index_min: u64) -> Option<Snapshot> {
        let snapshot = self.taken.get(&to).map(|(snapshot, _)| snapshot);
        let fit = snapshot.filter(|snapshot| index(snapshot) >= index_min);
        if fit.is_none() {
            self.wanted.borrow_mut().insert(to);
        }
        fit.cloned()
    }

    /// Members for which a snapshot was requested since the last call.
    pub(crate) fn take_wanted(&mut self) -> BTreeSet<u64> {
        std::mem::take(self.wanted.get_mut())
    }

    pub(crate) fn offer(&mut self, to: u64, snapshot: Snapshot) {
        self.taken.insert(to, (snapshot, 0));
    }

    pub(crate) fn has(&self, to: u64) -> bool {
        self.taken.contains_key(&to)
    }

    pub(crate) fn withdraw(&mut self, to: u64) {
        self.taken.remove(&to);
    }

    pub(crate) fn withdraw_all(&mut self) {
        self.taken.clear();
        self.wanted.get_mut().clear();
    }

    /// Advances one tick and withdraws offers older than `ticks_max`.
    pub(crate) fn tick(&mut self, ticks_max: u32) {
        self.taken.retain(|_, (_, age)| {
            *age += 1;
            *age <= ticks_max
        });
    }

    /// Lowest index among the offers.
    pub(crate) fn oldest_index(&self) -> Option<u64> {
        self.taken
            .values()
            .map(|(snapshot, _)| index(snapshot))
            .min()
    }
}
