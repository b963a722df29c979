//! Access to the placement state for all APIs. Commands go through the leader like other writes; reads use this
//! member's state.

pub(crate) mod admin;
pub(crate) mod audit;
mod clusters;
pub(crate) mod expired;
mod groups;
pub(crate) mod heartbeats;
mod identity;
pub(crate) mod load;
mod load_messages;
pub(crate) mod moves;
pub(crate) mod names;
mod nodes;
mod operators;
mod outcomes;
mod owners;
mod planning;
mod plans;
mod recovery;
mod rules;
mod shards;
pub(crate) mod translate;

use super::controller::Brokers;
use crate::config::PlacementConfig;
use crate::error::ServiceError;
use crate::members::service::MembersService;
use crate::raft::Deadline;
use crate::raft::Raft;
use scheduler::entity::ShardId;
use scheduler::{Command, State};
use state::machine::{self, Reply};
use state::placement::{Placed, PlacementReader};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// How long a response waits for a shard's new leader to take over.
const HANDOVER_WAIT: Duration = Duration::from_secs(1);

/// Reads and changes the placement state.
pub(crate) struct PlacementService {
    pub(crate) raft: Arc<Raft>,
    pub(crate) members: Arc<MembersService>,
    pub(crate) brokers: Arc<Brokers>,
    pub(crate) config: PlacementConfig,
    /// Allows one planner run at a time, since it occupies a whole core.
    pub(crate) planning: Arc<Semaphore>,
}

impl PlacementService {
    /// The placement state as of the latest entry that this member has applied.
    pub(crate) fn placement(&self) -> &PlacementReader {
        &self.raft.published.placement
    }

    /// The broker lease duration and heartbeat interval, in milliseconds.
    pub(crate) fn heartbeat_times(&self) -> (u32, u32) {
        let ms = |time: Duration| u32::try_from(time.as_millis()).unwrap_or(u32::MAX);
        (ms(self.config.lease), ms(self.config.heartbeat))
    }

    /// Proposes a placement command through the leader. On return it is committed, but this member may not have applied
    /// it yet.
    ///
    /// # Errors
    /// [`ServiceError::Placement`] if the command is rejected, which changes nothing;
    /// otherwise as for [`Raft::write`].
    pub(crate) async fn propose_placement(
        &self,
        command: &Command,
        deadline: Deadline,
    ) -> Result<Placed, ServiceError> {
        let encoded = machine::encode_placement(command);
        match self.raft.write(encoded, deadline).await? {
            Reply::Placed(Placed {
                reply: scheduler::Reply::Refused(refusal),
                ..
            }) => Err(refusal.into()),
            Reply::Placed(placed) => Ok(placed),
            _ => Err(ServiceError::unexpected_reply()),
        }
    }

    /// Proposes a command that changes a shard's leader, and waits up to a second for the handover: the old leader must
    /// step down first.
    ///
    /// # Errors
    /// As for [`PlacementService::propose_placement`].
    pub(crate) async fn propose_leader_change(
        &self,
        id: ShardId,
        command: &Command,
        deadline: Deadline,
    ) -> Result<Placed, ServiceError> {
        let placed = self.propose_placement(command, deadline).await?;
        let placement = self.placement();
        let mut changes = placement.subscribe();
        let is_handing_over = |state: &State| {
            let shard = state.shard(id);
            shard.is_some_and(|shard| shard.handover.is_some())
        };
        let handover = async {
            placement.reached(placed.revision).await;
            while placement.read(is_handing_over) && changes.changed().await.is_ok() {}
        };
        // On timeout, report the shard's current state.
        let _ = deadline
            .no_later_than(HANDOVER_WAIT)
            .within(&self.raft.abort, handover)
            .await;
        Ok(placement.read(|state| match state.shard(id) {
            Some(shard) if state.revision() >= placed.revision => Placed {
                reply: scheduler::Reply::Shard {
                    leader_epoch: shard.leader_epoch,
                    shard_epoch: shard.shard_epoch,
                },
                revision: state.revision(),
            },
            _ => placed,
        }))
    }

    /// Reads the placement state linearizably. See [`PlacementReader::read`] for the restrictions on `read`.
    ///
    /// # Errors
    /// The read barrier does not complete in time.
    pub(crate) async fn read_placement<T>(
        &self,
        deadline: Deadline,
        read: impl FnOnce(&State) -> T,
    ) -> Result<T, ServiceError> {
        self.raft.read_barrier(deadline).await?;
        Ok(self.placement().read(read))
    }
}
