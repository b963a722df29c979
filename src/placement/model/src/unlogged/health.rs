//! What brokers report about their shards, and the Raft leader's summaries of those reports.

use crate::entity::*;
use conventions::detail::Detail;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use utoipa::ToSchema;

/// Whether a shard works on a broker. Later variants are worse.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ShardState {
    /// The replica works in its role, as leader or as follower.
    Ready,
    /// The replica does not work in its role yet, but is expected to.
    Starting,
    /// The replica cannot start to work in its role, or keeps stopping.
    Failing,
}

/// What a broker says about one shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardStatus {
    /// The leader epoch to which the status applies.
    pub leader_epoch: u64,
    /// Whether the shard works on the broker.
    pub state: ShardState,
    /// The cause of a failure or the progress of a start, for people. `broker_contract::detail` parses the few texts
    /// that have a meaning for the center.
    pub detail: Detail,
    /// Whether only an administrator can end the failure, so that another leader would not help. The old leader in a
    /// handover sets this if its successor may be unable to catch up.
    pub needs_administrator: bool,
    /// For how long the broker has been stopping a leadership that it has lost; 0 if it is not doing so.
    pub stopping_ms: Millis,
    /// How often the shard's program has ended by itself on this broker.
    pub restarts: u32,
}

/// A broker's report on all of its shards.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardReport {
    /// The number of the report, which increases whenever `shards` changes.
    pub sequence: u64,
    /// The newest revision that the broker has seen.
    pub revision: u64,
    /// The status of each shard; `None` if the statuses are those of the last report with this sequence.
    pub shards: Option<BTreeMap<ShardId, ShardStatus>>,
    /// The progress of the broker's learners; `None` unless the broker enforces the copy rate.
    pub copies: Option<BTreeMap<ShardId, CopyProgress>>,
}

/// What a learner says about its copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CopyProgress {
    /// The size of the learner's log.
    pub copied_bytes: u64,
    /// The size of the leader's log.
    pub total_bytes: u64,
    /// The bytes per second by which the leader's log grows.
    pub write_rate: Option<u64>,
}

/// The state of a cluster's shards, as far as it is reported.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Readiness {
    /// The live brokers that report. The shards that they lead are ready, unless they are listed.
    pub reporting: BTreeSet<BrokerId>,
    /// The replicas that do not work or that have a warning, sorted by shard.
    pub unready: Vec<Unready>,
    /// The brokers that have handed each shard over since it last worked.
    pub taken_from: BTreeMap<ShardId, BTreeSet<BrokerId>>,
    /// The history of the shards, which their current states do not show.
    pub runs: Runs,
}

impl Readiness {
    /// The shards whose leader is starting or failing.
    pub fn unready_leaders(&self) -> impl Iterator<Item = ShardId> {
        let leaders = self.unready.iter().filter(|replica| replica.leads);
        leaders.map(|leader| leader.shard)
    }

    /// The worst report on a shard that is not ready. Among equally bad reports, the leader's wins.
    pub fn worst(&self, id: ShardId) -> Option<&Unready> {
        self.reports_on(id)
            .filter(|report| report.state != ShardState::Ready)
            .max_by_key(|report| (report.state, report.leads))
    }

    /// Whether a broker has reported its replica of a shard as failing.
    pub fn is_failing(&self, id: ShardId, node: BrokerId) -> bool {
        self.reports_on(id)
            .any(|report| report.node == node && report.state == ShardState::Failing)
    }

    fn reports_on(&self, id: ShardId) -> impl Iterator<Item = &Unready> {
        let rest = &self.unready[self.unready.partition_point(|report| report.shard < id)..];
        rest.iter().take_while(move |report| report.shard == id)
    }

    /// The [worst](Readiness::worst) report of each shard that is in this state.
    pub fn shards(&self, state: ShardState) -> impl Iterator<Item = &Unready> {
        let shards = self.unready.chunk_by(|one, next| one.shard == next.shard);
        let worst = shards.filter_map(|reports| self.worst(reports[0].shard));
        worst.filter(move |report| report.state == state)
    }
}

/// A shard that does not work on one broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unready {
    pub shard: ShardId,
    pub node: BrokerId,
    /// Whether the broker is the shard's leader.
    pub leads: bool,
    /// The replica's state, usually starting or failing. A ready replica is listed only for its
    /// warning, and not as leading.
    pub state: ShardState,
    /// The cause or the progress, for people: the broker's [detail](ShardStatus::detail), or what the center
    /// knows better.
    pub detail: Detail,
}

/// What has happened to a cluster's shards under this leader of the center.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Runs {
    /// How often each shard was restarted after a crash or a failure.
    pub restarts: BTreeMap<ShardId, u32>,
    /// The shards that keep failing after a while, each with a description.
    pub unstable: BTreeMap<ShardId, String>,
    /// The brokers on which shards have failed that work elsewhere.
    pub blamed: BTreeSet<BrokerId>,
    /// Why a rolling restart does not trust the broker that it has restarted.
    pub failed_restart: Option<String>,
    /// The shards that were already failing before the rolling restart began. The restart does not wait for them.
    pub already_failing: BTreeSet<ShardId>,
}

/// Shards counted by condition. `writable`, `unavailable`, `under_min_isr` and `stalled` add up to all of them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ShardCounts {
    /// Shards that accept writes.
    pub writable: u64,
    /// Shards without a leader whose lease is valid, or whose leader is recovering, starting or failing.
    pub unavailable: u64,
    /// Shards that have a leader and refuse writes, because fewer than `min_isr` live replicas are in sync.
    pub under_min_isr: u64,
    /// Shards whose writes wait until the leader removes a dead replica from the in-sync set.
    pub stalled: u64,
    /// Shards with fewer live replicas in sync than their policy asks for.
    pub under_replicated: u64,
}

impl ShardCounts {
    /// The total number of shards.
    pub fn total(&self) -> u64 {
        self.writable + self.unavailable + self.under_min_isr + self.stalled
    }
}
