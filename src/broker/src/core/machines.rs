//! The calls with which the runtime's appliers run the replicas' state machines.

use super::Core;
use super::key::key;
use super::leader::{Chance, ChunkOutcome};
use super::node::authority::Authority;
use super::node::reads::Fetched;
use super::replica::{Feed, Replica};
use super::requests::{leading, serving};
use crate::cause::MachineFault;
use crate::state_machine::{Cursor, NewChunk, Phase};
use crate::{Error, ShardId};

impl Core {
    /// Like [`Options::version`](crate::Options::version).
    pub(crate) fn set_version(&mut self, version: u32) {
        self.context.version = version;
    }

    /// Whether the program is too old for a shard of which this broker is a replica. A learner does not count, because
    /// the center may choose an old broker for a move during any upgrade.
    pub(crate) fn has_outdated_replica(&self) -> bool {
        let context = &self.context;
        self.replicas.values().any(|replica| {
            replica.is_assigned()
                && !replica.assignment.is_learner(context.me.node)
                && replica.log.noted_version_fault(context).is_some()
        })
    }

    /// The shards whose state machine cannot serve on this broker.
    pub(crate) fn failing_machines(&self) -> Vec<ShardId> {
        let replicas = self.replicas.values();
        let failing = replicas.filter(|replica| replica.has_failing_machine(&self.context));
        failing.map(|replica| replica.log.id()).collect()
    }

    /// The highest version of the application that a command of the shard may need.
    pub(crate) fn common_version(
        &mut self,
        id: ShardId,
        authority: Authority,
    ) -> Result<u32, Error> {
        Ok(serving(&mut self.replicas, &mut self.context, id, authority)?.common_version())
    }

    /// The time that a command would get at the Unix time `time_ms`; `None` unless this broker serves the shard, so
    /// that questions can wait here.
    pub(crate) fn log_time_ms(&mut self, id: ShardId, time_ms: u64) -> Option<u64> {
        let authority = self.authority();
        let mut leading = serving(&mut self.replicas, &mut self.context, id, authority).ok()?;
        let is_confirmable = authority.is_leased() || leading.check_confirmable().is_ok();
        is_confirmable.then(|| leading.log_time_ms(time_ms))
    }

    /// Returns whether a replica needs a new applier, which then calls [`Core::feed`] until that ends it.
    pub(crate) fn attach_machine(&mut self, id: ShardId) -> bool {
        let replica = self.replicas.get_mut(&key(id));
        replica.is_some_and(Replica::attach_machine)
    }

    /// Reports a replica as failing, until its applier has advanced or has nothing to do.
    pub(crate) fn fail_machine(&mut self, id: ShardId, cause: MachineFault) {
        if let Some(replica) = self.replicas.get_mut(&key(id)) {
            replica.fail_machine(cause, &mut self.context);
        }
    }

    /// The offset up to which the state machine must have applied the log for a linearizable read.
    pub(crate) fn read_barrier(&mut self, id: ShardId, authority: Authority) -> Result<u64, Error> {
        let leading = serving(&mut self.replicas, &mut self.context, id, authority)?;
        leading.check_machine()?;
        Ok(leading.committed_offsets()?.end)
    }

    /// Whether a replica cannot read some of its records.
    pub(crate) fn is_corrupt(&self, id: ShardId) -> bool {
        self.replicas
            .get(&key(id))
            .is_some_and(|replica| replica.log.is_corrupt())
    }

    /// Whether the applier of a replica, which is at `cursor`, can begin a snapshot.
    pub(crate) fn snapshot_chance(&mut self, id: ShardId, cursor: Cursor) -> Chance {
        match leading(&mut self.replicas, &mut self.context, id) {
            None => Chance::NotLeader,
            Some(_) if cursor.phase != Phase::Applying => Chance::Later,
            Some(leading) => leading.snapshot_chance(cursor, &self.settings),
        }
    }

    /// Begins a snapshot if this broker leads the shard, and returns the leader epoch for [`Core::append_chunk`].
    pub(crate) fn begin_snapshot(&mut self, id: ShardId) -> Option<u64> {
        Some(leading(&mut self.replicas, &mut self.context, id)?.begin_snapshot())
    }

    /// Appends the next chunk of the snapshot that began in `epoch`, with the Unix time `time_ms`.
    pub(crate) fn append_chunk(
        &mut self,
        id: ShardId,
        chunk: &NewChunk,
        epoch: u64,
        time_ms: u64,
    ) -> ChunkOutcome {
        let leading = leading(&mut self.replicas, &mut self.context, id);
        leading.map_or(ChunkOutcome::Abandon, |mut leading| {
            leading.append_chunk(chunk, epoch, time_ms, &self.settings)
        })
    }

    /// Takes an applier's progress, and returns its next step. See [`Replica::feed`].
    pub(crate) fn feed(
        &mut self,
        id: ShardId,
        cursor: &mut Cursor,
        fetched: Option<Fetched>,
    ) -> Feed {
        let replica = self.replicas.get_mut(&key(id));
        replica.map_or(Feed::End, |replica| {
            replica.feed(cursor, fetched, &mut self.context)
        })
    }
}
