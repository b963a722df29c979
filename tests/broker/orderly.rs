//! Transfers and stops under load leave no append in doubt.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use anyhow::{Context, Result, ensure};
use harness::wait;
use serde_json::Value;

use super::DEADLINE;
use super::pressure::{Disk, Slow};
use super::tiny::beside;

const PRODUCERS: usize = 8;

/// The log must have exactly the acknowledged records, so a client may repeat whatever was not acknowledged.
fn change_leaders(stops: u64, transfers_per_stop: u64) -> Result<()> {
    let mut slow = Slow::start()?;
    (1..=3).try_for_each(|node| slow.set(node, Disk::SyncMs(5 * node)))?;
    let Slow { fleet, client, .. } = &mut slow;
    let serial = AtomicU64::new(0);
    let unknown = AtomicU64::new(0);
    let acknowledged = Mutex::new(BTreeSet::new());
    let produce = || {
        let _ = wait::until("a write", DEADLINE, || {
            (1..=3).find(|node| {
                let value = serial.fetch_add(1, Relaxed).to_string();
                let (status, _) = client.ask(*node, "busy", Some(&value)).unwrap_or_default();
                unknown.fetch_add((status == 504).into(), Relaxed);
                status == 200 && acknowledged.lock().unwrap().insert(value)
            })
        });
    };
    let has_flow = || {
        let count = || acknowledged.lock().unwrap().len();
        let wanted = count() + 2 * PRODUCERS;
        wait::until("writes", DEADLINE, || (count() > wanted).then_some(()))
    };
    beside(PRODUCERS, produce, || {
        for _ in 0..stops {
            let mut leader = fleet.shard("busy")?["leader"]
                .as_u64()
                .context("a leader")?;
            for _ in 0..transfers_per_stop {
                leader = leader % 3 + 1;
                fleet.transfer("busy", leader)?;
                has_flow()?;
            }
            fleet.stop(leader)?;
            fleet.spawn(leader)?;
            fleet.has_in_sync("busy", 3)?;
        }
        // The replica leaves its leader, as in a drain.
        fleet.transfer("busy", 3)?;
        fleet.center.ctl().run("broker uncordon 4")?;
        fleet
            .center
            .ctl()
            .retry("shard move busy/0 --from 3 --to 4", DEADLINE)?;
        wait::until("the move", DEADLINE, || {
            (!fleet.shard("busy").ok()?["replicas"]
                .as_array()?
                .contains(&3.into()))
            .then_some(())
        })?;
        fleet.transfer("busy", 1)?;
        has_flow()
    })?;
    ensure!(
        unknown.load(Relaxed) == 0,
        "{unknown:?} outcomes are unknown"
    );
    let mut stored: Vec<String> = Vec::new();
    for _ in 0..100 {
        let (_, text) = client.ask(1, &format!("busy/0?offset={}", 1 + stored.len()), None)?;
        let mut batch: Value = serde_json::from_str(&text)?;
        stored.append(&mut serde_json::from_value(batch["records"].take())?);
    }
    stored.sort();
    let acknowledged = acknowledged.into_inner()?;
    ensure!(
        acknowledged.iter().eq(&stored),
        "{} are acknowledged, and {} stored",
        acknowledged.len(),
        stored.len()
    );
    Ok(())
}

mod slow {
    use super::*;

    #[test]
    fn a_few_transfers_and_stops_leave_no_doubt() -> Result<()> {
        change_leaders(2, 5)
    }
}

mod stress {
    use super::*;

    #[test]
    fn hundreds_of_transfers_and_stops_leave_no_doubt() -> Result<()> {
        change_leaders(20, 10)
    }
}
