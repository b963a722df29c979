//! A log whose manifest is split, and the way back to a release.

use anyhow::{Context, Result, ensure};
use harness::binary;
use tempfile::TempDir;

use super::super::DEADLINE;
use super::super::exactly_once::insist;
use super::super::large_logs::add_large_topic;
use super::super::tiny::Launch;
use super::{released, start};

#[test]
#[ignore = "needs a released broker: make upgrade-test"]
fn format_5_broker_refuses_a_split_manifest_until_it_is_whole_again() -> Result<()> {
    let data = TempDir::new_in(binary::scratch()?)?;
    let (mut fleet, client) = start(&data, &[])?;
    client.writes_everywhere()?;
    add_large_topic(&mut fleet, &data)?;
    fleet.has_printed(1, "the manifest is split")?;

    fleet.kill(1)?;
    let paths = fleet.segments(1, "")?.into_iter();
    let before = Vec::from_iter(paths.map(|path| (std::fs::read(&path).ok(), path)));
    fleet.launches.insert(1, released()?);
    fleet.spawn(1)?;
    let mut refusing = fleet.processes.remove(&1).context("a broker")?;
    ensure!(!refusing.wait(DEADLINE)?.success());
    ensure!(
        refusing.printed().contains("has format 4"),
        refusing.printed()
    );
    let is_unchanged = |(bytes, path): &(_, _)| std::fs::read(path).ok() == *bytes;
    ensure!(before.iter().all(is_unchanged));

    let way_back = Launch {
        flags: vec!["--split-manifest=never".to_owned()],
        ..Launch::default()
    };
    for launch in [way_back, released()?] {
        fleet.launches.insert(1, launch);
        fleet.spawn(1)?;
        fleet.has_registered(1)?;
        fleet.transfer("large", 1)?;
        let page = insist(&client, "GET", "large/0?offset=0", "")?;
        ensure!(page.contains("stored"), page);
        fleet.transfer_to(1)?;
        client.check()?;
        ensure!(!fleet.processes[&1].printed().contains("corrupt"));
        fleet.stop(1)?;
    }
    Ok(())
}
