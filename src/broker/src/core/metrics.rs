//! The core's metrics. None is kept by shard, so their number does not grow with the replicas.

use std::collections::BTreeMap;

use super::Core;
use super::node::totals::Totals;
use super::shard::machine::Machines;

/// The lag of one follower, over all shards that this broker leads.
#[derive(Clone, Copy, Default)]
pub(crate) struct Lag {
    /// The records that the follower lacks in all shards together.
    pub(crate) records: u64,
    /// The time for which the follower has been behind in its worst shard.
    pub(crate) longest_ms: u64,
    pub(crate) is_slow: bool,
}

/// The state of compaction, over all replicas.
#[derive(Clone, Copy, Default)]
pub(crate) struct Backlog {
    pub(crate) uncleaned_bytes: u64,
    /// The replicas whose last pass has failed, or that cannot be compacted as their group asks.
    pub(crate) failing: u64,
    /// The longest time for which a pass has been due.
    pub(crate) longest_ms: u64,
}

/// The metrics at one moment. Unassigned replicas do not count.
#[derive(Clone, Default)]
pub(crate) struct Snapshot {
    pub(crate) totals: Totals,
    pub(crate) replicas: u64,
    pub(crate) leaders: u64,
    pub(crate) failing: u64,
    pub(crate) corrupt: u64,
    pub(crate) log_bytes: u64,
    /// The bytes of the appends that wait for admission.
    pub(crate) waiting_bytes: u64,
    pub(crate) unsynced_bytes: u64,
    pub(crate) uncommitted_bytes: u64,
    pub(crate) followers: BTreeMap<u32, Lag>,
    /// `None` unless this broker watches for silence.
    pub(crate) silent_peers: Option<u64>,
    pub(crate) false_silences: u64,
    /// `None` without a compactor.
    pub(crate) compaction: Option<Backlog>,
    pub(crate) machines: Machines,
}

impl Core {
    pub(crate) fn snapshot(&self) -> Snapshot {
        let context = &self.context;
        let mut snapshot = Snapshot {
            totals: context.totals,
            waiting_bytes: context.admission.waiting_bytes(),
            unsynced_bytes: self.unsynced_bytes(),
            silent_peers: (context.silences.limit_ms).map(|_| self.silent_peers().len() as u64),
            false_silences: context.silences.false_signs,
            compaction: context.compactor.as_ref().map(|_| Backlog::default()),
            ..Snapshot::default()
        };
        for replica in self
            .replicas
            .values()
            .filter(|replica| replica.is_assigned())
        {
            snapshot.replicas += 1;
            snapshot.failing +=
                u64::from(replica.log.is_failing() || replica.has_failing_machine(context));
            snapshot.corrupt += u64::from(replica.log.is_corrupt());
            snapshot.log_bytes += replica.log.bytes(context);
            snapshot.uncommitted_bytes += replica.pending.bytes();
            if let Some(backlog) = &mut snapshot.compaction {
                let compaction = &replica.log.compaction;
                if compaction.lifetime_ms.is_some() {
                    backlog.uncleaned_bytes += replica.log.uncleaned_bytes(context);
                }
                backlog.failing +=
                    u64::from(compaction.failure.is_some() || compaction.obstacle.is_some());
                backlog.longest_ms = backlog.longest_ms.max(replica.compaction_wait_ms(context));
            }
            replica.count_machine(&mut snapshot.machines, context);
            let Some(leader) = replica.leader() else {
                continue;
            };
            snapshot.leaders += 1;
            let followers = leader.followers().iter();
            let replicas = &replica.assignment.shard.replicas;
            for progress in followers.filter(|progress| replicas.contains(&progress.node())) {
                let lag = snapshot.followers.entry(progress.node()).or_default();
                lag.records += leader.records_behind(progress, &replica.log);
                lag.longest_ms = lag.longest_ms.max(progress.behind_ms(context.now_ms));
                lag.is_slow = context.contacts.is_slow(progress.node(), context.now_ms);
            }
        }
        snapshot
    }
}
