//! Manual replica moves.

use super::PlacementService;
use super::names::node_id;
use crate::error::ServiceError;
use crate::raft::Deadline;
use protocol::placement::v1::{MoveReplicaRequest, MoveReplicaResponse};
use scheduler::entity::{Kind, Move, NodeId, OperatorId, ShardId};
use scheduler::{Command, Constraint, Missing, MoveRequest, NewPlan, Rejection, Reply, State};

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
        self.check_room(shard, from, to, deadline).await?;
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

    /// Refuses a move that would take its target above the low watermark. Only the Raft leader knows the sizes.
    async fn check_room(
        &self,
        shard: ShardId,
        from: NodeId,
        to: NodeId,
        deadline: Deadline,
    ) -> Result<(), ServiceError> {
        let cluster = self
            .placement()
            .read(|state| state.group(shard.group).map(|it| it.cluster));
        let plan = NewPlan {
            cluster: cluster.ok_or(Rejection::Unknown(Missing::Shard(shard)))?,
            base: 0,
            moves: vec![Move::Replica { shard, from, to }],
            lower_bound: 0,
        };
        let constraint = Constraint::DiskFull;
        let kept = self.within_watermarks(plan, deadline).await?;
        kept.map(drop).ok_or(
            Rejection::Node {
                node: to,
                constraint,
            }
            .into(),
        )
    }
}
