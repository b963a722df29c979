//! No counter that a client remembers goes backwards after a restore or a forced recovery.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use harness::cluster::Plan;
use harness::process::Process;
use harness::server::center_command;
use harness::{Cluster, Server, binary, wait};
use serde_json::{Value, json};

use crate::pinned::{DEADLINE, agent, run};
use crate::requests::{DEFAULT_BUMP, http, put, read_at, revision, watch_from};

const COMPACTED: &str = "etcdserver: mvcc: required revision has been compacted";

fn save(server: &Server) -> Result<String> {
    let file = server.dir().join("backup.snap").display().to_string();
    run(server.ctl().command("")?.args(["snapshot", "save", &file]))?;
    Ok(file)
}

/// Kills the server and replaces its data directory; returns the output of the restore.
fn replace_data(server: &mut Server, file: &str, flags: &str) -> Result<Value> {
    server.kill()?;
    fs::remove_dir_all(server.data())?;
    let output = run(server
        .ctl()
        .command("")?
        .args(["snapshot", "restore", file, "--cluster-name", "test"])
        .args(["--output", "json", "--data-path"])
        .arg(server.data())
        .args(flags.split_whitespace()))?;
    Ok(serde_json::from_slice(&output)?)
}

/// Takes one new value from each counter that the center gives out.
fn draw_counters(server: &Server, name: &str) -> Result<Vec<(&'static str, u64)>> {
    let send = |method, path: &str, body| http(server, method, path, body);
    let number = |value: &Value| {
        let text = value.as_str().and_then(|text| text.parse().ok());
        value.as_u64().or(text).context("a number")
    };
    let lease = send("POST", "/v3/lease/grant", json!({"TTL": 600}))?["ID"].clone();
    let lock = json!({"name": "bG9jaw==", "lease": lease});
    let lock = send("POST", "/v3/lock/lock", lock)?;
    send("POST", "/v3/lock/unlock", json!({"key": lock["key"]}))?;
    let cluster = send("POST", "/v1/clusters", json!({"kind": "t", "name": name}))?;
    let owner = json!({"owner": {"lease": format!("{:x}", number(&lease)?)}});
    let claim = send("PUT", &format!("/v1/clusters/t:{name}/locks/l"), owner)?;
    send("POST", "/v3/auth/role/add", json!({ "name": name }))?;
    let access = send("GET", "/v1/access", Value::Null)?;
    Ok(vec![
        ("etcd lock token", number(&lock["header"]["revision"])?),
        ("cluster id", number(&cluster["id"])?),
        ("registry token", number(&claim["claim"]["token"])?),
        ("auth revision", number(&access["revision"])?),
    ])
}

fn all_grew(before: &[(&str, u64)], after: &[(&str, u64)]) -> Result<()> {
    let grew = std::iter::zip(before, after).all(|(before, after)| after.1 > before.1);
    ensure!(grew, "{before:?} became {after:?}");
    Ok(())
}

/// Checks a store whose key `k` was `saved` at revision 2, and that skipped from `last` to `next`.
fn check_skipped(server: &Server, last: i64, next: i64) -> Result<()> {
    for skipped in [last + 1, next - 1] {
        ensure!(read_at(server, skipped)? == COMPACTED, "read at {skipped}");
        ensure!(watch_from(server, skipped)? == format!("compacted at {next}"));
        let rest = agent().get(format!("{}/v1/kv?revision={skipped}", server.http_url()));
        ensure!(rest.call()?.status() == 410);
    }
    ensure!(read_at(server, 2)? == "saved");
    ensure!(watch_from(server, 2)? == "event at 2");
    ensure!(read_at(server, next)? == "saved");
    Ok(())
}

#[test]
fn tokens_and_ids_grow_across_repeated_restores() -> Result<()> {
    let mut server = Server::center()?;
    let file = save(&server)?;
    let mut before = draw_counters(&server, "lost")?;
    for flags in ["", "--attempt 2"] {
        replace_data(&mut server, &file, flags)?;
        server.restart()?;
        let after = draw_counters(&server, "new")?;
        all_grew(&before, &after)?;
        before = after;
    }
    Ok(())
}

/// Runs a stopped member once with `--force-new-cluster`, then starts it normally.
fn force(server: &mut Server, flags: &str) -> Result<()> {
    let mut command = center_command(&server.config_file())?;
    command.arg("--force-new-cluster");
    command.args(flags.split_whitespace());
    let forced = Process::spawn("forced", command, &server.dir().join("forced"))?;
    let served = wait::until("the survivor to serve", DEADLINE, || revision(server).ok());
    served.with_context(|| forced.printed())?;
    // After kill -9 the bump is replayed from the log, and must still happen exactly once.
    drop(forced);
    server.restart().map(drop)
}

mod slow {
    use super::*;

    #[test]
    fn a_running_watcher_is_told_of_a_restore() -> Result<()> {
        let mut server = Server::center()?;
        ensure!(put(&server, "k", "saved")? == 2);
        let file = save(&server)?;
        let mut command = Command::new(binary::require("etcdctl")?);
        command.args(["--endpoints", &server.endpoint(), "watch", "k", "--rev=2"]);
        let mut watcher = Process::spawn("etcdctl", command, &server.dir().join("watched"))?;
        for number in 3..=7 {
            put(&server, "k", &format!("lost-{number}"))?;
        }
        let has_all = || watcher.printed().contains("lost-7").then_some(());
        wait::until("the last event", DEADLINE, has_all)?;

        let restored = replace_data(&mut server, &file, "")?;
        let next = restored["new_revision"].as_i64().context("a revision")?;
        server.restart()?;
        ensure!(next > DEFAULT_BUMP && put(&server, "k", "new")? == next + 1);
        let status = watcher.wait(DEADLINE)?;
        let printed = watcher.printed();
        ensure!(
            !status.success() && printed.contains(COMPACTED),
            "{printed}"
        );
        check_skipped(&server, 2, next)?;
        let first_new = format!("event at {}", next + 1);
        ensure!(watch_from(&server, next)? == first_new);

        // A transaction fails only if the branch that it takes reads a skipped revision, and then changes nothing.
        let read = json!({"request_txn": {"success": [{"request_range": {"key": "aw==", "revision": 7}}]}});
        let write = json!({"request_put": {"key": "aw==", "value": ""}});
        for success in [json!([read]), json!([write, read])] {
            let refused = http(&server, "POST", "/v3/kv/txn", json!({ "success": success }));
            ensure!(refused.is_err_and(|error| error.to_string().contains(COMPACTED)));
        }
        ensure!(read_at(&server, 0)? == "new");
        let untaken = json!({"success": [write], "failure": [read]});
        http(&server, "POST", "/v3/kv/txn", untaken).map(drop)
    }

    #[test]
    fn the_flags_choose_the_revision_and_the_history() -> Result<()> {
        let mut server = Server::center()?;
        put(&server, "k", "saved")?;
        put(&server, "other", "")?;
        let file = save(&server)?;
        let mut cluster_ids = BTreeSet::new();
        for (flags, expected, at_2) in [
            ("--bump-revision 0", 3, "saved"),
            ("--bump-revision 0 --mark-compacted", 3, COMPACTED),
            ("--bump-revision 1000", 1003, "saved"),
            ("--bump-revision 1000 --mark-compacted", 1003, COMPACTED),
        ] {
            let restored = replace_data(&mut server, &file, flags)?;
            ensure!(restored["revision"] == 3 && restored["new_revision"] == expected);
            // Founders that were given different flags must not form one cluster.
            ensure!(cluster_ids.insert(restored["cluster_id"].to_string()));
            server.restart()?;
            ensure!(revision(&server)? == expected, "{flags}");
            ensure!(read_at(&server, 2)? == at_2, "{flags}");
            ensure!(read_at(&server, expected)? == "saved", "{flags}");
        }
        for wrong in ["-1", "many", "9223372036854775807"] {
            let restore = ["snapshot", "restore", &file, "--data-path", "unused"];
            let flag = format!("--bump-revision={wrong}");
            let output = server.ctl().command("")?.args(restore).arg(flag).output()?;
            let errors = String::from_utf8_lossy(&output.stderr);
            ensure!(output.status.code() == Some(2) && errors.contains("--bump-revision"));
        }
        let mut alone = center_command(&server.config_file())?;
        let output = alone
            .args(["--check-config", "--bump-revision=5"])
            .output()?;
        ensure!(String::from_utf8_lossy(&output.stderr).contains("--force-new-cluster"));
        Ok(())
    }

    #[test]
    fn founders_and_a_member_that_joins_by_snapshot_agree() -> Result<()> {
        let mut cluster = Cluster::three()?;
        put(cluster.member(1)?, "k", "saved")?;
        let file = save(cluster.member(1)?)?;
        let mut nodes = Vec::new();
        for id in cluster.ids() {
            nodes.push(format!(
                "{id}=127.0.0.1:{}",
                cluster.member(id)?.peer_port()
            ));
        }
        for id in cluster.ids() {
            let flags = format!("--node-id {id} --attempt 1 --nodes {}", nodes.join(","));
            replace_data(cluster.member_mut(id)?, &file, &flags)?;
        }
        cluster
            .ids()
            .into_iter()
            .try_for_each(|id| cluster.respawn(id))?;
        cluster
            .ids()
            .into_iter()
            .try_for_each(|id| cluster.ready(id))?;
        cluster.join(4, 1)?;
        for id in cluster.ids() {
            check_skipped(cluster.member(id)?, 2, 2 + DEFAULT_BUMP)?;
        }
        cluster.converged(&cluster.ids(), DEADLINE).map(drop)
    }

    #[test]
    fn automatic_compaction_does_not_count_skipped_revisions() -> Result<()> {
        let mut cluster = Cluster::start(Plan {
            size: 1,
            config: "[storage]\nauto_compaction_revisions = 3".to_owned(),
            ..Plan::default()
        })?;
        let server = cluster.member_mut(1)?;
        put(server, "k", "old")?;
        put(server, "k", "saved")?;
        put(server, "other", "")?;
        let file = save(server)?;
        replace_data(server, &file, "")?;
        server.restart()?;
        put(server, "other", "")?;
        let compacted = || (read_at(server, 2).ok()? == COMPACTED).then_some(());
        wait::until("the compaction", DEADLINE, compacted)?;
        ensure!(read_at(server, 3)? == "saved");
        Ok(())
    }

    #[test]
    fn a_forced_recovery_skips_what_the_lost_members_gave_out() -> Result<()> {
        let mut cluster = Cluster::three()?;
        put(cluster.member(1)?, "k", "saved")?;
        cluster.converged(&cluster.ids(), DEADLINE)?;
        cluster.stop(1)?;
        let leader = cluster.leader_among(&[2, 3], DEADLINE)?;
        let before = draw_counters(cluster.member(leader)?, "lost")?;
        let term = cluster.raft_status(leader)?.term;
        cluster.kill(2)?;
        cluster.kill(3)?;

        force(cluster.member_mut(1)?, "")?;
        let next = revision(cluster.member(1)?)?;
        ensure!(next > DEFAULT_BUMP);
        ensure!(
            cluster.raft_status(1)?.term > term + 10,
            "the term did not skip"
        );
        all_grew(&before, &draw_counters(cluster.member(1)?, "new")?)?;
        // The new member replays the log, including the forced change.
        cluster.join(4, 1)?;
        let mut clusters = BTreeSet::new();
        for id in [1, 4] {
            check_skipped(cluster.member(id)?, 2, next)?;
            let status = cluster.get_json(id, "/v1/status")?;
            let voters = status["voters"].as_array().context("voters")?;
            ensure!(voters.iter().all(|it| it == 1 || it == 4), "{status}");
            clusters.insert(
                cluster
                    .get_json(id, "/v1/clusters/t:new/locks")?
                    .to_string(),
            );
        }
        ensure!(clusters.len() == 1, "{clusters:?}");
        cluster.converged(&[1, 4], DEADLINE).map(drop)
    }

    #[test]
    fn a_forced_recovery_takes_the_same_flags() -> Result<()> {
        let mut server = Server::center()?;
        put(&server, "k", "saved")?;
        // Each recovery finds the previous one in the log and not yet in the flushed state.
        for (flags, expected, at_2) in [
            ("--bump-revision 0", 2, "saved"),
            ("--bump-revision 100", 102, "saved"),
            ("--bump-revision 100 --mark-compacted", 202, COMPACTED),
        ] {
            server.kill()?;
            force(&mut server, flags)?;
            ensure!(revision(&server)? == expected, "{flags}");
            ensure!(read_at(&server, 2)? == at_2, "{flags}");
        }
        Ok(())
    }
}
