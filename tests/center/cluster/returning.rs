//! A member returns over a slow link to a leader that has proposed none of the large values that it lacks.

use anyhow::{Result, ensure};
use bytes::Bytes;
use harness::cluster::Plan;
use harness::usage::{self, Usage};
use harness::{Cluster, client, wait};
use tokio::task::block_in_place;

use super::helpers::DEADLINE;

const VALUE_BYTES: u64 = 1_000_000;
const LINK_BYTES_PER_SECOND: u32 = 200_000_000 / 8;

/// Returns the bytes that the member is sent, and the leader's peak memory meanwhile.
async fn catch_up(values: u64, config: &str) -> Result<(u64, u64)> {
    let mut center = Cluster::start(Plan {
        with_network: true,
        config: config.to_owned(),
        ..Plan::default()
    })?;
    let first = center.leader(DEADLINE)?;
    let (second, absent) = (center.others(first)[0], center.others(first)[1]);
    center.stop(absent)?;
    let mut kv = client::kv(&center.url(first)?).await?;
    let value = Bytes::from(vec![7; VALUE_BYTES as usize]);
    for number in 0..values {
        let put = client::put(format!("key-{number}"), value.clone());
        kv.put(put).await?;
    }
    let transfer = format!("leader transfer --to {second}");
    block_in_place(|| center.ctl(&[first, second])?.retry(&transfer, DEADLINE))?;
    let (applied, pid) = (
        center.raft_status(second)?.applied,
        center.member(second)?.pid(),
    );
    usage::reset_peak(pid)?;
    center
        .network()?
        .throttle(second, absent, LINK_BYTES_PER_SECOND);
    center.respawn(absent)?;
    let has_caught_up = || {
        center
            .raft_status(absent)
            .is_ok_and(|status| status.applied >= applied)
    };
    wait::until_async("the missed values", 2 * DEADLINE, has_caught_up).await?;
    let (sent, peak) = (
        center.network()?.throttled_bytes(),
        Usage::of(pid)?.peak_bytes,
    );
    println!(
        "{} MB are sent, and the leader takes {} MiB",
        sent / 1_000_000,
        peak >> 20
    );
    Ok((sent, peak))
}

mod stress {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn member_is_sent_what_it_lacks_once() -> Result<()> {
        const VALUES: u64 = 120;
        let (sent, _) = catch_up(VALUES, "").await?;
        let lacked = VALUES * VALUE_BYTES;
        ensure!(
            (lacked..=lacked + lacked / 10).contains(&sent),
            "{sent} bytes are sent"
        );
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn leader_stays_within_the_container_of_its_memory_budget() -> Result<()> {
        /// The limit for which 192 MiB are the default budget.
        const CONTAINER_BYTES: u64 = 256 << 20;
        let (_, peak) = catch_up(230, "[storage]\nmemory_mib = 192").await?;
        ensure!(
            peak < CONTAINER_BYTES,
            "the leader takes {} MiB",
            peak >> 20
        );
        Ok(())
    }
}
