//! What administrators do with consumer groups, and their lag.

use super::leader::Leader;
use super::names::{ClusterName, ConsumerGroupName, SessionName, find_group, missing};
use super::store::Store;
use super::{Page, Result};
use crate::controller::{BrokerRequest, BrokerResponse};
use data_path::audit::audit_change;
use data_path::members::features::Feature;
use rest::consumers::{
    ConsumedShardView, ConsumerGroupView, ConsumerView, LagWarning, OffsetReset, ResetTarget,
};
use scheduler::controller::{
    ConsumerActivity, Extents, LATEST, Lookups, Offsets, TimeQuery, is_growing,
};
use scheduler::entity::{GroupId, Millis, NodeId, ShardId};
use scheduler::{Command, ConsumerGroup, ConsumptionChange, Rejection, Session, State};
use std::collections::{BTreeMap, BTreeSet};
use tokio::time::{Duration, Instant, sleep};

/// A broker learns of a lookup with its next report. The leader keeps the results for a retry.
const LOOKUP_TIME: Duration = Duration::from_secs(4);
const LOOKUP_PAUSE: Duration = Duration::from_millis(100);
const NO_LOOKUP: &str =
    "its leader has not looked up the time, which brokers and centers before 0.6.0 cannot";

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
    activity: &ConsumerActivity,
) -> Vec<ConsumerGroupView> {
    let views = groups.into_iter().map(|group| {
        let mut members = Vec::from_iter(state.consumers(group.id).map(|member| ConsumerView {
            id: member.id,
            alias: member.alias.clone(),
            shards: state.node_load(Session::of_consumer(member).node).leaders,
            last_poll_ms: activity.polls.get(&member.id).copied(),
            lag: Some(0),
            evicted: member.is_evicted(),
        }));
        let mut lag = Some(0);
        let mut is_behind = false;
        let mut is_ahead = false;
        for shard in shards(state, group, extents) {
            let add = |sum: Option<u64>| Some(sum?.saturating_add(shard.lag?));
            lag = add(lag);
            is_behind |= shard.lag > Some(0);
            is_ahead |= shard.end.is_some() && shard.lag.is_none();
            if let Ok(index) = members.binary_search_by_key(&shard.member, |member| Some(member.id))
            {
                members[index].lag = add(members[index].lag);
            }
        }
        let history = activity.lags.get(&group.id).map_or(&[][..], Vec::as_slice);
        let is_stalled = |member: &ConsumerView| {
            member.last_poll_ms > Some(group.consumption.poll_limit)
                && member.lag != Some(0)
                && !member.evicted
        };
        let warnings = [
            // After a burst, a consumer is ahead of the reports for a moment.
            (
                LagWarning::BeyondEnd,
                is_ahead && history.ends_with(&[None, None]),
            ),
            (LagWarning::Abandoned, is_behind && members.is_empty()),
            (LagWarning::Stalled, members.iter().any(is_stalled)),
            (LagWarning::Growing, is_behind && is_growing(history)),
        ];
        ConsumerGroupView {
            id: group.id,
            group: group.topic.name.clone(),
            name: group.name.to_owned(),
            members,
            lag,
            warning: warnings
                .into_iter()
                .find_map(|(warning, applies)| applies.then(|| warning.into())),
            poll_limit_ms: Some(group.consumption.poll_limit),
            expiry_ms: group.consumption.expiry,
            lag_history: Vec::new(),
            shards: Vec::new(),
        }
    });
    views.collect()
}

/// The offsets of a time in all shards of a topic, or in `only` one, by number.
pub(super) async fn offsets_at(
    leader: Leader<'_>,
    group: GroupId,
    only: Option<u32>,
    time: Millis,
) -> Result<BTreeMap<u32, u64>> {
    let query = TimeQuery { group, only, time };
    let began = Instant::now();
    loop {
        let waited = began.elapsed().as_millis() as u64;
        let found = match leader
            .ask_once(&BrokerRequest::OffsetsAt(query, waited))
            .await?
        {
            Some(BrokerResponse::OffsetsAt(found)) => found,
            _ => BTreeMap::new(),
        };
        let lacking = leader.raft.published.placement.read(|state| {
            let (number, shard) = query
                .shards(state)
                .find(|(number, _)| !found.contains_key(number))?;
            let cause = match shard.leader {
                None => "it has no leader",
                Some(_) if time == LATEST => "its leader has not reported its end",
                Some(_) => NO_LOOKUP,
            };
            let group = &state.group(group)?.name;
            Some(format!(
                "the offset in shard {group}/{number} is unknown: {cause}"
            ))
        });
        let Some(reason) = lacking else {
            return Ok(found);
        };
        if began.elapsed() > LOOKUP_TIME {
            return Err(Rejection::Waiting(reason).into());
        }
        sleep(LOOKUP_PAUSE).await;
    }
}

fn shards(
    state: &State,
    group: ConsumerGroup<'_>,
    extents: &Extents,
) -> impl Iterator<Item = ConsumedShardView> {
    state.numbered(group.id).map(move |(number, shard)| {
        let id = |group| ShardId { group, number };
        let offset = state.offset(id(group.id));
        let extent = extents.get(&id(group.topic.id));
        let lineage = state.lineage(id(group.topic.id));
        let reading = state.reading(id(group.id), lineage);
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
                groups.iter().map(|group| (group.topic.id, group.id)),
                limit,
            ))
        };
        let (Page { items, more }, _) = self.store.read_cluster(cluster, select).await?;
        let extents = self
            .extents(items.iter().map(|(topic, _)| *topic).collect())
            .await?;
        let activity = self
            .activity(items.iter().map(|(_, id)| *id).collect())
            .await?;
        let items = self.store.local().read(|state| {
            views(
                state,
                items
                    .iter()
                    .filter_map(|(_, id)| state.as_consumer_group(state.group(*id)?)),
                &extents,
                &activity,
            )
        });
        Ok(Page { items, more })
    }

    pub async fn get(self, name: &ConsumerGroupName) -> Result<ConsumerGroupView> {
        let extents = self.extents_of(name).await?;
        let id = self
            .store
            .local()
            .read(|state| name.find(state).map(|group| group.id))?;
        let mut activity = self.activity(vec![id]).await?;
        self.store.local().read(|state| {
            let group = name.find(state)?;
            let view = views(state, [group], &extents, &activity)
                .pop()
                .ok_or_else(|| missing(name))?;
            Ok(ConsumerGroupView {
                shards: shards(state, group, &extents).collect(),
                lag_history: activity.lags.remove(&id).unwrap_or_default(),
                ..view
            })
        })
    }

    pub async fn reset(self, name: &ConsumerGroupName, reset: OffsetReset) -> Result<u64> {
        let resetting = async {
            let extents = self.extents_of(name).await?;
            let topic = self
                .store
                .local()
                .read(|state| name.topic(state).map(|topic| topic.id))?;
            let found = match reset.to {
                ResetTarget::TimeMs(time) => {
                    offsets_at(self.leader, topic, reset.shard, time).await?
                }
                _ => BTreeMap::new(),
            };
            let command = self
                .store
                .local()
                .read(|state| reset_command(state, name.find(state)?, &reset, &extents, &found))?;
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

    pub async fn configure(
        self,
        name: &ConsumerGroupName,
        change: ConsumptionChange,
    ) -> Result<u64> {
        let command = |state: &State, _| Ok(Command::SetConsumption(name.find(state)?.id, change));
        self.store
            .administer(
                format!("change the settings of {name}"),
                &name.cluster,
                command,
            )
            .await
    }

    /// The others get the member's shards when its lease has expired.
    pub async fn evict(self, name: &ConsumerGroupName, id: NodeId) -> Result<u64> {
        // An older leader would go on renewing the lease.
        self.store.require(Feature::CONSUMER_SETTINGS).await?;
        let command = |state: &State, _| {
            let member = state
                .consumers(name.find(state)?.id)
                .find(|member| member.id == id);
            let member = member.ok_or_else(|| missing(format_args!("member {id} in {name}")))?;
            Ok(Command::Cordon {
                node: Session::of_consumer(member).node,
                on: true,
            })
        };
        self.store
            .administer(
                format!("evict member {id} of {name}"),
                &name.cluster,
                command,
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

    /// Returns whether the broker's cluster has any consumer group, and what it is to look up.
    pub(crate) async fn report_extents(
        self,
        session: &SessionName,
        offsets: Offsets,
    ) -> Result<(bool, Lookups)> {
        let session = self.store.session(session).await?;
        let is_wanted = self.store.local().read(|state| {
            state
                .consumer_groups()
                .any(|group| group.topic.cluster == session.node.cluster)
        });
        let request = BrokerRequest::ReportOffsets(session, offsets.clone());
        if let Some(BrokerResponse::Lookups(lookups)) = self.leader.ask_once(&request).await? {
            return Ok((is_wanted, lookups));
        }
        if is_wanted {
            self.leader
                .ask::<()>(BrokerRequest::ReportExtents(session, offsets.extents))
                .await?;
        }
        Ok((is_wanted, Lookups::new()))
    }

    async fn activity(self, groups: Vec<GroupId>) -> Result<ConsumerActivity> {
        match self
            .leader
            .ask_once(&BrokerRequest::ConsumerActivity(groups))
            .await?
        {
            Some(BrokerResponse::ConsumerActivity(activity)) => Ok(activity),
            _ => Ok(ConsumerActivity::default()),
        }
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
    found: &BTreeMap<u32, u64>,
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
            (ResetTarget::TimeMs(_), _) => found.get(&number).copied(),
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
