//! What an operator sees of a broker.

use anyhow::{Result, ensure};
use harness::{binary, wait};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::DEADLINE;
use super::corruption::{flip_bit, write_segments};
use super::tiny::Fleet;

#[test]
fn either_limit_of_a_retention_deletes() -> Result<()> {
    let data = TempDir::new_in(binary::scratch()?)?;
    let (fleet, client) = Fleet::start(data.path())?;
    fleet.add_topic("both")?;
    fleet.has_printed(1, "shard both/0: leads")?;
    for _ in 0..5 {
        client.ask(1, "both", Some(&"x".repeat(1_000)))?;
    }
    for (retention, start) in [("time:7d,size:2KiB", 3), ("time:1s,size:1GiB", 5)] {
        fleet
            .center
            .ctl()
            .run(&format!("group settings both retention={retention}"))?;
        wait::until(retention, DEADLINE, || {
            (fleet.shard("both").ok()?["start_offset"] == start).then_some(())
        })?;
    }
    Ok(())
}

mod slow {
    use super::*;

    #[test]
    fn metrics_logs_and_the_center_show_offsets_lag_and_load() -> Result<()> {
        let data = TempDir::new_in(binary::scratch()?)?;
        let (mut fleet, client) = Fleet::start(data.path())?;
        fleet.add_topic("metrics")?;
        fleet.has_printed(1, "shard metrics/0: leads from offset 0")?;
        let write = || client.ask(1, "metrics", Some("value")).map(drop);
        write()?;
        fleet.stop(3)?;
        (0..2).try_for_each(|_| write())?;
        for (series, value) in [
            (r#"records_total{flow="appended"}"#, 3.0),
            (r#"appends_total{outcome="acknowledged"}"#, 3.0),
            (r#"follower_lag_records{follower="3"}"#, 2.0),
            ("append_seconds_count", 3.0),
        ] {
            assert_eq!(client.metric(1, series), Some(value), "{series}");
        }
        wait::until("the offsets", DEADLINE, || {
            let shard = fleet.shard("metrics").ok()?;
            (shard["end_offset"] == 3 && shard["follower_lag"] == json!({"2": 0, "3": 2}))
                .then_some(())
        })?;
        wait::until("the load", DEADLINE, || {
            write().ok()?;
            let shown = fleet.center.ctl().run("broker show 1 -o json").ok()?;
            let load = &serde_json::from_str::<Value>(&shown).ok()?["load"];
            (load["bytes_in_per_second"].as_u64()? > 0 && load["disk_total_bytes"] != 0)
                .then_some(())
        })
    }

    #[test]
    fn flipped_bit_on_a_follower_is_repaired_without_a_read() -> Result<()> {
        let data = TempDir::new_in(binary::scratch()?)?;
        let (mut fleet, client) = Fleet::start(data.path())?;
        write_segments(&mut fleet, &client)?;
        fleet.transfer_to(1)?;
        flip_bit(&fleet, 2, 1)?;
        fleet.has_printed(2, "shard orders/0: the corrupt records are repaired")?;
        ensure!(client.metric(2, "damages_total") == Some(1.0));
        Ok(())
    }

    #[test]
    fn record_that_no_replica_can_read_leaves_its_shard_writable() -> Result<()> {
        let data = TempDir::new_in(binary::scratch()?)?;
        let (mut fleet, client) = Fleet::start(data.path())?;
        write_segments(&mut fleet, &client)?;
        (1..=3).try_for_each(|node| flip_bit(&fleet, node, 1))?;
        fleet.shows("cluster health", "no other supplies the records")?;
        fleet.shows("cluster health -o json", r#""unavailable": 0"#)?;
        client.writes_everywhere()
    }
}
