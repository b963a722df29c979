//! What clients have seen, and what the disks must therefore have.

use std::collections::{BTreeMap, HashMap, HashSet};

use bytes::Bytes;

use super::Checked;
use super::center::{GROUP, node_key, shard_id};
use super::world::World;

#[derive(Default)]
pub(super) struct History {
    /// The records that were acknowledged or read, by shard and offset.
    seen: BTreeMap<u32, BTreeMap<u64, Bytes>>,
    pub(super) keys: super::elastic::Keys,
    refused: HashSet<Bytes>,
    places: HashMap<Bytes, super::elastic::Place>,
    /// The causes of the unknown outcomes so far.
    pub(super) unknown: Vec<String>,
    /// The longest that an append of each shard took to be acknowledged.
    pub(super) slowest_ms: BTreeMap<u32, u64>,
    /// Whether records may be deleted in this run, by retention or by snapshots.
    pub(super) expires: bool,
    /// The records that were corrupted on at least one of their replicas.
    pub(super) flipped: Vec<super::elastic::Place>,
    /// The highest commit offset that a leader of each shard has shown.
    pub(super) committed: BTreeMap<u32, u64>,
}

/// The first bytes of a value, which identify it however large it is.
fn head(value: &Bytes) -> Bytes {
    value.slice(..value.len().min(32))
}

impl History {
    /// Records that the append of `values` was rejected, so that none of them may ever be in the log.
    pub(super) fn refuse(&mut self, shard: u32, values: &[Bytes]) -> Checked {
        let heads = Vec::from_iter(values.iter().map(head));
        let mut latest = self.seen.entry(shard).or_default().values().rev().take(20);
        if latest.any(|value| heads.contains(value)) {
            return Err(format!("{heads:?} is in shard {shard}, and was refused"));
        }
        self.refused.extend(heads);
        Ok(())
    }

    pub(super) fn end(&self, shard: u32) -> u64 {
        self.seen
            .get(&shard)
            .and_then(BTreeMap::last_key_value)
            .map_or(0, |(offset, _)| offset + 1)
    }

    /// Records that a client has seen `values` from the offset `first` on, and checks them against all earlier
    /// observations.
    pub(super) fn note(
        &mut self,
        shard: u32,
        first: u64,
        values: impl IntoIterator<Item = Bytes>,
    ) -> Checked {
        for (offset, value) in (first..).zip(values) {
            let value = head(&value);
            if self.refused.contains(&value) {
                return Err(format!("{value:?} was refused, and is in shard {shard}"));
            }
            let place = *self.places.entry(value.clone()).or_insert((shard, offset));
            if place != (shard, offset) {
                return Err(format!(
                    "{value:?} is at {place:?} and at {:?}",
                    (shard, offset)
                ));
            }
            self.keys.note((shard, offset), &value)?;
            let known = self
                .seen
                .entry(shard)
                .or_default()
                .entry(offset)
                .or_insert_with(|| value.clone());
            if *known != value {
                return Err(format!(
                    "offset {offset} of shard {shard} was {known:?}, and is {value:?}"
                ));
            }
        }
        Ok(())
    }
}

impl World {
    /// Checks that no broker has discarded the last readable copy of a record.
    pub(super) fn check_last_copies(&self) -> Checked {
        for &(number, offset) in &self.history.flipped {
            let is_kept = self.machines.values().any(|machine| {
                let platter = machine.disk.0.lock();
                platter
                    .visible
                    .get(&(GROUP.0, number))
                    .is_some_and(|stored| {
                        stored.get(offset).is_some() && !stored.flipped.contains(&offset)
                    })
            });
            if !is_kept
                && !self.history.expires
                && self.center.state().shard(shard_id(number)).is_some()
            {
                return Err(format!(
                    "the last good copy of offset {offset} of shard {number} is gone"
                ));
            }
        }
        Ok(())
    }

    /// Whether a shard's leader knows its end, and returns every record that has not expired.
    pub(super) fn serves_all(&mut self, number: u32) -> bool {
        let id = crate::ShardId {
            group: GROUP.0,
            number,
        };
        let mut processes = self
            .machines
            .values_mut()
            .flat_map(|machine| &mut machine.process);
        processes.any(|process| {
            let Ok(mut rest) = process.core.committed(id, true) else {
                return false;
            };
            while !rest.is_empty()
                && let Ok(batch) = process.core.read_batches(id, rest.start, 10_000, true)
            {
                rest.start = batch.records.last().expect("a batch").offsets.end;
            }
            rest.start >= self.history.end(number)
        })
    }

    /// Whether no running replica of a shard still stores a record below `end`.
    pub(super) fn has_freed(&self, number: u32, end: u64) -> bool {
        let shard = self
            .center
            .state()
            .shard(shard_id(number))
            .expect("a shard");
        let machines = shard.replicas().map(|node| &self.machines[&node.0]);
        machines
            .filter(|machine| machine.process.is_some())
            .all(|machine| {
                let platter = machine.disk.0.lock();
                let stored = platter.durable.get(&(GROUP.0, number));
                stored.is_none_or(|stored| stored.start >= end)
            })
    }

    /// Checks that every replica that the center could elect has synced the last record that a client has seen.
    pub(super) fn check_electable(&self) -> Checked {
        self.check_restored_leaders()?;
        self.check_last(1)
    }

    /// Checks that every replica that the center could elect has synced the last `records` records that clients have
    /// seen.
    pub(super) fn check_last(&self, records: usize) -> Checked {
        let state = self.center.state();
        for (number, shard) in state.numbered(GROUP) {
            if shard
                .lineage
                .as_ref()
                .and_then(|lineage| lineage.sealed_end())
                .is_some_and(|end| end < self.history.end(number))
            {
                return Err(format!("shard {number} has records beyond its sealed end"));
            }
            // The leader of an unclean election serves nothing before it has recovered.
            for node in shard.isr().chain(shard.elr()).filter(|_| !shard.recovering) {
                let machine = &self.machines[&node.0];
                if machine.is_wiped
                    || self.sites.restored.contains(&node.0)
                    || state
                        .broker(node_key(node.0))
                        .is_some_and(|broker| broker.unclean)
                {
                    continue;
                }
                let platter = machine.disk.0.lock();
                let stored = platter.durable.get(&(GROUP.0, number));
                if let Some(stored) = stored
                    && let Some(last) = stored.records.last().and_then(crate::Record::header)
                    && (last.end() != stored.end()
                        || stored.start_of(stored.start) != stored.start
                        || platter.is_basic)
                {
                    return Err(format!(
                        "broker {node} has a torn batch in shard {number}, or one that it cannot keep"
                    ));
                }
                drop(platter);
                if let Some(offset) = self.missing_record(node.0, number, records) {
                    return Err(format!(
                        "broker {node} could be elected, and lacks offset {offset} of shard {number}: {shard:?}"
                    ));
                }
            }
        }
        Ok(())
    }

    /// The newest of the last `records` records of a shard that clients have seen, and that a broker has not synced.
    pub(super) fn missing_record(&self, node: u32, number: u32, records: usize) -> Option<u64> {
        let platter = self.machines[&node].disk.0.lock();
        let stored = platter.durable.get(&(GROUP.0, number));
        let mut seen = self.history.seen.get(&number)?.iter().rev().take(records);
        let missing = seen.find(|(offset, value)| {
            let has_expired =
                self.history.expires && stored.is_some_and(|stored| **offset < stored.start);
            let own = stored.and_then(|stored| stored.value(**offset));
            let is_removed = own.is_none()
                && stored.is_some_and(|stored| **offset < stored.marks.basis.min(stored.end()));
            !has_expired && !is_removed && own.map(|own| head(&own)).as_ref() != Some(value)
        });
        missing.map(|(offset, _)| *offset)
    }
}
