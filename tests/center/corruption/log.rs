//! A corrupt or truncated Raft log.

use anyhow::Result;
use harness::{Cluster, Server, wait};

use super::helpers::{
    DEADLINE, assert_keys, copy, corrupt_value, expect_corruption_exit, flip, put,
};

#[tokio::test(flavor = "multi_thread")]
async fn corrupt_log_record_prevents_start_and_changes_nothing() -> Result<()> {
    let mut server = Server::center()?;
    put(&server, 0..20).await?;
    server.kill()?;
    for number in [10, 19] {
        let (file, at) = corrupt_value(&server.data().join("raft"), number)?;
        server.respawn()?;
        assert_eq!(expect_corruption_exit(&mut server)?, Some(1));
        flip(&file, at)?;
    }
    server.restart()?;
    assert_keys(&server, 20).await
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn corrupt_and_lagging_followers_form_no_quorum() -> Result<()> {
        let mut cluster = Cluster::three()?;
        let leader = cluster.leader(DEADLINE)?;
        let (corrupt, lagging) = (cluster.others(leader)[0], cluster.others(leader)[1]);
        cluster.kill(lagging)?;
        put(cluster.member(leader)?, 0..20).await?;
        cluster.kill(corrupt)?;
        cluster.kill(leader)?;
        corrupt_value(&cluster.member(corrupt)?.data().join("raft"), 10)?;
        cluster.respawn(lagging)?;
        cluster.respawn(corrupt)?;
        expect_corruption_exit(cluster.member_mut(corrupt)?)?;
        cluster.restart(leader)?;
        cluster.ready(lagging)?;
        assert_keys(cluster.member(lagging)?, 20).await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn rolled_back_follower_stops_permanently() -> Result<()> {
        let mut cluster = Cluster::three()?;
        let leader = cluster.leader(DEADLINE)?;
        let (lossy, healthy) = (cluster.others(leader)[0], cluster.others(leader)[1]);
        let data = cluster.member(lossy)?.data();
        let older = data.with_file_name("older");
        cluster.pause(lossy)?;
        copy(&data, &older)?;
        cluster.resume(lossy)?;
        put(cluster.member(leader)?, 0..20).await?;
        cluster.converged(&cluster.ids(), DEADLINE)?;
        cluster.kill(lossy)?;
        copy(&older, &data)?;

        cluster.respawn(lossy)?;
        expect_corruption_exit(cluster.member_mut(lossy)?)?;
        cluster.respawn(lossy)?;
        assert_eq!(expect_corruption_exit(cluster.member_mut(lossy)?)?, Some(3));
        wait::until("the restart check to refuse", DEADLINE, || {
            let check = cluster
                .get_json(leader, &format!("/v1/members/{healthy}/check"))
                .ok()?;
            (check["may_restart"] == false).then_some(())
        })?;
        assert_keys(cluster.member(healthy)?, 20).await
    }
}
