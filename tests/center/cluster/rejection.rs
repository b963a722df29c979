//! Processes that a cluster must reject as members.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::cluster::TOKEN;
use harness::settings::{Member, Origin};
use harness::{Cluster, Kind, Options, Server, client, wait};

use super::helpers::{DEADLINE, load};

/// Maximum log lines for one rejection that is retried for several seconds.
const LINES_MAX: usize = 2;

#[tokio::test(flavor = "multi_thread")]
async fn wrong_token_is_rejected_and_logged_once() -> Result<()> {
    let mut cluster = Cluster::three()?;
    let leader = cluster.leader(DEADLINE)?;
    let address = format!("127.0.0.1:{}", cluster.member(leader)?.peer_port());
    let mut joiner = Server::begin(
        Kind::Center,
        Options {
            member: Some(Member {
                node_id: 4,
                token: "not-the-token-of-the-others".to_owned(),
                peer_address: None,
                origin: Origin::Joiner(vec![address]),
            }),
            ..Options::default()
        },
    )?;
    let status = joiner.process().wait(DEADLINE)?;
    let printed = joiner.process().printed();
    ensure!(status.code() == Some(1), "{status}: {printed}");
    ensure!(
        printed.contains("token"),
        "{printed:?} does not name the token"
    );
    ensure!(!printed.contains("panicked"), "{printed}");
    let members = cluster.get_json(leader, "/v1/members")?;
    let count = members["members"].as_array().map(Vec::len);
    ensure!(count == Some(3), "{members}");
    let lines = count_log_lines(&mut cluster, leader, "token")?;
    ensure!(
        (1..=LINES_MAX).contains(&lines),
        "the member logged it {lines} times"
    );
    Ok(())
}

/// Number of lines containing `what` on a member's standard error, where all warnings go.
fn count_log_lines(cluster: &mut Cluster, id: u64, what: &str) -> Result<usize> {
    let printed = cluster.member_mut(id)?.process().printed();
    Ok(printed.lines().filter(|line| line.contains(what)).count())
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn wiped_member_exits_and_cannot_vote_under_old_id() -> Result<()> {
        let mut cluster = Cluster::three()?;
        let leader = cluster.leader(DEADLINE)?;
        let wiped = cluster.others(leader)[0];
        load(&cluster, "before", 300)
            .await?
            .finish(DEADLINE)
            .await?;
        cluster.kill(wiped)?;
        std::fs::remove_dir_all(cluster.member(wiped)?.data()).context("wipe the disk")?;
        cluster.respawn(wiped)?;
        let process = cluster.member_mut(wiped)?.process();
        let status = process.wait(DEADLINE)?;
        let printed = process.printed();
        ensure!(
            status.code() == Some(3) && printed.contains("remove the member and join"),
            "{status}: {printed}"
        );
        // With its vote the cluster would survive losing another member. It must not.
        let other = cluster
            .others(leader)
            .into_iter()
            .find(|id| *id != wiped)
            .context("three")?;
        cluster.kill(other)?;
        let mut kv = client::kv(&cluster.url(leader)?).await?;
        let write =
            tokio::time::timeout(Duration::from_secs(4), kv.put(client::put("k", "v"))).await;
        ensure!(!matches!(write, Ok(Ok(_))), "a wiped disk made a majority");
        cluster.restart(other)?;
        kv.put(client::put("k", "v")).await?;
        for id in cluster.ids() {
            let lines = count_log_lines(&mut cluster, id, "another data directory")?;
            let printed = cluster.member_mut(id)?.process().printed();
            ensure!(
                lines <= LINES_MAX,
                "member {id} logged it {lines} times: {printed}"
            );
        }
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn api_reports_why_member_is_unreachable() -> Result<()> {
        let mut cluster = Cluster::three()?;
        let leader = cluster.leader(DEADLINE)?;
        let misconfigured = cluster.others(leader)[0];
        cluster.stop(misconfigured)?;
        let member = cluster.member_mut(misconfigured)?;
        member.set_token("a-token-of-yesterday");
        cluster.respawn(misconfigured)?;
        let unreachable = |cluster: &Cluster| {
            let member = cluster
                .get_json(leader, &format!("/v1/members/{misconfigured}"))
                .ok()?;
            Some(member["unreachable"].clone())
        };
        wait::until("the reason among the members", DEADLINE, || {
            let reason = unreachable(&cluster)?;
            reason.as_str()?.contains("token").then_some(())
        })?;
        let status = cluster.get_json(leader, "/v1/status")?;
        let links = status["links"].as_array().context("it has links")?;
        let mut reasons = links.iter().filter_map(|link| link["reason"].as_str());
        ensure!(reasons.any(|reason| reason.contains("token")), "{status}");
        wait::until("the refusal in the log", DEADLINE, || {
            (count_log_lines(&mut cluster, leader, "was refused").ok()? > 0).then_some(())
        })?;
        cluster.stop(misconfigured)?;
        cluster.member_mut(misconfigured)?.set_token(TOKEN);
        cluster.restart(misconfigured)?;
        wait::until("the member among the others", DEADLINE, || {
            unreachable(&cluster)?.is_null().then_some(())
        })?;
        for id in cluster.others(misconfigured) {
            // One for each direction.
            let lines = count_log_lines(&mut cluster, id, "cluster token mismatch")?;
            ensure!(lines <= LINES_MAX, "member {id} logged it {lines} times");
        }
        // The member's own connection to the leader may still be in its backoff.
        let leader = cluster.member(leader)?;
        let is_logged = || {
            leader
                .everything_logged()
                .contains("was accepted after")
                .then_some(())
        };
        wait::until("the end of the refusals in the log", DEADLINE, is_logged)
    }
}
