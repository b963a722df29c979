//! Leader crashes and graceful leader shutdowns under load. The times are only printed: the tests of
//! `consensus::core` bound them, in ticks.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use harness::load::{Load, Plan};
use harness::{Cluster, history};

use super::helpers::{DEADLINE, load, revision, rounds, sorted, verify_members};

/// Writes acknowledged before a fault and after it.
const WRITES: u64 = 300;

#[tokio::test(flavor = "multi_thread")]
async fn writes_resume_without_loss_after_leader_is_killed() -> Result<()> {
    let mut cluster = Cluster::three()?;
    let mut times = Vec::new();
    let mut acknowledged = 0;
    for round in 0..rounds(2) {
        let prefix = format!("kill{round}");
        let leader = cluster.leader(DEADLINE)?;
        let base = revision(&cluster, leader).await?;
        let load = load(&cluster, &prefix, WRITES).await?;
        let killed = Instant::now();
        cluster.kill(leader)?;
        let before = load.acknowledged();
        load.reached(before + WRITES, DEADLINE).await?;
        let record = load.finish(DEADLINE).await?;
        let time = record
            .first_after(killed)
            .context("a write after the kill")?;
        println!("round {round}: writes again {time:?} after the kill of member {leader}");
        times.push(time);
        cluster.restart(leader)?;
        verify_members(&cluster, &prefix, base, &record).await?;
        acknowledged += record.acknowledged.len();
    }
    let times = sorted(times);
    println!("{acknowledged} acknowledged writes, none lost; first write after {times:?}");
    Ok(())
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn leader_transfers_leadership_before_stopping() -> Result<()> {
        let mut cluster = Cluster::three()?;
        let mut gaps = Vec::new();
        let mut transfers = 0;
        for round in 0..rounds(2) {
            let prefix = format!("stop{round}");
            let leader = cluster.leader(DEADLINE)?;
            let base = revision(&cluster, leader).await?;
            let load = load(&cluster, &prefix, WRITES).await?;
            let term = cluster.raft_status(leader)?.term;
            let stopped_at = Instant::now();
            let status = cluster.stop(leader)?;
            // Without a transfer, a new term would start only an election timeout after the exit.
            let has_new_term = |id| {
                cluster
                    .raft_status(id)
                    .is_ok_and(|status| status.term > term)
            };
            transfers += u64::from(cluster.others(leader).into_iter().any(has_new_term));
            let before = load.acknowledged();
            load.reached(before + WRITES, DEADLINE).await?;
            let record = load.finish(DEADLINE).await?;
            ensure!(status.code() == Some(0), "{status}");
            let gap = record
                .longest_gap_after(stopped_at)
                .context("a write after the stop")?;
            println!(
                "round {round}: member {leader} stopped, longest gap {gap:?}, {} of unknown outcome",
                record.unanswered.len()
            );
            gaps.push(gap);
            cluster.restart(leader)?;
            verify_members(&cluster, &prefix, base, &record).await?;
        }
        let gaps = sorted(gaps);
        println!("longest gaps {gaps:?}");
        // On a busy machine a single transfer may time out.
        ensure!(transfers > 0, "leadership was never transferred");
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn killing_all_members_loses_nothing() -> Result<()> {
        let mut cluster = Cluster::three()?;
        let leader = cluster.leader(DEADLINE)?;
        let base = revision(&cluster, leader).await?;
        let plan = Plan {
            retry_timeout: Duration::from_millis(100),
            ..Plan::of_cluster(&cluster.urls(), "all")
        };
        let load = Load::start(&plan).await?;
        load.reached(WRITES, DEADLINE).await?;
        for id in cluster.ids() {
            cluster.kill(id)?;
        }
        let record = load.finish(DEADLINE).await?;
        for id in cluster.ids() {
            cluster.respawn(id)?;
        }
        for id in cluster.ids() {
            cluster.ready(id)?;
        }
        // The clients abandoned their last writes while the cluster was down; none of those may appear.
        let url = cluster.url(leader)?;
        let summary = history::verify(&url, "all", base, &record.acknowledged, &record).await?;
        println!("{summary:?}, {} refused", record.refused.len());
        cluster.converged(&cluster.ids(), DEADLINE)?;
        Ok(())
    }
}
