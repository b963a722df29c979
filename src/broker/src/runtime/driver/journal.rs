//! Logs the events of shards by name, at a bounded rate. A failover or a failed disk concerns thousands at once.

use std::collections::HashMap;
use std::io;
use std::sync::mpsc::{SyncSender, sync_channel};

use log::Level;
use placement_client::cluster::Layout;

use crate::ShardId;
use crate::pool::Unfinished;
use crate::runtime::log_target;

/// The most lines of each log level in one second. Further events are only counted.
const LINES_PER_SECOND: u32 = 20;

/// The most lines that wait for the logger. Further ones are dropped.
const QUEUED_LINES_MAX: usize = 1_024;

pub(crate) struct Journal {
    /// The queue of the thread that calls the application's logger, which may block.
    lines: SyncSender<(Level, String)>,
    /// The names of the groups, by id.
    names: HashMap<u32, String>,
    /// The number of events of each level in the current second.
    counts: HashMap<Level, u32>,
}

impl Journal {
    /// Starts the thread that writes the lines. It keeps `unfinished` until it has written the last one.
    pub(crate) fn start(unfinished: Unfinished) -> io::Result<Journal> {
        let (lines, queued) = sync_channel(QUEUED_LINES_MAX);
        std::thread::Builder::new()
            .name("broker-journal".to_owned())
            .spawn(move || {
                for (level, line) in queued {
                    log::log!(target: log_target::JOURNAL, level, "{line}");
                }
                drop(unfinished);
            })?;
        Ok(Journal {
            lines,
            names: HashMap::new(),
            counts: HashMap::new(),
        })
    }

    /// Logs a line that concerns no single shard.
    pub(crate) fn write_line(&self, level: Level, line: String) {
        let _ = self.lines.try_send((level, line));
    }

    /// Takes the names of the groups with these `ids`, which include all that are new.
    pub(crate) fn learn_names(&mut self, layout: &Layout, ids: &[u32]) {
        for group in ids.iter().filter_map(|id| layout.groups.get(id)) {
            self.names
                .entry(group.id)
                .or_insert_with(|| group.name.clone());
        }
    }

    /// Drops the names of the groups that `layout` lacks. Call it after the events of that layout, which need the
    /// names.
    pub(crate) fn forget_deleted(&mut self, layout: &Layout) {
        if self.names.len() > layout.groups.len() {
            self.names.retain(|id, _| layout.groups.contains_key(id));
        }
    }

    pub(crate) fn write(&mut self, level: Level, ShardId { group, number }: ShardId, text: &str) {
        let count = self.counts.entry(level).or_default();
        *count += 1;
        if *count > LINES_PER_SECOND {
            return;
        }
        let line = match self.names.get(&group) {
            Some(name) => format!("shard {name}/{number}: {text}"),
            None => format!("shard {number} of group id {group}: {text}"),
        };
        self.write_line(level, line);
    }

    pub(crate) fn end_second(&mut self) {
        for (level, count) in std::mem::take(&mut self.counts) {
            if count > LINES_PER_SECOND {
                self.write_line(
                    level,
                    format!("and {} more such events", count - LINES_PER_SECOND),
                );
            }
        }
    }
}
