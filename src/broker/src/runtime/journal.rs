//! Logs the events of shards by name, at a bounded rate. A failover or a failed disk concerns thousands at once.

use std::collections::HashMap;

use log::Level;
use placement_client::cluster::Layout;

use crate::ShardId;

/// The most lines of each log level in one second. Further events are only counted.
const LINES_PER_SECOND: u32 = 20;

#[derive(Default)]
pub(super) struct Journal {
    /// The names of the groups, by id.
    names: HashMap<u32, String>,
    /// The number of events of each level in the current second.
    counts: HashMap<Level, u32>,
}

impl Journal {
    pub(super) fn learn_names(&mut self, layout: &Layout) {
        for group in layout.groups.values() {
            self.names
                .entry(group.id)
                .or_insert_with(|| group.name.clone());
        }
    }

    /// Drops the names of the groups that `layout` lacks. Call it after the events of that layout, which need the
    /// names.
    pub(super) fn forget_deleted(&mut self, layout: &Layout) {
        self.names.retain(|id, _| layout.groups.contains_key(id));
    }

    pub(super) fn write(&mut self, level: Level, ShardId { group, number }: ShardId, text: &str) {
        let count = self.counts.entry(level).or_default();
        *count += 1;
        match self.names.get(&group) {
            _ if *count > LINES_PER_SECOND => {}
            Some(name) => log::log!(level, "shard {name}/{number}: {text}"),
            None => log::log!(level, "shard {number} of group id {group}: {text}"),
        }
    }

    pub(super) fn end_second(&mut self) {
        for (level, count) in self
            .counts
            .drain()
            .filter(|(_, count)| *count > LINES_PER_SECOND)
        {
            log::log!(level, "and {} more such events", count - LINES_PER_SECOND);
        }
    }
}
