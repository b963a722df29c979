//! Commands that need a version of the builder's program, beside a release that knows no versions.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use placement_broker::Error;

use super::super::DEADLINE;
use super::super::job_fleet::{self, JOBS, JobFleet};
use super::super::tiny::Launch;
use super::released_program;

fn old_store() -> Result<Launch> {
    Ok(Launch {
        program: Some(released_program("OLD_STORE")?),
        ..Launch::default()
    })
}

fn files(directory: &Path) -> Result<BTreeMap<PathBuf, Vec<u8>>> {
    let paths = directory.read_dir()?.flatten().map(|entry| entry.path());
    paths
        .map(|path| Ok((path.clone(), std::fs::read(path)?)))
        .collect()
}

/// Checks that the release refuses the directory of broker 3 for a `cause`, and leaves its log as it is.
fn is_refused(rig: &mut JobFleet, cause: &str) -> Result<()> {
    let logs = rig.data.path().join("3/logs");
    let before = files(&logs)?;
    rig.fleet.launches.insert(3, old_store()?);
    rig.fleet.spawn(3)?;
    let mut refusing = rig.fleet.processes.remove(&3).context("a broker")?;
    ensure!(!refusing.wait(DEADLINE)?.success());
    ensure!(refusing.printed().contains(cause), refusing.printed());
    ensure!(files(&logs)? == before);
    rig.install(3, rig.launch(1))
}

#[test]
#[ignore = "needs a released broker: make upgrade-test"]
fn format_5_broker_never_gets_a_versioned_command() -> Result<()> {
    job_fleet::run(
        module_path!(),
        "format_5_broker_never_gets_a_versioned_command",
        1,
        |rig| {
            rig.propose(JOBS, "put mail 1 0")?;
            rig.fleet.stop(3)?;
            rig.install(3, old_store()?)?;
            for leader in [1, 3] {
                rig.fleet.transfer(JOBS, leader)?;
                assert_eq!(rig.common_version(JOBS), Ok(0));
                assert_eq!(rig.propose(JOBS, "clear"), Err(Error::Outdated(3)));
            }
            let anywhere = rig.anywhere();
            let waited = rig
                .runtime
                .block_on(anywhere.wait_until(rig.shard(JOBS), "mail 0"));
            assert_eq!(waited, Err(Error::Outdated(3)));

            rig.install(3, rig.launch(1))?;
            assert_eq!(rig.propose(JOBS, "clear")?, "1");
            rig.fleet.kill(3)?;
            is_refused(rig, "the write-ahead log has an unknown change")?;
            rig.fleet.kill(3)?;
            is_refused(rig, "the table of producers is of a later version")?;

            rig.fleet.stop(3)?;
            std::fs::remove_dir_all(rig.data.path().join("3/logs"))?;
            rig.fleet.launches.insert(3, old_store()?);
            rig.fleet.spawn(3)?;
            rig.fleet
                .shows("cluster health", "broker 3 lacks version 1 of the program")?;
            assert_eq!(rig.propose(JOBS, "clear")?, "0");
            rig.fleet.has_in_sync(JOBS, 2)?;
            rig.install(3, rig.launch(1))
        },
    )
}
