//! Readers waiting for their barrier: all who wait share one round, those who come during it share
//! the next, and after a round each waits until its index is applied.

use crate::core::{Core, ReadRound};
use crate::error::ReadError;
use crate::handle::ReadTx;
use std::collections::VecDeque;

/// Readers that may wait for a round or for its index to be applied; what is beyond stays in the handles' channel,
/// which refuses more when it is full.
const WAITING_MAX: usize = 65_536;

#[derive(Default)]
pub(super) struct Readers {
    round: Option<(ReadRound, Vec<ReadTx>)>,
    waiting: Vec<ReadTx>,
    /// Those who wait until their read index is applied. It does not fall from one round to the next.
    unapplied: VecDeque<(u64, ReadTx)>,
    closed: bool,
}

impl Readers {
    pub(super) fn is_empty(&self) -> bool {
        self.round.is_none() && self.waiting.is_empty() && self.unapplied.is_empty()
    }

    /// Whether a round is under way: who comes now waits for the next.
    pub(super) fn has_round(&self) -> bool {
        self.round.is_some()
    }

    /// Whether more readers should be received.
    pub(super) fn takes_more(&self) -> bool {
        !self.closed && self.waiting.len() + self.unapplied.len() < WAITING_MAX
    }

    /// No reader will come any more.
    pub(super) fn close(&mut self) {
        self.closed = true;
    }

    /// Takes new readers and opens a round for all who wait, unless one is under way.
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

    /// A round was confirmed at `index`.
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

    /// A round came to nothing.
    pub(super) fn failed(&mut self, core: &mut Core, round: ReadRound, error: ReadError) {
        answer(self.take(round), &Err(error));
        self.open_round(core);
    }

    /// The state machine reached `index`.
    pub(super) fn applied(&mut self, index: u64) {
        while let Some((_, reader)) = self.unapplied.pop_front_if(|(wanted, _)| *wanted <= index) {
            reader.answer(Ok(()));
        }
    }

    /// Forgets who gave up: a member that lags may take long to apply what they wait for.
    pub(super) fn tick(&mut self) {
        self.unapplied
            .retain(|(_, reader)| !reader.ready_tx.is_closed());
    }

    /// Answers everyone with an error.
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
    fn readers_of_a_member_that_lags_are_bounded_and_may_give_up() {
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
        assert!(readers.takes_more(), "those who gave up keep their places");
        readers.applied(6);
        assert!(!readers.is_empty());
        readers.applied(7);
        assert!(readers.is_empty());
        assert_eq!(waiting.remove(0).try_recv(), Ok(Ok(())));
    }
}
