//! Groups and shards that a restore of the center has lost are not taken for absent, nor hidden by a mistyped id.

use std::fs;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::{binary, wait};
use tempfile::TempDir;

use super::DEADLINE;
use super::tiny::{BROKERS, Client, Fleet};

const RECOVER_GROWN: &str = "group create grown --shards 4 --recover-id 2";
const RECOVER_FRESH: &str = "group create fresh --shards 1 --recover-id 3";

/// Restores a backup after which `grown` has gone from two shards to four, and `fresh` was created.
fn restored(data: &TempDir) -> Result<(Fleet, Client)> {
    let (mut fleet, client) = Fleet::start(data.path())?;
    let (ctl, backup) = (fleet.center.ctl(), data.path().join("backup"));
    ctl.run("group create grown --shards 2")?;
    ctl.run(&format!("snapshot save {}", backup.display()))?;
    ctl.run("group update grown --shards 4")?;
    ctl.run("group create fresh --shards 1")?;
    for node in 1..=BROKERS {
        let file = data
            .path()
            .join(format!("{node}/placement-identity-retention"));
        wait::until("the stored names", DEADLINE, || {
            let stored = fs::read(&file).ok()?;
            String::from_utf8_lossy(&stored)
                .contains("fresh")
                .then_some(())
        })?;
    }
    fleet.restore(&backup)?;
    fleet.shows("cluster health", RECOVER_GROWN)?;
    fleet.shows("cluster health", RECOVER_FRESH)?;
    Ok((fleet, client))
}

/// Kills a broker, and waits for its fence.
fn lose(fleet: &mut Fleet, node: u64) -> Result<()> {
    fleet.kill(node)?;
    wait::until("the fence", DEADLINE, || {
        let listed = fleet.center.ctl().run("broker list --no-headers").ok()?;
        let row = listed
            .lines()
            .find(|row| row.starts_with(&format!("{node} ")))?;
        row.contains("fenced").then_some(())
    })
}

#[test]
fn mistyped_id_is_refused_with_the_right_one() -> Result<()> {
    let data = TempDir::new_in(binary::scratch()?)?;
    let (fleet, _client) = restored(&data)?;
    let ctl = fleet.center.ctl();
    for (line, remedy) in [
        (
            "group create fresh --shards 1 --recover-id 33",
            RECOVER_FRESH,
        ),
        (
            "group create grown --shards 4 --recover-id 3",
            RECOVER_GROWN,
        ),
    ] {
        let (code, printed) = ctl.outcome(line)?;
        ensure!(code != 0 && printed.contains(remedy), "{line}: {printed}");
    }
    // No broker has reported this name or this id.
    ctl.retry(
        "group create unreported --shards 1 --recover-id 33",
        DEADLINE,
    )?;
    let printed = ctl.retry(RECOVER_FRESH, DEADLINE)?;
    ensure!(printed.contains("group fresh created"), "{printed}");
    Ok(())
}

mod slow {
    use super::*;

    #[test]
    fn recovery_of_an_existing_group_says_what_it_has_added() -> Result<()> {
        let data = TempDir::new_in(binary::scratch()?)?;
        let (fleet, _client) = restored(&data)?;
        for message in [
            "2 shards of group grown recovered; it now has 4",
            "group grown already has 4 shards",
        ] {
            let printed = fleet.center.ctl().retry(RECOVER_GROWN, DEADLINE)?;
            ensure!(printed.contains(message), "{printed}");
        }
        Ok(())
    }

    #[test]
    fn lost_shard_is_unavailable_with_the_remedy() -> Result<()> {
        let data = TempDir::new_in(binary::scratch()?)?;
        let (fleet, client) = restored(&data)?;
        let responds = |path: &str, status: u16, part: &str| {
            wait::until(&format!("{status} for {path}"), DEADLINE, || {
                let (found, text) = client.ask(1, path, None).ok()?;
                (found == status && text.contains(part)).then_some(())
            })
        };
        responds("fresh/0", 503, RECOVER_FRESH)?;
        responds("grown/4", 404, "there is no shard")?;
        let (status, text) = client.ask(1, "grown/3", None)?;
        ensure!(
            status == 503 && text.contains(RECOVER_GROWN),
            "{status} {text}"
        );
        fleet.center.ctl().retry(RECOVER_GROWN, DEADLINE)?;
        let is_served = |node| {
            client
                .ask(node, "grown/3", None)
                .is_ok_and(|(status, _)| status == 200)
        };
        wait::until("the recovered shard", DEADLINE, || {
            (1..=BROKERS).any(is_served).then_some(())
        })
    }

    #[test]
    fn topic_that_has_lost_shards_takes_no_record_until_they_are_recovered() -> Result<()> {
        let data = TempDir::new_in(binary::scratch()?)?;
        let (fleet, client) = restored(&data)?;
        // A client that maps keys itself names the shard, and gets its count from the center.
        for path in ["grown?key=a", "grown?key=b", "grown?shard=0"] {
            let (status, text) = wait::until("a decision", DEADLINE, || {
                let mut responses =
                    (1..=BROKERS).flat_map(|node| client.ask(node, path, Some("record")));
                responses.find(|(status, text)| *status == 200 || text.contains(RECOVER_GROWN))
            })?;
            ensure!(status == 503, "{path}: {status} {text}");
        }
        let listed = fleet.center.ctl().run("shard list --only unavailable")?;
        ensure!(
            listed.contains("grown/0") && listed.contains("grown/1"),
            "{listed}"
        );
        fleet.center.ctl().retry(RECOVER_GROWN, DEADLINE)?;
        wait::until("a write", DEADLINE, || {
            let mut responses =
                (1..=BROKERS).flat_map(|node| client.ask(node, "grown?key=a", Some("record")));
            responses.any(|(status, _)| status == 200).then_some(())
        })
    }

    #[test]
    fn empty_shard_waits_for_a_broker_that_may_have_its_records() -> Result<()> {
        const RECOVER: &str = "group create single --shards 4 --recover-id 2";
        // The default of `placement.unclean_wait_ms`, and time for the election.
        const WAIT: Duration = Duration::from_secs(35);
        let data = TempDir::new_in(binary::scratch()?)?;
        let (mut fleet, client) = Fleet::start(data.path())?;
        let (ctl, backup) = (fleet.center.ctl(), data.path().join("backup"));
        ctl.run("cluster balance manual")?;
        ctl.run("group create single --shards 1 --replicas 1")?;
        ctl.run(&format!("snapshot save {}", backup.display()))?;
        ctl.run("group update single --shards 4")?;
        let holder = wait::until("a write", DEADLINE, || {
            let is_accepted = |node: &u64| {
                let response = client.ask(*node, "single?shard=1", Some("kept"));
                response.is_ok_and(|(status, _)| status == 200)
            };
            (1..=BROKERS).find(is_accepted)
        })?;
        fleet.restore(&backup)?;
        fleet.shows("cluster health", RECOVER)?;
        lose(&mut fleet, holder)?;
        ctl.retry(RECOVER, DEADLINE)?;
        wait::outlast("the wait for unknown replicas", WAIT);
        let preview = ctl.run("shard recover single/1 --dry-run")?;
        ensure!(
            preview.contains(&format!("may have more: broker {holder}")),
            "{preview}"
        );
        let (code, printed) = ctl.outcome("shard recover single/1")?;
        ensure!(
            code != 0 && printed.contains(&format!("may have more: {holder}")),
            "{printed}"
        );
        fleet.spawn(holder)?;
        wait::until("the record", DEADLINE, || {
            let mut responses = (1..=BROKERS).flat_map(|node| client.ask(node, "single/1", None));
            responses
                .any(|(_, text)| text.contains("kept"))
                .then_some(())
        })
    }

    #[test]
    fn recovery_with_too_few_brokers_names_a_remedy_that_works() -> Result<()> {
        let data = TempDir::new_in(binary::scratch()?)?;
        let (mut fleet, _client) = restored(&data)?;
        let ctl = fleet.center.ctl();
        (3..=BROKERS).try_for_each(|node| lose(&mut fleet, node))?;
        let (code, printed) = ctl.outcome(&format!("{RECOVER_GROWN} --replicas 2"))?;
        ensure!(
            code != 0 && printed.contains("placement-ctl group update"),
            "{printed}"
        );
        let (code, printed) = ctl.outcome("group update grown --replicas 1")?;
        ensure!(code != 0 && printed.contains("--min-isr 1"), "{printed}");
        ctl.run("group update grown --replicas 1 --min-isr 1")?;
        ctl.retry(RECOVER_GROWN, DEADLINE).map(drop)
    }
}
