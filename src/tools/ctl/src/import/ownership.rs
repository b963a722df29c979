//! Finds changes in the center that the import has not made. They mean that clients have switched over, and that going
//! on would undo their writes.
//!
//! Every transaction of the import also writes the checkpoint, so a key that is newer than the checkpoint is a
//! client's. A deletion leaves no such trace, and the center's history may be compacted, so deletions are found by
//! comparing the keys with etcd's.
//!
//! A full comparison has too many transactions to search all keys before each. Its transactions compare the revisions
//! of their own keys, and the other keys are searched once at its end.

use std::collections::BTreeSet;

use bytes::Bytes;
use protocol::etcdserverpb::{LeaseTimeToLiveRequest, RangeRequest};
use protocol::mvccpb::KeyValue;
use tonic::Code;

use super::batch::{Change, is_checkpoint};
use super::copy::successor;
use super::{Import, range};
use crate::Error;
use crate::output::escaped;
use crate::session::Effect;

/// Keys per page, without their values.
const PAGE_KEYS: i64 = 2000;

/// The center's revisions during a full comparison, which writes each key at most once.
pub(super) struct Comparison {
    /// A key that is newer than this revision before the comparison has written it is a client's.
    pub(super) start: i64,
    /// The revisions of the comparison's transactions.
    pub(super) own: BTreeSet<i64>,
}

impl Comparison {
    pub(super) fn after(start: i64) -> Comparison {
        let own = BTreeSet::new();
        Comparison { start, own }
    }
}

impl Import {
    /// Ends the import for good because a client has written `key`. The checkpoint is newer than that key, so it must
    /// remember it.
    pub(super) async fn give_up(&mut self, key: &[u8]) -> Result<(), Error> {
        self.comparison = None;
        self.checkpoint.changed_by_client = Some(escaped(key));
        self.send_until_written(&[Change::Put(self.checkpoint.put())])
            .await?;
        Err(Error::ImportSwitched(escaped(key)))
    }

    /// Fails if a client has written an imported key during the full comparison.
    pub(super) async fn end_comparison(&mut self) -> Result<(), Error> {
        let Some(Comparison { start, own }) = self.comparison.take() else {
            return Ok(());
        };
        let last = own.last().copied().unwrap_or(start);
        if usize::try_from(last - start) == Ok(own.len()) {
            return Ok(());
        }
        let is_foreign = |kv: &&KeyValue| {
            (start + 1..last).contains(&kv.mod_revision)
                && !own.contains(&kv.mod_revision)
                && !is_checkpoint(&kv.key)
        };
        let mut next = RangeRequest {
            keys_only: true,
            limit: PAGE_KEYS,
            ..self.key_range.0.clone()
        };
        loop {
            let page = range(&self.target, next.clone()).await?;
            if let Some(kv) = page.kvs.iter().find(is_foreign) {
                return self.give_up(&kv.key).await;
            }
            match page.kvs.last().filter(|_| page.more) {
                Some(last) => next.key = successor(&last.key),
                None => return Ok(()),
            }
        }
    }

    /// Fails if a client has written or deleted an imported key since the import's last write.
    pub(super) async fn check_ownership(&self) -> Result<(), Error> {
        if let Some(key) = &self.checkpoint.changed_by_client {
            return Err(Error::ImportSwitched(key.clone()));
        }
        let Some(own) = self.last_write else {
            return Ok(());
        };
        if self.target_revision().await? == own {
            return Ok(());
        }
        let changed = match self.written_between(own, i64::MAX).await? {
            None => self.deleted_key().await?,
            written => written,
        };
        changed.map_or(Ok(()), |key| Err(Error::ImportSwitched(escaped(&key))))
    }

    /// A key in the imported range whose last write lies strictly between two revisions of the center.
    pub(super) async fn written_between(
        &self,
        after: i64,
        before: i64,
    ) -> Result<Option<Bytes>, Error> {
        if before - after <= 1 {
            return Ok(None);
        }
        let request = RangeRequest {
            min_mod_revision: after + 1,
            max_mod_revision: before - 1,
            keys_only: true,
            limit: 2,
            ..self.key_range.0.clone()
        };
        let mut keys = range(&self.target, request)
            .await?
            .kvs
            .into_iter()
            .map(|kv| kv.key);
        Ok(keys.find(|key| !is_checkpoint(key)))
    }

    /// A key that was imported and still is in etcd, but not in the center, unless it has ended with its lease there.
    async fn deleted_key(&self) -> Result<Option<Bytes>, Error> {
        let mut next = RangeRequest {
            keys_only: true,
            limit: PAGE_KEYS,
            ..self.key_range.0.clone()
        };
        if self.checkpoint.revision == 0 {
            return Ok(None);
        }
        loop {
            let page = range(&self.source, next.clone()).await?;
            let Some(after) = page.kvs.last().map(|last| successor(&last.key)) else {
                break;
            };
            let same_keys = RangeRequest {
                range_end: after.clone(),
                limit: 0,
                ..next.clone()
            };
            let present = range(&self.target, same_keys).await?.kvs;
            let present: BTreeSet<Bytes> = present.into_iter().map(|kv| kv.key).collect();
            for kv in page.kvs.into_iter().filter(|kv| !present.contains(&kv.key)) {
                if let Some(lease) = self.imported_lease(&kv).await?
                    && !self.has_ended(lease).await?
                {
                    return Ok(Some(kv.key));
                }
            }
            if !page.more {
                break;
            }
            next.key = after;
        }
        Ok(None)
    }

    /// The lease with which a key of etcd was imported, or 0. Returns `None` if the key is newer than the checkpoint.
    async fn imported_lease(&self, kv: &KeyValue) -> Result<Option<i64>, Error> {
        let revision = self.checkpoint.revision;
        if kv.create_revision > revision || kv.mod_revision <= revision {
            return Ok((kv.create_revision <= revision).then_some(kv.lease));
        }
        let earlier = RangeRequest {
            key: kv.key.clone(),
            keys_only: true,
            revision,
            ..RangeRequest::default()
        };
        match range(&self.source, earlier).await {
            // That revision is compacted.
            Err(Error::Refused {
                code: Code::OutOfRange,
                ..
            }) => Ok(Some(kv.lease)),
            response => Ok(response?.kvs.first().map(|kv| kv.lease)),
        }
    }

    async fn has_ended(&self, id: i64) -> Result<bool, Error> {
        if id == 0 {
            return Ok(false);
        }
        let target = &self.target;
        let query = LeaseTimeToLiveRequest { id, keys: false };
        let send = async || {
            target
                .leases()
                .lease_time_to_live(target.request(query))
                .await
        };
        Ok(target.call(Effect::Read, send).await?.granted_ttl <= 0)
    }
}
