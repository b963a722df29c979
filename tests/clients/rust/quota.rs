//! Offset commits do not fill a store that compacts before its quota.

use anyhow::{Result, ensure};
use harness::cluster::{Cluster, Plan};
use placement_client::{Watch, WatchEvent};
use tokio::time::timeout;

use super::{DEADLINE, client};

const VALUE_BYTES: usize = 500;
/// About twice the quota.
const COMMITS: usize = 4_000;

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn rewrites_are_not_refused_and_a_current_watcher_misses_none() -> Result<()> {
        let config = "[storage]\nquota_mib = 1".to_owned();
        let cluster = Cluster::start(Plan {
            size: 1,
            config,
            ..Plan::default()
        })?;
        let client = client(cluster.urls())?;
        let mut watcher = client.watch(Watch::prefix("offsets/")).await?;
        // Keeps a fast disk from filling so small a store between two checks.
        let mut pace = tokio::time::interval(std::time::Duration::from_millis(1));
        pace.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        for commit in 0..COMMITS {
            pace.tick().await;
            let written = client
                .put(format!("offsets/{}", commit % 4), vec![0; VALUE_BYTES])
                .await?;
            let event = timeout(DEADLINE, watcher.next()).await??;
            ensure!(
                matches!(event, WatchEvent::Changes { revision, .. } if revision == written),
                "{event:?}"
            );
        }
        Ok(())
    }
}
