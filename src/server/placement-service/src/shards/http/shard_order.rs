//! Searches and sorts the shards of a cluster, which may be too many for a client to fetch.

use crate::brokers::service::BrokerInfo;
use crate::http::shared::Shared;
use crate::names::ClusterName;
use crate::shards::service::Selection;
use frontend::error::ServiceError;
use frontend::server::http::ApiError;
use frontend::server::http::decode::Query;
use frontend::server::http::reference::{Parameter, Values};
use placement_model::State;
use placement_model::entity::{GroupId, Shard, ShardId};
use placement_model::unlogged::health::{Readiness, ShardState};
use rest_types::shards::WorstProblem;
use scheduler::{Availability, DownBrokers};
use std::collections::{BTreeMap, BTreeSet};

const COLUMNS: &[&str] = &["shard", "problem", "leader", "leader_epoch", "shard_epoch"];
pub(crate) const SORT: Parameter = Parameter::new(
    "sort",
    Values::Word(COLUMNS),
    "Sorts by this field, then by name; `problem` puts the worst first. `after` is then the number of shards to skip.",
);
pub(crate) const DESCENDING: Parameter = Parameter::new(
    "descending",
    Values::Flag,
    "Reverses the order. Implies `sort`, by default by name.",
);
pub(crate) const SEARCH: Parameter = Parameter::new(
    "search",
    Values::Text,
    "Only shards whose name contains this text, in any case. Implies `sort`, by default by name.",
);

/// What the center's leader knows about a cluster's leases and shard reports.
pub(crate) struct Conditions {
    down: DownBrokers,
    readiness: Readiness,
}

impl Conditions {
    pub(crate) async fn read(
        shared: &Shared,
        cluster: &ClusterName,
    ) -> Result<Conditions, ServiceError> {
        let services = shared.services();
        let view = |info: BrokerInfo<'_>| info.is_expired.then_some(info.broker.id);
        let (expired, _) = services.brokers().list(cluster, None, view).await?;
        let expired: BTreeSet<_> = expired.into_iter().flatten().collect();
        let readiness = services.readiness().get(cluster).await?;
        let id = services.store().known_cluster(cluster).await?;
        let down = |state: &State| DownBrokers::of(state, id, |it| expired.contains(&it.id));
        let down = shared
            .raft
            .published
            .placement
            .read(down)
            .with(controller::health::unready_shards(&readiness));
        Ok(Conditions { down, readiness })
    }

    pub(crate) fn problem(
        &self,
        state: &State,
        id: ShardId,
        shard: &Shard,
    ) -> Option<WorstProblem> {
        let policy = &state.group(id.group)?.policy;
        let reported = self.readiness.worst(id).map(|it| it.state);
        Some(
            match (self.down.availability(id, shard, policy), reported) {
                (Availability::Unavailable, _) => WorstProblem::Unavailable,
                (Availability::UnderMinIsr, _) => WorstProblem::UnderMinIsr,
                (Availability::Stalled, _) => WorstProblem::Stalled,
                (_, Some(ShardState::Failing)) => WorstProblem::Failing,
                _ if self.down.is_under_replicated(shard, policy) => WorstProblem::UnderReplicated,
                (_, Some(ShardState::Starting)) => WorstProblem::Starting,
                _ => return None,
            },
        )
    }
}

type SortKey = fn(&Shard, Option<WorstProblem>) -> u64;

/// The parameters of a sorted list.
pub(crate) struct Order {
    key: SortKey,
    is_descending: bool,
    /// In lower case.
    search: String,
}

impl Order {
    /// `None` if the request has none of the parameters.
    pub(crate) fn of(query: &Query) -> Result<Option<Order>, ApiError> {
        let (is_descending, search) = (query.flag(DESCENDING)?, query.text(SEARCH));
        let key: SortKey = match query.text(SORT).as_deref() {
            None if !is_descending && search.is_none() => return Ok(None),
            None | Some("shard") => |_, _| 0,
            Some("problem") => |_, problem| problem.map_or(u64::MAX, |it| it as u64),
            Some("leader") => |shard, _| shard.acting_leader().map_or(0, |it| it.node.0.into()),
            Some("leader_epoch") => |shard, _| shard.leader_epoch,
            Some("shard_epoch") => |shard, _| shard.shard_epoch,
            Some(word) => {
                let hint = format!("sort is one of {}", COLUMNS.join(", "));
                return Err(ApiError::bad_request(
                    format!("parameter sort is {word:?}"),
                    hint,
                ));
            }
        };
        let search = search.unwrap_or_default().to_lowercase();
        Ok(Some(Order {
            key,
            is_descending,
            search,
        }))
    }

    /// All matching shards of the selection, in this order.
    pub(crate) async fn shards(
        self,
        shared: &Shared,
        cluster: &ClusterName,
        selection: &Selection,
        conditions: &Conditions,
    ) -> Result<Vec<ShardId>, ServiceError> {
        let key = self.key;
        let view = |state: &State, id: ShardId, shard: &Shard| {
            (key(shard, conditions.problem(state, id, shard)), id)
        };
        let shards = shared.services().shards();
        let (all, _) = shards
            .list(cluster, selection, usize::MAX - 1, view)
            .await?;
        let groups = all.items.chunk_by(|one, next| one.1.group == next.1.group);
        let groups: Vec<GroupId> = groups.map(|shards| shards[0].1.group).collect();
        let names: BTreeMap<_, _> = shared.raft.published.placement.read(|state| {
            let groups = groups.iter().filter_map(|id| state.group(*id));
            groups.map(|it| (it.id, it.name.to_lowercase())).collect()
        });
        let sorting = tokio::task::spawn_blocking(move || self.sort(all.items, &names));
        sorting
            .await
            .map_err(|_| ServiceError::internal("sorting the shards panicked"))
    }

    fn sort(
        &self,
        mut shards: Vec<(u64, ShardId)>,
        names: &BTreeMap<GroupId, String>,
    ) -> Vec<ShardId> {
        if !self.search.is_empty() {
            shards.retain(|(_, id)| {
                let group = names.get(&id.group);
                group.is_some_and(|group| format!("{group}/{}", id.number).contains(&self.search))
            });
        }
        // Stable, so each group's shards stay in the order of their numbers.
        shards.sort_by_key(|(key, id)| (*key, names.get(&id.group)));
        if self.is_descending {
            shards.reverse();
        }
        shards.into_iter().map(|(_, id)| id).collect()
    }
}
