//! The single writer of lease state: grants, key attachments and removals. Deterministic: the effect of a command
//! depends only on the log.

use super::record::{self, ID_BYTES, after_id, attached_key, decode, encode, id_key, split_id};
use super::{Checkpoint, LEASE, LEASE_KEY, LeaseInfo, LeaseReader, LeaseRef, TTL_MAX};
use crate::kv::IndexRows;
use crate::kv::Rejection;
use bytes::Bytes;
use std::collections::BTreeMap;
use storage::{ApplyBatch, Order, Read, Result};

/// The write side. Its in-memory state reflects the latest batch, so it must be discarded if that batch is dropped
/// instead of committed.
#[derive(Debug)]
pub struct Store {
    leases: BTreeMap<i64, LeaseInfo>,
    changes: Vec<Change>,
}

/// A lease change that has not been published yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    /// The lease was created, updated or removed; readers look up its current state.
    Touched(i64),
    /// This and the next two variants only feed the counters.
    Granted,
    Revoked,
    Expired,
    /// The checkpoint was cleared for a renewal.
    Cleared(i64),
}

impl Store {
    /// Loads all leases. Linear in the number of leases and attached keys.
    ///
    /// # Errors
    /// When the state is unreadable or corrupt.
    pub fn open<R: Read>(reader: &R) -> Result<Store> {
        let mut leases = BTreeMap::new();
        let mut cursor = reader.scan(LEASE, &[], None, Order::Forward)?;
        while let Some((key, value)) = cursor.entry() {
            let (id, rest) = split_id(LEASE, key)?;
            if !rest.is_empty() {
                return Err(record::corrupt(LEASE, "a key is longer than a lease id"));
            }
            leases.insert(id, decode(value)?);
            cursor.advance()?;
        }
        drop(cursor);
        let mut cursor = reader.scan(LEASE_KEY, &[], None, Order::Forward)?;
        while let Some((key, labels)) = cursor.entry() {
            let (id, _) = split_id(LEASE_KEY, key)?;
            let info: &mut LeaseInfo = leases.get_mut(&id).ok_or_else(record::missing_lease)?;
            info.keys += 1;
            info.key_bytes += key.len() - ID_BYTES;
            info.labels = info.labels.plus(record::decode_labels(labels)?);
            cursor.advance()?;
        }
        drop(cursor);
        Ok(Store {
            leases,
            changes: Vec::new(),
        })
    }

    /// Creates the read side; keep it current with [`Store::publish`].
    pub fn published(&self) -> LeaseReader {
        LeaseReader::new(&self.leases)
    }

    /// Publishes the committed changes.
    pub fn publish(&mut self, published: &LeaseReader) {
        if !self.changes.is_empty() {
            published.publish(&self.leases, &self.changes);
            self.changes.clear();
        }
    }

    /// Publishes all leases, after the state was replaced.
    pub fn publish_all(&mut self, published: &LeaseReader) {
        self.changes.clear();
        published.replace(&self.leases);
    }

    /// Whether the lease exists.
    pub fn exists(&self, id: i64) -> bool {
        self.leases.contains_key(&id)
    }

    /// Creates a lease, granted by the log entry at `index`.
    ///
    /// # Errors
    /// [`Rejection`], in which case nothing changed.
    pub fn grant(
        &mut self,
        id: i64,
        ttl: i64,
        index: u64,
        batch: &mut ApplyBatch<'_>,
    ) -> std::result::Result<(), Rejection> {
        // Id 0 means "no lease" everywhere.
        if id == 0 {
            return Err(Rejection::LeaseNotFound);
        }
        if ttl > TTL_MAX {
            return Err(Rejection::LeaseTtlTooLarge);
        }
        if self.exists(id) {
            return Err(Rejection::LeaseExists);
        }
        let info = LeaseInfo {
            // The proposer enforces the minimum TTL. This guards against a non-positive one reaching the log.
            ttl: ttl.max(1),
            granted: index,
            remaining_ms: 0,
            keys: 0,
            key_bytes: 0,
            labels: IndexRows::default(),
        };
        batch.put(LEASE, &id_key(id), &encode(&info));
        self.leases.insert(id, info);
        self.changes.extend([Change::Granted, Change::Touched(id)]);
        Ok(())
    }

    /// The keys attached to the lease, in order.
    ///
    /// # Errors
    /// When the state cannot be read.
    pub fn attached(&self, id: i64, batch: &ApplyBatch<'_>) -> Result<Vec<Bytes>> {
        keys(batch, id)
    }

    /// Removes a lease whose keys have all been detached.
    ///
    /// # Errors
    /// When keys are still attached, which means the key and lease tables are inconsistent.
    pub fn end(&mut self, id: i64, has_expired: bool, batch: &mut ApplyBatch<'_>) -> Result<()> {
        let Some(info) = self.leases.remove(&id) else {
            return Ok(());
        };
        if info.keys > 0 {
            return Err(record::corrupt(
                LEASE_KEY,
                "a deleted key is still attached",
            ));
        }
        batch.delete(LEASE, &id_key(id));
        let how = if has_expired {
            Change::Expired
        } else {
            Change::Revoked
        };
        self.changes.extend([how, Change::Touched(id)]);
        Ok(())
    }

    /// The lease id, if this particular grant still exists.
    pub fn find(&self, lease: LeaseRef) -> Option<i64> {
        let info = self.leases.get(&lease.id)?;
        (info.granted == lease.granted).then_some(lease.id)
    }

    /// Attaches a key to an existing lease.
    ///
    /// # Panics
    /// When the lease does not exist. Such a put is rejected earlier.
    pub fn attach(&mut self, id: i64, key: &[u8], labels: IndexRows, batch: &mut ApplyBatch<'_>) {
        let info = self.leases.get_mut(&id);
        let info = info.expect("a put with a missing lease is rejected earlier");
        info.keys += 1;
        info.key_bytes += key.len();
        info.labels = info.labels.plus(labels);
        batch.put(
            LEASE_KEY,
            &attached_key(id, key),
            &record::encode_labels(labels),
        );
        self.changes.push(Change::Touched(id));
    }

    /// Detaches a key from its lease.
    ///
    /// # Errors
    /// When it is not attached, which means the key and lease tables are inconsistent.
    pub fn detach(
        &mut self,
        id: i64,
        key: &[u8],
        labels: IndexRows,
        batch: &mut ApplyBatch<'_>,
    ) -> Result<()> {
        let info = self.leases.get_mut(&id);
        let info = info.filter(|info| info.keys > 0);
        let info = info.ok_or_else(record::missing_lease)?;
        info.keys -= 1;
        info.key_bytes = info.key_bytes.saturating_sub(key.len());
        info.labels = info.labels.minus(labels);
        batch.delete(LEASE_KEY, &attached_key(id, key));
        self.changes.push(Change::Touched(id));
        Ok(())
    }

    /// Stores the remaining time of leases.
    pub fn checkpoint(&mut self, checkpoints: &[Checkpoint], batch: &mut ApplyBatch<'_>) {
        for checkpoint in checkpoints {
            let id = checkpoint.lease.id;
            let Some(info) = self.leases.get_mut(&id) else {
                continue;
            };
            if info.granted != checkpoint.lease.granted {
                continue;
            }
            if info.remaining_ms != checkpoint.remaining_ms {
                info.remaining_ms = checkpoint.remaining_ms;
                batch.put(LEASE, &id_key(id), &encode(info));
            }
            self.changes.push(match checkpoint.remaining_ms {
                0 => Change::Cleared(id),
                _ => Change::Touched(id),
            });
        }
    }
}

pub(super) fn keys<R: Read>(reader: &R, id: i64) -> Result<Vec<Bytes>> {
    let (start, end) = (id_key(id), after_id(id));
    let end = end.as_ref().map(|end| &end[..]);
    let mut keys = Vec::new();
    let mut cursor = reader.scan(LEASE_KEY, &start, end, Order::Forward)?;
    while let Some((key, _)) = cursor.entry() {
        keys.push(Bytes::copy_from_slice(&key[ID_BYTES..]));
        cursor.advance()?;
    }
    Ok(keys)
}
