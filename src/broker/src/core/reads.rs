//! Reads that wait for the disk. The runtime runs them on other threads, if the log offers that.

use std::ops::Range;

use super::node::outbox::Queue;
use super::replica::Replica;
use super::{Batch, Context, Core, Key, Link, key, led};
use super::{Fetched, Read, Reader};
use crate::storage::end_of;
use crate::{Error, ShardId};

/// The scrubber reads this much in each scan.
const SCRUB_BYTES: u64 = 128 << 10;
/// It passes over at most this many replicas in a scan.
const SCRUB_REPLICAS: usize = 100;
/// Between two passes.
const SCRUB_PAUSE_MS: u64 = 15_000;

/// Reads all stored records again and again, so that damage is found while other copies are intact.
#[derive(Default)]
pub(super) struct Scrubber {
    pub(super) shard: Key,
    /// What is left of that shard in this pass; `None` before it is begun.
    rest: Option<Range<u64>>,
    /// `u64::MAX` while it reads.
    next_ms: u64,
}

impl Replica {
    /// Returns whether a follower's next records have to wait for the disk. Each link has one such read at a time.
    pub(super) fn fetch_for(
        &self,
        node: u32,
        offset: u64,
        bytes: usize,
        context: &mut Context,
    ) -> bool {
        let Some(read) = self.log.start_read(
            Reader::Follower(node),
            offset,
            bytes,
            self.assignment.shard.leader_epoch,
            context,
        ) else {
            return false;
        };
        let link = Link::ToFollower(node);
        match context.outboxes.begin_fetch(node) {
            true => context.reads.queued.push(read),
            _ if self.counts_on(node) => context.outboxes.queue(link, self.id, Queue::Parked),
            _ => context.outboxes.queue(link, self.id, Queue::CatchingUp),
        }
        true
    }
}

impl Core {
    /// From now on, the driver runs the jobs of [`Core::take_reads`].
    pub(crate) fn read_in_background(&mut self) {
        self.context.reads.is_enabled = true;
        // A broker that restarts often would otherwise never reach its last shards.
        let first = self.context.me.epoch as usize % self.replicas.len().max(1);
        self.scrubber.shard = self.replicas.keys().nth(first).copied().unwrap_or_default();
    }

    /// Pass each result to [`Core::finish_read`].
    pub(crate) fn take_reads(&mut self) -> Vec<Read> {
        std::mem::take(&mut self.context.reads.queued)
    }

    /// The job to run before [`Core::read_fetched`], if a client's read would wait for the disk.
    pub(crate) fn start_read(&mut self, id: ShardId, offset: u64, bytes: usize) -> Option<Read> {
        let replica = led(&mut self.replicas, id, true)
            .ok()
            .filter(|replica| (replica.log.start()..replica.log.committed()).contains(&offset))?;
        replica.log.start_read(
            Reader::Client,
            offset,
            bytes,
            replica.assignment.shard.leader_epoch,
            &mut self.context,
        )
    }

    pub(crate) fn read_fetched(
        &mut self,
        fetched: Fetched,
        bytes: usize,
        has_lease: bool,
    ) -> Result<Batch, Error> {
        let replica = led(&mut self.replicas, fetched.shard, has_lease)?;
        replica.read_committed(fetched.offset, bytes, Some(fetched), &mut self.context)
    }

    pub(crate) fn finish_read(&mut self, fetched: Fetched) {
        let context = &mut self.context;
        let replica = self.replicas.get_mut(&key(fetched.shard));
        match fetched.reader {
            Reader::Client => {}
            Reader::Follower(node) => context.outboxes.finish_fetch(node, fetched),
            Reader::Verifier => {
                if let Some(replica) = replica
                    .filter(|replica| replica.assignment.shard.leader_epoch == fetched.leader_epoch)
                {
                    replica.verify_next(Some(fetched), context);
                }
            }
            Reader::Scrubber => {
                self.scrubber.next_ms = 0;
                let next = match &fetched.content {
                    Ok(records) => {
                        // A large record uses up several scans.
                        let scans = crate::storage::bytes_of(records) / SCRUB_BYTES;
                        self.scrubber.next_ms = context.now_ms + scans * super::SCAN_MS;
                        context.totals.scrubbed.add(records);
                        Some(end_of(fetched.offset, records).max(fetched.offset + 1))
                    }
                    Err(error) => replica.and_then(|replica| {
                        let end = replica
                            .log
                            .locate_corruption(fetched.offset, error, context);
                        replica.report_failure(context);
                        end
                    }),
                };
                self.scrubber.rest.get_or_insert_default().start = next.unwrap_or(u64::MAX);
            }
        }
    }

    pub(super) fn scrub(&mut self) {
        let Core {
            scrubber, context, ..
        } = self;
        if context.now_ms < scrubber.next_ms
            || !context.reads.is_enabled
            || context.admission.waiting_bytes() > 0
        {
            return;
        }
        for (passed, (key, replica)) in self.replicas.range(scrubber.shard..).enumerate() {
            if std::mem::replace(&mut scrubber.shard, *key) != *key {
                scrubber.rest = None;
            }
            let rest = scrubber.rest.get_or_insert(0..replica.log.end());
            let offset = rest.start.max(replica.log.start());
            if replica.is_assigned
                && offset < rest.end.min(replica.log.end())
                && let Some(job) =
                    context
                        .storage
                        .start_scrub(replica.id, offset, SCRUB_BYTES as usize)
            {
                scrubber.next_ms = u64::MAX;
                let read = Read {
                    reader: Reader::Scrubber,
                    shard: replica.id,
                    leader_epoch: replica.assignment.shard.leader_epoch,
                    offset,
                    content: job,
                };
                return context.reads.queued.push(read);
            }
            if passed == SCRUB_REPLICAS {
                return;
            }
        }
        *scrubber = Scrubber {
            next_ms: context.now_ms + SCRUB_PAUSE_MS,
            ..Scrubber::default()
        };
    }
}
