//! Refuses appends shortly before the disk is full, so that the work which frees space can go on.

use std::io::{self, ErrorKind};

use super::FileLog;
use super::deleter::Pace;
use super::space::Space;
use super::write_once::LargeBatches;

/// Appends leave this much of the disk free, besides what the next checkpoint needs.
const RESERVED_BYTES: u64 = 8 << 20;
/// With less free space than this beyond the reserve, dropped segments are deleted without pauses.
const SCARCE_BYTES: u64 = 1 << 30;
/// The free space is checked again after this many appended bytes.
const SPACE_CHECK_BYTES: u64 = 1 << 20;
/// In a log with a compacted shard, appends also leave this much for the new segments of a rewrite.
const REWRITE_BYTES: u64 = 64 << 20;

impl FileLog {
    /// The space that the next checkpoint may need, on a disk with blocks of `block_bytes`.
    fn unwritten_bytes(&self, block_bytes: u64) -> u64 {
        let running = self.checkpoint.as_ref();
        self.wal.bytes()
            + self.large.as_ref().map_or(0, LargeBatches::unwritten_bytes)
            + self.producers_bytes
            + self.splitter.rewrite_bytes()
            + running.map_or(0, |_| self.checkpoint_size())
            + self.shards.len() as u64 * block_bytes
    }

    fn full(&self) -> io::Error {
        let mut cause = format!("the disk of {} is full", self.path.display());
        if self.has_compacted {
            cause += &format!(
                ", apart from up to {} MiB for compaction",
                (RESERVED_BYTES + REWRITE_BYTES) >> 20
            );
        }
        io::Error::new(ErrorKind::StorageFull, cause)
    }

    /// Checks that a rewrite may write `bytes`. It may use most of what appends leave free.
    pub(super) fn check_room_for_rewrite(&mut self, bytes: u64) -> io::Result<()> {
        let space = self.space.read()?;
        if space.free_bytes < RESERVED_BYTES / 4 + self.unwritten_bytes(space.block_bytes) + bytes {
            self.deleter.set_pace(Pace::WithoutPauses);
            return Err(self.full());
        }
        self.space.use_bytes(bytes);
        Ok(())
    }

    /// Checks that an append of `bytes` may proceed. A full disk must not stop checkpoints and deletions, so appends
    /// are rejected before the disk is full.
    pub(super) fn admit(&mut self, bytes: u64) -> io::Result<()> {
        self.poll_checkpoint();
        if let Some(cause) = &self.checkpoint_failure {
            self.deleter.set_pace(Pace::WithoutPauses);
            return Err(io::Error::other(cause.clone()));
        }
        if bytes >= self.unchecked_bytes {
            let Space {
                free_bytes,
                block_bytes,
            } = self.space.read()?;
            let wanted = if bytes == 0 {
                self.refused_bytes
            } else {
                bytes
            };
            let reserved = RESERVED_BYTES + u64::from(self.has_compacted) * REWRITE_BYTES;
            // Each record may be written twice.
            let needed = reserved + self.unwritten_bytes(block_bytes) + 2 * wanted;
            self.deleter
                .set_pace(if free_bytes < needed + SCARCE_BYTES {
                    Pace::WithoutPauses
                } else {
                    Pace::WithPauses
                });
            if free_bytes < needed {
                self.unchecked_bytes = 0;
                self.refused_bytes = wanted;
                return Err(self.full());
            }
            self.unchecked_bytes = bytes + SPACE_CHECK_BYTES;
        }
        self.unchecked_bytes -= bytes;
        self.space.use_bytes(2 * bytes);
        Ok(())
    }
}
