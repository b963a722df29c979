//! Coverage counters: the faults that took effect and the work done in a run. A fault that never occurs tests nothing,
//! so the suite fails if a counter stays at zero.

use std::fmt;

/// A coverage counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(usize)]
pub enum Count {
    /// Events handled.
    Events,
    /// Elections won.
    Elections,
    /// Entries committed.
    Committed,
    /// Writes acknowledged to a client.
    WritesAcknowledged,
    /// Writes whose outcome the client never learned.
    WritesUnknown,
    /// Writes reported to the client as not applied.
    WritesNotApplied,
    /// Linearizable reads served.
    LinearizableReads,
    /// Linearizable reads served by a non-leader.
    FollowerReads,
    /// Serializable reads served.
    SerializableReads,
    /// Session reads served.
    SessionReads,
    /// Session reads that had to wait for the state.
    SessionWaits,
    /// Truncations of a log.
    Truncations,
    /// Messages lost at random.
    Lost,
    /// Messages delivered twice.
    Duplicated,
    /// Messages that overtook another on the same link.
    Reordered,
    /// Messages with a long delay.
    Delayed,
    /// Messages lost in a symmetric partition.
    CutBothWays,
    /// Messages lost on a link that works in the other direction.
    CutOneWay,
    /// Messages lost in a partition where one node still reaches both sides.
    CutBridge,
    /// Messages held up by a clogged link and delivered together.
    Clogged,
    /// Message losses reported to the sender.
    LossesNoticed,
    /// Messages rejected because of an apply backlog or a pending snapshot install.
    Busy,
    /// Proposals rejected because the uncommitted log is full.
    UncommittedFull,
    /// Crashes at a random time.
    CrashAnytime,
    /// Power failures during a storage operation.
    CrashAtStorage,
    /// Crashes right after a message was sent.
    CrashAfterSend,
    /// Crashes right after a vote was cast.
    CrashAfterVote,
    /// Crashes between a committed batch and its report.
    CrashBetweenBatches,
    /// Crashes while a node starts.
    CrashDuringStart,
    /// Process crashes without power loss, which lose only unflushed state.
    ProcessKilled,
    /// Crashes that lost a non-empty unsynced log tail entirely.
    UnsyncedLost,
    /// Crashes that lost part of the unsynced log tail.
    TailTorn,
    /// Cluster-wide power failures with several nodes running.
    PowerFailedEverywhere,
    /// Disk I/O errors.
    DeviceErrors,
    DiskFull,
    /// Writes with a long delay.
    SlowWrites,
    /// Leaderships that were transferred because of a hung disk.
    HungDiskTransfers,
    /// Node pauses that delayed at least one event.
    Paused,
    /// Nodes whose ticks were too fast or too slow.
    TicksOffRate,
    WallClockJumps,
    /// Membership changes that took effect.
    MembersChanged,
    /// Changes through joint consensus.
    JointChanges,
    /// Nodes that joined as learners.
    LearnersAdded,
    /// Learners that became voters.
    Promotions,
    /// Members removed.
    Removals,
    /// Leadership transfers started.
    Transfers,
    /// Crashes while a membership change was committed or applied.
    CrashAtChange,
    /// Disks replaced by empty ones.
    Wiped,
    /// Bit flips in synced data that were detected at startup.
    BitFlipsDetected,
    /// Rejected messages from or to a wiped node that kept its old id.
    WipedRejected,
    /// Snapshots delivered.
    SnapshotsSent,
    /// Snapshots that did not arrive.
    SnapshotsFailed,
    /// Snapshots that were installed.
    SnapshotsInstalled,
    /// Crashes of a node while it received a snapshot.
    CrashWhileReceiving,
    /// Crashes right before or right after a snapshot was installed.
    CrashAtInstall,
    /// Voters kept down or partitioned after the fault phase, until the rest had served.
    VotersKeptOffline,
    WatchesStarted,
    /// Watches resumed after a reconnect or crash.
    WatchesResumed,
    /// Watches ended by compaction.
    WatchesCompacted,
    /// Watches that were cancelled.
    WatchesCanceled,
    /// Events delivered to watchers.
    WatchEvents,
    /// Progress notifications delivered to watchers.
    WatchProgress,
    /// Watchers that fell behind because their outbox was full.
    WatchersFellBehind,
    /// Catch-up reads from the store.
    WatchReplays,
    /// Snapshots installed on a node with active watchers.
    WatchedInstalls,
    LeasesGranted,
    /// Leases that expired.
    LeasesExpired,
    /// Renewals acknowledged.
    Renewals,
    /// Times a renewal had to wait for its checkpoint to be cleared.
    RenewalsWaited,
    /// Renewals that were confirmed before the leader had applied all that was committed.
    RenewalsAheadOfApply,
    /// Lease checkpoints applied.
    LeasesCheckpointed,
    /// Lease expiries and checkpoints that committed in a later term and had no effect.
    StaleDecisions,
    /// Free names, locks and elections that were acquired.
    ClaimsAcquired,
    /// Claims passed directly from one holder to the next.
    ClaimsTransferred,
    /// Group members and service instances that were removed.
    InstancesRemoved,
    /// Instance health changes.
    HealthChanges,
    /// Barriers reached by all participants.
    BarriersReached,
    /// Broadcasts that were fully acknowledged or timed out.
    BroadcastsClosed,
    /// Brokers that stopped serving.
    BrokersFenced,
    /// Full registry snapshots received by monitors.
    MonitorSnapshots,
    /// Registry changes received by monitors.
    MonitoredChanges,
    /// Keys that were deleted at their deadline.
    KeysExpired,
    /// Keys that became due at their deadline.
    KeysBecameDue,
    /// Deadlines that were moved or removed, while the value stayed.
    DeadlinesMoved,
    /// Deadlines that a put replaced together with the value.
    DeadlinesOverwritten,
    /// Expiries whose first key had changed since the leader's decision.
    ExpiriesOvertaken,
    /// Times a leader left a passed deadline alone after an outage.
    ExpiriesHeldByGrace,
    /// Searches served, each with its count.
    Searches,
    /// Transactions with a count as their condition.
    CountsCompared,
    /// Lists that filled a cache.
    CachesListed,
    /// Events that a cache took in.
    CacheEvents,
    /// Keys that left a cache because they lost its label.
    LabelsLost,
}

impl Count {
    /// All counters.
    pub const ALL: [Count; 92] = [
        Count::Events,
        Count::Elections,
        Count::Committed,
        Count::WritesAcknowledged,
        Count::WritesUnknown,
        Count::WritesNotApplied,
        Count::LinearizableReads,
        Count::FollowerReads,
        Count::SerializableReads,
        Count::SessionReads,
        Count::SessionWaits,
        Count::Truncations,
        Count::Lost,
        Count::Duplicated,
        Count::Reordered,
        Count::Delayed,
        Count::CutBothWays,
        Count::CutOneWay,
        Count::CutBridge,
        Count::Clogged,
        Count::LossesNoticed,
        Count::Busy,
        Count::UncommittedFull,
        Count::CrashAnytime,
        Count::CrashAtStorage,
        Count::CrashAfterSend,
        Count::CrashAfterVote,
        Count::CrashBetweenBatches,
        Count::CrashDuringStart,
        Count::ProcessKilled,
        Count::UnsyncedLost,
        Count::TailTorn,
        Count::PowerFailedEverywhere,
        Count::DeviceErrors,
        Count::DiskFull,
        Count::SlowWrites,
        Count::HungDiskTransfers,
        Count::Paused,
        Count::TicksOffRate,
        Count::WallClockJumps,
        Count::MembersChanged,
        Count::JointChanges,
        Count::LearnersAdded,
        Count::Promotions,
        Count::Removals,
        Count::Transfers,
        Count::CrashAtChange,
        Count::Wiped,
        Count::BitFlipsDetected,
        Count::WipedRejected,
        Count::SnapshotsSent,
        Count::SnapshotsFailed,
        Count::SnapshotsInstalled,
        Count::CrashWhileReceiving,
        Count::CrashAtInstall,
        Count::VotersKeptOffline,
        Count::WatchesStarted,
        Count::WatchesResumed,
        Count::WatchesCompacted,
        Count::WatchesCanceled,
        Count::WatchEvents,
        Count::WatchProgress,
        Count::WatchersFellBehind,
        Count::WatchReplays,
        Count::WatchedInstalls,
        Count::LeasesGranted,
        Count::LeasesExpired,
        Count::Renewals,
        Count::RenewalsWaited,
        Count::RenewalsAheadOfApply,
        Count::LeasesCheckpointed,
        Count::StaleDecisions,
        Count::ClaimsAcquired,
        Count::ClaimsTransferred,
        Count::InstancesRemoved,
        Count::HealthChanges,
        Count::BarriersReached,
        Count::BroadcastsClosed,
        Count::BrokersFenced,
        Count::MonitorSnapshots,
        Count::MonitoredChanges,
        Count::KeysExpired,
        Count::KeysBecameDue,
        Count::DeadlinesMoved,
        Count::DeadlinesOverwritten,
        Count::ExpiriesOvertaken,
        Count::ExpiriesHeldByGrace,
        Count::Searches,
        Count::CountsCompared,
        Count::CachesListed,
        Count::CacheEvents,
        Count::LabelsLost,
    ];

    /// Whether it stays at zero without [`Plan::attributes`](crate::Plan::attributes). These counters come last.
    pub fn needs_attributes(self) -> bool {
        self >= Count::KeysExpired
    }
}

/// The counters of one or more runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Counters([u64; Count::ALL.len()]);

impl Default for Counters {
    fn default() -> Self {
        Counters([0; Count::ALL.len()])
    }
}

impl Counters {
    pub(crate) fn add(&mut self, count: Count) {
        self.0[count as usize] += 1;
    }

    /// The value of one counter.
    pub fn get(&self, count: Count) -> u64 {
        self.0[count as usize]
    }

    /// Adds the counts of another run.
    pub fn merge(&mut self, other: &Counters) {
        for (mine, theirs) in self.0.iter_mut().zip(&other.0) {
            *mine += theirs;
        }
    }

    /// The counters that are still zero.
    pub fn unseen(&self) -> Vec<Count> {
        Count::ALL
            .into_iter()
            .filter(|count| self.get(*count) == 0)
            .collect()
    }
}

impl fmt::Display for Counters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for count in Count::ALL {
            write!(f, "{count:?} {}, ", self.get(count))?;
        }
        Ok(())
    }
}
