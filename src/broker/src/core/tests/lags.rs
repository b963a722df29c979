//! The lags of compaction, with chosen writes to shard 0.

use conventions::compaction::{MAX_LAG, MIN_LAG};

use super::Checked;
use super::center::GROUP;
use super::cleaner::{core_of, delete, quiet, update};
use super::compaction::LIFETIME;
use super::world::World;
use crate::core::DefaultLag;

/// A quiet cluster whose group has this setting too.
fn quiet_with(lifetime: &str, name: &str, value: &str) -> World {
    let mut world = quiet(lifetime);
    world.change_setting(name, Some(value));
    world.run(1_000).unwrap();
    world
}

/// How many of the three replicas have the value at `offset`.
fn holders(world: &World, offset: u64) -> usize {
    let has_value = |node: &u32| world.stored(*node, 0).value(offset).is_some();
    (1..=3).filter(has_value).count()
}

#[test]
fn least_lag_keeps_every_record_even_on_a_full_disk() -> Checked {
    let mut world = quiet_with(LIFETIME, MIN_LAG, "15s");
    for _ in 0..10 {
        update(&mut world, 0..4)?;
    }
    world.machine(2).disk.0.lock().is_full = true;
    world.run(12_000)?;
    assert!((0..40).all(|offset| holders(&world, offset) == 3));
    world.machine(2).disk.0.lock().is_full = false;
    world.await_shards("get clean", |world, _| world.is_clean(0))
}

#[test]
fn least_lag_counts_by_the_times_of_the_records_after_a_restart() -> Checked {
    let mut world = quiet_with(LIFETIME, MIN_LAG, "30s");
    update(&mut world, 0..4)?;
    update(&mut world, 0..4)?;
    world.run(20_000)?;
    (1..=3).for_each(|node| world.crash(node, 0));
    world.run(8_000)?;
    assert_eq!(holders(&world, 0), 3);
    world.run(17_000)?;
    assert_eq!(holders(&world, 0), 0);
    Ok(())
}

#[test]
fn unreadable_lag_stops_compaction_and_is_reported() -> Checked {
    let mut world = quiet_with(LIFETIME, MIN_LAG, "60");
    update(&mut world, 0..4)?;
    update(&mut world, 0..4)?;
    world.run(5_000)?;
    assert_eq!(holders(&world, 0), 3);
    assert!(world.is_reported("cannot read the setting compaction.min_lag"));
    Ok(())
}

#[test]
fn greatest_lag_removes_a_deleted_value_from_a_quiet_shard() -> Checked {
    let mut world = quiet_with("1d", MAX_LAG, "6s");
    update(&mut world, 0..4)?;
    world.run(1_000)?;
    delete(&mut world, 0)?;
    world.run(5_000)?;
    assert_eq!([0, 1, 4].map(|offset| holders(&world, offset)), [0, 3, 3]);
    Ok(())
}

#[test]
fn pass_that_misses_the_greatest_lag_is_reported() -> Checked {
    let mut world = quiet_with("1d", MAX_LAG, "6s");
    world.machine(1).disk.0.lock().unwritten = [(GROUP.0, 0)].into();
    update(&mut world, 0..4)?;
    world.run(12_000)?;
    assert!(world.is_reported("due for longer than compaction.max_lag"));
    Ok(())
}

/// Whether a cluster with a default lag of an hour keeps 40 records of 56 bytes for 15 seconds, once it is `changed`.
fn default_lag_keeps_all(shard_bytes_max: u64, changed: fn(&mut World)) -> bool {
    let mut world = quiet(LIFETIME);
    for node in 1..=3 {
        core_of(&mut world, node).set_default_lag(Some(DefaultLag {
            lag_ms: 3_600_000,
            shard_bytes_max,
        }));
    }
    world.run(1_000).unwrap();
    for _ in 0..10 {
        update(&mut world, 0..4).unwrap();
    }
    changed(&mut world);
    world.run(15_000).unwrap();
    holders(&world, 0) > 0
}

#[test]
fn default_lag_yields_to_its_sizes_to_a_full_disk_and_to_the_settings() {
    assert!(default_lag_keeps_all(3_000, |world| core_of(world, 2).set_disk_capacity(30_000)));
    assert!(!default_lag_keeps_all(1_000, |_| {}));
    // Broker 2 follows.
    let changes: [fn(&mut World); 4] = [
        |world| core_of(world, 2).set_disk_capacity(10_000),
        |world| world.machine(2).disk.0.lock().is_full = true,
        |world| world.change_setting(MIN_LAG, Some("0s")),
        |world| world.change_setting(MAX_LAG, Some("10s")),
    ];
    for (index, change) in changes.into_iter().enumerate() {
        assert!(!default_lag_keeps_all(3_000, change), "change {index}");
    }
}
