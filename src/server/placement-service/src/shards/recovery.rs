//! Recovery of shards that have lost all in-sync replicas: reports of logs, and unclean elections.

use super::service::{Selection, shard_at};
use crate::controller::calls;
use crate::leader::Leader;
use crate::names::{ClusterName, SessionName, ShardName, is_in_cluster, missing, shard_name};
use crate::store::Store;
use crate::{Page, Result, Versioned};
use frontend::audit::{audit_change, wording};
use frontend::error::ServiceError;
use futures::{StreamExt, TryStreamExt, stream};
use placement_model::entity::{BrokerEpoch, BrokerId, BrokerKey, Shard, ShardId};
use placement_model::unlogged::offsets::LogEnd;
use placement_model::{Command, LogReport, Rejection, State};
use scheduler::StrayAction;

/// Maximum logs per report.
const LOGS_MAX: usize = 1_000;
/// Shards that are previewed or recovered at once.
pub const CONCURRENCY: usize = 64;

/// A request for an unclean election.
pub struct Election {
    /// Empty means all replicas, with the log ends that they have reported.
    pub candidates: Vec<Candidate>,
    /// The required shard epoch.
    pub expected: Option<u64>,
    /// See [`placement_model::Recovery`].
    pub waited: bool,
    pub approved: bool,
}

/// A replica and its log end.
pub struct Candidate {
    pub broker: BrokerId,
    /// `None` means the broker's current epoch.
    pub epoch: Option<BrokerEpoch>,
    pub last_epoch: u64,
    pub end: u64,
}

impl Election {
    /// Builds the command. `reported` holds the log ends that the brokers reported.
    pub fn command(
        &self,
        state: &State,
        name: &ShardName,
        reported: Vec<LogReport>,
    ) -> Result<Command> {
        let (cluster, (id, shard)) = (name.cluster.find(state)?.id, name.find(state)?);
        let mut reports = state.contenders(id, &reported);
        for candidate in &self.candidates {
            let node = candidate.broker;
            let current = state
                .broker(BrokerKey { cluster, node })
                .map(|broker| broker.epoch);
            reports.push(LogReport {
                node,
                node_epoch: (candidate.epoch.or(current))
                    .ok_or_else(|| missing(format_args!("broker {node}")))?,
                last_epoch: candidate.last_epoch,
                end: candidate.end,
            });
        }
        if reports.is_empty() && shard.leader.is_none() && !state.options(id.group).is_assignment()
        {
            return Err(ServiceError::Unclear {
                message: "no broker has reported its log end".to_owned(),
                hint: "start a broker that has a replica, or name the replica to elect".to_owned(),
            });
        }
        Ok(Command::ApproveUnclean(placement_model::Recovery {
            shard: id,
            expected: self.expected.unwrap_or(shard.shard_epoch),
            reports,
            waited: self.waited,
            approved: self.approved,
        }))
    }
}

#[derive(Clone, Copy)]
pub struct Recovery<'a> {
    pub(crate) store: Store<'a>,
    pub(crate) leader: Leader<'a>,
}

impl Recovery<'_> {
    /// Records where a broker's replicas of leaderless shards end.
    pub(crate) async fn report_log_ends(
        self,
        session: &SessionName,
        logs: Vec<LogEnd>,
    ) -> Result<()> {
        check_size(&logs)?;
        let session = self.store.session(session).await?;
        self.leader.ask(calls::report_log_ends(session, logs)).await
    }

    /// Takes the replicas that a broker stores without being assigned them, and returns those that it may delete.
    pub(crate) async fn report_strays(
        self,
        session: &SessionName,
        cluster_uuid: &str,
        logs: &[LogEnd],
    ) -> Result<Vec<ShardId>> {
        check_size(logs)?;
        let session = self.store.session(session).await?;
        let (mut removed, mut shards) = (Vec::new(), Vec::new());
        let classify = |state: &State| {
            // A broker that registered before its cluster had a UUID is known by its epoch.
            if state.broker(session.node).map(|broker| broker.epoch) != Some(session.epoch) {
                return Err(ServiceError::NotFound(
                    "this registration has ended".to_owned(),
                ));
            }
            let known = state.cluster_uuid(session.node.cluster);
            if !cluster_uuid.is_empty() && cluster_uuid != known {
                let text =
                    format!("the broker belongs to cluster {cluster_uuid:?}, not to {known:?}");
                return Err(Rejection::IdentityMismatch(text).into());
            }
            for log in logs {
                match scheduler::classify_stray(
                    state,
                    session.node,
                    log.shard,
                    log.leader_epoch.max(log.last_epoch),
                ) {
                    StrayAction::Removed => removed.push(log.shard),
                    StrayAction::Candidate if log.end > 0 => shards.push(log.shard),
                    StrayAction::Candidate | StrayAction::Keep => {}
                }
            }
            Ok(())
        };
        self.store.read(classify).await?;
        if !shards.is_empty() {
            // Only a cluster with an identity has unverified shards.
            self.store
                .change(Command::ClaimReplicas { session, shards })
                .await?;
        }
        Ok(removed)
    }

    /// The selected shards that have no leader, with their reported log ends. Also returns the name of the last one if
    /// more follow.
    pub async fn preview<T>(
        self,
        cluster: &ClusterName,
        selection: &Selection,
        limit: usize,
        view: impl Fn(&State, ShardId, &[LogReport]) -> Option<T>,
    ) -> Result<(Vec<T>, Option<String>)> {
        let read = |state: &State, cluster| {
            let (group, after) = selection.range(state, cluster)?;
            let leaderless = state.leaderless().filter(|id| {
                is_in_cluster(state, *id, cluster)
                    && Some(*id) > after
                    && group.is_none_or(|group| group == id.group)
            });
            let Page { items, more } = Page::of(leaderless, limit);
            let last = items
                .last()
                .filter(|_| more)
                .map(|id| shard_name(state, *id));
            Ok((items, last))
        };
        let ((leaderless, last), _) = self.store.read_cluster(cluster, read).await?;
        let logs = stream::iter(leaderless.clone()).map(|id| self.leader.log_ends(id));
        let logs: Vec<_> = logs.buffered(CONCURRENCY).try_collect().await?;
        let views = (leaderless.into_iter().zip(logs))
            .filter_map(|(id, logs)| self.store.local().read(|state| view(state, id, &logs)));
        Ok((views.collect(), last))
    }

    /// Elects a leader outside the ISR, and returns the shard afterwards.
    ///
    /// # Errors
    /// Without candidates, [`Rejection::ReportMissing`] while a live replica has not reported: it may have the longest
    /// log.
    pub async fn elect(
        self,
        name: &ShardName,
        election: Election,
    ) -> Result<Versioned<(ShardId, Shard)>> {
        let electing = async {
            let (id, local) = (self.store.shard(name).await?, self.store.local());
            let mut reported = Vec::new();
            if election.candidates.is_empty() {
                reported = self.leader.log_ends(id).await?;
                let is_led =
                    local.read(|state| state.shard(id).is_some_and(|shard| shard.leader.is_some()));
                if !is_led
                    && let Some(broker) =
                        local.read(|state| state.unreported_replica(id, &reported))
                {
                    return Err(Rejection::ReportMissing(broker).into());
                }
            }
            let command = local.read(|state| election.command(state, name, reported))?;
            shard_at(self.store, id, self.store.change(command).await?).await
        };
        let brokers: Vec<u32> = election.candidates.iter().map(|log| log.broker.0).collect();
        let copy = match brokers[..] {
            [] => "the copy that goes furthest".to_owned(),
            _ => format!("a copy on {}", wording::nodes(&brokers)),
        };
        let what = format!("accept the loss of records of {name} and go on with {copy}");
        audit_change(&what, electing).await
    }
}

fn check_size(logs: &[LogEnd]) -> Result<()> {
    if logs.len() > LOGS_MAX {
        return Err(ServiceError::Invalid("a report has at most 1000 logs"));
    }
    Ok(())
}
