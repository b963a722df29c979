//! A lower replica count, where a surplus replica may have the last good copy of a record.

use placement_model::entity::Policy;
use placement_model::{Command, GroupChange};

use super::Checked;
use super::center::{GROUP, node_key, shard_id};
use super::pressure::ensure;
use super::world::{LOAD, SHARDS, World};

/// The broker that is down when the replica count falls, and so has the surplus replicas.
const AWAY: u32 = 3;

fn replica_count(world: &World, number: u32) -> usize {
    let shard = world.center.state().shard(shard_id(number));
    shard.expect("a shard").slots().len()
}

fn lower_replica_count(world: &mut World) {
    world.center.apply(Command::UpdateGroup(GroupChange {
        group: GROUP,
        policy: Some(Policy {
            replicas: 2,
            ..Policy::default()
        }),
        ..GroupChange::default()
    }));
}

/// Lowers the replica count while broker [`AWAY`] is down, and has the only good copy of a record of shard 0.
fn lower_count_beside_last_copy() -> Result<World, String> {
    let mut world = World::new(0);
    world.begin(2, None)?;
    world.run(3_000)?;
    world.crash(AWAY, u64::MAX);
    world.run(10_000)?;
    assert!(!world.isr(0).contains(&AWAY));
    for node in [1, 2] {
        let mut platter = world.machines[&node].disk.0.lock();
        platter.overwrite((GROUP.0, 0), |stored| _ = stored.flipped.insert(1));
    }
    world.history.flipped = vec![(0, 1)];
    lower_replica_count(&mut world);
    world.await_shards("lose their surplus replica", |world, number| {
        number == 0 || replica_count(world, number) == 2
    })?;
    Ok(world)
}

#[test]
fn surplus_replica_outside_the_isr_stays_until_it_has_supplied_the_last_good_copy() -> Checked {
    let mut world = lower_count_beside_last_copy()?;
    world.load = LOAD;
    for _ in 0..20 {
        let end = world.history.end(0);
        world.run(3_000)?;
        ensure(replica_count(&world, 0) == 3, "the replica is removed")?;
        ensure(world.history.end(0) > end, "the shard takes no writes")?;
    }
    world.machine(AWAY).resumes_ms = 0;
    world.await_shards("recover", |world, number| {
        replica_count(world, number) == 2 && world.serves_all(number) && world.is_whole(number)
    })
}

#[test]
fn surplus_replica_of_a_removed_broker_is_not_awaited() -> Checked {
    let mut world = lower_count_beside_last_copy()?;
    world.run(20_000)?;
    assert_eq!(replica_count(&world, 0), 3);
    world.center.apply(Command::Unregister {
        node: node_key(AWAY),
        force: true,
    });
    world.run(1_000)?;
    let counts = Vec::from_iter((0..SHARDS).map(|number| replica_count(&world, number)));
    assert_eq!(counts, [2, 2, 2]);
    Ok(())
}
