//! Sends the core's reports to the center.

use crate::config::CALL_TIMEOUT;
use crate::core::{Event, LeaderReport, Proposal, Shard, ShardEvent};
use crate::model::assignment::ShardName;
use crate::session::Session;
use crate::system::lease::TICK;
use placement_client::cluster::{ShardId, ShardLogEnd, ShardStatus};
use placement_client::{Code, Error};
use std::time::Duration;
use tokio::time::sleep;

/// Pause between two looks for changes to report.
const REPORT_INTERVAL: Duration = Duration::from_millis(100);

/// Keeps the center informed of every shard's condition.
pub async fn states(session: &Session) -> ! {
    let mut reporter = session.broker.shard_reporter();
    let mut last_code = None;
    loop {
        let shards = session
            .core()
            .shards()
            .filter_map(|shard| status(session, shard))
            .collect();
        let revision = session.core().revision();
        if session.core().is_asynchronous() {
            reporter.declare_asynchronous();
        }
        reporter.set_restarts(
            session
                .core()
                .shards()
                .filter_map(|shard| Some((shard.id()?, shard.restarts()))),
        );
        let error = reporter.send(revision, shards).await.err();
        let code = error.as_ref().and_then(Error::code);
        if error.is_none() || code.is_some() {
            let _ = session.reported.set(());
            session
                .report_error
                .replace(error.as_ref().map(ToString::to_string));
        }
        if let Some(error) = error.filter(|_| code.is_some() && code != last_code) {
            log::warn!(
                "the center refuses the report on the shards' states and addresses: {error}"
            );
        }
        last_code = code;
        sleep(REPORT_INTERVAL).await;
    }
}

fn status(session: &Session, shard: &Shard) -> Option<ShardStatus> {
    let (condition, address) = session.describe(shard);
    let status = session.core().shard_status(shard, condition)?;
    Some(ShardStatus {
        address: address.unwrap_or_default(),
        ..status
    })
}

/// Sends the positions that the center waits for, once for every status.
pub async fn log_ends(session: &Session) -> ! {
    // The center reads the positions of an asynchronous program differently, and learns of one from that report.
    session.reported.wait().await;
    let mut last_sample = None;
    loop {
        sleep(2 * TICK).await;
        let logs = session.log_ends();
        let sample = session.core().sample().started;
        if last_sample.replace(sample) != Some(sample) {
            send_log_ends(session, &logs).await;
        } else if session.core().is_halted() {
            send_log_ends(session, &logs).await;
            sleep(REPORT_INTERVAL).await;
        }
    }
}

/// Acknowledges every change, and that there are no records to hand over. Only for a program that has stopped and
/// gets no more hooks.
pub async fn acknowledge_all(session: &Session) {
    let mut view = session.broker.follow();
    while let Ok(layout) = view.changed().await {
        session
            .broker
            .acted_on(layout.revision, session.broker_config.applied());
        let handovers = layout
            .shards
            .values()
            .filter(|shard| shard.leader == 0 && !shard.isr.is_empty());
        let logs: Vec<ShardLogEnd> = handovers
            .map(|shard| ShardLogEnd {
                shard: shard.id,
                leader_epoch: shard.leader_epoch,
                ..ShardLogEnd::default()
            })
            .collect();
        drop(layout);
        send_log_ends(session, &logs).await;
    }
}

async fn send_log_ends(session: &Session, logs: &[ShardLogEnd]) {
    if let Err(error) = session.broker.report_log_ends(logs).await {
        log::warn!("a report of log ends failed: {error}");
    }
}

/// Keeps sending the reports that are due from the leader of a replicated shard.
pub async fn as_leader(session: &Session, name: &ShardName) {
    loop {
        sleep(session.config.timing.status).await;
        if session.core().leader_report(name).is_none() {
            continue;
        }
        let permit = session.calls.acquire().await;
        let Some((id, leader_epoch, report)) = session.core().leader_report(name) else {
            continue;
        };
        let result = Box::pin(send(session, name, id, leader_epoch, report)).await;
        drop(permit);
        let has_proposal = matches!(
            session.core().leader_report(name),
            Some((.., LeaderReport::Isr(_)))
        );
        if result.is_err() && has_proposal {
            // Retry only when this attempt can no longer take effect, so that the next response settles both.
            sleep(CALL_TIMEOUT).await;
        }
        // `Aborted`: the shard has changed, and the next round sees that.
        if let Some(error) = result
            .err()
            .filter(|error| error.code() != Some(Code::Aborted))
        {
            log::warn!("{name}: a report to the center failed: {error}");
        }
    }
}

async fn send(
    session: &Session,
    name: &ShardName,
    id: ShardId,
    leader_epoch: u64,
    report: LeaderReport,
) -> Result<(), Error> {
    match report {
        LeaderReport::Recovered => session.broker.report_recovered(id, leader_epoch).await,
        LeaderReport::Isr(proposal) => propose(session, name, id, proposal).await,
        LeaderReport::CompleteLearners(learners) => {
            for learner in learners {
                session
                    .broker
                    .report_replica(id, leader_epoch, learner)
                    .await?;
            }
            Ok(())
        }
    }
}

async fn propose(
    session: &Session,
    name: &ShardName,
    id: ShardId,
    proposal: Proposal,
) -> Result<(), Error> {
    let members = proposal.members.clone();
    let sending =
        session
            .broker
            .report_isr(id, proposal.leader_epoch, proposal.shard_epoch, members);
    let Err(error) = sending.await else {
        return Ok(());
    };
    // A leader that has a lease is refused only after the shard epoch has matched, so no earlier attempt was accepted.
    if error.code() == Some(Code::FailedPrecondition) && session.lease.state().is_exclusive {
        session.handle(Event::Shard(name.clone(), ShardEvent::Refused(proposal)));
    }
    Err(error)
}
