//! Deletes a sealed shard that consumers have not finished, without breaking the order of keys.
//!
//! The deletion frees the shard's children at once, while its holder may still process its records. So the holder first
//! becomes the owner of the children. Another member then gets a child only by a handover, which ends when the holder
//! has polled again or has lost its lease. Only commands of data format 4 are needed for that.

use placement_model::entity::*;
use placement_model::{Command, Reading, State};

/// The commands that precede the deletion of a shard, in two steps.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Preparation {
    /// Commands that give the shard's children to its holders. No consumer notices, because the children are not due.
    pub transfers: Vec<Command>,
    /// Commands that move the offsets beyond the end, which takes the shard from its holders for good. From then on, a
    /// holder cannot confirm any handover before it has released the shard.
    pub skips: Vec<Command>,
}

/// The commands that make a sealed shard [safe to delete](deletion_blocker).
///
/// # Errors
/// The name of a consumer group that has to release a shard first. Either its holder was evicted, or a child still
/// waits for another member, which held another deleted parent.
pub fn prepare_deletion(state: &State, log: ShardId) -> Result<Preparation, &str> {
    let mut preparation = Preparation::default();
    let Some(end) = state.lineage(log).and_then(Lineage::sealed_end) else {
        return Ok(preparation);
    };
    for group in state.consumer_groups_of(log.group) {
        let own = |number| ShardId {
            group: group.id,
            number,
        };
        let is_unfinished = state.offset(own(log.number)).unwrap_or(0) < end;
        if is_unfinished && state.consumers(group.id).next().is_some() {
            let offsets = [(log.number, Some(end.saturating_add(1)))];
            preparation
                .skips
                .push(Command::ResetOffsets(group.id, offsets.into()));
        }
        let Some(holder) = reader_of(state, group.id, log) else {
            continue;
        };
        for (number, child) in unguarded_children(state, group.id, log, holder) {
            let is_evicted = state.consumer(holder.node).is_none_or(Broker::is_evicted);
            if is_evicted || child.holder().is_some_and(|(member, _)| member != holder) {
                return Err(group.name);
            }
            preparation
                .transfers
                .push(Command::transfer(own(number), child, holder.node));
        }
    }
    Ok(preparation)
}

/// A consumer group in which a child of a shard could start beside the shard's holder, if it were deleted now.
pub fn deletion_blocker(state: &State, log: ShardId) -> Option<&str> {
    let is_exposed = |group| {
        reader_of(state, group, log)
            .is_some_and(|holder| unguarded_children(state, group, log, holder).count() > 0)
    };
    let mut groups = state.consumer_groups_of(log.group).into_iter();
    Some(groups.find(|group| is_exposed(group.id))?.name)
}

/// The member of `group` that may be processing records which the children of a shard have to follow.
fn reader_of(state: &State, group: GroupId, log: ShardId) -> Option<Leader> {
    let id = ShardId { group, ..log };
    let is_finished = state.reading(id, state.lineage(log)) == Reading::Finished;
    let (holder, _) = state.shard(id)?.holder()?;
    (!is_finished || state.is_releasing(group, log)).then_some(holder)
}

/// The children of a shard that another member of `group` could get before `holder` has released the shard.
fn unguarded_children(
    state: &State,
    group: GroupId,
    log: ShardId,
    holder: Leader,
) -> impl Iterator<Item = (u32, &Shard)> {
    let own = move |number| state.shard(ShardId { group, number });
    let handover_revision = |shard: &Shard| Some(shard.handover.as_ref()?.revision);
    let taken_at = own(log.number).and_then(handover_revision);
    // The holder may already have confirmed a handover that began before it lost the parent.
    let is_guarded = move |child: &Shard| {
        child.holder().is_some_and(|(member, _)| member == holder)
            && handover_revision(child)
                .is_none_or(|revision| taken_at.is_some_and(|taken_at| taken_at <= revision))
    };
    state
        .children(log)
        .iter()
        .filter_map(move |&number| Some((number, own(number)?)))
        .filter(move |(_, child)| !is_guarded(child))
}
