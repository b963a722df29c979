//! Brokers that write large batches once, beside those of 0.6.0.

use anyhow::{Context, Result, ensure};
use harness::binary;
use serde_json::Value;
use tempfile::TempDir;

use super::super::DEADLINE;
use super::super::exactly_once::insist;
use super::super::tiny::Launch;
use super::{released, start};

const TOPIC: &str = "large";
const RECORD_BYTES: usize = 500_000;

#[test]
#[ignore = "needs a released broker: make upgrade-test"]
fn format_5_version_0_6_broker_replicates_large_records_and_refuses_pointers_to_them() -> Result<()>
{
    let data = TempDir::new_in(binary::scratch()?)?;
    let (mut fleet, client) = start(&data, &[2])?;
    fleet.add_topic(TOPIC)?;
    let record = |number: usize| number.to_string().repeat(RECORD_BYTES);
    let has_records = |offsets: &[u64]| {
        offsets.iter().enumerate().try_for_each(|(number, offset)| {
            let page = insist(&client, "GET", &format!("{TOPIC}/0?offset={offset}"), "")?;
            ensure!(serde_json::from_str::<Value>(&page)?["records"][0] == record(number));
            Ok(())
        })
    };
    // A write that is repeated after a lost response is stored twice, so the offsets may have gaps.
    let mut offsets = Vec::new();
    for (number, leader) in [1, 2, 1].into_iter().enumerate() {
        fleet.transfer(TOPIC, leader)?;
        let path = format!("{TOPIC}?shard=0");
        let written: Value =
            serde_json::from_str(&insist(&client, "POST", &path, &record(number))?)?;
        offsets.push(written["offset"].as_u64().context("an offset")?);
        has_records(&offsets)?;
    }

    fleet.stop(1)?;
    let paths = fleet.segments(1, "")?.into_iter();
    let before = Vec::from_iter(paths.map(|path| (std::fs::read(&path).ok(), path)));
    fleet.launches.insert(1, released()?);
    fleet.spawn(1)?;
    let mut refusing = fleet.processes.remove(&1).context("a broker")?;
    ensure!(!refusing.wait(DEADLINE)?.success());
    ensure!(
        refusing.printed().contains("unknown change"),
        refusing.printed()
    );
    ensure!(
        before
            .iter()
            .all(|(bytes, path)| std::fs::read(path).ok() == *bytes)
    );

    let way_back = Launch {
        flags: vec!["--write-once=never".to_owned()],
        ..Launch::default()
    };
    for launch in [way_back, released()?] {
        fleet.launches.insert(1, launch);
        fleet.spawn(1)?;
        fleet.has_registered(1)?;
        fleet.transfer(TOPIC, 1)?;
        has_records(&offsets)?;
        ensure!(!fleet.processes[&1].printed().contains("corrupt"));
        fleet.stop(1)?;
    }
    Ok(())
}
