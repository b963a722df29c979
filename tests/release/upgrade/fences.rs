//! A fence on a shard is never ignored while versions are mixed.

use anyhow::{Result, ensure};
use harness::{Cluster, cluster, wait};

use super::{old_server, wait_until_restart_is_safe};
use crate::pinned::DEADLINE;

#[test]
#[ignore = "needs a released server: make upgrade-test"]
fn fenced_write_is_refused_by_old_and_new_members() -> Result<()> {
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
    }
    Ok(())
}
