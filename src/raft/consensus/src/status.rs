//! The group's observable state: role, indexes, counters and the sync histogram. Updated by the driver and the worker
//! threads, and rendered by the metrics endpoint.

pub use crate::core::{PeerProgress, Replication};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Raft role of this node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// Follows a leader, or waits for one.
    #[default]
    Follower,
    /// Runs a pre-vote.
    PreCandidate,
    /// Requests votes.
    Candidate,
    /// The leader.
    Leader,
}

/// A copy of the driver's state, refreshed on every iteration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// ID of this member.
    pub node_id: u64,
    /// This member's role.
    pub role: Role,
    /// The leader of the term, once known.
    pub leader: Option<u64>,
    /// Current term.
    pub term: u64,
    /// First index the log still holds.
    pub first_index: u64,
    /// Last index of the log, durable or not.
    pub last_index: u64,
    /// Last index that is durable here.
    pub persisted_index: u64,
    /// Last index known to be durable on a quorum.
    pub committed_index: u64,
    /// Last index the state machine has applied and published.
    pub applied_index: u64,
    /// Last applied index that a crash now would keep.
    pub flushed_index: u64,
    /// Voting members.
    pub voters: Vec<u64>,
    /// Learners.
    pub learners: Vec<u64>,
    /// Voters of the old membership; empty except during a joint change.
    pub outgoing: Vec<u64>,
    /// Replication progress of the peers, refreshed every tick; empty on a non-leader.
    pub progress: Vec<PeerProgress>,
    /// Commands admitted and not yet answered.
    pub proposals_pending: usize,
    /// Members that are being sent a snapshot.
    pub snapshots_to: Vec<u64>,
    /// Members whose last snapshots failed, with their consecutive failure counts. Each failure increases the backoff.
    pub snapshots_failing: Vec<(u64, u32)>,
    /// Whether a received snapshot is being installed.
    pub installing_snapshot: bool,
    /// The last snapshot that was delivered to a member or installed here.
    pub last_snapshot: Option<SnapshotTransfer>,
    /// Timestamp of the oldest log entry, in ms since the Unix epoch. A member that has been down since before then
    /// needs a snapshot. `None` until it is first read, or while the log holds no command.
    pub oldest_entry_ms: Option<u64>,
}

/// A completed snapshot transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotTransfer {
    /// Whether it was sent or received.
    pub direction: SnapshotDirection,
    /// Index of its last entry.
    pub index: u64,
    /// Bytes received, or the approximate bytes sent.
    pub bytes: u64,
    /// For a sent snapshot, the time until the receiver had installed it; otherwise, the installation time.
    pub took: Duration,
}

/// Direction of a snapshot transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SnapshotDirection {
    /// Sent by this member.
    Sent {
        /// The receiver.
        to: u64,
    },
    /// Received by this member.
    Received {
        /// The sender.
        from: u64,
    },
}

/// Counters and histograms for the metrics endpoint. Reads are lock-free.
#[derive(Debug, Default)]
pub struct Counters {
    /// Commands in committed entries.
    pub proposals_committed: AtomicU64,
    /// Commands applied since start, replay included.
    pub proposals_applied: AtomicU64,
    /// Commands answered with an error after admission.
    pub proposals_failed: AtomicU64,
    /// Rejected peer messages: forged, corrupt, or from a removed member.
    pub messages_refused: AtomicU64,
    /// Times this node saw the leader change.
    pub leader_changes: AtomicU64,
    /// Failed read barriers.
    pub reads_failed: AtomicU64,
    /// Syncs of the log.
    pub syncs: AtomicU64,
    /// Total time spent in log syncs.
    pub sync_micros_total: AtomicU64,
    /// Batches whose application took longer than 100 ms.
    pub slow_applies: AtomicU64,
    /// Bytes of entry payload applied since start.
    pub applied_bytes: AtomicU64,
    /// Durations of log syncs (`etcd_disk_wal_fsync_duration_seconds`).
    pub sync_duration: SyncHistogram,
    /// Durations of writing applied batches to the state (`etcd_disk_backend_commit_duration_seconds`).
    pub commit_duration: SyncHistogram,
    /// Snapshots that were sent.
    pub snapshots_sent: SnapshotCounters,
    /// Snapshots that were received.
    pub snapshots_received: SnapshotCounters,
}

/// Outcomes of the snapshot transfers in one direction.
#[derive(Debug, Default)]
pub struct SnapshotCounters {
    /// Snapshots that the receiver installed.
    pub installed: AtomicU64,
    /// Snapshots that were lost, rejected or no longer needed.
    pub failed: AtomicU64,
    /// Bytes of the installed snapshots.
    pub bytes: AtomicU64,
    /// Time spent on them: the whole transfer on the sender, only the installation on the receiver.
    pub micros: AtomicU64,
}

impl SnapshotCounters {
    pub(crate) fn installed(&self, bytes: u64, took: Duration) {
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        self.installed.fetch_add(1, Ordering::Relaxed);
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        self.micros.fetch_add(micros, Ordering::Relaxed);
    }

    pub(crate) fn failed(&self) {
        self.failed.fetch_add(1, Ordering::Relaxed);
    }
}

/// Number of finite buckets of [`SyncHistogram`].
const SYNC_BUCKETS: usize = 14;
/// First bucket of syncs longer than 512 ms.
const SLOW_BUCKET: usize = 10;

/// Histogram of sync durations with etcd's buckets: 1 ms doubling to 8.192 s, and infinity.
#[derive(Debug, Default)]
pub struct SyncHistogram {
    /// The count of each bucket, not cumulative. The last bucket has no upper bound.
    counts: [AtomicU64; SYNC_BUCKETS + 1],
    sum_micros: AtomicU64,
}

/// One reading of a [`SyncHistogram`].
#[derive(Clone, Debug, PartialEq)]
pub struct SyncHistogramSnapshot {
    /// `(upper bound in seconds, observations at or below it)`; the last bound is infinity.
    pub buckets: Vec<(f64, u64)>,
    /// Sum of all observations in seconds.
    pub sum_seconds: f64,
    /// Number of observations.
    pub count: u64,
}

impl SyncHistogram {
    /// Adds one observation.
    pub(crate) fn observe(&self, duration: Duration) {
        let micros = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        let bucket = (0..SYNC_BUCKETS)
            .find(|i| micros <= 1000 << i)
            .unwrap_or(SYNC_BUCKETS);
        self.counts[bucket].fetch_add(1, Ordering::Relaxed);
        self.sum_micros.fetch_add(micros, Ordering::Relaxed);
    }

    /// Number of observations.
    pub(crate) fn count(&self) -> u64 {
        let counts = self.counts.iter();
        counts.map(|count| count.load(Ordering::Relaxed)).sum()
    }

    /// Observations longer than 512 ms, which indicate a struggling disk.
    pub(crate) fn slow(&self) -> u64 {
        let slow = self.counts[SLOW_BUCKET..].iter();
        slow.map(|count| count.load(Ordering::Relaxed)).sum()
    }

    /// Returns the cumulative buckets. Concurrent observations may be partly included.
    pub fn read(&self) -> SyncHistogramSnapshot {
        let mut count = 0;
        let buckets = self
            .counts
            .iter()
            .enumerate()
            .map(|(i, bucket)| {
                count += bucket.load(Ordering::Relaxed);
                let bound = if i < SYNC_BUCKETS {
                    0.001 * f64::from(1 << i)
                } else {
                    f64::INFINITY
                };
                (bound, count)
            })
            .collect();
        let sum_seconds = self.sum_micros.load(Ordering::Relaxed) as f64 / 1e6;
        SyncHistogramSnapshot {
            buckets,
            sum_seconds,
            count,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sync_histogram_has_etcds_buckets() {
        let histogram = SyncHistogram::default();
        for micros in [1, 1000, 1001, 8_192_000, 8_192_001] {
            histogram.observe(Duration::from_micros(micros));
        }
        let read = histogram.read();
        assert_eq!(read.buckets.len(), 15);
        assert_eq!(histogram.slow(), 2);
        histogram.observe(Duration::from_millis(512));
        assert_eq!(histogram.slow(), 2);
        histogram.observe(Duration::from_millis(513));
        assert_eq!(histogram.slow(), 3);
        assert_eq!(read.buckets[0], (0.001, 2));
        assert_eq!(read.buckets[1], (0.002, 3));
        assert_eq!(read.buckets[13], (8.192, 4));
        assert_eq!(read.buckets[14], (f64::INFINITY, 5));
        assert_eq!(read.count, 5);
    }
}
