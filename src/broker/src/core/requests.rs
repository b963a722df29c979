//! The requests of clients. `has_lease` says whether the broker's lease holds at this moment.

use std::ops::Range;

use bytes::Bytes;

use super::{Batch, Core, Payload, key, led};
use crate::{Error, NewBatch, ShardId, StoredBatch};

impl Core {
    /// Appends records with this Unix time, and returns the ticket of their [event](super::Event::Appended).
    pub fn append(
        &mut self,
        id: ShardId,
        values: Vec<Bytes>,
        time_ms: u64,
        has_lease: bool,
    ) -> Result<u64, Error> {
        self.submit(id, Payload::Values(values), time_ms, has_lease)
    }

    /// Like [`Core::append`], for [a batch](crate::Broker::append_batch).
    pub fn append_batch(
        &mut self,
        id: ShardId,
        batch: NewBatch,
        time_ms: u64,
        has_lease: bool,
    ) -> Result<u64, Error> {
        self.submit(id, Payload::Batch(batch.into(), None), time_ms, has_lease)
    }

    pub(crate) fn submit(
        &mut self,
        id: ShardId,
        payload: Payload,
        time_ms: u64,
        has_lease: bool,
    ) -> Result<u64, Error> {
        let replica = led(&mut self.replicas, id, has_lease)?;
        if let Payload::Batch(..) = payload {
            replica.check_support(&self.settings, &self.context)?;
        }
        replica.append(payload, time_ms, &mut self.context)
    }

    /// Reads about `bytes` of committed records, and at least one unless `offset` is their end.
    pub fn read(
        &mut self,
        id: ShardId,
        offset: u64,
        bytes: usize,
        has_lease: bool,
    ) -> Result<Batch, Error> {
        self.read_stored(id, offset, bytes, has_lease)?
            .unpack(offset, bytes)
    }

    /// Like [`Core::read`], for [whole batches](crate::Broker::read_batches).
    pub fn read_batches(
        &mut self,
        id: ShardId,
        offset: u64,
        bytes: usize,
        has_lease: bool,
    ) -> Result<Batch<StoredBatch>, Error> {
        Ok(self
            .read_stored(id, offset, bytes, has_lease)?
            .into_batches(offset))
    }

    pub(crate) fn read_stored(
        &mut self,
        id: ShardId,
        offset: u64,
        bytes: usize,
        has_lease: bool,
    ) -> Result<Batch, Error> {
        led(&mut self.replicas, id, has_lease)?.read_committed(
            offset,
            bytes,
            None,
            &mut self.context,
        )
    }

    /// The offsets of the committed records, which include every one that any leader has acknowledged.
    pub fn committed(&mut self, id: ShardId, has_lease: bool) -> Result<Range<u64>, Error> {
        led(&mut self.replicas, id, has_lease)?.committed_offsets()
    }

    /// Whether a shard that has a replica here is sealed.
    pub fn is_sealed(&self, id: ShardId) -> bool {
        self.replicas
            .get(&key(id))
            .and_then(|replica| replica.assignment.sealed_end())
            .is_some()
    }
}
