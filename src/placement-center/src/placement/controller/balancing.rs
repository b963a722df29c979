//! Automatic rebalancing. Runs on the Raft leader and proposes a plan for each cluster that is stable but unbalanced.
//!
//! This is separate from the controller task because planning a million shards takes seconds, and shard leader
//! elections must not wait for it.

use super::Brokers;
use scheduler::entity::ClusterId;
use scheduler::{Command, LoadFingerprint, NewPlan, PlannerInput};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// How often clusters are checked for imbalance.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The task sleeps this many times as long as planning took, because planning occupies a whole core.
const PAUSE_FACTOR: u32 = 20;

/// Each cluster's load fingerprint at its last planning. A cluster is planned again only when that changes. Not
/// replicated: a new leader plans every cluster once.
type Fingerprints = BTreeMap<ClusterId, LoadFingerprint>;

/// Runs the balancer until `stop` is cancelled.
pub async fn run_balancer(
    brokers: Arc<Brokers>,
    stop: CancellationToken,
) -> Result<(), Infallible> {
    let mut fingerprints = Fingerprints::new();
    let mut pause = CHECK_INTERVAL;
    loop {
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            () = tokio::time::sleep(pause) => {}
        }
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            took = brokers.rebalance_clusters(&mut fingerprints) => pause = CHECK_INTERVAL.max(took * PAUSE_FACTOR),
        }
    }
}

impl Brokers {
    /// Checks every cluster once and returns the time taken.
    async fn rebalance_clusters(self: &Arc<Self>, fingerprints: &mut Fingerprints) -> Duration {
        let Some(term) = self.sessions.lock().term() else {
            fingerprints.clear();
            return Duration::ZERO;
        };
        let started = Instant::now();
        let now = self.handle.time_ms();
        let clusters = self.published.read(|state| {
            let clusters = state.clusters();
            clusters.map(|cluster| cluster.id).collect::<Vec<_>>()
        });
        for cluster in clusters {
            let (brokers, known) = (Arc::clone(self), fingerprints.get(&cluster).cloned());
            let planning = tokio::task::spawn_blocking(move || brokers.plan(cluster, known, now));
            // A panic has already been logged; the next pass retries the cluster.
            let Ok(Some((fingerprint, plan))) = planning.await else {
                continue;
            };
            fingerprints.insert(cluster, fingerprint);
            if let Some(plan) = plan {
                self.propose_batch(term, &[Command::Rebalance(plan)]).await;
            }
        }
        started.elapsed()
    }

    /// Returns the cluster's load fingerprint and a plan, if it needs one. `None` if the cluster is not stable or its
    /// fingerprint still equals `known`.
    fn plan(
        &self,
        cluster: ClusterId,
        known: Option<LoadFingerprint>,
        now: u64,
    ) -> Option<(LoadFingerprint, Option<NewPlan>)> {
        let (fingerprint, inputs) = self.published.read(|state| {
            let fingerprint = state.stable_fingerprint(cluster, now)?;
            let has_changed = known.as_ref() != Some(&fingerprint);
            has_changed.then(|| (fingerprint, state.planner_inputs(cluster, now)))
        })?;
        let plan = |input: &PlannerInput| self.within_watermarks(input.rebalance()?);
        Some((fingerprint, inputs.iter().find_map(plan)))
    }
}
