//! Placement and coordination commands. A broker's registry entries are removed by the same log entry that fences it.

use super::{Machine, encode};
use crate::auth::Author;
use crate::placement::PlacementReply;
use crate::registry::{self, RegistryReply};
use ::registry::CommandContext;
use ::registry::entity::Presence;
use bytes::Bytes;
use consensus::{ApplyContext, MachineError};
use protocol::placement::internal::v1::command;
use storage::ApplyBatch;

impl Machine {
    pub(super) fn apply_placement(
        &mut self,
        command: &[u8],
        author: Option<&Author>,
        context: ApplyContext,
        batch: &mut ApplyBatch<'_>,
    ) -> Result<PlacementReply, MachineError> {
        let placed = self.placement.apply(context, command, batch)?;
        let leases = &self.leases;
        let lives = |lease| leases.exists(lease);
        let turn = turn(context, &lives);
        for (node, status) in self.placement.take_nodes() {
            let presence = status.map(|status| Presence {
                epoch: status.epoch,
                up: status.serves,
                hidden: status.hidden,
            });
            let user = author.map(|author| author.user.as_str());
            if status.is_some_and(|status| status.is_ephemeral && !status.serves) {
                self.registry.retire_worker(&turn, node, batch);
            }
            self.registry
                .update_presence(&turn, node, presence, user, batch);
        }
        if let Some(cluster) = self.placement.take_deleted() {
            self.registry.remove_cluster(&turn, cluster, batch);
        }
        Ok(placed)
    }

    pub(super) fn apply_registry(
        &mut self,
        command: &[u8],
        format: u8,
        author: Option<&Author>,
        context: ApplyContext,
        batch: &mut ApplyBatch<'_>,
    ) -> Result<RegistryReply, MachineError> {
        let administers = |cluster| {
            let name = self.published.placement.read(|state| {
                state
                    .cluster(cluster)
                    .map(|cluster| format!("{}:{}", cluster.kind, cluster.name))
            });
            author
                .zip(name)
                .is_some_and(|(author, name)| self.auth.administers(author, &name))
        };
        let issuer = registry::Issuer {
            restricted: self.restricted_user(author),
            recorded: author
                .filter(|_| format >= crate::placement::TAGGED_FORMAT)
                .map(|author| author.user.as_str()),
            administers: &administers,
        };
        let leases = &self.leases;
        let lives = |lease| leases.exists(lease);
        let turn = turn(context, &lives);
        self.registry.apply(&turn, command, &issuer, batch)
    }

    /// Whether `author` may do something that can cost a lease its registry entries (names, locks, instances). That
    /// includes revoking it, and attaching a key that its owner may not write, which blocks renewal. Keys have their
    /// own permissions.
    pub(super) fn may_end_lease(&self, lease: i64, author: Option<&Author>) -> bool {
        self.registry.may_end(lease, self.restricted_user(author))
    }

    /// The user whose commands are limited to their own owners. `None` for root, for commands of the members
    /// themselves, and while authentication is disabled.
    fn restricted_user<'a>(&self, author: Option<&'a Author>) -> Option<&'a str> {
        let author = author.filter(|author| self.auth.is_enabled() && !self.auth.is_root(author));
        author.map(|author| author.user.as_str())
    }
}

fn turn<'a>(context: ApplyContext, lease_lives: &'a dyn Fn(i64) -> bool) -> CommandContext<'a> {
    CommandContext {
        index: context.index,
        time: context.time_ms,
        lease_lives,
    }
}

/// Encodes a coordination command for the log.
pub fn encode_registry(command: &::registry::Command) -> Bytes {
    let encoded = encode(command::Command::Registry(registry::encode_command(
        command,
    )));
    match command {
        ::registry::Command::Acknowledge {
            ack: ::registry::entity::Ack::Answered(_),
            ..
        } => super::with_format(crate::placement::TAGGED_FORMAT, &encoded),
        _ => encoded,
    }
}
