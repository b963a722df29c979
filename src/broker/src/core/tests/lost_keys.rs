//! A record of a compacted shard that is corrupt on every replica.

use std::ops::Range;
use std::sync::Arc;

use conventions::compaction::MIN_LAG;

use super::Checked;
use super::center::GROUP;
use super::cleaner::{FIRST, leader, quiet, update};
use super::compaction::LIFETIME;
use super::world::World;
use crate::Error;
use crate::core::Authority;

/// Has the leader of shard 0 give up `offsets`.
fn give_up(world: &mut World, offsets: Range<u64>, is_repeat: bool) -> Result<bool, Error> {
    let ranges = std::slice::from_ref(&offsets);
    let processes = world
        .machines
        .values_mut()
        .flat_map(|machine| &mut machine.process);
    let mut results = processes.map(|process| {
        process
            .core
            .give_up(FIRST, ranges, is_repeat, Authority::Lease)
    });
    let own = results.find(|result| !matches!(result, Err(Error::NotLeader(_))));
    own.unwrap_or(Err(Error::NotLeader(None)))
}

fn refused(cause: &str) -> Result<bool, Error> {
    Err(Error::Invalid(cause.to_owned()))
}

#[test]
fn lost_record_is_given_up_once_and_only_when_no_replica_may_have_it() -> Checked {
    let mut world = quiet(LIFETIME);
    // The record is replaced, so that giving it up changes no state. The lag keeps it in the log until then.
    world.change_setting(MIN_LAG, Some("1h"));
    world.run(1_000)?;
    update(&mut world, 0..4)?;
    update(&mut world, 0..4)?;
    world.crash(3, u64::MAX);
    world.run(5_000)?;
    for machine in world.machines.values() {
        let mut platter = machine.disk.0.lock();
        platter.overwrite((GROUP.0, 0), |stored| _ = stored.flipped.insert(1));
    }
    assert!(!world.serves_all(0));
    world.await_shards("name the dead replica", |world, _| {
        world.is_reported("broker 3 may have them")
    })?;
    assert_eq!(
        give_up(&mut world, 1..2, false),
        refused("broker 3 may have the records")
    );

    world.machine(3).resumes_ms = 0;
    world.await_shards("name the command", |world, _| {
        world.is_reported(" --offsets 1..2`")
    })?;
    assert_eq!(
        give_up(&mut world, 1..3, false),
        refused("the lost offsets are 1..2")
    );
    // A log that has lost a batch from its write-ahead log also lacks that in its table of producers.
    let node = leader(&world);
    let disk = world.machine(node).disk.clone();
    disk.0.lock().overwrite((GROUP.0, 0), |stored| {
        Arc::make_mut(stored.producers.get_or_insert_default()).missing = 1;
    });
    assert_eq!(give_up(&mut world, 1..2, false), Ok(false));
    assert_eq!(world.stored(node, 0).producers.unwrap().missing, 0);
    world.await_shards("write the gap", |world, _| {
        give_up(world, 1..2, true) == Ok(true)
    })?;
    world.await_shards("become whole", World::is_whole)?;
    world.await_calm()?;
    assert_eq!(
        give_up(&mut world, 1..2, false),
        refused("the shard has no lost records")
    );

    world.change_setting(MIN_LAG, None);
    world.await_shards("get clean", |world, _| world.is_clean(0))
}
