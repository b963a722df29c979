//! Finds and counts the current keys that have a label.

use super::error::Corruption;
use super::index::Labeled;
use super::key::Span;
use super::record::{OwnedRecord, Visit};
use super::snapshot::Snapshot;
use super::{META, counting};
use storage::{Read, Result};

/// Visits the keys of `span` that have `label`, in order, until the visitor breaks.
pub(super) fn walk<R: Read>(
    snapshot: &Snapshot<'_, R>,
    label: &[u8],
    span: Span<'_>,
    visit: &mut impl Visit,
) -> Result<()> {
    let mut labeled = Labeled::open(snapshot.reader, label, span)?;
    while let Some(key) = labeled.key() {
        let found = snapshot.latest(key)?;
        let record = found.as_ref().map(OwnedRecord::record).transpose()?;
        let record = record
            .filter(|record| record.attributes.has(label))
            .ok_or(Corruption {
                family: META,
                reason: "the index has a label that its key lacks",
            })?;
        if visit(key, &record)?.is_break() {
            break;
        }
        labeled.advance()?;
    }
    Ok(())
}

/// Counts the keys of `span`. Unless `label` is empty, only those that have it count, and at most `keys_max`.
pub(super) fn count<R: Read>(
    snapshot: &Snapshot<'_, R>,
    label: &[u8],
    span: Span<'_>,
    keys_max: u64,
) -> Result<u64> {
    if label.is_empty() {
        return counting::count(snapshot, span);
    }
    Labeled::open(snapshot.reader, label, span)?.count(keys_max)
}
