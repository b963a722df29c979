//! Key deletion. Deleted values stay readable in the history and may not fit in memory, so a delete proceeds in steps,
//! and a full step writes its values to the history ahead of the batch. This is safe because readers never look in the
//! history for the latest version of a live key.

use super::attributes::Attributes;
use super::event::NewEvent;
use super::key::{Span, history_key};
use super::record::OwnedRecord;
use super::record::{Change, Record, TOMBSTONE, version_bytes};
use super::select::memory_of;
use super::write::Writer;
use super::{CURRENT, HISTORY};
use bytes::Bytes;
use protocol::etcdserverpb::{DeleteRangeRequest, DeleteRangeResponse};
use std::ops::ControlFlow;
use storage::Result;

/// Memory limit for the keys and values of one step. Small in tests, to force many steps.
const STEP_BYTES_MAX: usize = if cfg!(test) { 512 } else { 4 << 20 };
/// See [`Writer::should_copy_ahead`].
const AHEAD_BYTES_MIN: usize = STEP_BYTES_MAX / 64;

/// Live keys that are deleted together, in order.
#[derive(Default)]
struct Step {
    keys: Vec<(Bytes, OwnedRecord)>,
    bytes: usize,
}

impl Step {
    fn add(&mut self, key: Bytes, found: OwnedRecord) {
        self.bytes += memory_of(&key, found.encoded());
        self.keys.push((key, found));
    }

    fn is_full(&self) -> bool {
        self.bytes >= STEP_BYTES_MAX
    }

    /// Start key of the next step; `None` if this step is not full.
    fn rest(&self) -> Option<Bytes> {
        let (last, _) = self.keys.last().filter(|_| self.is_full())?;
        Some([&last[..], &[0]].concat().into())
    }
}

impl Writer<'_, '_> {
    /// Deletes the live keys in the requested range.
    pub(super) fn delete_range(
        &mut self,
        request: &DeleteRangeRequest,
    ) -> Result<DeleteRangeResponse> {
        let (mut deleted, mut prev_kvs) = (0_usize, Vec::new());
        let mut from = request.key.clone();
        loop {
            let step = self.collect_step(Span::new(&from, &request.range_end))?;
            self.remove(&step)?;
            deleted += step.keys.len();
            let rest = step.rest().filter(|_| !request.range_end.is_empty());
            if request.prev_kv {
                for (key, found) in step.keys {
                    prev_kvs.push(self.key_value(key, &found)?);
                }
            }
            match rest {
                Some(rest) => from = rest,
                None => break,
            }
        }
        Ok(DeleteRangeResponse {
            header: self.header(),
            deleted: i64::try_from(deleted).unwrap_or(i64::MAX),
            prev_kvs,
        })
    }

    /// Deletes the given keys in order, skipping those that do not exist.
    pub(super) fn delete_keys(&mut self, keys: &[Bytes]) -> Result<()> {
        let mut step = Step::default();
        for key in keys {
            if let Some(found) = self.newest(key)? {
                step.add(key.clone(), found);
            }
            if step.is_full() {
                self.remove(&std::mem::take(&mut step))?;
            }
        }
        self.remove(&step)
    }

    /// Deletes a few keys whose latest versions are known. They must be in ascending order.
    pub(super) fn delete_found(&mut self, keys: Vec<(Bytes, OwnedRecord)>) -> Result<()> {
        let mut step = Step::default();
        keys.into_iter()
            .for_each(|(key, found)| step.add(key, found));
        self.remove(&step)
    }

    /// Collects live keys of `span`, up to the size of one step.
    fn collect_step(&self, span: Span<'_>) -> Result<Step> {
        let mut step = Step::default();
        if let Span::Key(key) = span {
            if let Some(found) = self.newest(key)? {
                step.add(Bytes::copy_from_slice(key), found);
            }
            return Ok(step);
        }
        let snapshot = self.snapshot();
        snapshot.walk(
            span,
            snapshot.revision,
            &mut |key: &[u8], record: &Record<'_>| {
                step.add(Bytes::copy_from_slice(key), OwnedRecord::of(record));
                Ok(if step.is_full() {
                    ControlFlow::Break(())
                } else {
                    ControlFlow::Continue(())
                })
            },
        )?;
        Ok(step)
    }

    /// Deletes the keys of one step.
    fn remove(&mut self, step: &Step) -> Result<()> {
        // The small steps of many deletes in one batch add up.
        let is_ahead = step.is_full() || self.should_copy_ahead(step.bytes);
        if is_ahead {
            self.copy_ahead(&step.keys)?;
        }
        for (key, found) in &step.keys {
            let old = found.record()?;
            self.attach(key, Some(&old), None)?;
            self.reindex(key, old.attributes, Attributes::default());
            let replaced = if is_ahead && self.is_committed(key) {
                old.replaced()
            } else {
                self.retire(key, found, &old)
            };
            self.batch.delete(CURRENT, key);
            self.store.cache.remove(key);
            self.store.scanned.get_mut().deleted(key);
            history_key(key, self.next.main, &mut self.store.scratch.key);
            let tombstone = Bytes::from_static(&TOMBSTONE);
            self.batch
                .put_shared(HISTORY, &self.store.scratch.key, tombstone);
            self.store.meta.logical_bytes += version_bytes(key.len(), 0);
            self.store.meta.keys -= 1;
            self.store
                .resident
                .create_delete_log
                .deleted(key, self.next.main);
            if self.store.events.is_enabled() {
                let event = NewEvent {
                    key,
                    revision: self.next.main,
                    by_deadline: self.by_deadline,
                    version: None,
                    previous: Some(found.shared()),
                };
                self.store.events.add(self.batch, event)?;
            }
            self.log(Change {
                key,
                is_tombstone: true,
                by_deadline: self.by_deadline,
                replaced: Some(replaced),
            });
        }
        let keys = step.keys.iter().map(|(key, _)| &key[..]);
        self.store.counts.deleted(self.batch, keys)
    }

    /// Whether replaced versions of this size are worth a write of their own, to keep a large batch from growing.
    pub(super) fn should_copy_ahead(&self, bytes: usize) -> bool {
        bytes >= AHEAD_BYTES_MIN && self.batch.bytes() >= STEP_BYTES_MAX
    }

    /// Writes versions to the history immediately, so that the batch need not hold them. Only committed
    /// versions qualify, because a crash may lose the batch but keep these copies.
    pub(super) fn copy_ahead(&mut self, keys: &[(Bytes, OwnedRecord)]) -> Result<()> {
        let mut copies: Vec<(Bytes, Bytes)> = Vec::with_capacity(keys.len());
        for (key, found) in keys {
            if self.is_committed(key) {
                let mut row_key = Vec::new();
                history_key(key, found.record()?.mod_revision, &mut row_key);
                copies.push((row_key.into(), found.shared()));
            }
        }
        self.batch.put_ahead(HISTORY, &copies)
    }

    /// Whether the latest version of a live key predates this batch.
    pub(super) fn is_committed(&self, key: &[u8]) -> bool {
        !self.batch.touches(CURRENT, key)
    }
}
