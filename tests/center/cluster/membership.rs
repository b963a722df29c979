//! Membership changes under load.

use anyhow::{Result, ensure};
use harness::cluster::Plan;
use harness::load::{self, Load};
use harness::{Cluster, wait};

use super::helpers::{DEADLINE, load, revision, verify_members};
use super::record::{Clients, Mix};

/// Writes acknowledged between two changes.
const WRITES: u64 = 200;

#[tokio::test(flavor = "multi_thread")]
async fn member_removed_while_down_exits_on_restart() -> Result<()> {
    let mut cluster = Cluster::three()?;
    let leader = cluster.leader(DEADLINE)?;
    let absent = cluster.others(leader)[0];
    cluster.kill(absent)?;
    cluster.exclude(absent, leader, DEADLINE)?;
    cluster.respawn(absent)?;
    cluster.removed(absent, DEADLINE)
}

/// Retains so little log that a member that is down for a few seconds needs a snapshot.
const SHORT_LOG: &str = "[raft]\nlog_retention_entries = 1\n[storage]\nwrite_buffer_mib = 1";

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn members_join_via_follower_and_initial_members_leave() -> Result<()> {
        let mut cluster = Cluster::three()?;
        let base = revision(&cluster, 1).await?;
        let load = load(&cluster, "grow", WRITES).await?;
        let first = cluster.leader(DEADLINE)?;
        for (new, by) in [(4, cluster.others(first)[0]), (5, 4)] {
            cluster.join(new, by)?;
            let before = load.acknowledged();
            load.reached(before + WRITES, DEADLINE).await?;
        }
        // Remove the leader first: it must transfer leadership before it exits.
        let second = cluster.others(first)[0];
        for leaving in [first, second] {
            cluster.remove(leaving, 5, DEADLINE)?;
            let before = load.acknowledged();
            load.reached(before + WRITES, DEADLINE).await?;
        }
        let record = load.finish(DEADLINE).await?;
        let members = cluster.get_json(5, "/v1/members")?;
        let count = members["members"].as_array().map(Vec::len);
        ensure!(count == Some(3), "{members}");
        verify_members(&cluster, "grow", base, &record).await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn history_is_linearizable_during_membership_changes() -> Result<()> {
        let mut cluster = Cluster::three_with_network()?;
        let clients = Clients::start(&cluster.urls(), Mix::default()).await?;
        let first = cluster.leader(DEADLINE)?;
        cluster.join(4, cluster.others(first)[0])?;
        clients.wait_for_responses(200, DEADLINE).await?;
        // Change the membership while a voter is unreachable.
        let lost = cluster.others(first)[1];
        cluster.network()?.isolate(lost);
        cluster.remove(first, 4, DEADLINE)?;
        clients.wait_for_responses(200, DEADLINE).await?;
        cluster.network()?.heal();
        clients.finish(DEADLINE).await?.ensure_linearizable()?;
        cluster.converged(&cluster.ids(), DEADLINE)?;
        Ok(())
    }

    #[test]
    fn leader_is_removed_just_after_its_first_choice_of_successor_is_cut_off() -> Result<()> {
        let mut cluster = Cluster::start(Plan {
            size: 5,
            with_network: true,
            ..Plan::default()
        })?;
        let leader = cluster.leader(DEADLINE)?;
        cluster.converged(&cluster.ids(), DEADLINE)?;
        let others = cluster.others(leader);
        cluster.network()?.isolate(others[0]);
        cluster.remove(leader, others[1], DEADLINE)
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn lagging_member_catches_up_by_snapshot_under_load() -> Result<()> {
        let mut cluster = Cluster::start(Plan {
            config: SHORT_LOG.to_owned(),
            ..Plan::default()
        })?;
        let leader = cluster.leader(DEADLINE)?;
        let absent = cluster.others(leader)[0];
        let base = revision(&cluster, leader).await?;
        // The log is truncated after a number of bytes.
        let load = Load::start(&load::Plan {
            writers: 8,
            value_bytes: 4096,
            rest: std::time::Duration::from_millis(20),
            ..load::Plan::of_cluster(&cluster.urls(), "snapshot")
        })
        .await?;
        load.reached(WRITES, DEADLINE).await?;
        let applied = cluster.raft_status(absent)?.applied;
        cluster.kill(absent)?;
        // Allow for entries that it had stored but not yet applied.
        let cut =
            || Some(cluster.raft_status(leader).ok()?.first > applied + 200).filter(|cut| *cut);
        wait::until("log truncation", DEADLINE, cut)?;
        let took = cluster.restart(absent)?;
        let before = load.acknowledged();
        load.reached(before + WRITES, DEADLINE).await?;
        let record = load.finish(DEADLINE).await?;
        println!("back by a snapshot after {took:?}");
        ensure!(
            cluster.raft_status(absent)?.first > applied,
            "it caught up from the log"
        );
        verify_members(&cluster, "snapshot", base, &record).await
    }
}
