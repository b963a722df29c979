//! Reads and explains shards, accepts their leaders' reports and transfers their leadership.

use super::problems::{ProblemChecker, ShardProblem};
use crate::bulk::concurrently;
use crate::leader::Leader;
use crate::load::service::Load;
use crate::names::{ClusterName, SessionName, ShardName, find_group};
use crate::store::Store;
use crate::unresponsive::UnresponsiveBrokers;
use crate::{Page, Result, Versioned};
use frontend::audit::audit_change;
use frontend::error::ServiceError;
use placement_model::entity::{BrokerId, BrokerKey, ClusterId, GroupId, Move, Shard, ShardId};
use placement_model::unlogged::health::Readiness;
use placement_model::unlogged::load::LoadExplanation;
use placement_model::{Command, LogReport, Missing, NewPlan, Rejection, Session, State};
use scheduler::Explanation;
use state_machine::placement::Scan;
use std::time::Duration;

/// How long a response waits for a shard's new leader to take over.
const HANDOVER_WAIT: Duration = Duration::from_secs(1);

/// The shards of a list.
#[derive(Default)]
pub struct Selection {
    pub group: Option<String>,
    pub after: Option<Cursor>,
    /// Selects only the shards with a replica on this broker.
    pub broker: Option<BrokerId>,
    pub problem: Option<ShardProblem>,
}

/// The shard after which a list continues.
pub enum Cursor {
    Id(ShardId),
    Name(String, u32),
}

impl Selection {
    /// The ids of `group` and `after`.
    pub(crate) fn range(
        &self,
        state: &State,
        cluster: ClusterId,
    ) -> Result<(Option<GroupId>, Option<ShardId>)> {
        let id = |name: &String| {
            Ok::<_, frontend::error::ServiceError>(find_group(state, cluster, name)?.id)
        };
        let after = match &self.after {
            None => None,
            Some(Cursor::Id(shard)) => Some(*shard),
            Some(Cursor::Name(group, number)) => Some(ShardId {
                group: id(group)?,
                number: *number,
            }),
        };
        Ok((self.group.as_ref().map(id).transpose()?, after))
    }
}

/// Why a shard is where it is.
pub struct Explained<T> {
    pub shard: T,
    pub explanation: Explanation,
    /// `None` without load reports.
    pub load: Option<LoadExplanation>,
    /// The log ends that were reported, while the shard has no leader.
    pub logs: Vec<LogReport>,
    pub scaling: Option<String>,
}

#[derive(Clone, Copy)]
pub struct Shards<'a> {
    pub(crate) store: Store<'a>,
    pub(crate) leader: Leader<'a>,
    pub(crate) load: Load<'a>,
    pub(crate) elastic: super::elastic::Elastic<'a>,
}

impl Shards<'_> {
    pub async fn get<T>(
        self,
        name: &ShardName,
        view: impl FnOnce(&State, ShardId, &Shard) -> T,
    ) -> Result<Versioned<T>> {
        let read = |state: &State| name.find(state).map(|(id, shard)| view(state, id, shard));
        self.store.read(read).await
    }

    /// The revision is that of the list's beginning. Later changes may be included; a watch from there repeats them.
    pub async fn list<T>(
        self,
        cluster: &ClusterName,
        selection: &Selection,
        limit: usize,
        view: impl Fn(&State, ShardId, &Shard) -> T,
    ) -> Result<Versioned<Page<T>>> {
        let range = |state: &State, cluster| Ok((cluster, selection.range(state, cluster)?));
        let ((cluster, (group, after)), revision) = self.store.read_cluster(cluster, range).await?;
        let (unresponsive, readiness) = match selection.problem {
            None | Some(ShardProblem::Unhealthy) => (
                UnresponsiveBrokers::new(self.leader.controller, cluster, []),
                Readiness::default(),
            ),
            Some(_) => (
                self.leader.unresponsive_brokers(cluster).await?,
                self.leader.readiness(cluster, true).await?,
            ),
        };
        let down = self
            .store
            .local()
            .read(|state| unresponsive.down(state))
            .with(controller::health::unready_shards(&readiness));
        let (mut scan, mut shards) = (Scan::new(cluster, group, after), Vec::new());
        let mut step = |state: &State| {
            let mut checker = ProblemChecker::new(state, &down, &readiness);
            let has_more = scan.step(state, limit + 1 - shards.len(), |id, shard| {
                let is_wanted = (selection.broker)
                    .is_none_or(|broker| shard.slot(broker).is_some())
                    && (selection.problem).is_none_or(|problem| checker.has(id, shard, problem));
                shards.extend(is_wanted.then(|| view(state, id, shard)));
                is_wanted
            });
            has_more && shards.len() <= limit
        };
        while self.store.local().read(&mut step) {
            // Lets other tasks run, and ends the scan if the client is gone.
            tokio::task::yield_now().await;
        }
        Ok((Page::of(shards, limit), revision))
    }

    pub async fn explain<T>(
        self,
        name: &ShardName,
        view: impl FnOnce(&State, ShardId, &Shard) -> T,
    ) -> Result<Versioned<Explained<T>>> {
        let id = self.store.shard(name).await?;
        let load = self.load.explain(id).await;
        let read = |state: &State| {
            let shard = view(state, id, state.shard(id)?);
            Some((
                shard,
                scheduler::explain(state, id)?,
                state.shard(id)?.leader,
                state.revision(),
            ))
        };
        let found = self.store.local().read(read);
        let (shard, mut explanation, leader, revision) =
            found.ok_or(Rejection::Unknown(Missing::Shard(id)))?;
        load.iter().for_each(|load| explanation.add_load(load));
        let logs = match leader {
            // Log ends need the center's leader; the rest is useful without them.
            None => self.leader.log_ends(id).await.unwrap_or_default(),
            Some(_) => Vec::new(),
        };
        let explained = Explained {
            shard,
            explanation,
            load,
            logs,
            scaling: self.elastic.explain(id).await,
        };
        Ok((explained, revision))
    }

    /// Proposes a report of a shard's leader. Returns the new shard epoch.
    pub async fn report(
        self,
        leader: &SessionName,
        report: impl FnOnce(Session) -> Command,
    ) -> Result<Versioned<u64>> {
        let command = report(self.store.session(leader).await?);
        self.store.propose(command).await
    }

    /// Like [`Shards::report`] for many reports, each of which succeeds or fails by itself.
    pub(crate) async fn report_all(
        self,
        leader: &SessionName,
        reports: impl FnOnce(Session) -> Result<Vec<Command>>,
    ) -> Result<Vec<Result<Versioned<u64>>>> {
        let commands = reports(self.store.session(leader).await?)?;
        let mut proposals = Vec::with_capacity(commands.len());
        for command in commands {
            proposals.push(self.store.propose::<u64>(command));
        }
        Ok(concurrently(self.leader, proposals).await)
    }

    /// Makes `to`, or else the preferred broker, the shard's leader, if the shard is at the `expected` epoch. Waits up
    /// to a second for the old leader to step down, and returns the shard as it is then. An asynchronous successor
    /// must also have caught up.
    pub async fn transfer_leader(
        self,
        name: &ShardName,
        to: Option<BrokerId>,
        expected: Option<u64>,
    ) -> Result<Versioned<(ShardId, Shard)>> {
        let (store, local) = (self.store, self.store.local());
        let transferring = async {
            let shard = store.shard(name).await?;
            self.check_memory(shard, to).await?;
            self.check_successor(shard, to).await?;
            let revision = store
                .change(Command::TransferLeader {
                    shard,
                    to,
                    expected,
                })
                .await
                .map_err(|error| local.read(|state| with_root_cause(state, shard, error)))?;
            let mut changes = local.subscribe();
            let is_pending =
                |state: &State| (state.shard(shard)).is_some_and(|shard| shard.handover.is_some());
            let elected = store
                .read_at(revision, |state| state.shard(shard).cloned())
                .await?;
            let compared = elected.filter(Shard::compares_logs);
            let handover =
                async { while local.read(is_pending) && changes.changed().await.is_ok() {} };
            let catch_up = compared.as_ref().map_or(Duration::ZERO, |_| {
                self.leader.config.position_wait + HANDOVER_WAIT
            });
            let soon = store.deadline.no_later_than(HANDOVER_WAIT + catch_up);
            let _ = soon.within(&store.raft.abort, handover).await;
            let ((_, current), revision) = shard_at(store, shard, revision).await?;
            match compared.and_then(|elected| elected.leader.zip(current.leader)) {
                Some((wanted, leader)) if wanted != leader => {
                    let reason =
                        local.read(|state| failed_catch_up(state, shard, wanted.node, leader.node));
                    Err(placement_model::Rejection::Waiting(reason).into())
                }
                Some(_) if current.compares_logs() => Err(frontend::error::ServiceError::TimedOut(
                    frontend::error::Outcome::Unknown,
                )),
                _ => Ok(((shard, current), revision)),
            }
        };
        let target = to.map_or("its preferred node".to_owned(), |to| format!("node {to}"));
        audit_change(
            &format!("transfer leadership of {name} to {target}"),
            transferring,
        )
        .await
    }

    /// Refuses a leader transfer to a replica of the library that is failing, unless all in-sync replicas are.
    async fn check_successor(self, id: ShardId, to: Option<BrokerId>) -> Result<()> {
        let local = self.store.local();
        let target = local.read(|state| {
            let (cluster, shard) = (state.cluster_of(id)?, state.shard(id)?);
            let node = to.unwrap_or(shard.preferred);
            let uses_library = state.broker(BrokerKey { cluster, node })?.uses_library();
            (uses_library && !shard.is_led_by(node)).then_some((cluster, node))
        });
        let Some((cluster, node)) = target else {
            return Ok(());
        };
        let readiness = self.leader.readiness(cluster, true).await?;
        let refusal = local.read(|state| {
            let shard = state.shard(id)?;
            let report = controller::health::failing_successor(&readiness, id, shard, node)?;
            let cause = &report.detail;
            Some(format!(
                "broker {node} cannot lead while its replica is failing: {cause}"
            ))
        });
        match refusal {
            Some(reason) => Err(Rejection::Waiting(reason).into()),
            None => Ok(()),
        }
    }

    /// Refuses a leader transfer that would take its target above the low watermark of its memory.
    async fn check_memory(self, shard: ShardId, to: Option<BrokerId>) -> Result<()> {
        let plan = self.store.local().read(|state| {
            let cluster = state.group(shard.group)?.cluster;
            let current = state.shard(shard)?;
            let to = to.unwrap_or(current.preferred);
            (state.cluster_load(cluster)?.has_memory && !current.is_led_by(to)).then(|| NewPlan {
                cluster,
                base: 0,
                moves: vec![Move::Leader { shard, to }],
                lower_bound: 0,
            })
        });
        match plan {
            Some(plan) => self.load.within_watermarks(plan).await.map(drop),
            None => Ok(()),
        }
    }
}

/// A shard once this member has applied `revision`.
pub(crate) async fn shard_at(
    store: Store<'_>,
    id: ShardId,
    revision: u64,
) -> Result<Versioned<(ShardId, Shard)>> {
    let read = |state: &State| Some(((id, state.shard(id)?.clone()), state.revision()));
    let found = store.read_at(revision, read).await?;
    Ok(found.ok_or(Rejection::Unknown(Missing::Shard(id)))?)
}

/// Why `leader` leads after a transfer to `wanted`.
fn failed_catch_up(state: &State, shard: ShardId, wanted: BrokerId, leader: BrokerId) -> String {
    let successor = state.group(shard.group).and_then(|group| {
        state.broker(BrokerKey {
            cluster: group.cluster,
            node: wanted,
        })
    });
    let remedy = if successor.is_some_and(|broker| broker.symptom().is_some()) {
        ""
    } else {
        ". If the program acknowledges a write only when all in-sync replicas have it, add `synchronous = true` \
         to the configuration of its agents"
    };
    format!(
        "broker {wanted} did not catch up within placement.position_wait_ms, so broker {leader} leads{remedy}"
    )
}

/// The state machine's refusals are the same in every version, so they are refined here.
fn with_root_cause(state: &State, shard: ShardId, mut error: ServiceError) -> ServiceError {
    if let ServiceError::Placement(Rejection::Broker { node, constraint }) = &mut error
        && let Some(group) = state.group(shard.group)
    {
        let (cluster, node) = (group.cluster, *node);
        *constraint = scheduler::root_cause(state, BrokerKey { cluster, node }, *constraint);
    }
    error
}
