//! `ReportIsr`, for one shard or many.

use crate::grpc::translate::{session_from, shard_id_from};
use crate::names::broker_id;
use crate::{Result, Services, Versioned};
use frontend::error::{Outcome, ServiceError};
use placement_model::{Command, IsrReport, Session};
use protocol::placement::v1::{IsrProposal, IsrResult, ReportIsrRequest, ReportIsrResponse};

const PROPOSALS_MAX: usize = 1_000;

pub(crate) async fn report_isr(
    services: Services<'_>,
    request: ReportIsrRequest,
) -> Result<ReportIsrResponse> {
    let leader = session_from(request.leader)?;
    let single = IsrProposal {
        shard: request.shard,
        leader_epoch: request.leader_epoch,
        shard_epoch: request.shard_epoch,
        isr: request.isr,
        advance_epoch: request.advance_epoch,
    };
    let proposals = request.proposals;
    if proposals.is_empty() {
        let report = report_from(single)?;
        let (shard_epoch, revision) = services.shards().report(&leader, report).await?;
        return Ok(ReportIsrResponse {
            shard_epoch,
            revision,
            results: Vec::new(),
        });
    }
    // Version 0.8.0 would apply the single proposal, and drop the others unnoticed.
    if single != IsrProposal::default() {
        return Err(ServiceError::Invalid(
            "a request with proposals has no other field but leader",
        ));
    }
    if proposals.len() > PROPOSALS_MAX {
        return Err(ServiceError::Invalid(
            "a request has at most 1000 proposals",
        ));
    }
    let reports = move |session: Session| commands(proposals, session);
    let outcomes = services.shards().report_all(&leader, reports).await?;
    let revisions = outcomes.iter().flatten().map(|(_, revision)| *revision);
    let revision = revisions.max().unwrap_or(0);
    Ok(ReportIsrResponse {
        shard_epoch: 0,
        revision,
        results: outcomes.into_iter().map(result).collect(),
    })
}

fn commands(proposals: Vec<IsrProposal>, leader: Session) -> Result<Vec<Command>> {
    let reports = proposals.into_iter().map(report_from);
    reports.map(|report| Ok(report?(leader))).collect()
}

/// Checks a proposal, and returns what makes its command from the leader's session.
fn report_from(proposal: IsrProposal) -> Result<impl FnOnce(Session) -> Command> {
    let isr = (proposal.isr.iter()).map(|member| Ok((broker_id(member.node)?, member.epoch)));
    let isr = isr.collect::<Result<Vec<_>>>()?;
    let shard = shard_id_from(proposal.shard)?;
    let (leader_epoch, shard_epoch) = (proposal.leader_epoch, proposal.shard_epoch);
    let command = if proposal.advance_epoch {
        Command::ReplaceIsr
    } else {
        Command::ReportIsr
    };
    Ok(move |leader: Session| {
        command(IsrReport {
            isr,
            leader,
            shard,
            leader_epoch,
            shard_epoch,
        })
    })
}

fn result(outcome: Result<Versioned<u64>>) -> IsrResult {
    match outcome.map_err(|error| error.info()) {
        Ok((shard_epoch, _)) => IsrResult {
            shard_epoch,
            ..IsrResult::default()
        },
        Err(error) => IsrResult {
            code: error.native_code().into(),
            outcome_unknown: error.outcome != Outcome::NotApplied,
            message: error.message.into_owned(),
            shard_epoch: 0,
        },
    }
}
