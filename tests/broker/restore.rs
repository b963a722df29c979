//! A center that returns with less knowledge than it had.

use std::time::Duration;

use anyhow::Result;
use harness::{binary, wait};
use tempfile::TempDir;

use super::DEADLINE;
use super::tiny::{BROKERS, Fleet};

#[test]
fn restarted_center_does_not_take_a_silent_broker_for_healthy() -> Result<()> {
    let data = TempDir::new_in(binary::scratch()?)?;
    let (mut fleet, _) = Fleet::start(data.path())?;
    fleet.center.kill()?;
    fleet.kill(1)?;
    fleet.center.restart()?;
    let health = fleet.center.ctl().run("cluster health -o json")?;
    assert!(
        health.contains("brokers_unheard") || health.contains("brokers_down"),
        "{health}"
    );
    Ok(())
}

mod slow {
    use super::*;

    #[tokio::test]
    async fn restored_retention_deletes_nothing_until_it_is_confirmed() -> Result<()> {
        let data = TempDir::new_in(binary::scratch()?)?;
        let (mut fleet, client) = Fleet::start(data.path())?;
        let path = fleet.center.data().display().to_string();
        fleet
            .center
            .ctl()
            .run("group settings orders retention=1s")?;
        fleet
            .center
            .ctl()
            .run(&format!("snapshot save {path}.backup"))?;
        fleet
            .center
            .ctl()
            .run("group settings orders retention=7d")?;
        client.writes_everywhere()?;
        wait::rest(Duration::from_secs(3)).await;
        (1..=BROKERS).try_for_each(|node| fleet.kill(node))?;
        fleet.center.kill()?;
        std::fs::remove_dir_all(&path)?;
        // It stands for a broker that joins after the restore.
        std::fs::remove_file(data.path().join("4/placement-identity-retention"))?;
        let nodes = format!("1=127.0.0.1:{}", fleet.center.peer_port());
        fleet.center.ctl().run(&format!(
            "snapshot restore {path}.backup --data-path {path} --cluster-name test --nodes {nodes}"
        ))?;
        fleet.center.restart()?;
        (1..=BROKERS).try_for_each(|node| fleet.spawn(node))?;
        client.writes_everywhere()?;
        fleet.healthy()?;
        fleet
            .center
            .ctl()
            .retry("shard move orders/0 --from 1 --to 4", DEADLINE)?;
        fleet.transfer_to(4)?;
        wait::rest(Duration::from_secs(3)).await;
        client.check()?;
        fleet.shows("cluster health", "so it still keeps 7d")?;
        fleet
            .center
            .ctl()
            .run("group settings orders retention=1000ms")?;
        client.sees_all_expire()
    }
}
