//! Stores offsets of consumer groups for a broker that runs its own group protocol, and so is no member.

use super::consumers::check_consumer_group_name;
use super::{ApplyResult, Edit};
use crate::entity::*;
use crate::{ConsumptionChange, OffsetBatch, Rejection, Reply};
use std::collections::BTreeMap;

impl Edit<'_> {
    pub(super) fn store_offsets(&mut self, batch: OffsetBatch) -> ApplyResult {
        let OffsetBatch {
            name,
            offsets,
            expiry_ms,
        } = batch;
        let change = ConsumptionChange {
            expiry_ms,
            poll_limit_ms: None,
        };
        check_consumer_group_name(&name)?;
        change.check()?;
        for (topic, offsets) in &offsets {
            self.check_store(*topic, &name, offsets)?;
        }
        // No creation may fail after the first change.
        if offsets.len() > (u32::MAX - self.state.counters.groups) as usize {
            return Err(Rejection::Limit("no group ids are left".to_owned()));
        }
        for (topic, offsets) in offsets {
            let known = self.state.consumer_group(topic, &name);
            let group = match known.map(|known| known.id) {
                Some(group) => {
                    self.depose_former_members(group);
                    group
                }
                None => self.create_consumer_group(topic, &name)?,
            };
            self.record_store(group, change)?;
            for (number, offset) in offsets {
                self.set_offset(ShardId { group, number }, Some(offset));
            }
        }
        Ok(Reply::Done)
    }

    /// Deletes a group, unless it is a consumer group that was used after the deletion was proposed.
    pub(super) fn delete_unless(
        &mut self,
        group: GroupId,
        was_used: impl FnOnce(Consumption) -> bool,
    ) -> ApplyResult {
        if self.consumption(group).is_some_and(was_used) {
            return Err(Rejection::Waiting(
                "the consumer group has just been used".to_owned(),
            ));
        }
        self.delete_group(group)
    }

    fn check_store(
        &self,
        topic: GroupId,
        name: &str,
        offsets: &BTreeMap<u32, u64>,
    ) -> Result<(), Rejection> {
        let topic_name = &self.group(topic)?.name;
        match self.state.consumer_group(topic, name) {
            Some(known) if self.state.consumers(known.id).next().is_some() => {
                return Err(Rejection::Waiting(format!(
                    "consumer group {name:?} has members in group {topic_name:?}; stop them first"
                )));
            }
            Some(_) => {}
            None => self.check_room_for_reader(topic)?,
        }
        for (&number, &offset) in offsets {
            let log = ShardId {
                group: topic,
                number,
            };
            self.shard(log)?;
            let end = self.state.lineage(log).and_then(Lineage::sealed_end);
            if let Some(end) = end.filter(|end| offset > *end) {
                return Err(Rejection::Invalid(format!(
                    "the sealed shard {topic_name}/{number} ends at offset {end}"
                )));
            }
        }
        Ok(())
    }

    /// A member that has lost its lease may commit until another follows it. The first store after it ends that right.
    fn depose_former_members(&mut self, group: GroupId) {
        if self.consumption(group).unwrap_or_default().stored.is_none() {
            for number in Vec::from_iter(self.state.numbered(group).map(|(number, _)| number)) {
                self.edit_shard(ShardId { group, number }, |shard| shard.leader_epoch += 1);
            }
        }
    }

    /// Changes the consumer group's record only for a new expiry, or once [`Consumption::stored`] is outdated.
    fn record_store(&mut self, group: GroupId, change: ConsumptionChange) -> ApplyResult {
        let expiry = self.consumption(group).and_then(|old| old.expiry);
        if change
            .expiry_ms
            .is_some_and(|wanted| wanted != expiry.unwrap_or(0))
        {
            self.set_consumption(group, change)?;
        }
        let old = self.consumption(group).unwrap_or_default();
        let is_outdated = |time: Millis| self.now.saturating_sub(time) >= old.store_precision();
        if old.stored.is_none_or(is_outdated) {
            let stored = Some(self.now);
            self.put_consumption(group, Consumption { stored, ..old });
        }
        Ok(Reply::Done)
    }
}
