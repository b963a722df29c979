//! The simulated disk's journal of unsynced writes. Each batch has the size it would have in a real write-ahead log, so
//! that a crash can cut the journal at any byte. A torn batch is lost entirely, as if its checksum had failed.

use super::{Change, Changes};
use crate::Family;
use bytes::Bytes;
use std::sync::Arc;

/// Length and checksum in front of a batch.
const HEADER_BYTES: usize = 8;
/// Kind of a change and the lengths of its parts.
const CHANGE_HEADER_BYTES: usize = 13;

/// One change. Its bytes are shared by all tables that it is applied to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Write {
    Put(Family, Arc<[u8]>, Bytes),
    Delete(Family, Arc<[u8]>),
    /// Deletes from the first key up to the second.
    DeleteRange(Family, Arc<[u8]>, Arc<[u8]>),
}

/// An atomic group of writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Batch {
    pub(super) writes: Vec<Write>,
    pub(super) bytes: usize,
}

impl Batch {
    pub(super) fn new(changes: &Changes<'_>) -> Batch {
        let mut bytes = HEADER_BYTES;
        let writes = changes.iter().map(|change| {
            let (write, family, parts) = match change {
                Change::Put { family, key, value } => {
                    let stored = Bytes::copy_from_slice(value);
                    let write = Write::Put(*family, key.as_ref().into(), stored);
                    (write, family, key.len() + value.len())
                }
                Change::Delete { family, key } => {
                    let write = Write::Delete(*family, key.as_ref().into());
                    (write, family, key.len())
                }
                Change::DeleteRange { family, from, to } => {
                    let (first, end) = (from.as_ref().into(), to.as_ref().into());
                    let write = Write::DeleteRange(*family, first, end);
                    (write, family, from.len() + to.len())
                }
            };
            bytes += CHANGE_HEADER_BYTES + family.0.len() + parts;
            write
        });
        let writes = writes.collect();
        Batch { writes, bytes }
    }
}

/// Batches in the order they were written.
#[derive(Default)]
pub(super) struct Journal {
    batches: Vec<Arc<Batch>>,
    bytes: usize,
}

impl Journal {
    pub(super) fn push(&mut self, batch: Arc<Batch>) {
        self.bytes += batch.bytes;
        self.batches.push(batch);
    }

    /// Bytes of all batches.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Truncates the journal to the complete batches within its first `bytes`.
    pub(super) fn cut(&mut self, bytes: usize) {
        let mut end = 0;
        let is_torn = |batch: &Arc<Batch>| {
            end += batch.bytes;
            end > bytes
        };
        let whole = self.batches.iter().position(is_torn);
        self.batches.truncate(whole.unwrap_or(self.batches.len()));
        self.bytes = self.batches.iter().map(|batch| batch.bytes).sum();
    }

    /// Removes and returns all batches.
    pub(super) fn take(&mut self) -> Vec<Arc<Batch>> {
        self.bytes = 0;
        std::mem::take(&mut self.batches)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(key: &'static [u8]) -> Change<'static> {
        Change::Put {
            family: Family("f"),
            key: key.into(),
            value: b"value".into(),
        }
    }

    #[test]
    fn cut_keeps_only_complete_batches() {
        let batches = [vec![put(b"a")], vec![put(b"b"), put(b"c")], vec![put(b"d")]];
        let batches = batches.map(|changes| Arc::new(Batch::new(&changes)));
        let written = || {
            let mut journal = Journal::default();
            batches.iter().for_each(|batch| journal.push(batch.clone()));
            journal
        };
        let ends = [28, 76, 104];
        for cut in 0..=written().bytes() {
            let whole = ends.iter().filter(|end| **end <= cut).count();
            let mut journal = written();
            journal.cut(cut);
            assert_eq!(journal.take(), batches[..whole], "cut {cut}");
        }
    }
}
