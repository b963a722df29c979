//! What administrators do with consumer groups, and their lag.

use super::leader::Leader;
use super::names::{ClusterName, ConsumerGroupName, SessionName, find_group, missing};
use super::store::Store;
use super::{Page, Result};
use crate::controller::BrokerRequest;
use data_path::audit::audit_change;
use rest::consumers::{
    ConsumedShardView, ConsumerGroupView, ConsumerView, OffsetReset, ResetTarget,
};
use scheduler::controller::{Extents, Offsets};
use scheduler::entity::{ClusterId, GroupId, NodeKey, ShardId};
use scheduler::{Command, ConsumerGroup, Rejection, State};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Copy)]
pub struct ConsumerGroups<'a> {
    pub(super) store: Store<'a>,
    pub(super) leader: Leader<'a>,
}

/// Describes consumer groups, without their shards.
pub fn views<'a>(
    state: &'a State,
    groups: impl IntoIterator<Item = ConsumerGroup<'a>>,
    extents: &Extents,
) -> Vec<ConsumerGroupView> {
    let cluster = ClusterId::CONSUMERS;
    let mut members: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for member in state.nodes(cluster) {
        let shards = state
            .node_load(NodeKey {
                cluster,
                node: member.id,
            })
            .leaders;
        members
            .entry(member.consumes)
            .or_default()
            .push(ConsumerView {
                id: member.id,
                alias: member.alias.clone(),
                shards,
            });
    }
    let views = groups.into_iter().map(|group| ConsumerGroupView {
        id: group.id,
        group: group.topic.name.clone(),
        name: group.name.to_owned(),
        members: members.remove(&Some(group.id)).unwrap_or_default(),
        lag: shards(state, group, extents)
            .try_fold(0, |sum: u64, shard| Some(sum.saturating_add(shard.lag?))),
        shards: Vec::new(),
    });
    views.collect()
}

fn shards(
    state: &State,
    group: ConsumerGroup<'_>,
    extents: &Extents,
) -> impl Iterator<Item = ConsumedShardView> {
    state
        .readings(group.id)
        .map(move |(number, shard, reading)| {
            let id = |group| ShardId { group, number };
            let offset = state.offset(id(group.id));
            let extent = extents.get(&id(group.topic.id));
            let lineage = state.lineage(id(group.topic.id));
            let (end, lag) = match (reading, extent) {
                (scheduler::Reading::Finished, _) => {
                    let end = lineage.and_then(|lineage| lineage.end);
                    // An offset beyond the end may have skipped records.
                    (end, (offset <= end).then_some(0))
                }
                (_, Some(extent)) => (Some(extent.end), extent.lag(offset)),
                (_, None) => (None, None),
            };
            ConsumedShardView {
                number,
                member: shard.holder().map(|(holder, _)| holder.node),
                next_member: shard
                    .handover
                    .as_ref()
                    .and(shard.leader)
                    .map(|owner| owner.node),
                offset,
                state: lineage.map(|_| reading.into()),
                end,
                lag,
            }
        })
}

impl ConsumerGroups<'_> {
    /// The consumer groups of a cluster or of one `topic`, oldest first.
    pub async fn list(
        self,
        cluster: &ClusterName,
        topic: Option<&str>,
        after: u64,
        limit: usize,
    ) -> Result<Page<ConsumerGroupView>> {
        let select = |state: &State, cluster| {
            let mut groups = match topic {
                Some(name) => state.consumer_groups_of(find_group(state, cluster, name)?.id),
                None => state.consumer_groups().collect(),
            };
            groups.retain(|group| group.topic.cluster == cluster && u64::from(group.id.0) > after);
            groups.sort_by_key(|group| group.id);
            Ok(Page::of(
                groups
                    .iter()
                    .map(|group| (group.topic.id, group.name.to_owned())),
                limit,
            ))
        };
        let (Page { items, more }, _) = self.store.read_cluster(cluster, select).await?;
        let extents = self
            .extents(items.iter().map(|(topic, _)| *topic).collect())
            .await?;
        let items = self.store.local().read(|state| {
            views(
                state,
                items
                    .iter()
                    .filter_map(|(topic, name)| state.consumer_group(*topic, name)),
                &extents,
            )
        });
        Ok(Page { items, more })
    }

    pub async fn get(self, name: &ConsumerGroupName) -> Result<ConsumerGroupView> {
        let extents = self.extents_of(name).await?;
        self.store.local().read(|state| {
            let group = name.find(state)?;
            let view = views(state, [group], &extents)
                .pop()
                .ok_or_else(|| missing(name))?;
            Ok(ConsumerGroupView {
                shards: shards(state, group, &extents).collect(),
                ..view
            })
        })
    }

    pub async fn reset(self, name: &ConsumerGroupName, reset: OffsetReset) -> Result<u64> {
        let resetting = async {
            let extents = self.extents_of(name).await?;
            let command = self
                .store
                .local()
                .read(|state| reset_command(state, name.find(state)?, &reset, &extents))?;
            self.store.change(command).await
        };
        let shards = reset
            .shard
            .map_or("all shards".to_owned(), |number| format!("shard {number}"));
        audit_change(
            &format!("reset {shards} of {name} to {:?}", reset.to),
            resetting,
        )
        .await
    }

    pub async fn delete(self, name: &ConsumerGroupName) -> Result<u64> {
        let command = |state: &State, _| {
            Ok(Command::DeleteGroup {
                group: name.find(state)?.id,
            })
        };
        self.store
            .administer(format!("delete {name}"), &name.cluster, command)
            .await
    }

    /// Returns whether the broker's cluster has any consumer group.
    pub(crate) async fn report_extents(
        self,
        session: &SessionName,
        offsets: Offsets,
    ) -> Result<bool> {
        let session = self.store.session(session).await?;
        let is_wanted = self.store.local().read(|state| {
            state
                .consumer_groups()
                .any(|group| group.topic.cluster == session.node.cluster)
        });
        let request = BrokerRequest::ReportOffsets(session, offsets.clone());
        if self.leader.ask_once(&request).await?.is_none() && is_wanted {
            self.leader
                .ask::<()>(BrokerRequest::ReportExtents(session, offsets.extents))
                .await?;
        }
        Ok(is_wanted)
    }

    async fn extents_of(self, name: &ConsumerGroupName) -> Result<Extents> {
        let (topic, _) = self
            .store
            .read(|state| Ok(name.find(state)?.topic.id))
            .await?;
        self.extents(BTreeSet::from([topic])).await
    }

    async fn extents(self, topics: BTreeSet<GroupId>) -> Result<Extents> {
        // Until there is a consumer group, the leader may be too old for the request.
        if topics.is_empty() {
            return Ok(Extents::new());
        }
        self.leader.ask(BrokerRequest::Extents(topics)).await
    }
}

fn reset_command(
    state: &State,
    group: ConsumerGroup<'_>,
    reset: &OffsetReset,
    extents: &Extents,
) -> Result<Command> {
    let topic = &group.topic.name;

    let numbers = match reset.shard {
        Some(number)
            if state
                .shard(ShardId {
                    group: group.id,
                    number,
                })
                .is_none() =>
        {
            return Err(missing(format_args!("shard {topic}/{number}")));
        }
        Some(number) => vec![number],
        None => state.numbered(group.id).map(|(number, _)| number).collect(),
    };
    let offsets = numbers.into_iter().map(|number| {
        let log = ShardId {
            group: group.topic.id,
            number,
        };
        let sealed_end = state.lineage(log).and_then(|lineage| lineage.sealed_end());
        let offset = match (reset.to, extents.get(&log)) {
            (ResetTarget::Earliest, _) => None,
            (ResetTarget::Latest, _) if sealed_end.is_some() => sealed_end,
            (ResetTarget::Latest, Some(extent)) => {
                // The report may be older than a commit.
                let committed = state.offset(ShardId {
                    group: group.id,
                    number,
                });
                Some(extent.end).max(extent.lag(committed).and(committed))
            }
            (ResetTarget::Latest, None) => {
                return Err(Rejection::Waiting(format!(
                    "no leader has reported the end of shard {topic}/{number}"
                ))
                .into());
            }
            (ResetTarget::Offset(offset), Some(extent))
                if !(extent.start..=extent.end).contains(&offset) =>
            {
                return Err(Rejection::Invalid(format!(
                    "shard {topic}/{number} has the offsets {} to {}",
                    extent.start, extent.end
                ))
                .into());
            }
            (ResetTarget::Offset(offset), _) => Some(offset),
        };
        Ok((number, offset))
    });
    Ok(Command::ResetOffsets(
        group.id,
        offsets.collect::<Result<_>>()?,
    ))
}
