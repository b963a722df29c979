//! What the controller remembers for one term of its Raft leadership, apart from the brokers' leases. The end of the
//! term replaces the whole value, so a new field needs no code to reset it.

use crate::churn::Churn;
use crate::consumers::Consumers;
use crate::copies::Copies;
use crate::crashes::Crashes;
use crate::elections::Elections;
use crate::extents::ExtentReports;
use crate::failsafe::Failsafe;
use crate::health::Health;
use crate::load::ClusterReports;
use crate::log_ends::LogEnds;
use crate::restart::Restart;
use crate::scaling::Scaler;
use crate::surplus::Removals;
use parking_lot::Mutex;
use placement_model::entity::{ClusterId, GroupId, Millis};
use scheduler::LoadFingerprint;
use std::collections::BTreeMap;

/// The memory of one term, with a lock for each kind of work. The order of the fields is the order of locking, after
/// the state and before the sessions.
#[derive(Default)]
pub(crate) struct TermMemory {
    /// A pass holds this lock throughout, and so does a scan of a cluster's health.
    pub pass: Mutex<PassMemory>,
    /// The log ends of leaderless shards, which must not wait for a scan of the health.
    pub log_ends: Mutex<LogEnds>,
    /// The rolling restarts, whose phases an async task polls.
    pub restarts: Mutex<BTreeMap<ClusterId, Restart>>,
    /// The signs of crashes and of silence, which must not wait for a pass.
    pub crashes: Mutex<Crashes>,
    /// The consumers' polls, which arrive with their heartbeats.
    pub consumers: Mutex<Consumers>,
    /// The offsets that shard leaders report, and the lag of consumer groups.
    pub extents: Mutex<ExtentReports>,
    /// The load reports, and the last sample of each cluster.
    pub loads: Mutex<BTreeMap<ClusterId, ClusterReports>>,
    /// The rates of the shards of each elastic group.
    pub scalers: Mutex<BTreeMap<GroupId, Scaler>>,
    /// The history of plans by counts.
    pub balancing: Mutex<Balancing>,
}

impl TermMemory {
    /// The empty memory of a term that begins at `now`.
    pub fn starting_at(now: Millis) -> TermMemory {
        let mut memory = TermMemory::default();
        memory.pass.get_mut().health.reports.since = now;
        memory
    }
}

/// What one pass leaves for the next, with the reports that it reads.
#[derive(Default)]
pub(crate) struct PassMemory {
    pub health: Health,
    pub copies: Copies,
    pub elections: Elections,
    pub failsafe: Failsafe,
    pub removals: Removals,
}

/// What one plan by counts leaves for the next.
#[derive(Default)]
pub(crate) struct Balancing {
    /// Each cluster's fingerprint when its counts were last planned. The cluster is planned again only when that
    /// changes.
    pub fingerprints: BTreeMap<ClusterId, LoadFingerprint>,
    pub churn: BTreeMap<ClusterId, Churn>,
    /// Since when each cluster has had an unstable broker.
    pub unstable_since: BTreeMap<ClusterId, Millis>,
}
