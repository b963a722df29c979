//! Rolling restarts under load.

use std::collections::BTreeMap;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use harness::{Cluster, wait};

use super::helpers::{DEADLINE, load, revision, rounds, verify_members};
use super::record::{Clients, Mix};

/// Writes acknowledged between two restarts.
const WRITES: u64 = 200;

#[tokio::test(flavor = "multi_thread")]
async fn history_is_linearizable_during_rolling_restart() -> Result<()> {
    let mut cluster = Cluster::three()?;
    let clients = Clients::start(&cluster.urls(), Mix::default()).await?;
    for id in cluster.ids() {
        clients.wait_for_responses(300, DEADLINE).await?;
        cluster.stop(id)?;
        clients.wait_for_responses(300, DEADLINE).await?;
        cluster.restart(id)?;
    }
    let history = clients.finish(DEADLINE).await?;
    history.ensure_linearizable().context("a rolling restart")?;
    cluster.converged(&cluster.ids(), DEADLINE)?;
    Ok(())
}

fn may_restart(cluster: &Cluster, id: u64) -> Option<()> {
    let other = cluster.others(id)[0];
    let check = cluster
        .get_json(other, &format!("/v1/members/{id}/check"))
        .ok()?;
    (check["may_restart"] == true).then_some(())
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn rolling_restart_fails_no_write_and_members_converge() -> Result<()> {
        let mut cluster = Cluster::three()?;
        for round in 0..rounds(1) {
            let prefix = format!("rolling{round}");
            let base = revision(&cluster, 1).await?;
            let load = load(&cluster, &prefix, WRITES).await?;
            for id in cluster.ids() {
                let what = format!("permission to restart member {id}");
                wait::until(&what, DEADLINE, || may_restart(&cluster, id))?;
                let start = Instant::now();
                let status = cluster.stop(id)?;
                ensure!(status.code() == Some(0), "member {id}: {status}");
                let stopped = start.elapsed();
                let started = cluster.restart(id)?;
                println!("member {id} stopped in {stopped:?}, serves after {started:?}");
                let before = load.acknowledged();
                load.reached(before + WRITES, DEADLINE).await?;
            }
            let record = load.finish(DEADLINE).await?;
            println!(
                "{} acknowledged, {} of unknown outcome, {} refused for good",
                record.acknowledged.len(),
                record.unanswered.len(),
                record.refused.len()
            );
            let mut ends = BTreeMap::new();
            for lost in &record.unanswered {
                let end = format!("{:?}: {}", lost.status.code(), lost.status.message());
                *ends.entry(end).or_insert(0_u64) += 1;
            }
            println!("unknown: {ends:?}");
            // Every error either reported an unknown outcome or came from a broken connection.
            for lost in &record.unanswered {
                let outcome = lost.status.metadata().get("placement-outcome");
                let is_reported = outcome.is_some_and(|outcome| outcome == "unknown");
                let broke = std::error::Error::source(&lost.status).is_some();
                ensure!(
                    is_reported || broke,
                    "an unclear end of a write: {:?}",
                    lost.status
                );
            }
            verify_members(&cluster, &prefix, base, &record).await?;
        }
        Ok(())
    }

    #[test]
    fn restart_is_refused_at_once_after_another_member_has_died() -> Result<()> {
        let mut cluster = Cluster::three()?;
        let leader = cluster.leader(DEADLINE)?;
        let followers = cluster.others(leader);
        wait::until("permission to restart", DEADLINE, || {
            may_restart(&cluster, followers[1])
        })?;
        cluster.kill(followers[0])?;
        let check = cluster.get_json(leader, &format!("/v1/members/{}/check", followers[1]))?;
        let reason = format!("member {} is unresponsive", followers[0]);
        ensure!(
            check["may_restart"] == false && check["reasons"][0] == reason,
            "{check}"
        );
        Ok(())
    }
}
