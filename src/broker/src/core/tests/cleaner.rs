//! What the cleaner does with chosen writes to shard 0, and when.

use std::ops::Range;

use bytes::Bytes;

use super::Checked;
use super::center::{GROUP, shard_id};
use super::compaction::LIFETIME;
use super::world::{LOAD, World};
use crate::core::Core;
use crate::{Batch, ShardId, StoredBatch};

pub(super) const FIRST: ShardId = ShardId {
    group: GROUP.0,
    number: 0,
};

/// A calm cluster without clients, whose tombstones have this `lifetime`.
pub(super) fn quiet(lifetime: &str) -> World {
    let mut world = World::new(0);
    (world.compactions.is_active, world.load) = (true, 0);
    world.begin(2, None).unwrap();
    world.set_compaction(Some(lifetime));
    world.run(2_000).unwrap();
    world
}

pub(super) fn leader(world: &World) -> u32 {
    let shard = world.center.state().shard(shard_id(0)).unwrap();
    shard.leader.unwrap().node.0
}

pub(super) fn core_of(world: &mut World, node: u32) -> &mut Core {
    &mut world.machine(node).process.as_mut().unwrap().core
}

/// Appends values, and runs until they are committed.
fn append(world: &mut World, values: Vec<Bytes>) -> Checked {
    let node = leader(world);
    let mut process = world.machine(node).process.take().unwrap();
    world.append(&mut process, 0, values)?;
    world.machine(node).process = Some(process);
    world.run(200)
}

/// Writes a new value of each key.
pub(super) fn update(world: &mut World, keys: Range<u8>) -> Checked {
    let values = keys.map(|key| world.keyed_value(key, false)).collect();
    append(world, values)
}

pub(super) fn delete(world: &mut World, key: u8) -> Checked {
    let tombstone = world.keyed_value(key, true);
    append(world, vec![tombstone])
}

fn read(world: &mut World, offset: u64) -> Batch<StoredBatch> {
    let node = leader(world);
    let read = core_of(world, node).read_batches(FIRST, offset, 10_000, true);
    read.unwrap()
}

#[test]
fn only_a_reader_that_may_have_missed_a_tombstone_is_told() -> Checked {
    let mut world = quiet(LIFETIME);
    update(&mut world, 0..3)?;
    let clean_end = read(&mut world, 0).clean_end;
    delete(&mut world, 0)?;
    update(&mut world, 5..6)?;
    let quick = read(&mut world, 3);
    assert!(!quick.records[0].is_gap() && !quick.may_lack_tombstones(3, clean_end));

    world.run(15_000)?;
    let slow = read(&mut world, 3);
    assert!(slow.records[0].is_gap() && slow.may_lack_tombstones(3, clean_end));
    // Neither a reader that is past the tombstone nor one that begins now has missed it.
    assert!(!read(&mut world, 4).may_lack_tombstones(4, clean_end));
    let clean_end = read(&mut world, 0).clean_end;
    assert!(!read(&mut world, 3).may_lack_tombstones(3, clean_end));
    Ok(())
}

#[test]
fn full_disk_gets_a_pass_at_once_however_long_the_last_one_took() -> Checked {
    // Broker 1 leads, and broker 2 follows.
    for full in [1, 2] {
        let mut world = quiet("1h");
        update(&mut world, 0..4)?;
        world.run(2_000)?;
        for node in 1..=3 {
            let core = core_of(&mut world, node);
            let log = &mut core.replicas.get_mut(&(GROUP.0, 0)).unwrap().log;
            log.compaction.last_pass = Some((core.context.now_ms, 60_000));
        }
        update(&mut world, 0..4)?;
        world.run(2_000)?;
        assert!(world.stored(full, 0).value(0).is_some());
        world.machine(full).disk.0.lock().is_full = true;
        world.run(5_000)?;
        assert_eq!(world.stored(full, 0).value(0), None);
    }
    Ok(())
}

#[test]
fn returning_replica_without_room_for_the_old_and_the_new_values_rejoins() -> Checked {
    let update_all = |world: &mut World| {
        (0..5).try_for_each(|part| update(world, 10 * part..10 * part + 10))?;
        world.run(4_000)
    };
    let mut world = quiet(LIFETIME);
    world.value_bytes = 200;
    update_all(&mut world)?;
    let live_bytes = world.machine(2).disk.0.lock().used_bytes();
    world.crash(2, u64::MAX);
    world.run(5_000)?;
    update_all(&mut world)?;
    update_all(&mut world)?;
    world.await_shards("get clean on the leader", |world, _| {
        world.stored(1, 0).marks.basis == 150
    })?;

    world.machine(2).disk.0.lock().capacity = Some(live_bytes * 7 / 4);
    world.machine(2).resumes_ms = 0;
    world.run(10_000)?;
    let stored = world.stored(2, 0);
    assert_eq!((stored.end(), stored.resets), (150, 0));
    assert!(world.isr(0).contains(&2));
    Ok(())
}

#[test]
fn shard_that_waits_for_its_storage_holds_up_no_other() -> Checked {
    let mut world = quiet(LIFETIME);
    world.machine(1).disk.0.lock().unwritten = [(GROUP.0, 0)].into();
    world.load = LOAD;
    world.run(10_000)?;
    world.load = 0;
    world.await_shards("get clean", |world, number| {
        number == 0 || world.is_clean(number)
    })?;
    assert!(!world.is_clean(0));
    Ok(())
}

#[test]
fn storage_that_cannot_write_the_newest_records_has_the_older_ones_cleaned() -> Checked {
    let mut world = quiet("1h");
    let disk = world.machine(1).disk.clone();
    disk.0.lock().unwritten = [(GROUP.0, 0)].into();
    disk.0.lock().written_end = 8;
    world.value_bytes = 200;
    (0..10).try_for_each(|_| update(&mut world, 0..4))?;
    world.run(15_000)?;
    let stored = world.stored(1, 0);
    assert_eq!((stored.marks.basis, stored.value(0)), (8, None));
    Ok(())
}

#[test]
fn delayed_pass_takes_the_records_that_have_arrived_meanwhile() -> Checked {
    let mut world = quiet("1h");
    world.machine(1).disk.0.lock().unwritten = [(GROUP.0, 0)].into();
    update(&mut world, 0..4)?;
    world.run(4_000)?;
    // These are too few to make a pass due.
    update(&mut world, 0..4)?;
    world.machine(1).disk.0.lock().unwritten.clear();
    world.run(2_000)?;
    assert_eq!(world.stored(1, 0).marks.basis, 8);
    Ok(())
}

#[test]
fn log_that_grows_faster_than_it_is_cleaned_is_reported() -> Checked {
    let mut world = quiet(LIFETIME);
    world.machine(1).disk.0.lock().unwritten = [(GROUP.0, 0)].into();
    (world.load, world.value_bytes) = (LOAD, 200);
    world.run(40_000)?;
    assert!(world.is_reported("/0, compaction is behind: the log grows faster"));
    world.machine(1).disk.0.lock().unwritten.clear();
    world.await_shards("keep up", |world, _| !world.is_reported("compaction"))
}
