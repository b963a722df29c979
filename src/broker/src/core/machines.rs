//! The calls with which the runtime's appliers run the replicas' state machines.

use super::Core;
use super::key::key;
use super::node::reads::Fetched;
use super::replica::{Feed, Replica};
use super::requests::serving;
use crate::cause::MachineFault;
use crate::state_machine::Cursor;
use crate::{Error, ShardId};

impl Core {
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
    pub(crate) fn read_barrier(&mut self, id: ShardId, has_lease: bool) -> Result<u64, Error> {
        let leading = serving(&mut self.replicas, &mut self.context, id, has_lease)?;
        leading.check_machine()?;
        Ok(leading.committed_offsets()?.end)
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
