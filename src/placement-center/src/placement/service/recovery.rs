//! Recovery of shards that have lost all in-sync replicas: log end reports and unclean elections.

use super::PlacementService;
use super::names::node_id;
use super::translate;
use crate::error::ServiceError;
use crate::placement::controller::log_ends::LogEnd;
use crate::placement::controller::{BrokerRequest, BrokerResponse};
use crate::raft::Deadline;
use protocol::placement::v1::*;
use scheduler::entity::ShardId;
use scheduler::{Command, LogReport, Recovery, Rejection};

/// Maximum logs per report.
pub(super) const LOGS_MAX: usize = 1_000;

impl PlacementService {
    pub(crate) async fn report_log_ends(
        &self,
        request: ReportLogEndsRequest,
        deadline: Deadline,
    ) -> Result<ReportLogEndsResponse, ServiceError> {
        if request.logs.len() > LOGS_MAX {
            return Err(ServiceError::Invalid("a report has at most 1000 logs"));
        }
        let logs = request.logs.into_iter().map(|log| {
            Ok(LogEnd {
                shard: translate::shard_id_from(log.shard)?,
                leader_epoch: log.leader_epoch,
                last_epoch: log.last_epoch,
                end: log.end,
            })
        });
        let logs = logs.collect::<Result<_, ServiceError>>()?;
        let session = self.session(request.node, deadline).await?;
        let broker_query = BrokerRequest::ReportLogEnds(session, logs);
        match self.broker_request(&broker_query, deadline).await? {
            BrokerResponse::Reported => Ok(ReportLogEndsResponse {}),
            _ => Err(ServiceError::unexpected_reply()),
        }
    }

    /// Gets the log ends reported for a leaderless shard from the Raft leader.
    pub(crate) async fn log_ends(
        &self,
        shard: ShardId,
        deadline: Deadline,
    ) -> Result<Vec<LogReport>, ServiceError> {
        let broker_query = BrokerRequest::LogEnds(shard);
        match self.broker_request(&broker_query, deadline).await? {
            BrokerResponse::LogEnds(ends) => Ok(ends),
            _ => Err(ServiceError::unexpected_reply()),
        }
    }

    /// Like [`PlacementService::log_ends`], but requires a report from every live replica.
    ///
    /// # Errors
    /// [`Rejection::ReportMissing`] while a live replica has not reported: it may have the longest log.
    pub(crate) async fn all_log_ends(
        &self,
        shard: ShardId,
        deadline: Deadline,
    ) -> Result<Vec<LogReport>, ServiceError> {
        let ends = self.log_ends(shard, deadline).await?;
        let missing = self
            .placement()
            .read(|state| state.unreported_replica(shard, &ends));
        match missing {
            Some(node) => Err(Rejection::ReportMissing(node).into()),
            None => Ok(ends),
        }
    }

    pub(crate) async fn recover_shard(
        &self,
        request: RecoverShardRequest,
        deadline: Deadline,
    ) -> Result<RecoverShardResponse, ServiceError> {
        let provided = request.ends.iter().map(|end| {
            let node = end
                .node
                .ok_or(ServiceError::Invalid("a log end must name its node"))?;
            Ok(LogReport {
                node: node_id(node.node)?,
                node_epoch: node.epoch,
                last_epoch: end.last_epoch,
                end: end.end,
            })
        });
        let provided = provided.collect::<Result<Vec<_>, ServiceError>>()?;
        let cluster = self.cluster(request.cluster, deadline).await?;
        let shard = self
            .shard_named(cluster, &request.group, request.number, deadline)
            .await?;
        let reports = match provided.is_empty() {
            true => self.all_log_ends(shard, deadline).await?,
            false => provided,
        };
        let recovery = Recovery {
            shard,
            expected: request.expected_shard_epoch,
            reports,
            waited: request.waited,
            approved: request.approved,
        };
        let revision = self.elect_unclean(recovery, deadline).await?.revision;
        let shard = self.shard_at(shard, revision, deadline).await?;
        Ok(RecoverShardResponse { shard, revision })
    }

    pub(crate) async fn report_recovered(
        &self,
        request: ReportRecoveredRequest,
        deadline: Deadline,
    ) -> Result<ReportRecoveredResponse, ServiceError> {
        let command = Command::Recovered {
            leader: self.session(request.leader, deadline).await?,
            shard: translate::shard_id_from(request.shard)?,
            leader_epoch: request.leader_epoch,
        };
        let (shard_epoch, revision) = self.report(&command, deadline).await?;
        Ok(ReportRecoveredResponse {
            shard_epoch,
            revision,
        })
    }
}
