//! The full copy: all keys at one revision, page by page. Keys that are already equal in the center are skipped.
//!
//! Keys with a lease come last, in creation order and one per revision, which preserves the queue order of locks and
//! elections.

use std::collections::BTreeMap;

use bytes::Bytes;
use conventions::refusal::Refusal;
use protocol::etcdserverpb::{PutRequest, RangeRequest};
use protocol::mvccpb::KeyValue;

use super::batch::{Change, is_checkpoint};
use super::ownership::Comparison;
use super::{Import, StageResult, range};
use crate::Error;
use crate::progress::Progress;

/// Size of the first page, before value sizes are known.
const FIRST_KEYS: i64 = 50;
/// Maximum keys per page.
const KEYS_MAX: i64 = 2000;
/// Target page size in bytes.
const PAGE_BYTES: usize = 4 << 20;

impl Import {
    /// Copies everything as of the newest revision.
    pub(super) async fn copy(&mut self) -> Result<StageResult, Error> {
        self.writer().reached(0).await?;
        self.comparison = self.last_write.map(Comparison::after);
        self.leases.take_over().await?;
        let mut next = RangeRequest {
            limit: FIRST_KEYS,
            ..self.key_range.0.clone()
        };
        let mut progress = None;
        let (mut done, mut leased) = (0, Vec::new());
        loop {
            let page = match range(&self.source, next.clone()).await {
                Err(error) if error.refusal() == Some(Refusal::Compacted) => {
                    return Ok(StageResult::Recopy("etcd was compacted during the copy"));
                }
                page => page?,
            };
            if next.revision == 0 {
                next.revision = page.header.map_or(0, |header| header.revision);
                progress = Some(Progress::of_keys("copying", page.count.unsigned_abs()));
            }
            done += page.kvs.len() as u64;
            let after = page
                .kvs
                .last()
                .filter(|_| page.more)
                .map(|last| successor(&last.key));
            let bytes: usize = page
                .kvs
                .iter()
                .map(|kv| kv.key.len() + kv.value.len())
                .sum();
            next.limit = page_keys(page.kvs.len(), bytes);
            let end = after.clone().unwrap_or_else(|| next.range_end.clone());
            self.copy_page(page.kvs, next.key.clone(), end, &mut leased)
                .await?;
            if let Some(progress) = &mut progress {
                progress.reached(done);
            }
            match after {
                Some(after) => next.key = after,
                None => break,
            }
        }
        self.copy_leased(leased).await?;
        self.end_comparison().await?;
        self.writer().reached(next.revision).await?;
        Ok(StageResult::At(next.revision))
    }

    /// Makes one key range of the center equal to etcd's. Keys with a lease are deferred to `leased`.
    async fn copy_page(
        &mut self,
        page: Vec<KeyValue>,
        start: Bytes,
        end: Bytes,
        leased: &mut Vec<KeyValue>,
    ) -> Result<(), Error> {
        let existing = RangeRequest {
            key: start,
            range_end: end,
            ..RangeRequest::default()
        };
        let existing = range(&self.target, existing).await?.kvs.into_iter();
        let mut existing: BTreeMap<Bytes, KeyValue> =
            existing.map(|kv| (kv.key.clone(), kv)).collect();
        let mut changes = Vec::new();
        for kv in page {
            let known = existing.remove(&kv.key);
            if known.is_some_and(|known| known.value == kv.value && known.lease == kv.lease) {
                continue;
            }
            match kv.lease {
                0 => changes.push(Change::Put(put(kv, 0))),
                _ => leased.push(kv),
            }
        }
        let deleted = existing.into_keys().filter(|key| !is_checkpoint(key));
        changes.extend(deleted.map(Change::Delete));
        let mut writer = self.writer();
        for change in changes {
            writer.add(vec![change]).await?;
        }
        writer.write().await
    }

    async fn copy_leased(&mut self, mut leased: Vec<KeyValue>) -> Result<(), Error> {
        leased.sort_by_key(|kv| (kv.create_revision, kv.key.clone()));
        let mut progress = Progress::of_keys("copying keys with leases", leased.len() as u64);
        for (done, kv) in leased.into_iter().enumerate() {
            let lease = self.leases.ensure(kv.lease).await?;
            let mut writer = self.writer();
            writer.add(vec![Change::Put(put(kv, lease))]).await?;
            writer.write().await?;
            progress.reached(done as u64 + 1);
        }
        Ok(())
    }
}

/// The put that recreates a key.
pub(super) fn put(kv: KeyValue, lease: i64) -> PutRequest {
    PutRequest {
        key: kv.key,
        value: kv.value,
        lease,
        ..PutRequest::default()
    }
}

/// The number of keys for the next page, estimated from the last one.
fn page_keys(keys: usize, bytes: usize) -> i64 {
    let each = bytes.div_ceil(keys.max(1)).max(1);
    i64::try_from(PAGE_BYTES / each).map_or(KEYS_MAX, |keys| keys.clamp(1, KEYS_MAX))
}

pub(super) fn successor(key: &[u8]) -> Bytes {
    [key, &[0]].concat().into()
}
