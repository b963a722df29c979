//! Readers waiting for a read barrier. All waiting readers share one round, and those that arrive during it share the
//! next. After the round, each waits until the read index is applied.

use crate::core::{Core, ReadRound};
use crate::error::ReadError;
use crate::handle::ReadTx;
use std::collections::VecDeque;

/// Maximum readers waiting for a round or for apply. Further ones stay in the handles' channel, which rejects reads
/// when full.
const WAITING_MAX: usize = 65_536;

#[derive(Default)]
pub(super) struct Readers {
    round: Option<(ReadRound, Vec<ReadTx>)>,
    waiting: Vec<ReadTx>,
    /// Readers waiting for their read index to be applied, in non-decreasing index order.
    unapplied: VecDeque<(u64, ReadTx)>,
    closed: bool,
}

impl Readers {
    pub(super) fn is_empty(&self) -> bool {
        self.round.is_none() && self.waiting.is_empty() && self.unapplied.is_empty()
    }

    /// Whether a round is in flight, so that new readers wait for the next.
    pub(super) fn has_round(&self) -> bool {
        self.round.is_some()
    }

    /// Whether more readers should be received.
    pub(super) fn takes_more(&self) -> bool {
        !self.closed && self.waiting.len() + self.unapplied.len() < WAITING_MAX
    }

    /// Marks the channel as closed: no more readers will arrive.
    pub(super) fn close(&mut self) {
        self.closed = true;
    }

    /// Adds new readers and opens a round, unless one is in flight.
    pub(super) fn join(&mut self, core: &mut Core, arrived: &mut Vec<ReadTx>) {
        self.waiting.append(arrived);
        self.open_round(core);
    }

    fn open_round(&mut self, core: &mut Core) {
        if self.round.is_none() && !self.waiting.is_empty() {
            let round = core.read();
            self.round = Some((round, std::mem::take(&mut self.waiting)));
        }
    }

    /// Handles a round confirmed at `index`.
    pub(super) fn ready(&mut self, core: &mut Core, round: ReadRound, index: u64) {
        let (readers, others) = self
            .take(round)
            .into_iter()
            .partition::<Vec<_>, _>(|reader| reader.reads_state);
        answer(others, &Ok(()));
        if index <= core.applied_index() {
            answer(readers, &Ok(()));
        } else {
            let readers = readers.into_iter().map(|reader| (index, reader));
            self.unapplied.extend(readers);
        }
        self.open_round(core);
    }

    /// Handles a failed round.
    pub(super) fn failed(&mut self, core: &mut Core, round: ReadRound, error: ReadError) {
        answer(self.take(round), &Err(error));
        self.open_round(core);
    }

    /// Releases the readers whose read index is at most `index`.
    pub(super) fn applied(&mut self, index: u64) {
        while let Some((_, reader)) = self.unapplied.pop_front_if(|(wanted, _)| *wanted <= index) {
            reader.answer(Ok(()));
        }
    }

    /// Drops cancelled readers, which could pile up on a lagging member.
    pub(super) fn tick(&mut self) {
        self.unapplied
            .retain(|(_, reader)| !reader.ready_tx.is_closed());
    }

    /// Fails all readers.
    pub(super) fn fail_all(&mut self, error: &ReadError) {
        let in_round = self.round.take().map(|(_, readers)| readers);
        let unapplied = self.unapplied.drain(..).map(|(_, reader)| reader);
        let readers = unapplied
            .chain(in_round.into_iter().flatten())
            .chain(self.waiting.drain(..));
        answer(readers, &Err(error.clone()));
    }

    fn take(&mut self, round: ReadRound) -> Vec<ReadTx> {
        self.round
            .take_if(|(open, _)| *open == round)
            .map(|(_, readers)| readers)
            .unwrap_or_default()
    }
}

fn answer(readers: impl IntoIterator<Item = ReadTx>, result: &Result<(), ReadError>) {
    for reader in readers {
        reader.answer(result.clone());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::sync::oneshot;

    #[test]
    fn waiting_readers_are_bounded_and_dropped_when_cancelled() {
        let mut readers = Readers::default();
        let mut waiting = Vec::new();
        for _ in 0..WAITING_MAX {
            let (ready_tx, ready_rx) = oneshot::channel();
            let reader = ReadTx {
                ready_tx,
                reads_state: true,
            };
            readers.unapplied.push_back((7, reader));
            waiting.push(ready_rx);
        }
        assert!(!readers.takes_more());
        waiting.truncate(1);
        readers.tick();
        assert!(readers.takes_more(), "cancelled readers still count");
        readers.applied(6);
        assert!(!readers.is_empty());
        readers.applied(7);
        assert!(readers.is_empty());
        assert_eq!(waiting.remove(0).try_recv(), Ok(Ok(())));
    }
}
