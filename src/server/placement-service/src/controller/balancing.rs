//! The tasks that rebalance clusters by count and by load. They are separate from the controller's passes because
//! planning a million shards takes seconds, and shard leader elections must not wait for it.

use super::Controller;
use controller::{Host, LAG_INTERVAL_MS};
use futures::future::{BoxFuture, join};
use placement_model::Command;
use placement_model::entity::ClusterId;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

/// How often the counts are checked for imbalance.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The next check waits this many times as long as planning took, because planning occupies a whole core.
const CHECK_PAUSE_FACTOR: u32 = 20;
/// Longest sleep between samples of the load, in milliseconds. It bounds the delay for a new cluster or a new leader.
const SLEEP_MAX_MS: u64 = 500;
/// A cluster's next sample waits at least this many times as long as the last one took.
const SAMPLE_PAUSE_FACTOR: u64 = 4;

/// Balances the counts of replicas and leaders, and samples the lag of consumer groups, until `stop` is cancelled.
pub fn run_balancer(
    controller: Arc<Controller>,
    stop: CancellationToken,
) -> BoxFuture<'static, Result<(), !>> {
    Box::pin(async move {
        let running = async {
            loop {
                let started = Instant::now();
                controller.rebalance_clusters().await;
                sleep(CHECK_INTERVAL.max(started.elapsed() * CHECK_PAUSE_FACTOR)).await;
            }
        };
        let sampling = async {
            loop {
                sleep(Duration::from_millis(LAG_INTERVAL_MS)).await;
                controller.blocking(|core| core.sample_lags().ok()).await;
            }
        };
        stop.run_until_cancelled(join(running, sampling)).await;
        Ok(())
    })
}

/// Samples and balances the load until `stop` is cancelled.
pub fn run_load_balancer(
    controller: Arc<Controller>,
    stop: CancellationToken,
) -> BoxFuture<'static, Result<(), !>> {
    Box::pin(async move {
        let running = async {
            let mut due = BTreeMap::new();
            loop {
                let pause = controller.sample_due_clusters(&mut due).await;
                sleep(Duration::from_millis(pause)).await;
            }
        };
        stop.run_until_cancelled(running).await;
        Ok(())
    })
}

impl Controller {
    async fn propose_plans(&self, term: u64, mut commands: Vec<Command>) {
        let preamble = self.core.host.read(|state| {
            commands
                .iter()
                .find_map(|command| state.plan_preamble(command))
        });
        commands.splice(..0, preamble);
        self.propose_batch(term, &commands).await;
    }

    async fn rebalance_clusters(&self) {
        let Some(term) = self.core.term() else { return };
        let clusters: Vec<_> =
            (self.core.host).read(|state| state.clusters().map(|cluster| cluster.id).collect());
        for cluster in clusters {
            if let Some(Some(plan)) = self.blocking(move |core| core.rebalance(cluster)).await {
                self.propose_plans(term, vec![plan]).await;
            }
        }
    }

    /// Samples the clusters that are `due`, and returns the time until the next one is, in milliseconds.
    async fn sample_due_clusters(&self, due: &mut BTreeMap<ClusterId, u64>) -> u64 {
        let Some(term) = self.core.term() else {
            due.clear();
            return SLEEP_MAX_MS;
        };
        let now = || self.core.host.now_ms();
        let (intervals, mut next) = (self.core.sample_intervals(), now() + SLEEP_MAX_MS);
        due.retain(|cluster, _| intervals.contains_key(cluster));
        for (cluster, interval) in intervals {
            let (due, started) = (due.entry(cluster).or_default(), now());
            // A shorter interval takes effect at once.
            if !(started + 1..=started + interval * SAMPLE_PAUSE_FACTOR).contains(due) {
                let sampled = self.blocking(move |core| core.sample(cluster)).await;
                let pause = (now() - started).min(interval) * SAMPLE_PAUSE_FACTOR;
                *due = started + interval.max(pause);
                if let Some(Some(commands)) = sampled {
                    self.propose_plans(term, commands).await;
                }
            }
            next = next.min(*due);
        }
        next.saturating_sub(now())
    }
}
