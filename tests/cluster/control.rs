//! What the bench `control` measures at its full size, small enough to be tried with every change.
//! `FAILOVER_SHARDS`, `FAILOVER_BROKERS` and `HEARTBEAT_BROKERS` set other sizes.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::control;
use harness::random::count_from;

/// From the fence to the last broker that knows, on a machine that does other things too.
const WORST_BUSY: Duration = Duration::from_secs(30);

#[tokio::test(flavor = "multi_thread")]
async fn every_broker_soon_knows_who_leads_the_shards_of_a_dead_one() -> Result<()> {
    let shards = u32::try_from(count_from("FAILOVER_SHARDS", 5_000))?;
    let brokers = u32::try_from(count_from("FAILOVER_BROKERS", 12))?;
    let failover = control::fail_over(shards, brokers).await?;
    println!("{shards} shards, {brokers} brokers: {failover:?}");
    println!("writes before: {}", failover.calm);
    println!("writes during the elections: {}", failover.meanwhile);
    ensure!(failover.known_after <= WORST_BUSY, "{failover:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn heartbeats_are_answered_while_writes_saturate_the_center() -> Result<()> {
    let brokers = count_from("HEARTBEAT_BROKERS", 500);
    for heartbeats in control::beat(brokers).await? {
        println!(
            "{:.0} writes/s: {:.2} cores, heartbeats: {}",
            heartbeats.writes, heartbeats.cores, heartbeats.times
        );
        // Ten seconds, and a heartbeat that is due at their very end may be sent after it.
        ensure!(heartbeats.times.count() as u64 >= 9 * brokers);
    }
    Ok(())
}
