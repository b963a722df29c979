//! Idle replicas fall asleep. Every run also asserts that the scans and statuses which pass over them miss nothing.

use super::Checked;
use super::center::GROUP;
use super::cleaner::{FIRST, core_of};
use super::world::{LOAD, SHARDS, World};
use crate::Log;
use crate::core::Core;
use crate::core::key::Key;

/// Wakes the replicas whose storage has met corruption without them. A real broker leaves those to its next sweep, but
/// the assertion that no sleeping replica has work allows no such delay.
pub(super) fn wake_corrupt_replicas(core: &mut Core) {
    let mut corrupt: Vec<Key> = Vec::new();
    for (key, replica) in core.replicas.iter() {
        let ranges = core.context.storage.damaged_ranges(replica.log.id());
        if !ranges.is_empty() {
            corrupt.push(*key);
        }
    }
    for key in corrupt {
        core.replicas.get_mut(&key);
    }
}

/// A cluster whose shards have records, and have had no client for a while.
fn idle() -> Result<World, String> {
    let mut world = World::new(0);
    world.begin(2, Some("1h"))?;
    world.run(2_000)?;
    world.load = 0;
    world.run(2_000)?;
    Ok(world)
}

/// How many replicas of a broker are awake after a scan. The simulated clients look at one shard in each step.
fn awake_after_scan(world: &mut World, node: u32) -> usize {
    let core = core_of(world, node);
    core.replicas.tick(&mut core.context);
    core.replicas.awake().count()
}

#[test]
fn replicas_sleep_while_they_are_idle() -> Checked {
    let mut world = idle()?;
    // A probe keeps a leader awake for a moment.
    let mut fewest = [SHARDS as usize; 3];
    for _ in 0..10 {
        world.run(100)?;
        for (node, count) in (1..).zip(&mut fewest) {
            *count = awake_after_scan(&mut world, node).min(*count);
        }
    }
    assert_eq!(fewest, [0; 3]);

    let end = world.history.end(0);
    world.load = LOAD;
    world.run(2_000)?;
    assert!(world.history.end(0) > end);
    Ok(())
}

#[test]
fn probes_of_an_idle_cluster_leave_the_version_of_the_settings_alone() -> Checked {
    let mut world = idle()?;
    let version = core_of(&mut world, 1).settings_version;
    let revision = world.center.state().revision();
    world.run(3_000)?;
    let layouts = world.center.state().revision() - revision;
    assert!(core_of(&mut world, 1).settings_version <= version + layouts);
    Ok(())
}

#[test]
fn sweep_finds_corruption_of_which_a_sleeping_replica_has_not_heard() -> Checked {
    let mut world = idle()?;
    awake_after_scan(&mut world, 2);
    let mut disk = world.machine(2).disk.clone();
    let key = (GROUP.0, 0);
    let mut platter = disk.0.lock();
    platter.overwrite(key, |stored| _ = stored.flipped.insert(0));
    drop(platter);
    assert!(disk.read(FIRST, 0, 1).is_err());

    let core = core_of(&mut world, 2);
    core.tick(core.context.now_ms + 5_000);
    assert!(core.is_corrupt(FIRST));
    Ok(())
}
