//! Manual replica moves, and operators: the multi-step changes of single shards.

use crate::load::service::Load;
use crate::names::{ClusterName, ShardName, is_in_cluster, missing};
use crate::store::Store;
use crate::{Page, Result, Versioned};
use controller::check_cancellation;
use frontend::audit::audit_change;
use frontend::raft::Caller;
use placement_model::entity::{BrokerId, Kind, Move, Operator, OperatorId, Progress};
use placement_model::{Command, Constraint, Missing, MoveRequest, NewPlan, Rejection, State};

#[derive(Clone, Copy)]
pub struct Moves<'a> {
    pub(crate) store: Store<'a>,
    pub(crate) load: Load<'a>,
}

impl Moves<'_> {
    /// Starts an operator that moves a shard's replica between brokers, if the shard is at the `expected` epoch.
    pub async fn start(
        self,
        name: &ShardName,
        (from, to): (BrokerId, BrokerId),
        expected: Option<u64>,
    ) -> Result<Versioned<OperatorId>> {
        let starting = async {
            let read = |state: &State, cluster| {
                name.find(state)
                    .map(|(id, shard)| (cluster, id, shard.shard_epoch))
            };
            let ((cluster, shard, epoch), _) = self.store.read_cluster(&name.cluster, read).await?;
            let plan = NewPlan {
                cluster,
                base: 0,
                moves: vec![Move::Replica { shard, from, to }],
                lower_bound: 0,
            };
            if self.load.within_watermarks(plan).await?.is_none() {
                let (node, constraint) = (to, Constraint::DiskFull);
                return Err(Rejection::Broker { node, constraint }.into());
            }
            let request = MoveRequest {
                shard,
                expected: expected.unwrap_or(epoch),
                kind: Kind::Manual,
                from: Some(from),
                to: Some(to),
                plan: None,
            };
            self.store.propose(Command::StartMove(request)).await
        };
        audit_change(
            &format!("move {name} from node {from} to node {to}"),
            starting,
        )
        .await
    }

    /// A cluster's operators that are older than `after`, newest first.
    pub async fn list<T>(
        self,
        cluster: &ClusterName,
        running_only: bool,
        (after, limit): (Option<u64>, usize),
        view: impl Fn(&State, &Operator) -> T,
    ) -> Result<Versioned<Page<T>>> {
        let read = |state: &State, cluster| {
            let wanted = state.operators().rev().filter(|operator| {
                after.is_none_or(|after| operator.id.0 < after)
                    && (!running_only || operator.progress == Progress::Running)
                    && is_in_cluster(state, operator.shard, cluster)
            });
            Ok(Page::of(
                wanted.map(|operator| view(state, operator)),
                limit,
            ))
        };
        self.store.read_cluster(cluster, read).await
    }

    pub async fn get<T>(
        self,
        cluster: &ClusterName,
        id: OperatorId,
        view: impl FnOnce(&State, &Operator) -> T,
    ) -> Result<T> {
        let read = |state: &State, cluster| {
            let found = (state.operator(id))
                .filter(|operator| is_in_cluster(state, operator.shard, cluster));
            Ok(view(
                state,
                found.ok_or_else(|| missing(format_args!("operator {}", id.0)))?,
            ))
        };
        Ok(self.store.read_cluster(cluster, read).await?.0)
    }

    /// Cancels an operator, which must belong to `cluster` if that is given.
    pub async fn cancel(
        self,
        cluster: Option<&ClusterName>,
        operator: OperatorId,
        reason: String,
    ) -> Result<u64> {
        let cancelling = async {
            if let Some(cluster) = cluster {
                self.get(cluster, operator, |_, _| ()).await?;
            } else {
                let admit = |state: &State| {
                    let group = state
                        .operator(operator)
                        .and_then(|operator| state.group(operator.shard.group));
                    let cluster = group.and_then(|group| state.cluster(group.cluster));
                    let cluster = cluster.ok_or(Rejection::Unknown(Missing::Operator(operator)))?;
                    Caller::admit_to(&cluster.kind, &cluster.name)
                };
                self.store.read(admit).await?;
            }
            let command = Command::CancelOperator { operator, reason };
            self.store
                .local()
                .read(|state| check_cancellation(state, &command))?;
            self.store.change(command).await
        };
        let of = cluster.map_or(String::new(), |cluster| format!(" of {cluster}"));
        audit_change(&format!("cancel operator {}{of}", operator.0), cancelling).await
    }
}
