//! Reports to the center: ISR changes, caught-up learners, and the log ends of leaderless shards.

use std::sync::Arc;
use std::time::{Duration, Instant};

use placement_client::broker::Broker as Registered;
use placement_client::cluster::{ClusterView, IsrMember, NodeState, ShardId};
use placement_client::{Code, Error};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::broker::Broker;
use crate::replica::Replica;

/// Timeout of a call to the center. Until it expires, an unanswered call may still take effect.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// Interval between checks of follower progress.
const INTERVAL: Duration = Duration::from_millis(100);
/// Interval between log end reports for leaderless shards.
const LOG_ENDS_INTERVAL: Duration = Duration::from_secs(1);

/// A report about a shard that this broker leads.
struct Report {
    shard: ShardId,
    leader_epoch: u64,
    kind: Kind,
}

enum Kind {
    /// A new ISR, based on this shard epoch.
    InSync(u64, Vec<IsrMember>),
    Complete(IsrMember),
    Recovered,
}

/// Runs the report loop. `lag` is how long a follower may lag before it leaves the ISR.
pub async fn report(
    broker: Arc<Broker>,
    registered: Arc<Registered>,
    view: ClusterView,
    lag: Duration,
) {
    let mut proposals = JoinSet::new();
    loop {
        let mut others = JoinSet::new();
        for report in due(&broker, &view, lag) {
            let tasks = match report.kind {
                // May take long; a shard has at most one proposal in flight.
                Kind::InSync(..) => &mut proposals,
                _ => &mut others,
            };
            let (broker, registered) = (broker.clone(), registered.clone());
            tasks.spawn(async move { send(&broker, &registered, report).await });
        }
        others.join_all().await;
        while proposals.try_join_next().is_some() {}
        sleep(INTERVAL).await;
    }
}

/// Periodically reports the log ends of leaderless shards. Syncs first: a record that could still be lost must not
/// decide an election.
pub async fn report_log_ends(broker: Arc<Broker>, registered: Arc<Registered>) {
    loop {
        sleep(LOG_ENDS_INTERVAL).await;
        let logs: Vec<_> = broker
            .replicas()
            .values()
            .filter_map(Replica::orphaned)
            .collect();
        if logs.is_empty() || broker.journal.sync().await.is_err() {
            continue;
        }
        let result = registered.report_log_ends(&logs).await;
        log_failure("log ends", result.err());
    }
}

fn due(broker: &Broker, view: &ClusterView, lag: Duration) -> Vec<Report> {
    if !broker.lease.is_exclusive() {
        return Vec::new();
    }
    let now = Instant::now();
    let layout = view.layout();
    let serves = |member: IsrMember| {
        let node = layout.nodes.get(&member.node);
        node.is_some_and(|node| {
            let alive = matches!(node.state(), NodeState::Serving | NodeState::Draining);
            alive && !node.stopping && node.epoch == member.epoch
        })
    };
    let mut reports = Vec::new();
    for (id, replica) in broker
        .replicas()
        .iter_mut()
        .filter(|(_, replica)| replica.leads())
    {
        let (shard, leader_epoch) = (*id, replica.shard.leader_epoch);
        let mut add = |kind| {
            reports.push(Report {
                shard,
                leader_epoch,
                kind,
            });
        };
        if replica.shard.recovering {
            // This broker keeps no state outside the log, so it has nothing to recover.
            add(Kind::Recovered);
            continue;
        }
        let shard_epoch = replica.shard.shard_epoch;
        if let Some(isr) = replica.proposal(broker.me, lag, now, serves) {
            add(Kind::InSync(shard_epoch, isr));
        }
        let finished = replica.finished_learners(lag, now).into_iter();
        finished
            .filter(|member| serves(*member))
            .for_each(|member| add(Kind::Complete(member)));
    }
    reports
}

async fn send(broker: &Broker, registered: &Registered, report: Report) {
    let Report {
        shard,
        leader_epoch,
        kind,
    } = report;
    match kind {
        Kind::InSync(shard_epoch, isr) => {
            propose(broker, registered, shard, leader_epoch, shard_epoch, isr).await;
        }
        // Both are repeated until the view shows their effect.
        Kind::Complete(member) => {
            let result = registered.report_replica(shard, leader_epoch, member).await;
            log_failure("a caught-up replica", result.err());
        }
        Kind::Recovered => {
            let result = registered.report_recovered(shard, leader_epoch).await;
            log_failure("the end of a recovery", result.err());
        }
    }
}

/// The outcome of an ISR proposal.
#[derive(Debug, PartialEq, Eq)]
enum Decision {
    /// Accepted with this shard epoch, or definitely rejected.
    Made(Option<u64>),
    /// The shard has changed, perhaps through an earlier attempt whose response was lost. Commits wait for both sets
    /// until the view shows the result.
    InView,
    /// The proposal may have taken effect, or may still.
    Unknown,
}

fn decision(response: &Result<u64, Error>) -> Decision {
    match response {
        Ok(shard_epoch) => Decision::Made(Some(*shard_epoch)),
        Err(Error::Unavailable { .. } | Error::OutcomeUnknown { .. }) => Decision::Unknown,
        Err(error) if error.code() == Some(Code::Aborted) => Decision::InView,
        Err(_) => Decision::Made(None),
    }
}

/// Proposes an ISR, retrying until the outcome is known.
async fn propose(
    broker: &Broker,
    registered: &Registered,
    id: ShardId,
    leader_epoch: u64,
    base: u64,
    isr: Vec<IsrMember>,
) {
    loop {
        let response = registered
            .report_isr(id, leader_epoch, base, isr.clone())
            .await;
        let decision = match decision(&response) {
            // A fenced broker is refused whatever became of an earlier attempt, and with --keep-roles it still leads.
            Decision::Made(None) if !broker.lease.is_exclusive() => Decision::Unknown,
            decision => decision,
        };
        log_failure("an ISR", response.err());
        match decision {
            Decision::Made(accepted) => return broker.resolve_proposal(id, base, accepted),
            Decision::Unknown if broker.is_proposal_pending(id, base) => {}
            Decision::Unknown | Decision::InView => return,
        }
        // Retry only after the call can no longer take effect, so that the next response settles both attempts.
        sleep(CALL_TIMEOUT).await;
    }
}

fn log_failure(about: &str, error: Option<Error>) {
    if let Some(error) = error {
        println!("report of {about}: {error}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn aborted_proposal_waits_for_view() {
        let refused = |code| {
            let message = String::new();
            decision(&Err(Error::Refused { code, message }))
        };
        assert_eq!(refused(Code::Aborted), Decision::InView);
        assert_eq!(refused(Code::FailedPrecondition), Decision::Made(None));
        assert_eq!(decision(&Ok(11)), Decision::Made(Some(11)));
    }
}
