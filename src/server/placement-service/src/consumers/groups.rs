//! What administrators do with consumer groups.

pub(crate) mod views;

use crate::controller::calls;
use crate::leader::Leader;
use crate::names::{ClusterName, ConsumerGroupName, SessionName, find_group, missing, replaced};
use crate::store::Store;
use crate::{Page, Result};
use frontend::audit::{audit_change, wording};
use frontend::error::ServiceError;
use placement_model::entity::{BrokerId, ClusterId, GroupId, Millis, ShardId};
use placement_model::unlogged::offsets::{Extents, LATEST, Lookups, Offsets, TimeQuery};
use placement_model::{
    Command, ConsumerGroup, ConsumptionChange, Rejection, Session, State, counted,
};
use rest_types::consumers::{
    ConsumerGroupView, ExactReset, MovedOffset, MovedOffsets, OffsetReset, ResetTarget,
};
use std::collections::{BTreeMap, BTreeSet};
use tokio::time::{Duration, Instant, sleep};
use views::{Observed, shards, views};

/// A broker learns of a lookup with its next report. The leader keeps the results for a retry.
const LOOKUP_TIME: Duration = Duration::from_secs(4);
const LOOKUP_PAUSE: Duration = Duration::from_millis(100);
const NO_LOOKUP: &str = "its leader has not looked up the time";

#[derive(Clone, Copy)]
pub struct ConsumerGroups<'a> {
    pub(crate) store: Store<'a>,
    pub(crate) leader: Leader<'a>,
}

/// The offsets of a time in all shards of a topic, or in `only` one, by number.
pub(crate) async fn offsets_at(
    leader: Leader<'_>,
    group: GroupId,
    only: Option<u32>,
    time: Millis,
) -> Result<BTreeMap<u32, u64>> {
    let query = TimeQuery { group, only, time };
    let began = Instant::now();
    loop {
        let waited = began.elapsed().as_millis() as u64;
        let found = leader.ask_once(&calls::offsets_at(query, waited)).await?;
        let found = found.unwrap_or_default();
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

impl ConsumerGroups<'_> {
    /// The consumer groups of a cluster, oldest first; optionally only those of one `topic`, or of one `name`.
    pub async fn list(
        self,
        cluster: &ClusterName,
        topic: Option<&str>,
        name: Option<&str>,
        after: u64,
        limit: usize,
    ) -> Result<Page<ConsumerGroupView>> {
        let select = |state: &State, cluster| {
            let mut groups = match topic {
                Some(topic) => state.consumer_groups_of(find_group(state, cluster, topic)?.id),
                None => state.consumer_groups().collect(),
            };
            groups.retain(|group| group.topic.cluster == cluster && u64::from(group.id.0) > after);
            groups.retain(|group| name.is_none_or(|name| name == group.name));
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
        let observed = self
            .observed(items.iter().map(|(_, id)| *id).collect())
            .await?;
        let items = self.store.local().read(|state| {
            views(
                state,
                items
                    .iter()
                    .filter_map(|(_, id)| state.as_consumer_group(state.group(*id)?)),
                &extents,
                &observed,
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
        let mut observed = self.observed(vec![id]).await?;
        let stuck = self.leader.ask_once(&calls::stuck_shards(id)).await?;
        let stuck = BTreeSet::from_iter(stuck.unwrap_or_default());
        self.store.local().read(|state| {
            let group = name.find(state)?;
            let view = views(state, [group], &extents, &observed)
                .pop()
                .ok_or_else(|| missing(name))?;
            let mut shards = Vec::from_iter(shards(state, group, &extents));
            for shard in &mut shards {
                // A shard may have been read to its end since the last sample.
                shard.stuck = shard.lag > Some(0) && stuck.contains(&shard.number);
            }
            Ok(ConsumerGroupView {
                shards,
                lag_history: observed.activity.lags.remove(&id).unwrap_or_default(),
                ..view
            })
        })
    }

    pub async fn reset(self, name: &ConsumerGroupName, reset: OffsetReset) -> Result<MovedOffsets> {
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
            let plan = |state: &State| {
                let group = name.find(state)?;
                let targets = reset_targets(state, group, &reset, &extents, &found)?;
                let moves = targets.iter().map(|(&number, target)| {
                    let id = |group| ShardId { group, number };
                    let first = extents.get(&id(topic)).map(|extent| extent.start);
                    MovedOffset {
                        shard: number,
                        old: state.offset(id(group.id)),
                        new: target.or(first),
                        unchecked: first.is_none() && matches!(reset.to, ResetTarget::Offset(_)),
                    }
                });
                Ok((moves.collect(), Command::ResetOffsets(group.id, targets)))
            };
            let ((offsets, command), mut revision) = self.store.read(plan).await?;
            if !reset.dry_run {
                revision = self.store.change(command).await?;
            }
            Ok(MovedOffsets { revision, offsets })
        };
        if reset.dry_run {
            return resetting.await;
        }
        let shards = reset
            .shard
            .map_or("all shards".to_owned(), |number| format!("shard {number}"));
        audit_change(
            &format!("reset {shards} of {name} to {}", wording::value(&reset.to)),
            resetting,
        )
        .await
    }

    /// Moves the offsets to those that a dry run has shown, however the shards have grown since. Returns the revision.
    pub async fn reset_exactly(self, name: &ConsumerGroupName, reset: ExactReset) -> Result<u64> {
        let resetting = async {
            let extents = self.extents_of(name).await?;
            let plan = |state: &State| {
                let group = name.find(state)?;
                if group.id != reset.id {
                    return Err(replaced(name));
                }
                let targets = exact_targets(state, group, &reset, &extents)?;
                Ok(Command::ResetOffsets(group.id, targets))
            };
            let (command, _) = self.store.read(plan).await?;
            self.store.change(command).await
        };
        let shards = counted(reset.offsets.len(), "shard");
        let what = format!("reset {shards} of {name} to the given offsets");
        audit_change(&what, resetting).await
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
    pub async fn evict(self, name: &ConsumerGroupName, id: BrokerId) -> Result<u64> {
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
        let command = |state: &State, _| Ok(Command::delete_consumers(name.find(state)?, false));
        self.store
            .administer(format!("delete {name}"), &name.cluster, command)
            .await
    }

    /// Deletes the consumer groups of one name that have these `ids`, or none if one is gone or has members. Each takes
    /// a command of its own, so a member that joins between them still ends the deletion, with a partial outcome.
    pub async fn delete_all(
        self,
        cluster: &ClusterName,
        name: &str,
        ids: Vec<GroupId>,
    ) -> Result<u64> {
        let ids = BTreeSet::from_iter(ids);
        let deleting = async {
            let plan = |state: &State, cluster| deletions(state, cluster, name, &ids);
            let (commands, mut revision) = self.store.read_cluster(cluster, plan).await?;
            for (index, command) in commands.into_iter().enumerate() {
                revision = match self.store.change(command).await {
                    Ok(revision) => revision,
                    Err(error) if index == 0 => return Err(error),
                    Err(error) => return Err(error.after_changes()),
                };
            }
            Ok(revision)
        };
        let topics = counted(ids.len(), "group");
        let what = format!("delete consumer group {name:?} of {topics} in {cluster}");
        audit_change(&what, deleting).await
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
        let request = calls::report_offsets(session, offsets);
        Ok((is_wanted, self.leader.ask(request).await?))
    }

    /// Empty if no leader responds.
    async fn observed(self, groups: Vec<GroupId>) -> Result<Observed> {
        let mut observed = Observed {
            log_time: self.store.raft.handle.time_ms(),
            ..Observed::default()
        };
        let (activity, lag_statuses) = (
            calls::consumer_activity(groups.clone()),
            calls::lag_statuses(groups.clone()),
        );
        observed.activity = self.leader.ask_once(&activity).await?.unwrap_or_default();
        observed.lag_statuses = self
            .leader
            .ask_once(&lag_statuses)
            .await?
            .unwrap_or_default();
        observed.setbacks = self
            .leader
            .ask_once(&calls::setbacks(groups))
            .await?
            .unwrap_or_default();
        Ok(observed)
    }

    async fn extents_of(self, name: &ConsumerGroupName) -> Result<Extents> {
        let (topic, _) = self
            .store
            .read(|state| Ok(name.find(state)?.topic.id))
            .await?;
        self.extents(BTreeSet::from([topic])).await
    }

    async fn extents(self, topics: BTreeSet<GroupId>) -> Result<Extents> {
        if topics.is_empty() {
            return Ok(Extents::new());
        }
        self.leader.ask(calls::extents(topics)).await
    }
}

/// The commands that delete some consumer groups of one name, if all of them can be deleted.
fn deletions(
    state: &State,
    cluster: ClusterId,
    name: &str,
    ids: &BTreeSet<GroupId>,
) -> Result<Vec<Command>> {
    let mut commands = Vec::new();
    for &id in ids {
        let group = state
            .group(id)
            .and_then(|group| state.as_consumer_group(group))
            .filter(|group| group.topic.cluster == cluster && group.name == name);
        let Some(group) = group else {
            return Err(ServiceError::Harmful(format!(
                "consumer group {name:?} was deleted or created again in the meantime; nothing was deleted"
            )));
        };
        if state.consumers(id).next().is_some() {
            return Err(ServiceError::Harmful(format!(
                "consumer group {name:?} has members in group {:?}; stop them first. Nothing was deleted",
                group.topic.name
            )));
        }
        commands.push(Command::delete_consumers(group, false));
    }
    Ok(commands)
}

/// Refuses an offset whose record has been deleted. An offset may lie beyond the reported end, which trails the log.
fn exact_targets(
    state: &State,
    group: ConsumerGroup<'_>,
    reset: &ExactReset,
    extents: &Extents,
) -> Result<BTreeMap<u32, Option<u64>>> {
    let topic = &group.topic.name;
    let mut targets = BTreeMap::new();
    for new in &reset.offsets {
        let number = new.shard;
        let log = ShardId {
            group: group.topic.id,
            number,
        };
        if state.shard(log).is_none() {
            return Err(missing(format_args!("shard {topic}/{number}")));
        }
        let start = extents.get(&log).map_or(0, |extent| extent.start);
        if let Some(offset) = new.offset.filter(|offset| *offset < start) {
            let reason = format!(
                "shard {topic}/{number} now begins at offset {start}, and no longer has offset {offset}"
            );
            return Err(Rejection::Invalid(reason).into());
        }
        if targets.insert(number, new.offset).is_some() {
            let reason = format!("shard {topic}/{number} is given twice");
            return Err(Rejection::Invalid(reason).into());
        }
    }
    Ok(targets)
}

/// The offset to store for each shard; `None` starts at the first record.
fn reset_targets(
    state: &State,
    group: ConsumerGroup<'_>,
    reset: &OffsetReset,
    extents: &Extents,
    found: &BTreeMap<u32, u64>,
) -> Result<BTreeMap<u32, Option<u64>>> {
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
        let committed = state.offset(ShardId {
            group: group.id,
            number,
        });
        let offset = match (reset.to, extents.get(&log)) {
            (ResetTarget::Earliest, _) => None,
            (ResetTarget::TimeMs(_), _) => found.get(&number).copied(),
            (ResetTarget::Latest, _) if sealed_end.is_some() => sealed_end,
            (ResetTarget::Latest, Some(extent)) => {
                // The report may be older than a commit.
                Some(extent.end).max(extent.lag(committed).and(committed))
            }
            (ResetTarget::Skip(records), Some(extent)) => {
                let next = committed.unwrap_or(0).max(extent.start);
                let end = sealed_end.unwrap_or(extent.end);
                Some(next + records.min(end.saturating_sub(next)))
            }
            (ResetTarget::Skip(_), None) if sealed_end.is_some() && committed >= sealed_end => {
                committed
            }
            (ResetTarget::Latest | ResetTarget::Skip(_), None) => {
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
    offsets.collect()
}
