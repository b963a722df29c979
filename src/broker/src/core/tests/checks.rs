//! What clients have seen, and what the disks must therefore have.

use std::collections::{BTreeMap, HashSet};

use bytes::Bytes;

use super::Checked;
use super::center::{GROUP, node_key};
use super::world::World;

#[derive(Default)]
pub(super) struct History {
    /// The records that were acknowledged or read, by offset.
    seen: BTreeMap<u32, BTreeMap<u64, Bytes>>,
    pub(super) keys: super::elastic::Keys,
    pub(super) refused: HashSet<Bytes>,
    /// Retention deletes records.
    pub(super) expires: bool,
}

impl History {
    pub(super) fn end(&self, shard: u32) -> u64 {
        self.seen
            .get(&shard)
            .and_then(BTreeMap::last_key_value)
            .map_or(0, |(offset, _)| offset + 1)
    }

    pub(super) fn note(
        &mut self,
        shard: u32,
        first: u64,
        values: impl IntoIterator<Item = Bytes>,
    ) -> Checked {
        for (offset, value) in (first..).zip(values) {
            if self.refused.contains(&value) {
                return Err(format!("{value:?} was refused, and is in shard {shard}"));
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
    /// Every replica that the center could elect has synced the last record that a client has seen.
    pub(super) fn check_electable(&self) -> Checked {
        self.check_last(1)
    }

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
            for node in shard.isr().chain(shard.elr()) {
                let machine = &self.machines[&node.0];
                if machine.is_wiped
                    || state
                        .node(node_key(node.0))
                        .is_some_and(|broker| broker.unclean)
                {
                    continue;
                }
                let platter = machine.disk.0.lock();
                let stored = platter.durable.get(&(GROUP.0, number));
                for (offset, value) in self
                    .history
                    .seen
                    .get(&number)
                    .into_iter()
                    .flatten()
                    .rev()
                    .take(records)
                {
                    let has_expired =
                        self.history.expires && stored.is_some_and(|stored| *offset < stored.start);
                    if !has_expired
                        && stored
                            .and_then(|stored| stored.get(*offset))
                            .map(|record| &record.value)
                            != Some(value)
                    {
                        return Err(format!(
                            "broker {node} could be elected, and lacks offset {offset} of shard {number}: {shard:?}"
                        ));
                    }
                }
            }
        }
        Ok(())
    }
}
