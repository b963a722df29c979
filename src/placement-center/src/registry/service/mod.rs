//! Registry operations shared by gRPC and REST.

pub(crate) mod audit;
mod calls;
pub(crate) mod claims;
pub(crate) mod filter;
pub(crate) mod translate;

use crate::error::ServiceError;
use crate::placement::service::PlacementService;
use crate::raft::Deadline;
use crate::raft::Raft;
use registry::Command;
use state::machine::{self, Reply};
use state::registry::{RegistryReader, RegistryReply};
use std::sync::Arc;

/// Reads and changes the registry.
pub(crate) struct RegistryService {
    pub(crate) raft: Arc<Raft>,
    pub(crate) placement: Arc<PlacementService>,
}

impl RegistryService {
    /// The registry as of the newest entry that this member has applied.
    pub(crate) fn coordination(&self) -> &RegistryReader {
        &self.raft.published.registry
    }

    /// Proposes a registry command through the leader. On return it is committed, but this member may not have applied
    /// it yet.
    ///
    /// # Errors
    /// [`ServiceError::Registry`] if the registry rejects the command, which changes nothing; otherwise as for
    /// [`Raft::write`].
    pub(crate) async fn propose_registry(
        &self,
        command: &Command,
        deadline: Deadline,
    ) -> Result<RegistryReply, ServiceError> {
        let encoded = machine::encode_registry(command);
        match self.raft.write(encoded, deadline).await? {
            Reply::RegistryReply(RegistryReply {
                reply: registry::Reply::Refused(refusal),
                ..
            }) => Err(ServiceError::Registry(refusal)),
            Reply::RegistryReply(applied) => Ok(applied),
            _ => Err(ServiceError::unexpected_reply()),
        }
    }
}
