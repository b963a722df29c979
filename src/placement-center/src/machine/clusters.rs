//! Commands of cluster control and of coordination. What a broker owned goes in the turn in which it is fenced.

use super::{Machine, encode};
use crate::auth::Author;
use crate::coordination::{self, Answered};
use crate::placement::Placed;
use bytes::Bytes;
use consensus::{ApplyContext, MachineError};
use protocol::placement::internal::v1::command;
use registry::Turn;
use registry::entity::Presence;
use storage::ApplyBatch;

impl Machine {
    pub(super) fn place(
        &mut self,
        (command, author): (&[u8], Option<&Author>),
        context: ApplyContext,
        batch: &mut ApplyBatch<'_>,
    ) -> Result<Placed, MachineError> {
        let placed = self.placement.apply(context, command, batch)?;
        let leases = &self.leases;
        let lives = |lease| leases.exists(lease);
        let turn = turn(context, &lives);
        for (node, standing) in self.placement.take_nodes() {
            let presence = standing.map(|standing| Presence {
                epoch: standing.epoch,
                up: standing.serves,
                hidden: standing.hidden,
            });
            let user = author.map(|author| author.user.as_str());
            self.coordination
                .see_node(&turn, (node, presence, user), batch);
        }
        if let Some(cluster) = self.placement.take_deleted() {
            self.coordination.remove_cluster(&turn, cluster, batch);
        }
        Ok(placed)
    }

    pub(super) fn coordinate(
        &mut self,
        (command, author): (&[u8], Option<&Author>),
        context: ApplyContext,
        batch: &mut ApplyBatch<'_>,
    ) -> Result<Answered, MachineError> {
        let user = self.restricted(author);
        let leases = &self.leases;
        let lives = |lease| leases.exists(lease);
        let turn = turn(context, &lives);
        self.coordination.apply(&turn, (command, user), batch)
    }

    /// Whether somebody may do what can take from a lease what processes coordinate by: names, locks, instances.
    /// Revoking it does, and so does attaching a key that its owner may not write, who then cannot renew it any more.
    /// Keys have permissions of their own.
    pub(super) fn may_disown(&self, lease: i64, author: Option<&Author>) -> bool {
        self.coordination.may_end(lease, self.restricted(author))
    }

    /// The user whose commands are held to what is his. The members themselves have no author, and may do everything.
    fn restricted<'a>(&self, author: Option<&'a Author>) -> Option<&'a str> {
        let author = author.filter(|author| self.auth.is_enabled() && !self.auth.is_root(author));
        author.map(|author| author.user.as_str())
    }
}

fn turn<'a>(context: ApplyContext, lease_lives: &'a dyn Fn(i64) -> bool) -> Turn<'a> {
    Turn {
        index: context.index,
        time: context.time_ms,
        lease_lives,
    }
}

/// Encodes a command of coordination for the log.
pub fn encode_registry(command: &registry::Command) -> Bytes {
    encode(command::Command::Registry(coordination::encode_command(
        command,
    )))
}
