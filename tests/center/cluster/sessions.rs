//! The history of keys with labels and deadlines is linearizable, also as a cache shows it. Needs libfaketime.

use anyhow::{Result, ensure};
use harness::cluster::Plan;
use harness::{Cluster, wait};
use serde_json::json;
use simulator::linear::CheckResult;

use super::helpers::{DEADLINE, rounds};
use super::record::{Clients, History, Mix};
use super::session_calls::expiries;

/// A short log makes a returning member need a snapshot.
const CONFIG: &str =
    "[raft]\nlog_retention_entries = 1\n[storage]\nwrite_buffer_mib = 1\ndeadline_grace_ms = 100";
/// Responses between two faults.
const RESPONSES: u64 = 300;
const DAY: i64 = 86_400;

fn transfer(cluster: &Cluster, to: u64) -> Result<()> {
    let url = format!("{}/v1/leader/transfer", cluster.member(to)?.http_url());
    wait::until("the member to lead", DEADLINE, || {
        ureq::post(&url).send_json(json!({ "to": to })).ok()?;
        cluster.raft_status(to).ok()?.leads.then_some(())
    })
}

/// Kills the leader, and restarts it once the others' logs no longer have what it lacks.
async fn replace_by_snapshot(cluster: &mut Cluster, clients: &Clients) -> Result<()> {
    let killed = cluster.leader(DEADLINE)?;
    let others = cluster.others(killed);
    let applied = cluster.raft_status(killed)?.applied;
    cluster.kill(killed)?;
    clients.wait_for_responses(RESPONSES, DEADLINE).await?;
    let mut kv = harness::client::kv(&cluster.url(others[0])?).await?;
    for _ in 0..2_000 {
        let is_cut = |id: &u64| {
            cluster
                .raft_status(*id)
                .is_ok_and(|it| it.first > applied + RESPONSES)
        };
        if others.iter().all(is_cut) {
            return cluster.restart(killed).map(drop);
        }
        // A log is cut when the state is flushed.
        let _ = kv
            .put(harness::client::put("filler", vec![0; 50_000]))
            .await;
    }
    anyhow::bail!("the logs were not cut")
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn no_key_expires_early_through_elections_snapshots_restarts_and_a_wrong_clock()
    -> Result<()> {
        let mut cluster = Cluster::start(Plan {
            with_clocks: true,
            config: CONFIG.to_owned(),
            ..Plan::default()
        })?;
        // So many keys that some are left alone until their deadline.
        let mix = Mix {
            keys: 200,
            sessions: true,
            ..Mix::default()
        };
        let clients = Clients::start(&cluster.urls(), mix).await?;
        for round in 0..rounds(1) {
            let wrong = 1 + round % 3;
            cluster.member(wrong)?.clock().set(DAY)?;
            clients.wait_for_responses(RESPONSES, DEADLINE).await?;
            replace_by_snapshot(&mut cluster, &clients).await?;
            transfer(&cluster, wrong)?;
            clients.wait_for_responses(RESPONSES, DEADLINE).await?;
            for id in cluster.ids() {
                cluster.kill(id)?;
            }
            for id in cluster.ids() {
                cluster.respawn(id)?;
            }
            transfer(&cluster, wrong)?;
            clients.wait_for_responses(3 * RESPONSES, DEADLINE).await?;
            cluster.member(wrong)?.clock().set(0)?;
            wait::outlast("the old time", 2 * harness::clock::SEEN_WITHIN);
        }
        let written = clients.finish(DEADLINE).await?;
        ensure!(
            matches!(written.verdict(), CheckResult::Violation { .. }),
            "no expiry was seen"
        );
        let allowed = Vec::from_iter(written.0.iter().flat_map(expiries));
        History([written.0, allowed].concat()).ensure_linearizable()
    }
}
