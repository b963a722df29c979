//! Manual replica moves.

use super::PlacementService;
use super::names::node_id;
use crate::error::ServiceError;
use crate::raft::Deadline;
use protocol::placement::v1::{MoveReplicaRequest, MoveReplicaResponse};
use scheduler::entity::{Kind, NodeId, OperatorId, ShardId};
use scheduler::{Command, Missing, MoveRequest, Rejection, Reply, State};

impl PlacementService {
    pub(crate) async fn move_replica(
        &self,
        request: MoveReplicaRequest,
        deadline: Deadline,
    ) -> Result<MoveReplicaResponse, ServiceError> {
        let (from, to) = (node_id(request.from)?, node_id(request.to)?);
        let cluster = self.cluster(request.cluster, deadline).await?;
        let shard = self.shard_named(cluster, &request.group, request.number, deadline);
        let expected = request.expected_shard_epoch;
        let started = self.start_replica_move(shard.await?, from, to, expected, deadline);
        let (operator, revision) = started.await?;
        Ok(MoveReplicaResponse {
            operator: operator.0,
            revision,
        })
    }

    /// Starts an operator that moves a shard's replica between brokers, if the shard is still at the `expected` epoch.
    ///
    /// # Errors
    /// The reason why the move is not possible; otherwise as for [`PlacementService::propose_placement`].
    pub(crate) async fn start_replica_move(
        &self,
        shard: ShardId,
        from: NodeId,
        to: NodeId,
        expected: Option<u64>,
        deadline: Deadline,
    ) -> Result<(OperatorId, u64), ServiceError> {
        let current = |state: &State| state.shard(shard).map(|shard| shard.shard_epoch);
        let expected = expected.or_else(|| self.placement().read(current));
        let request = MoveRequest {
            shard,
            expected: expected.ok_or(Rejection::Unknown(Missing::Shard(shard)))?,
            kind: Kind::Manual,
            from: Some(from),
            to: Some(to),
            plan: None,
        };
        let placed = self
            .propose_placement(&Command::StartMove(request), deadline)
            .await?;
        match placed.reply {
            Reply::Operator(operator) => Ok((operator, placed.revision)),
            _ => Err(ServiceError::unexpected_reply()),
        }
    }
}
