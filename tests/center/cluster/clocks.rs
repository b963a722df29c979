//! Wall clocks jump by a day in both directions, on the leader and on the followers. There must be no election, leases
//! keep their TTL, only a dead broker is fenced, and the history stays linearizable. Needs libfaketime.

use anyhow::{Context, Result, ensure};
use harness::cluster::Plan;
use harness::fleet::Fleet;
use harness::{Cluster, client, wait};
use protocol::etcdserverpb::lease_client::LeaseClient;
use protocol::etcdserverpb::{LeaseGrantRequest, LeaseTimeToLiveRequest, PutRequest};
use serde_json::json;

use super::helpers::DEADLINE;
use super::record::{Clients, Mix};

/// Responses between two jumps.
const RESPONSES: u64 = 300;
const DAY: i64 = 86_400;

const BROKERS: u32 = 3;
/// Killed just before the leader's clock is set back, which puts its last heartbeat in the future.
const VICTIM: u32 = 2;

/// Longer than the test may take, and far shorter than any jump.
const TTL: i64 = 3600;

/// Whether a member sees the new time, judging by the reported age of its oldest log entry.
fn is_set(cluster: &Cluster, id: u64, seconds: i64) -> bool {
    let status = cluster.get_json(id, "/v1/status").unwrap_or_default();
    let day_ms = DAY as u64 * 1000;
    let age_ms = status["oldest_entry_age_ms"].as_u64();
    age_ms.is_some_and(|age_ms| match seconds.signum() {
        1 => age_ms >= day_ms,
        0 => (1..day_ms).contains(&age_ms),
        _ => age_ms == 0,
    })
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn wall_clock_jumps_have_no_effect() -> Result<()> {
        let cluster = Cluster::start(Plan {
            with_clocks: true,
            ..Plan::default()
        })?;
        let leader = cluster.leader(DEADLINE)?;
        let term = cluster.raft_status(leader)?.term;
        let mut leases = LeaseClient::new(client::connect(&cluster.url(leader)?).await?);
        let lease = LeaseGrantRequest { ttl: TTL, id: 0 };
        let lease = leases.lease_grant(lease).await?.into_inner().id;
        let mut kv = client::kv(&cluster.url(leader)?).await?;
        let leased = PutRequest {
            lease,
            ..client::put("leased", "value")
        };
        kv.put(leased).await?;
        let mut brokers = Fleet::new(cluster.urls());
        for node in 1..=BROKERS {
            brokers.start(node, 1).await?;
        }
        let clients = Clients::start(&cluster.urls(), Mix::default()).await?;
        let followers = cluster.others(leader);
        let jumps: [(&[u64], i64); 5] = [
            (&[leader], DAY),
            (&[leader], -DAY),
            (&followers, DAY),
            (&followers, -DAY),
            (&[leader], 0),
        ];
        for (moved, seconds) in jumps {
            clients.wait_for_responses(RESPONSES, DEADLINE).await?;
            if seconds < 0 {
                brokers.kill(VICTIM);
            }
            for id in moved {
                cluster.member(*id)?.clock().set(seconds)?;
            }
            let seen = || moved.iter().all(|id| is_set(&cluster, *id, seconds));
            wait::until("the new time", DEADLINE, || seen().then_some(()))?;
            if seconds < 0 {
                let is_fenced = || brokers.fenced(VICTIM).is_some();
                wait::until_async("the fence of a dead broker", DEADLINE, is_fenced).await?;
            }
        }
        clients.wait_for_responses(RESPONSES, DEADLINE).await?;
        clients.finish(DEADLINE).await?.ensure_linearizable()?;
        let fenced = brokers.all_fenced();
        ensure!(fenced == [VICTIM], "brokers {fenced:?} were fenced");
        let left = LeaseTimeToLiveRequest {
            id: lease,
            keys: true,
        };
        let left = leases.lease_time_to_live(left).await?.into_inner();
        println!("the lease has {} of {TTL} s left", left.ttl);
        ensure!(
            (1..=TTL).contains(&left.ttl) && left.keys.len() == 1,
            "{left:?}"
        );
        let status = cluster.raft_status(leader)?;
        ensure!(
            status.leads && status.term == term,
            "an election: {status:?}, before in term {term}"
        );
        cluster.converged(&cluster.ids(), DEADLINE)?;
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn new_leader_whose_clock_is_ahead_keeps_deadlines() -> Result<()> {
        let mut cluster = Cluster::start(Plan {
            with_clocks: true,
            ..Plan::default()
        })?;
        let mut brokers = Fleet::new(cluster.urls());
        brokers.start(1, 1).await?;
        let leader = cluster.leader(DEADLINE)?;
        let ahead = cluster.others(leader)[0];
        let name = harness::fleet::cluster().context("a name")?;
        let node = format!("/v1/clusters/{}:{}/nodes/1", name.kind, name.name);
        // The end of a maintenance that starts now shows the cluster's time.
        let time_ms = |cluster: &Cluster, id| {
            let url = format!("{}{node}/maintenance", cluster.member(id)?.http_url());
            wait::until("a maintenance", DEADLINE, || {
                ureq::post(&url).send_json(json!({ "minutes": 30 })).ok()?;
                cluster.get_json(id, &node).ok()?["maintenance_until_ms"].as_u64()
            })
        };
        let start_ms = time_ms(&cluster, leader)?;
        for (seconds, restarts) in [(8 * 3600, false), (365 * DAY, true)] {
            cluster.member(ahead)?.clock().set(seconds)?;
            if restarts {
                for id in cluster.ids() {
                    cluster.respawn(id)?;
                }
            }
            let transfer = format!("{}/v1/leader/transfer", cluster.member(ahead)?.http_url());
            wait::until("the member to lead", DEADLINE, || {
                ureq::post(&transfer)
                    .send_json(json!({ "to": ahead }))
                    .ok()?;
                cluster.raft_status(ahead).ok()?.leads.then_some(())
            })?;
            let elapsed_ms = time_ms(&cluster, ahead)? - start_ms;
            ensure!(elapsed_ms < 1_800_000, "{elapsed_ms} ms have passed");
        }
        let has_logged = |cluster: &Cluster, id, line: String| {
            let logged = || {
                cluster
                    .member(id)
                    .ok()?
                    .everything_logged()
                    .contains(&line)
                    .then_some(())
            };
            wait::until(&line, DEADLINE, logged)
        };
        has_logged(&cluster, leader, format!("the clock of node {ahead} is"))?;

        // Now the majority is ahead of log time, and the member that starts must not step forward to it.
        let late = cluster.others(leader)[1];
        cluster.member(late)?.clock().set(2 * 365 * DAY)?;
        cluster.restart(late)?;
        wait::until("the leader's time", DEADLINE, || {
            (time_ms(&cluster, late).ok()? - start_ms < 1_800_000).then_some(())
        })
    }
}
