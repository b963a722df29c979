//! A cursor over the keys of `HISTORY`, which finds the version that each had at a revision.

use super::key::{history_after, history_key, history_prefix, split_history_key};
use super::record::Record;
use super::record::Visit;
use super::{HISTORY, visited};
use std::ops::ControlFlow;
use storage::{Cursor, Order, Read, Result};

/// Rows to step over before seeking instead. Most keys have few old versions, and a seek costs many steps.
const STEPS_BEFORE_SEEK: usize = 2;
/// Once those steps were in vain, this many keys are sought without them. Neighbors tend to have similar histories.
const SEEKS_AFTER_MISS: usize = 15;

/// A cursor over the user keys in `HISTORY`.
pub(super) struct History<'r> {
    cursor: Cursor<'r>,
    /// User key under the cursor, unescaped; meaningless past the end.
    key: Vec<u8>,
    /// Reusable buffer for seek keys.
    target: Vec<u8>,
    seeks_left: usize,
}

impl<'r> History<'r> {
    pub(super) fn open<R: Read>(reader: &'r R, start: &[u8], end: Option<&[u8]>) -> Result<Self> {
        let (mut from, mut to) = (Vec::new(), Vec::new());
        history_prefix(start, &mut from);
        if let Some(end) = end {
            history_prefix(end, &mut to);
        }
        let cursor = reader.scan(
            HISTORY,
            &from,
            end.is_some().then_some(&to[..]),
            Order::Forward,
        )?;
        let mut history = History {
            cursor,
            key: Vec::new(),
            target: from,
            seeks_left: 0,
        };
        history.read_key()?;
        Ok(history)
    }

    pub(super) fn key(&self) -> Option<&[u8]> {
        self.cursor.entry().is_some().then_some(&self.key[..])
    }

    /// Visits the current key's version at `at`, if it was live then. Leaves the cursor within or after that key's
    /// versions, so `next_key` must follow.
    pub(super) fn visit(&mut self, at: i64, visit: &mut impl Visit) -> Result<ControlFlow<()>> {
        history_key(&self.key, at, &mut self.target);
        // A version that is too new is often followed by many more, so stepping would be wasted.
        self.forward(0)?;
        self.visit_found(visit)
    }

    /// Like [`History::visit`], for a `key` above all that were visited.
    pub(super) fn visit_key(
        &mut self,
        key: &[u8],
        at: i64,
        visit: &mut impl Visit,
    ) -> Result<ControlFlow<()>> {
        key.clone_into(&mut self.key);
        history_key(key, at, &mut self.target);
        if self.seeks_left > 0 {
            self.seeks_left -= 1;
            self.forward(0)?;
        } else if self.forward(STEPS_BEFORE_SEEK)? > STEPS_BEFORE_SEEK {
            self.seeks_left = SEEKS_AFTER_MISS;
        }
        self.visit_found(visit)
    }

    /// Visits the version under the cursor, if it is a live one of the current key.
    fn visit_found(&self, visit: &mut impl Visit) -> Result<ControlFlow<()>> {
        let prefix = &self.target[..self.target.len() - size_of::<i64>()];
        if let Some((key, bytes)) = self.cursor.entry()
            && key.starts_with(prefix)
            && let Some(record) = Record::decode_version(HISTORY, bytes)?
        {
            return visit(&self.key, &record);
        }
        Ok(ControlFlow::Continue(()))
    }

    pub(super) fn next_key(&mut self) -> Result<()> {
        history_after(&self.key, &mut self.target);
        self.forward(STEPS_BEFORE_SEEK)?;
        self.read_key()
    }

    /// Moves to the first row at or after `target`, unless the cursor is there or beyond. Seeks after `steps` rows.
    /// Returns the number of moves.
    fn forward(&mut self, steps: usize) -> Result<usize> {
        for step in 0..=steps {
            if self
                .cursor
                .entry()
                .is_none_or(|(key, _)| key >= &self.target[..])
            {
                return Ok(step);
            }
            visited();
            if step < steps {
                self.cursor.advance()?
            } else {
                self.cursor.seek(&self.target)?
            }
        }
        Ok(steps + 1)
    }

    fn read_key(&mut self) -> Result<()> {
        if let Some((key, _)) = self.cursor.entry() {
            split_history_key(key, &mut self.key)?;
        }
        Ok(())
    }
}
