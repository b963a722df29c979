//! Shards whose complete copies are gone: how far the others go, and which of them is to lead.

use super::names::node_id;
use super::translate;
use crate::placement::LogEnd;
use crate::service::brokers::{Question, Told};
use crate::service::{Context, Deadline, Failure};
use protocol::placement::v1::*;
use scheduler::entity::ShardId;
use scheduler::{Command, LogReport, Recovery, Refusal};

/// Logs that one request may tell of.
pub(super) const LOGS_MAX: usize = 1_000;

impl Context {
    pub(super) async fn report_log_ends(
        &self,
        request: ReportLogEndsRequest,
        deadline: Deadline,
    ) -> Result<ReportLogEndsResponse, Failure> {
        if request.logs.len() > LOGS_MAX {
            return Err(Failure::Invalid("a report tells of 1000 logs at most"));
        }
        let logs = request.logs.into_iter().map(|log| {
            Ok(LogEnd {
                shard: translate::shard_id_from(log.shard)?,
                leader_epoch: log.leader_epoch,
                last_epoch: log.last_epoch,
                end: log.end,
            })
        });
        let logs = logs.collect::<Result<_, Failure>>()?;
        let session = self.session(request.node, deadline).await?;
        let question = Question::HearOfLogs(session, logs);
        match self.ask_leader_of_brokers(&question, deadline).await? {
            Told::Heard => Ok(ReportLogEndsResponse {}),
            _ => Err(Failure::Broken),
        }
    }

    /// How far the copies of a shard without leader go, as far as the leader of the center has heard.
    pub(crate) async fn log_ends(
        &self,
        shard: ShardId,
        deadline: Deadline,
    ) -> Result<Vec<LogReport>, Failure> {
        let question = Question::LogEnds(shard);
        match self.ask_leader_of_brokers(&question, deadline).await? {
            Told::LogEnds(ends) => Ok(ends),
            _ => Err(Failure::Broken),
        }
    }

    /// The same, to choose among them.
    ///
    /// # Errors
    /// [`Refusal::ReportMissing`] as long as a live copy has not answered: it may be the one that goes furthest.
    pub(crate) async fn all_log_ends(
        &self,
        shard: ShardId,
        deadline: Deadline,
    ) -> Result<Vec<LogReport>, Failure> {
        let ends = self.log_ends(shard, deadline).await?;
        let silent = self
            .placement()
            .read(|state| state.silent_copy(shard, &ends));
        match silent {
            Some(node) => Err(Refusal::ReportMissing(node).into()),
            None => Ok(ends),
        }
    }

    pub(super) async fn recover_shard(
        &self,
        request: RecoverShardRequest,
        deadline: Deadline,
    ) -> Result<RecoverShardResponse, Failure> {
        let said = request.ends.iter().map(|end| {
            let node = end
                .node
                .ok_or(Failure::Invalid("the end of a log names no node"))?;
            Ok(LogReport {
                node: node_id(node.node)?,
                node_epoch: node.epoch,
                last_epoch: end.last_epoch,
                end: end.end,
            })
        });
        let said = said.collect::<Result<Vec<_>, Failure>>()?;
        let cluster = self.cluster(request.cluster, deadline).await?;
        let shard = self
            .shard_named(cluster, &request.group, request.number, deadline)
            .await?;
        let reports = match said.is_empty() {
            true => self.all_log_ends(shard, deadline).await?,
            false => said,
        };
        let command = Command::ApproveUnclean(Recovery {
            shard,
            expected: request.expected_shard_epoch,
            reports,
            waited: request.waited,
            approved: request.approved,
        });
        let (shard, revision) = self.led_anew(shard, &command, deadline).await?;
        Ok(RecoverShardResponse { shard, revision })
    }

    pub(super) async fn report_recovered(
        &self,
        request: ReportRecoveredRequest,
        deadline: Deadline,
    ) -> Result<ReportRecoveredResponse, Failure> {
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
