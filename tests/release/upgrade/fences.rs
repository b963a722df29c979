//! A fence on a shard, or another feature of API level 2, is never ignored while versions are mixed.

use anyhow::{Result, ensure};
use harness::{Cluster, cluster, wait};
use placement_client::Client;
use placement_client::broker::Registration;
use placement_client::cluster::{self as names, NewGroup};

use super::{old_server, wait_until_restart_is_safe};
use crate::pinned::DEADLINE;

#[test]
#[ignore = "needs a released server: make upgrade-test"]
fn new_features_are_refused_by_old_and_new_members() -> Result<()> {
    let mut cluster = Cluster::start(cluster::Plan {
        program: Some(old_server()?),
        ..cluster::Plan::default()
    })?;
    wait_until_restart_is_safe(&cluster, 1)?;
    cluster.stop(1)?;
    cluster.member_mut(1)?.set_program(None);
    cluster.restart(1)?;
    for (id, refusal) in [(1, "runs an older version"), (2, "needs version 0.5.0")] {
        let ctl = cluster.member(id)?.ctl();
        let mut command = ctl.command("kv put offset 100 --fenced")?;
        command.envs([
            ("PLACEMENT_SESSION", "log/main/1/1"),
            ("PLACEMENT_SHARD_FENCE", "orders/0/1"),
        ]);
        wait::until(refusal, DEADLINE, || {
            String::from_utf8_lossy(&command.output().ok()?.stderr)
                .contains(refusal)
                .then_some(())
        })?;
        ensure!(ctl.output("kv get offset")?.status.code() == Some(3));
        tokio::runtime::Runtime::new()?
            .block_on(refuses_settings_and_listeners(&cluster.url(id)?, refusal))?;
    }
    Ok(())
}

async fn refuses_settings_and_listeners(url: &str, refusal: &str) -> Result<()> {
    let client = Client::new([url])?;
    let name = names::cluster("log", "main");
    client.create_cluster(&name).await?;
    let group = NewGroup::new("orders", 1).setting("retention", "7d");
    let registration = Registration::new(name.clone(), 1)?.listener("external", "one.example:9");
    let (reasons, mut reason) = tokio::sync::mpsc::channel(1);
    let outcomes = [
        format!("{:?}", client.create(&name, group.clone()).await),
        format!("{:?}", client.create_groups(&name, [group]).await),
        tokio::select! {
            broker = client.register(&registration, |why| drop(reasons.try_send(why.clone()))) => format!("{broker:?}"),
            why = reason.recv() => format!("{why:?}"),
        },
    ];
    ensure!(
        outcomes.iter().all(|outcome| outcome.contains(refusal)),
        "{outcomes:?}"
    );
    Ok(())
}
