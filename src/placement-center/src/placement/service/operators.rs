//! RPCs that list and cancel operators, the multi-step changes of single shards.

use super::PlacementService;
use super::groups::page;
use super::translate;
use crate::error::ServiceError;
use crate::raft::Deadline;
use protocol::placement::v1::*;
use scheduler::entity::{OperatorId, Progress};

impl PlacementService {
    pub(crate) async fn list_operators(
        &self,
        request: ListOperatorsRequest,
        deadline: Deadline,
    ) -> Result<ListOperatorsResponse, ServiceError> {
        let limit = page(request.limit)?;
        let cluster = self.cluster(request.cluster, deadline).await?;
        self.read_placement(deadline, |state| {
            let here = state.operators().rev().filter(|operator| {
                let group = state.group(operator.shard.group);
                let runs = operator.progress == Progress::Running;
                group.is_some_and(|group| group.cluster == cluster)
                    && (runs || !request.running_only)
            });
            ListOperatorsResponse {
                operators: here.take(limit).map(translate::operator).collect(),
                revision: state.revision(),
            }
        })
        .await
    }

    pub(crate) async fn cancel_operator(
        &self,
        request: CancelOperatorRequest,
        deadline: Deadline,
    ) -> Result<CancelOperatorResponse, ServiceError> {
        let (operator, reason) = (OperatorId(request.id), request.reason);
        let placed = self.stop_operator(operator, reason, deadline).await?;
        Ok(CancelOperatorResponse {
            revision: placed.revision,
        })
    }
}
