//! Commands between proposal and commit: packs them into entries and tracks their waiters. An index is resolved when an
//! entry commits at it. If the term matches, the entry is ours; otherwise ours was overwritten.

use crate::core::{Core, Position, ProposalRefused};
use crate::error::ProposeError;
use crate::handle::{Proposal, Waiter};
use crate::payload::{Encoder, FRAME_BYTES};
use crate::unclaimed::CommandId;
use std::collections::VecDeque;

/// Maximum payload of an entry with several commands. A larger command gets an entry of its own.
const ENTRY_BYTES_MAX: usize = 1 << 20;

/// A proposed entry and its waiters.
struct Entry<R> {
    position: Position,
    waiters: Vec<Waiter<R>>,
}

/// Proposed entries that did not commit yet, in log order.
pub(super) struct Pending<R> {
    entries: VecDeque<Entry<R>>,
    /// Ticks without leadership while entries are unresolved.
    unresolved_ticks: u32,
}

impl<R> Default for Pending<R> {
    fn default() -> Self {
        Pending {
            entries: VecDeque::new(),
            unresolved_ticks: 0,
        }
    }
}

impl<R> Pending<R> {
    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Drains `proposals` into as few entries as possible. `time_ms` is the current log time.
    pub(super) fn propose(
        &mut self,
        core: &mut Core,
        proposals: &mut Vec<Proposal<R>>,
        time_ms: u64,
    ) {
        if proposals.is_empty() {
            return;
        }
        // Timestamps never decrease along the log, even if successive leaders' clocks disagree.
        let time_ms = time_ms.max(core.time_ms());
        let framed = |proposal: &Proposal<R>| proposal.command.len() + FRAME_BYTES;
        let mut bytes_left: usize = proposals.iter().map(framed).sum();
        let mut encoder = Encoder::new(time_ms, bytes_left.min(ENTRY_BYTES_MAX));
        let mut waiters = Vec::with_capacity(proposals.len());
        for proposal in proposals.drain(..) {
            if encoder.commands() > 0 && !encoder.fits(proposal.command.len(), ENTRY_BYTES_MAX) {
                let full = std::mem::replace(
                    &mut encoder,
                    Encoder::new(time_ms, bytes_left.min(ENTRY_BYTES_MAX)),
                );
                self.propose_entry(core, full, std::mem::take(&mut waiters));
            }
            bytes_left -= framed(&proposal);
            encoder.push(&proposal.command);
            waiters.push(proposal.waiter);
        }
        self.propose_entry(core, encoder, waiters);
    }

    fn propose_entry(&mut self, core: &mut Core, encoder: Encoder, waiters: Vec<Waiter<R>>) {
        self.unresolved_ticks = 0;
        let error = match core.propose(encoder.finish()) {
            Ok(position) => return self.entries.push_back(Entry { position, waiters }),
            Err(ProposalRefused::NotLeader { leader }) => ProposeError::NotLeader { leader },
            Err(_) => ProposeError::Overloaded,
        };
        for waiter in waiters {
            waiter.answer(Err(error.clone()));
        }
    }

    /// Handles a committed entry: returns its waiters and fails those of overwritten entries.
    pub(super) fn committed(&mut self, position: Position, leader: Option<u64>) -> Vec<Waiter<R>> {
        // Terms never decrease along the log, so our later entries from an earlier term are lost too. Remove them, or
        // they would block the entries of the current term.
        let is_decided = |ours: Position| ours.index <= position.index || ours.term < position.term;
        while self
            .entries
            .front()
            .is_some_and(|entry| is_decided(entry.position))
        {
            let entry = self
                .entries
                .pop_front()
                .expect("the loop condition saw an entry");
            if entry.position == position {
                return entry.waiters;
            }
            let error = if entry.position.index >= position.index {
                ProposeError::Superseded { leader }
            } else {
                // A snapshot skipped over this index.
                ProposeError::OutcomeUnknown { leader }
            };
            for waiter in entry.waiters {
                waiter.answer(Err(error.clone()));
            }
        }
        Vec::new()
    }

    /// Handles a snapshot installed up to `index`. The outcome of our entries that it covers is unknown.
    pub(super) fn snapshot_installed(&mut self, index: u64, leader: Option<u64>) {
        while let Some(entry) = self
            .entries
            .pop_front_if(|entry| entry.position.index <= index)
        {
            for waiter in entry.waiters {
                waiter.answer(Err(ProposeError::OutcomeUnknown { leader }));
            }
        }
    }

    /// Refers the waiters of entries that a hung disk keeps from being applied here to the new leader.
    pub(super) fn redirect_stranded(&mut self, core: &Core) {
        let Some(leader) = core.leader().filter(|leader| *leader != core.node_id()) else {
            return;
        };
        let entries = self.entries.iter_mut();
        for entry in entries.filter(|entry| core.is_stranded(entry.position)) {
            for (slot, waiter) in entry.waiters.iter_mut().enumerate() {
                waiter.redirect(leader, CommandId::new(entry.position, slot));
            }
        }
    }

    /// Advances one tick without leadership. The next leader usually decides our entries soon; waiters fail after
    /// `ticks_max`.
    pub(super) fn tick(&mut self, ticks_max: u32, leader: Option<u64>) {
        if self.entries.is_empty() {
            self.unresolved_ticks = 0;
            return;
        }
        self.unresolved_ticks += 1;
        if self.unresolved_ticks > ticks_max {
            self.fail_all(|| ProposeError::OutcomeUnknown { leader });
        }
    }

    /// Fails all waiters.
    pub(super) fn fail_all(&mut self, error: impl Fn() -> ProposeError) {
        for entry in self.entries.drain(..) {
            for waiter in entry.waiters {
                waiter.answer(Err(error()));
            }
        }
        self.unresolved_ticks = 0;
    }
}

#[cfg(test)]
mod tests;
