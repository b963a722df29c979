//! Applies the command that acts on passed deadlines. It takes the keys from the index as of its place in the log, so a
//! key that was rewritten after the leader's decision is not touched.

use super::attributes::{Action, Attributes};
use super::index::{scan_deadlines, split_deadline};
use super::record::OwnedRecord;
use super::write::{Version, Writer};
use bytes::Bytes;
use mutants::mutant;
use protocol::placement::internal::v1::KeysExpire;
use storage::Result;

/// A revision ends with the key that brings its keys and values to this size. Part of the log's semantics.
const BYTES_MAX: u64 = 1 << 20;

impl Writer<'_, '_> {
    /// Makes keys due, and then deletes the others, each in key order.
    pub(super) fn expire(&mut self, command: &KeysExpire) -> Result<()> {
        self.by_deadline = true;
        let mut expired = Vec::new();
        let mut passed = self.passed(command)?;
        passed.sort_unstable_by(|left, right| left.0.cmp(&right.0));
        for (key, found) in passed {
            let old = found.record()?.attributes;
            if old
                .deadline()
                .is_some_and(|deadline| deadline.action == Action::BecomeDue)
            {
                let version = Version {
                    value: &found.value(self.batch)?,
                    lease: 0,
                    attributes: Attributes(&old.after_due()),
                };
                self.write(&key, version, Some(&found))?;
            } else {
                expired.push((key, found));
            }
        }
        self.delete_found(expired)
    }

    /// The keys with the earliest deadlines that have passed.
    fn passed(&mut self, command: &KeysExpire) -> Result<Vec<(Bytes, OwnedRecord)>> {
        let early_ms = if mutant!(EarlyExpiry) { 1000 } else { 0 };
        let up_to_ms = command.up_to_ms.min(self.store.time_ms) + early_ms;
        let (mut passed, mut stale, mut bytes) = (Vec::new(), Vec::new(), 0);
        let mut cursor = scan_deadlines(&*self.batch, &command.from, up_to_ms)?;
        while passed.len() + stale.len() < command.keys_max as usize
            && bytes < BYTES_MAX
            && let Some((row, _)) = cursor.entry()
        {
            let (time_ms, key) = split_deadline(row)?;
            let (key, found) = (Bytes::copy_from_slice(key), self.newest(key)?);
            let record = found.as_ref().map(OwnedRecord::record).transpose()?;
            let deadline = record.and_then(|record| record.attributes.deadline());
            bytes += key.len() as u64 + record.map_or(0, |record| record.replaced().value_bytes);
            let is_own = deadline.is_some_and(|deadline| deadline.time_ms == time_ms);
            let is_own = is_own
                || (mutant!(RewrittenKeyExpires) && passed.iter().all(|(other, _)| *other != key));
            match found {
                Some(found) if is_own => passed.push((key, found)),
                _ => stale.push((time_ms, key)),
            }
            cursor.advance()?;
        }
        drop(cursor);
        // Only a corrupt index has such a row. It must neither delete its key nor hold up the others.
        for (time_ms, key) in stale {
            self.remove_deadline(time_ms, &key);
            self.store.meta.save(self.batch);
        }
        Ok(passed)
    }
}
