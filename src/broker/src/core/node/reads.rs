//! Reads that would wait for the disk. The runtime runs them on other threads, if the log offers that.

use std::collections::BTreeSet;
use std::io;

use super::outbox::Link;
use crate::core::key::Key;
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
    /// The replica at the other end of `link`, which has requested the records up to `end` as a patch.
    Supplier { link: Link, end: u64 },
    /// A corrupt log, whose job writes a patch and returns no records.
    Repairer,
    /// The installation of the staged log with this serial number.
    Installer(u64),
}

/// A read for another thread: first its job, and later its result.
pub(crate) struct Read<T = ReadJob> {
    pub(crate) reader: Reader,
    pub(crate) shard: ShardId,
    /// The epoch within which the result holds, because a leader removes no record from the end of its log.
    pub(in crate::core) leader_epoch: u64,
    pub(crate) offset: u64,
    /// How clean the log was when the read began, if the records are for another replica.
    pub(in crate::core) cleanliness: (u64, u64),
    pub(in crate::core) content: T,
}

/// A [`Read`] that has run.
pub(crate) type Fetched = Read<io::Result<Vec<Record>>>;

impl Read {
    /// Runs the job, which blocks.
    pub(crate) fn run(self) -> Fetched {
        let void = self.void();
        Read {
            content: (self.content)(),
            ..void
        }
    }

    /// The result of a job that has not run or not ended. It says nothing about the log, and the read can be repeated.
    pub(crate) fn void(&self) -> Fetched {
        Read {
            reader: self.reader,
            shard: self.shard,
            leader_epoch: self.leader_epoch,
            offset: self.offset,
            cleanliness: self.cleanliness,
            content: Err(io::ErrorKind::WouldBlock.into()),
        }
    }
}

impl Fetched {
    /// Whether the result is of a read at `offset` that began in `leader_epoch`.
    pub(crate) fn fits(&self, offset: u64, leader_epoch: u64) -> bool {
        (self.offset, self.leader_epoch) == (offset, leader_epoch)
    }

    /// See [`Read::void`].
    pub(crate) fn is_void(&self) -> bool {
        self.content
            .as_ref()
            .is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
    }
}

/// The reads that the driver has yet to take.
#[derive(Default)]
pub(crate) struct BackgroundReads {
    /// Whether the driver runs such reads. An application's own driver does not, so its core reads on the calling
    /// thread.
    pub(crate) is_enabled: bool,
    pub(crate) queued: Vec<Read>,
    /// The shards with a job that hangs.
    pub(crate) stuck: BTreeSet<Key>,
}
