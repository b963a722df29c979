//! The journal entries about consumer groups.

use super::{Draft, draft};
use placement_model::entity::{BrokerKey, GroupId, Lineage, ShardId};
use placement_model::{Command, State};
use std::collections::BTreeMap;

/// The shards whose offsets the entry of a reset names.
const NAMED_MAX: usize = 10;

pub(super) fn draft_of(state: &State, command: &Command) -> Option<Draft> {
    let evicted = |key: &BrokerKey, cause| {
        let member = state.broker(*key)?;
        Some((
            member.consumes?,
            "consumer_evicted",
            format!(
                ": member {} ({}) was evicted {cause}",
                member.id, member.alias
            ),
        ))
    };
    let (id, kind, text) = match command {
        Command::Cordon { node, .. } => evicted(node, "by an administrator")?,
        Command::Drain { node, .. } => evicted(node, "because it exceeded the poll limit")?,
        Command::DeleteGroup { group } | Command::DeleteStored(group, _) => {
            (*group, "consumer_deleted", " was deleted".to_owned())
        }
        Command::ResetOffsets(group, offsets) => (
            *group,
            "consumer_reset",
            describe_reset(state, *group, offsets)?,
        ),
        _ => return None,
    };
    let group = state.as_consumer_group(state.group(id)?)?;
    Some(draft(
        group.topic.cluster,
        kind,
        format!(
            "consumer group {} of {}{text}",
            group.name, group.topic.name
        ),
    ))
}

/// `None` for the reset that precedes the deletion of a shard, which has an entry of its own.
fn describe_reset(
    state: &State,
    group: GroupId,
    offsets: &BTreeMap<u32, Option<u64>>,
) -> Option<String> {
    let topic = state.as_consumer_group(state.group(group)?)?.topic.id;
    let is_skip = |(&number, offset): (&u32, &Option<u64>)| {
        let lineage = state.lineage(ShardId {
            group: topic,
            number,
        });
        lineage
            .and_then(Lineage::sealed_end)
            .is_some_and(|end| *offset > Some(end))
    };
    if offsets.iter().all(is_skip) {
        return None;
    }
    let name =
        |offset: Option<u64>| offset.map_or("earliest".to_owned(), |known| known.to_string());
    let moves = offsets.iter().take(NAMED_MAX).map(|(&number, new)| {
        let old = state.offset(ShardId { group, number });
        format!("shard {number} from {} to {}", name(old), name(*new))
    });
    let mut text = format!(" was reset: {}", Vec::from_iter(moves).join(", "));
    if offsets.len() > NAMED_MAX {
        text += &format!(", and {} more", offsets.len() - NAMED_MAX);
    }
    Some(text)
}
