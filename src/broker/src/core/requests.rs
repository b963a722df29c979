//! The requests of clients. In a public call, `has_lease` says whether the broker's lease holds at this moment.

use std::ops::Range;

use bytes::Bytes;

use super::Core;
use super::context::Context;
use super::event::{Batch, Event};
use super::key::{Key, key};
use super::leader::{Deletion, Leading};
use super::node::authority::Authority;
use super::payload::Payload;
use super::replica::Replicas;
use crate::cause::Unavailable;
use crate::{Error, NewBatch, ShardId, StoredBatch};

/// The leader of a shard, if it is on this broker.
pub(super) fn leading<'a>(
    replicas: &'a mut Replicas,
    context: &'a mut Context,
    id: ShardId,
) -> Option<Leading<'a>> {
    replicas.get_mut(&key(id))?.leading(context)
}

/// The leader of a shard, if it is on this broker and takes clients' requests.
pub(super) fn serving<'a>(
    replicas: &'a mut Replicas,
    context: &'a mut Context,
    id: ShardId,
    authority: Authority,
) -> Result<Leading<'a>, Error> {
    let leading = leading(replicas, context, id).ok_or(Error::NotLeader(None))?;
    leading.check_serves(authority)?;
    Ok(leading)
}

/// Refuses the oldest waiting append of a shard that this broker no longer leads. Returns whether there was one.
fn refuse_next(key: Key, context: &mut Context) -> bool {
    let Some(append) = context.admission.dequeue(key) else {
        return false;
    };
    context
        .events
        .push(Event::Appended(append.ticket, Err(Error::NotLeader(None))));
    true
}

impl Core {
    /// Appends records with this Unix time, and returns the ticket of their [event](Event::Appended).
    pub fn append(
        &mut self,
        id: ShardId,
        values: Vec<Bytes>,
        time_ms: u64,
        has_lease: bool,
    ) -> Result<u64, Error> {
        self.submit(
            id,
            Payload::Values(values),
            time_ms,
            self.authority_given(has_lease),
        )
    }

    /// Like [`Core::append`], for [a batch](crate::Broker::append_batch).
    pub fn append_batch(
        &mut self,
        id: ShardId,
        batch: NewBatch,
        time_ms: u64,
        has_lease: bool,
    ) -> Result<u64, Error> {
        self.submit(
            id,
            Payload::Batch(batch.into(), None),
            time_ms,
            self.authority_given(has_lease),
        )
    }

    /// Takes an append of either kind, and returns its ticket.
    pub(crate) fn submit(
        &mut self,
        id: ShardId,
        payload: Payload,
        time_ms: u64,
        authority: Authority,
    ) -> Result<u64, Error> {
        let mut leading = serving(&mut self.replicas, &mut self.context, id, authority)?;
        self.settings.known_groups.check_has_all_shards(id.group)?;
        leading.append(payload, time_ms, &self.settings)
    }

    /// Admits the waiting appends that fit now, and refuses those whose shard takes none. The shards take turns, one
    /// append at a time.
    pub(super) fn admit_waiting(&mut self) {
        let context = &mut self.context;
        let mut turns = context.admission.take_turns();
        while let Some(key) = turns.pop_front() {
            let replica = self.replicas.get_mut(&key);
            let has_served = match replica.and_then(|replica| replica.leading(context)) {
                Some(mut leading) => leading.admit_next(),
                None => refuse_next(key, context),
            };
            if has_served {
                turns.push_back(key);
            } else {
                context.admission.end_turn(key);
            }
        }
    }

    /// Reads about `bytes` of committed records, and at least one unless `offset` is their end.
    pub fn read(
        &mut self,
        id: ShardId,
        offset: u64,
        bytes: usize,
        has_lease: bool,
    ) -> Result<Batch, Error> {
        self.read_stored(id, offset, bytes, self.authority_given(has_lease))?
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
            .read_stored(id, offset, bytes, self.authority_given(has_lease))?
            .into_batches(offset))
    }

    /// Like [`Core::read`], but returns the records as they are stored, with batches unopened.
    pub(crate) fn read_stored(
        &mut self,
        id: ShardId,
        offset: u64,
        bytes: usize,
        authority: Authority,
    ) -> Result<Batch, Error> {
        serving(&mut self.replicas, &mut self.context, id, authority)?.read(offset, bytes, None)
    }

    /// The offsets of the committed records, which include every one that any leader has acknowledged.
    pub fn committed(&mut self, id: ShardId, has_lease: bool) -> Result<Range<u64>, Error> {
        self.committed_offsets(id, self.authority_given(has_lease))
    }

    /// Like [`Core::committed`], under an `authority`.
    pub(crate) fn committed_offsets(
        &mut self,
        id: ShardId,
        authority: Authority,
    ) -> Result<Range<u64>, Error> {
        serving(&mut self.replicas, &mut self.context, id, authority)?.committed_offsets()
    }

    /// The committed offsets from `from` on that a lookup of the time `time_ms` has yet to read.
    pub(crate) fn seek(
        &mut self,
        id: ShardId,
        from: u64,
        time_ms: u64,
        authority: Authority,
    ) -> Result<Range<u64>, Error> {
        serving(&mut self.replicas, &mut self.context, id, authority)?.seek(from, time_ms)
    }

    /// Begins or continues a deletion, and returns whether it is complete. A leader without a lease deletes nothing,
    /// because it could not tell which replicas the center may elect.
    pub(crate) fn delete_before(
        &mut self,
        id: ShardId,
        deletion: Deletion,
        authority: Authority,
    ) -> Result<bool, Error> {
        let mut leading = serving(&mut self.replicas, &mut self.context, id, authority)?;
        if !authority.is_leased() {
            return Err(Unavailable::LeaseExpired.error());
        }
        leading.delete(deletion)
    }

    /// See [`Leading::give_up`]. A leader without a lease gives nothing up, because it may not know all replicas.
    pub(crate) fn give_up(
        &mut self,
        id: ShardId,
        ranges: &[Range<u64>],
        is_repeat: bool,
        authority: Authority,
    ) -> Result<bool, Error> {
        let mut leading = serving(&mut self.replicas, &mut self.context, id, authority)?;
        if !authority.is_leased() {
            return Err(Unavailable::LeaseExpired.error());
        }
        leading.give_up(ranges, is_repeat)
    }

    /// The first offset that clients could read of a replica.
    pub(crate) fn first_offset(&self, id: ShardId) -> u64 {
        let replica = self.replicas.get(&key(id));
        replica.map_or(0, |replica| replica.log.readable_start())
    }

    /// The [first offsets](Core::first_offset) of all replicas that do not begin at 0.
    pub(crate) fn first_offsets(&self) -> impl Iterator<Item = (ShardId, u64)> {
        let logs = self.replicas.values().map(|replica| &replica.log);
        logs.map(|log| (log.id(), log.readable_start()))
            .filter(|(_, offset)| *offset > 0)
    }

    /// Whether a shard that has a replica here is sealed.
    pub fn is_sealed(&self, id: ShardId) -> bool {
        self.replicas
            .get(&key(id))
            .and_then(|replica| replica.assignment.sealed_end())
            .is_some()
    }
}
