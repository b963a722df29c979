//! Reads that would wait for the disk. The runtime runs them on other threads, if the log offers that.

use std::io;

use crate::{ReadJob, Record, ShardId};

/// Who gets the result of a read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reader {
    /// A client or a state machine, whose task runs the job itself.
    Client,
    /// The follower on this broker, which is too far behind for the log's cache.
    Follower(u32),
    /// A leader that reads its whole log before another replica is discarded.
    Verifier,
    /// The periodic search for corrupt records.
    Scrubber,
}

/// A read for another thread: first its job, and later its result.
pub(crate) struct Read<T = ReadJob> {
    pub(crate) reader: Reader,
    pub(in crate::core) shard: ShardId,
    /// The epoch within which the result holds, because a leader removes no record from the end of its log.
    pub(in crate::core) leader_epoch: u64,
    pub(in crate::core) offset: u64,
    pub(in crate::core) content: T,
}

/// A [`Read`] that has run.
pub(crate) type Fetched = Read<io::Result<Vec<Record>>>;

impl Read {
    /// Runs the job, which blocks.
    pub(crate) fn run(self) -> Fetched {
        Read {
            reader: self.reader,
            shard: self.shard,
            leader_epoch: self.leader_epoch,
            offset: self.offset,
            content: (self.content)(),
        }
    }
}

/// The reads that the driver has yet to take.
#[derive(Default)]
pub(crate) struct BackgroundReads {
    /// Whether the driver runs such reads. A builder's own driver does not, so its core reads on the calling thread.
    pub(crate) is_enabled: bool,
    pub(crate) queued: Vec<Read>,
}
