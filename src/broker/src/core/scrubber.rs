//! Reads all stored records again and again, so that corruption is found while other replicas are intact.

use std::ops::Range;

use super::context::Context;
use super::key::{Key, key};
use super::node::reads::{Fetched, Read, Reader};
use super::replica::Replicas;
use super::timing::SCAN_MS;
use crate::storage::{bytes_of, end_of};

/// The scrubber reads this much in each scan.
const SCAN_BYTES: u64 = 128 << 10;
/// The scrubber passes over at most this many replicas with nothing to read in one scan.
const SCAN_REPLICAS: usize = 100;
/// The pause between two passes over all replicas.
const PAUSE_MS: u64 = 15_000;

/// How far the current pass has come.
#[derive(Default)]
pub(super) struct Scrubber {
    /// The shard that is being read.
    shard: Key,
    /// The offsets of that shard that are left in this pass; `None` before the first read.
    rest: Option<Range<u64>>,
    /// The earliest time for the next read; `u64::MAX` while a read is running.
    next_ms: u64,
}

impl Scrubber {
    /// A scrubber whose first pass begins at `shard`.
    pub(super) fn beginning_at(shard: Key) -> Scrubber {
        Scrubber {
            shard,
            ..Scrubber::default()
        }
    }

    /// Starts the next read, unless one is running or appends are waiting for the disks.
    pub(super) fn tick(&mut self, replicas: &Replicas, context: &mut Context) {
        if context.now_ms < self.next_ms
            || !context.reads.is_enabled
            || context.admission.waiting_bytes() > 0
        {
            return;
        }
        for (passed, (key, replica)) in replicas.range(self.shard..).enumerate() {
            if std::mem::replace(&mut self.shard, *key) != *key {
                self.rest = None;
            }
            let log = &replica.log;
            let rest = self.rest.get_or_insert(0..log.end());
            let offset = rest.start.max(log.start());
            if replica.is_assigned()
                && offset < rest.end.min(log.end())
                && let Some(job) =
                    context
                        .storage
                        .start_scrub(log.id(), offset, SCAN_BYTES as usize)
            {
                self.next_ms = u64::MAX;
                return context.reads.queued.push(Read {
                    reader: Reader::Scrubber,
                    shard: log.id(),
                    leader_epoch: replica.assignment.shard.leader_epoch,
                    offset,
                    cleanliness: log.cleanliness(),
                    content: job,
                });
            }
            if passed == SCAN_REPLICAS {
                return;
            }
        }
        *self = Scrubber {
            next_ms: context.now_ms + PAUSE_MS,
            ..Scrubber::default()
        };
    }

    /// Takes the result of the running read. After an error that locates no corrupt range, the shard is skipped.
    pub(super) fn finish_read(
        &mut self,
        fetched: Fetched,
        replicas: &mut Replicas,
        context: &mut Context,
    ) {
        let next_offset = match &fetched.content {
            Ok(records) => {
                // A large record uses up several scans.
                self.next_ms = context.now_ms + bytes_of(records) / SCAN_BYTES * SCAN_MS;
                context.totals.scrubbed.add(records);
                Some(end_of(fetched.offset, records).max(fetched.offset + 1))
            }
            Err(error) => {
                self.next_ms = 0;
                let replica = replicas.get_mut(&key(fetched.shard));
                replica
                    .and_then(|replica| replica.locate_corruption(fetched.offset, error, context))
            }
        };
        self.rest.get_or_insert_default().start = next_offset.unwrap_or(u64::MAX);
    }
}
