//! What can leave a broker whose disk or memory is above the high watermark.

use crate::targets::{Targets, Urgency};
use placement_model::entity::*;
use placement_model::{Command, State};

/// The kind of the operators that relieve a size.
pub(crate) fn relief_kind(size: Resource) -> Kind {
    if size == Resource::Memory {
        Kind::Memory
    } else {
        Kind::Disk
    }
}

/// The shards whose move would free some of a size on a broker, with the bytes.
pub(crate) fn relief_candidates<'a>(
    state: &'a State,
    key: BrokerKey,
    size: Resource,
    targets: &'a Targets<'_>,
) -> impl Iterator<Item = (ShardId, u64)> + 'a {
    state
        .walk(key.cluster, None)
        .filter_map(move |(cursor, shard)| {
            let id = cursor.shard;
            shard.slot(key.node).and(shard.leader)?;
            let bytes = targets.ledger.held(id, key.node, size);
            (bytes > 0 && state.operator_of(id).is_none()).then_some((id, bytes))
        })
}

/// A change of leader or owner that frees memory on `from`, to a broker that is known to have room.
pub(crate) fn relieving_transfer(
    state: &State,
    id: ShardId,
    from: BrokerId,
    targets: &mut Targets<'_>,
) -> Option<Command> {
    let shard = state
        .shard(id)
        .filter(|shard| shard.is_led_by(from) && targets.ledger.leadership(id).memory > 0)?;
    Some(Command::TransferLeader {
        shard: id,
        to: Some(targets.leader(id, Urgency::Relief)?),
        expected: Some(shard.shard_epoch),
    })
}
