//! Scaled-down runs of the `control` benchmark. `FAILOVER_SHARDS`, `FAILOVER_BROKERS` and `HEARTBEAT_BROKERS` override
//! the sizes.

use anyhow::{Result, ensure};
use harness::control;
use harness::random::count_from;

mod stress {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn all_brokers_learn_new_leaders_after_failover() -> Result<()> {
        let shards = u32::try_from(count_from("FAILOVER_SHARDS", 5_000))?;
        let brokers = u32::try_from(count_from("FAILOVER_BROKERS", 12))?;
        let failover = control::measure_failover(shards, brokers).await?;
        println!("{shards} shards, {brokers} brokers: {failover:?}");
        println!("writes before: {}", failover.baseline);
        println!("writes during the elections: {}", failover.during);
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn heartbeats_are_answered_while_writes_saturate_the_center() -> Result<()> {
        let brokers = count_from("HEARTBEAT_BROKERS", 500);
        for heartbeats in control::measure_heartbeats(brokers).await? {
            println!(
                "{:.0} writes/s: {:.2} cores, heartbeats: {}",
                heartbeats.writes, heartbeats.cores, heartbeats.times
            );
            // The measurement itself fails if a broker is fenced. Latency is left to the benchmark.
            ensure!(heartbeats.times.count() as u64 >= brokers);
        }
        Ok(())
    }
}
