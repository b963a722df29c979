//! `placement-ctl` with several endpoints, of which one is cut off, hangs or dies.

use std::process::Command;

use anyhow::{Result, ensure};
use harness::process::Process;
use harness::{Cluster, Ctl, Server, client, wait};

use super::helpers::DEADLINE;

fn succeeds(mut command: Command) -> Result<String> {
    let output = command.output()?;
    ensure!(output.status.success(), "{command:?}: {output:?}");
    Ok(String::from_utf8(output.stdout)?)
}

/// A follower first.
fn order(cluster: &Cluster) -> Result<Vec<u64>> {
    let leader = cluster.leader(DEADLINE)?;
    Ok([cluster.others(leader), vec![leader]].concat())
}

mod slow {
    use super::*;

    #[test]
    fn commands_pass_over_a_member_that_is_cut_off_or_hangs() -> Result<()> {
        let mut cluster = Cluster::three_with_network()?;
        let all = order(&cluster)?;
        cluster.network()?.isolate(all[0]);
        wait::until("the loss of the leader", DEADLINE, || {
            cluster
                .raft_status(all[0])
                .ok()?
                .leader
                .is_none()
                .then_some(())
        })?;
        succeeds(
            cluster
                .ctl(&all[1..])?
                .in_directory(cluster.member(1)?.dir())
                .command("kv put late value")?,
        )?;
        let saved = succeeds(
            cluster
                .ctl(&all)?
                .in_directory(cluster.member(1)?.dir())
                .command("--output json snapshot save current.snap")?,
        )?;
        ensure!(
            serde_json::from_str::<serde_json::Value>(&saved)?["keys"] == 1,
            "{saved}"
        );

        let refused = cluster
            .ctl(&all[..1])?
            .in_directory(cluster.member(1)?.dir())
            .command("snapshot save stale.snap")?
            .output()?;
        let names_flag = String::from_utf8_lossy(&refused.stderr).contains("--allow-stale");
        ensure!(!refused.status.success() && names_flag, "{refused:?}");
        succeeds(
            cluster
                .ctl(&all[..1])?
                .in_directory(cluster.member(1)?.dir())
                .command("snapshot save --allow-stale stale.snap")?,
        )?;
        wait::until("a warning about the stale backup", DEADLINE, || {
            let logged = cluster.member(all[0]).ok()?.everything_logged();
            logged.contains("sending a backup").then_some(())
        })?;

        for is_paused in [false, true] {
            if is_paused {
                cluster.pause(all[0])?;
            }
            for arguments in [
                "kv put key value",
                "kv get late",
                "kv list",
                "member list",
                "lease grant 60",
            ] {
                succeeds(
                    cluster
                        .ctl(&all)?
                        .in_directory(cluster.member(1)?.dir())
                        .command(arguments)?,
                )?;
            }
        }
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn watch_and_import_go_on_when_their_member_dies() -> Result<()> {
        let (mut cluster, target) = (Cluster::three()?, Server::center()?);
        let all = order(&cluster)?;
        let watch = cluster
            .ctl(&all)?
            .in_directory(cluster.member(1)?.dir())
            .command("kv watch --from 1")?;
        let watch = Process::spawn("watch", watch, &target.dir().join("watch"))?;
        let sources = all
            .iter()
            .map(|id| cluster.member(*id).map(Server::endpoint));
        let mut import = Ctl::default()
            .grpc(target.endpoint())
            .command("import etcd --endpoints")?;
        import.arg(sources.collect::<Result<Vec<_>>>()?.join(","));
        let import = Process::spawn("import", import, &target.dir().join("import"))?;
        let mut kv = client::kv(&cluster.url(all[2])?).await?;
        for key in ["before", "after"] {
            kv.put(client::put(key, "value")).await?;
            let seen = wait::until(key, DEADLINE, || {
                let copied = ureq::get(format!("{}/v1/kv/{key}", target.http_url())).call();
                (copied.is_ok() && watch.printed().contains(key)).then_some(())
            });
            ensure!(
                seen.is_ok(),
                "{key}:\n{}\n{}",
                watch.printed(),
                import.printed()
            );
            cluster.kill(all[0])?;
        }
        ensure!(
            watch.printed().matches("before").count() == 1,
            "{}",
            watch.printed()
        );
        Ok(())
    }
}
