//! Describes consumer groups, with their lag and their warnings.

use placement_model::entity::{Millis, ShardId};
use placement_model::unlogged::consumers::{ConsumerActivity, LagStatuses, Setback, Setbacks};
use placement_model::unlogged::offsets::Extents;
use placement_model::{ConsumerGroup, Session, State};
use rest_types::Open;
use rest_types::consumers::{ConsumedShardView, ConsumerGroupView, ConsumerView, LagWarning};

/// What only the Raft leader knows about consumer groups, and the log time at which it was asked.
#[derive(Default)]
pub struct Observed {
    pub activity: ConsumerActivity,
    pub lag_statuses: LagStatuses,
    pub setbacks: Setbacks,
    pub log_time: Millis,
}

/// Describes consumer groups, without their shards.
pub fn views<'a>(
    state: &'a State,
    groups: impl IntoIterator<Item = ConsumerGroup<'a>>,
    extents: &Extents,
    Observed {
        activity,
        lag_statuses,
        setbacks,
        log_time,
    }: &Observed,
) -> Vec<ConsumerGroupView> {
    let views = groups.into_iter().map(|group| {
        let mut members = Vec::from_iter(state.consumers(group.id).map(|member| {
            ConsumerView {
                id: member.id,
                alias: member.alias.clone(),
                shards: state
                    .broker_counts(Session::of_consumer(member).node)
                    .leaders,
                last_poll_ms: activity.polls.get(&member.id).copied(),
                lag: Some(0),
                evicted: member.is_evicted(),
            }
        }));
        let mut lag = Some(0);
        let mut is_behind = false;
        let mut is_ahead = false;
        let mut has_expired = false;
        for shard in shards(state, group, extents) {
            let add = |sum: Option<u64>| Some(sum?.saturating_add(shard.lag?));
            lag = add(lag);
            is_behind |= shard.lag > Some(0);
            is_ahead |= shard.end.is_some() && shard.lag.is_none();
            let log = ShardId {
                group: group.topic.id,
                number: shard.number,
            };
            has_expired |= extents
                .get(&log)
                .is_some_and(|extent| extent.has_expired(shard.offset));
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
        let lag_status = lag_statuses.get(&group.id);
        let has = |setback| {
            lag_status.is_some_and(|lag_status| lag_status.setback == Some(setback))
                || setbacks
                    .get(&group.id)
                    .is_some_and(|all| all.contains(&setback))
        };
        let external = group.consumption.has_recent_store(*log_time);
        let is_read = external || !members.is_empty();
        // The order is fixed, because a program may read only the first warning.
        let warnings = [
            // After a burst, a consumer is ahead of the reports for a moment.
            (
                LagWarning::BeyondEnd,
                is_ahead && history.ends_with(&[None, None]),
            ),
            (LagWarning::Abandoned, is_behind && !is_read),
            (LagWarning::Stalled, members.iter().any(is_stalled)),
            // The last sample is up to five seconds old, and a consumer group without lag is neither behind nor stuck.
            // Without a reader, `abandoned` names the cause of the growth.
            (
                LagWarning::Growing,
                is_behind && is_read && has(Setback::Growing),
            ),
            (LagWarning::Expired, has_expired),
            (LagWarning::Stuck, is_behind && has(Setback::Stuck)),
            (LagWarning::Skipped, has(Setback::Skipped)),
        ];
        let warnings = warnings.into_iter().filter(|(_, applies)| *applies);
        let warnings = Vec::from_iter(warnings.map(|(warning, _)| Open::from(warning)));
        ConsumerGroupView {
            id: group.id,
            group: group.topic.name.clone(),
            name: group.name.to_owned(),
            members,
            external,
            lag,
            warning: warnings.first().cloned(),
            warnings,
            expired_records: lag_status.map(|lag_status| lag_status.expired_records),
            poll_limit_ms: Some(group.consumption.poll_limit),
            expiry_ms: group.consumption.expiry,
            lag_history: Vec::new(),
            shards: Vec::new(),
        }
    });
    views.collect()
}

pub(crate) fn shards(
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
            (placement_model::Reading::Finished, _) => {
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
            start: extent.map(|extent| extent.start),
            end,
            lag,
            stuck: false,
        }
    })
}
