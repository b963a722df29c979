//! Copy rates, and the status that the center derives from the brokers' reports.

use placement_model::entity::Limits;
use placement_model::unlogged::intents::{Intent, IntentKind, IntentState};
use placement_model::{COPY_RATE, Command, MOVES_PAUSED};

use super::center::{CLUSTER, node_key};
use super::world::World;
use crate::Log;

const TARGET: u32 = 4;

/// A world with three shards of about 750 kB each, which move from three leaders to one broker.
fn draining(limited: Option<u32>, rate: &str) -> World {
    let mut world = World::new(0);
    world.begin(2, None).unwrap();
    world.value_bytes = 500;
    world.load = 1_000;
    world.run(60_000).unwrap();
    world.load = 0;
    world.center.apply(Command::SetLimits {
        cluster: CLUSTER,
        limits: Limits {
            operator_timeout: 5_000,
            ..Limits::default()
        },
    });
    world.configure(limited, COPY_RATE, Some(rate));
    world.center.apply(Command::Cordon {
        node: node_key(5),
        on: true,
    });
    world.center.apply(Command::Drain {
        node: node_key(1),
        on: true,
    });
    world
}

fn copied(world: &World) -> u64 {
    let disk = &world.machines[&TARGET].disk;
    disk.shards()
        .into_iter()
        .map(|id| disk.extent(id).bytes)
        .sum()
}

/// The target's copy rate in bytes per second, measured over ten seconds after one second to settle.
fn rate(world: &mut World) -> u64 {
    world.run(1_000).unwrap();
    let before = copied(world);
    world.run(10_000).unwrap();
    (copied(world) - before) / 10
}

fn drain(world: &World) -> Intent {
    world
        .center
        .0
        .intents(CLUSTER)
        .unwrap()
        .into_iter()
        .find(|intent| intent.kind == IntentKind::Drain)
        .unwrap()
}

#[test]
fn drain_follows_the_rate_of_its_target_and_a_pause_without_timing_out() {
    let mut world = draining(Some(TARGET), "10000");
    assert!(rate(&mut world).abs_diff(10_000) < 1_000);
    let status = drain(&world).copy.unwrap();
    assert!(
        status.bytes_per_second.unwrap().abs_diff(10_000) < 2_000
            && status.seconds_left > Some(150),
        "{status:?}"
    );
    world.configure(Some(TARGET), COPY_RATE, Some("5000"));
    assert!(rate(&mut world).abs_diff(5_000) < 500);
    world.configure(None, MOVES_PAUSED, Some("true"));
    assert_eq!(rate(&mut world), 0);
    assert!(drain(&world).reason.unwrap().contains("paused"));
    world.configure(None, MOVES_PAUSED, None);
    world.configure(Some(TARGET), COPY_RATE, None);
    world.run(20_000).unwrap();
    assert_eq!(drain(&world).state, IntentState::Done);
    assert_eq!(world.center.state().operators().count(), 3);
}

#[test]
fn leaders_keep_to_their_own_rates() {
    let mut world = draining(None, "3000");
    world.configure(Some(TARGET), COPY_RATE, Some("unlimited"));
    // The drained broker has transferred its leadership to one of the two other leaders.
    assert!(rate(&mut world).abs_diff(6_000) < 600);
}

#[test]
fn copy_below_the_write_rate_is_reported_and_delays_no_commit() {
    let mut world = draining(None, "2000");
    world.load = 1_000;
    let before = world.history.end(0);
    world.run(15_000).unwrap();
    assert!(world.history.end(0) > before + 250);
    assert!(drain(&world).reason.unwrap().contains("never finish"));
}

#[test]
fn copy_that_stands_still_is_blocked_until_it_goes_on() {
    let mut world = draining(Some(TARGET), "10000");
    world.run(5_000).unwrap();
    let until_ms = world.now() + 40_000;
    world
        .cuts
        .extend((1..TARGET).map(|leader| ((leader, TARGET), until_ms)));
    world.run(39_000).unwrap();
    assert!(drain(&world).reason.unwrap().contains("has not advanced"));
    world.run(10_000).unwrap();
    assert_eq!(drain(&world).state, IntentState::Progressing);
}

mod slow {
    use super::*;

    #[test]
    fn copy_that_resumes_after_a_crash_of_its_target_counts_no_byte_twice() {
        const RATE: u64 = 10_000;
        for down_ms in [1_000, 30_000] {
            let mut world = draining(Some(TARGET), &RATE.to_string());
            world.run(20_000).unwrap();
            let before_crash = copied(&world);
            world.crash(TARGET, world.now() + down_ms);
            for _ in 0..60 {
                world.run(1_000).unwrap();
                let status = drain(&world).copy.unwrap_or_default();
                // The crash may have lost the last second's records, which are then copied again.
                assert!(
                    status.copied_bytes <= Some(copied(&world) + RATE)
                        && status.bytes_per_second < Some(2 * RATE),
                    "down for {down_ms} ms, with {} bytes on the target: {status:?}",
                    copied(&world)
                );
            }
            assert!(copied(&world) > before_crash + 10 * RATE);
            assert!(drain(&world).copy.unwrap().copied_bytes > Some(10 * RATE));
        }
    }
}
