//! Faults that last until the cluster has dealt with them, and so need a time of their own within a run.

use placement_model::entity::{BrokerId, Kind, Policy, Step};
use placement_model::{Command, GroupChange, IsrReport, LeaderChoice, MoveRequest};

use super::center::{CLUSTER, GROUP, session, shard_id};
use super::pressure::ensure;
use super::world::{BROKERS, CENTER, LOAD, Machine, SHARDS, World, WrongClock};
use super::{Checked, Mutation, plant};
use crate::core::key;
use crate::{Log, ShardId};

const DEADLINE_SECONDS: usize = 30;

impl World {
    /// Runs until a condition holds for all shards.
    pub(super) fn await_shards(
        &mut self,
        action: &str,
        holds: impl Fn(&mut World, u32) -> bool,
    ) -> Checked {
        let mut pending = Vec::new();
        for _ in 0..DEADLINE_SECONDS {
            pending = Vec::from_iter(
                self.center
                    .state()
                    .numbered(GROUP)
                    .map(|(number, _)| number),
            );
            pending.retain(|number| !holds(self, *number));
            if pending.is_empty() {
                return Ok(());
            }
            self.run(1_000)?;
        }
        let shard = self.center.state().shard(shard_id(pending[0]));
        Err(format!("the shards {pending:?} do not {action}: {shard:?}"))
    }

    fn run_briefly(&mut self) -> Checked {
        let time_ms = self.random.between(1_000, 3_000);
        self.run(time_ms)
    }

    pub(super) fn firewall_idle_leader(&mut self) -> Checked {
        self.run_briefly()?;
        self.load = 0;
        self.run_briefly()?;
        let blocked = 1 + self.random.below(3) as u32;
        self.firewalled = Some(blocked);
        self.await_shards("leave the firewalled leader", |world, number| {
            let shard = world
                .center
                .state()
                .shard(shard_id(number))
                .expect("a shard");
            !shard.is_led_by(BrokerId(blocked)) && world.serves_all(number)
        })?;
        self.firewalled = None;
        self.load = LOAD;
        Ok(())
    }

    pub(super) fn fill_disks_and_restart(&mut self) -> Checked {
        let mut nodes = Vec::from_iter(1..=BROKERS);
        self.random.shuffle(&mut nodes);
        for node in nodes {
            self.run_briefly()?;
            self.machine(node).disk.0.lock().is_full = true;
        }
        self.run(5_000)?;
        for node in 1..=BROKERS {
            self.crash(node, 0);
        }
        self.await_shards("serve reads from full disks", World::serves_all)?;
        if !self.states.is_active {
            self.expire_on_full_disks()?;
        }
        for machine in self.machines.values() {
            machine.disk.0.lock().is_full = false;
        }
        Ok(())
    }

    fn expire_on_full_disks(&mut self) -> Checked {
        self.history.expires = true;
        self.center.apply(Command::UpdateGroup(GroupChange {
            group: GROUP,
            settings: [("retention".to_owned(), Some("5s".to_owned()))].into(),
            ..GroupChange::default()
        }));
        self.await_shards("expire on full disks", |world, number| {
            world.has_freed(number, world.history.end(number))
        })
    }

    /// Sets the clock of a machine that has the center and a broker a year ahead for a few seconds.
    pub(super) fn share_wrong_clock(&mut self) -> Checked {
        const YEAR_MS: i64 = 365 * 86_400_000;
        self.await_calm()?;
        let until_ms = self.now() + 3_000;
        for node in [CENTER, 1 + self.random.below(3) as u32] {
            self.wrong_clocks.insert(
                node,
                WrongClock {
                    offset_ms: YEAR_MS,
                    until_ms,
                },
            );
        }
        self.run(4_000)?;
        self.wrong_clocks.clear();
        let now_ms = self.wall_ms(CENTER);
        let is_past = |machine: &Machine| {
            let platter = machine.disk.0.lock();
            let mut records = platter.visible.values().flat_map(|stored| &stored.records);
            records.all(|record| record.time_ms.max(record.lookup_ms()) <= now_ms)
        };
        ensure(
            self.machines.values().all(is_past),
            "a record has a time in the future",
        )
    }

    /// Runs until each shard has a leader and all its replicas in sync.
    pub(super) fn await_calm(&mut self) -> Checked {
        self.await_shards("calm down", |world, number| {
            let mut machines = world.machines.values();
            machines.all(|machine| {
                machine
                    .process
                    .as_ref()
                    .is_some_and(|process| process.stopping_ms.is_none())
            }) && !world.center.state().is_unhealthy(shard_id(number))
                && world.center.state().operator_of(shard_id(number)).is_none()
                && world.serves_all(number)
        })?;
        self.run(1_000)
    }
}

#[test]
fn logs_that_cannot_repair_keep_their_records_while_each_is_corrupt() {
    assert_eq!(corrupt_every_basic_log(), Ok(()));
    plant(Some(Mutation::DiscardsDamagedLog));
    assert!(
        corrupt_every_basic_log()
            .unwrap_err()
            .contains("last good copy")
    );
}

fn corrupt_every_basic_log() -> Checked {
    let mut world = World::new(0);
    world.begin(2, None).unwrap();
    world.run(3_000).unwrap();
    world.load = 0;
    for (node, machine) in &world.machines {
        let mut platter = machine.disk.0.lock();
        platter.is_basic = true;
        // Only broker 1, which leads, has an intact record at offset 2.
        let offset = if *node == 1 { 1 } else { 2 };
        platter.overwrite((GROUP.0, 0), |stored| _ = stored.flipped.insert(offset));
    }
    world.history.flipped = vec![(0, 1), (0, 2)];
    assert!(!world.serves_all(0));
    world.run(30_000)
}

#[test]
fn corruption_is_repaired_although_the_result_of_the_read_that_found_it_is_dropped() {
    let id = ShardId {
        group: GROUP.0,
        number: 0,
    };
    // Broker 1 leads, and broker 2 follows.
    for node in [1, 2] {
        let mut world = World::new(0);
        world.begin(2, None).unwrap();
        world.run(3_000).unwrap();
        world.load = 0;
        world.run(2_000).unwrap();
        // The scrubber does not read the last records, which count as in memory.
        let last = world.history.end(0) - 1;
        let disk = &mut world.machine(node).disk;
        let offset = disk.0.lock().visible[&key(id)].start_of(last);
        disk.0
            .lock()
            .overwrite(key(id), |stored| _ = stored.flipped.insert(offset));
        disk.read(id, offset, 1).unwrap_err();
        world.history.flipped = vec![(0, offset)];
        assert!(!world.is_whole(0));
        world.await_shards("become whole", World::is_whole).unwrap();
    }
}

#[test]
fn leader_without_followers_serves_what_it_had_committed_before_a_restart() {
    let mut world = World::new(0);
    world.begin(2, None).unwrap();
    world.run(3_000).unwrap();
    world.load = 0;
    world.run(2_000).unwrap();
    for node in 1..=BROKERS {
        world.crash(node, 0);
        world
            .cuts
            .extend((1..=BROKERS).map(|other| ((node, other), u64::MAX)));
    }
    world
        .await_shards("serve reads", World::serves_all)
        .unwrap();
}

#[test]
fn move_finishes_although_its_source_leads_again() {
    let (id, source) = (shard_id(0), BrokerId(1));
    let shard = |world: &World| world.center.state().shard(id).unwrap().clone();
    let mut world = World::new(0);
    world.begin(2, None).unwrap();
    world.run(1_000).unwrap();
    world.center.apply(Command::StartMove(MoveRequest {
        shard: id,
        expected: shard(&world).shard_epoch,
        kind: Kind::Manual,
        from: Some(source),
        to: Some(BrokerId(4)),
        plan: None,
    }));
    assert!((0..1_000).any(|_| {
        world.run(20).unwrap();
        world.center.state().operator_of(id).unwrap().steps.first() == Some(&Step::RemoveReplica)
    }));
    world
        .center
        .apply(Command::ChooseLeaders(vec![LeaderChoice {
            shard: id,
            expected: shard(&world).shard_epoch,
            to: BrokerId(2),
            ends_handover: true,
        }]));
    // Broker 2 dies while only the source is in sync with it.
    let isr = [1, 2].map(|node| world.machines[&node].process.as_ref().unwrap().member);
    world.center.apply(Command::ReplaceIsr(IsrReport {
        leader: session(isr[1]),
        shard: id,
        leader_epoch: shard(&world).leader_epoch,
        shard_epoch: shard(&world).shard_epoch,
        isr: isr
            .map(|member| (BrokerId(member.node), member.epoch))
            .into(),
    }));
    world.crash(2, u64::MAX);
    world.center.apply(Command::FenceBroker(session(isr[1])));
    assert!((0..100).any(|_| {
        world.run(20).unwrap();
        shard(&world).is_led_by(source)
    }));
    world.machine(2).resumes_ms = 0;
    world.run(10_000).unwrap();
    assert!(shard(&world).slot(source).is_none());
}

#[test]
fn shard_recovers_although_its_only_sound_replica_is_shutting_down() {
    let mut world = World::new(0);
    world.begin(2, None).unwrap();
    world.run(3_000).unwrap();
    world.crash(3, world.now() + 8_000);
    world.run(7_000).unwrap();
    let mut platter = world.machines[&1].disk.0.lock();
    platter.is_basic = true;
    platter.overwrite((GROUP.0, 0), |stored| {
        stored.flipped.extend(0..stored.end())
    });
    drop(platter);
    world.machine(2).process.as_mut().unwrap().stopping_ms = Some(world.now());
    assert!(!world.serves_all(0));
    world
        .await_shards("serve reads", World::serves_all)
        .unwrap();
}

#[test]
fn replica_count_falls_although_the_brokers_report_no_shards() -> Checked {
    let mut world = World::new(0);
    world.reports_shards = false;
    world.begin(2, None)?;
    world.center.apply(Command::UpdateGroup(GroupChange {
        group: GROUP,
        policy: Some(Policy {
            replicas: 2,
            ..Policy::default()
        }),
        ..GroupChange::default()
    }));
    // For the first ten seconds the replica count must not fall, because a report may only be late.
    world.run(10_000)?;
    assert_eq!(
        world
            .center
            .state()
            .shard(shard_id(0))
            .unwrap()
            .slots()
            .len(),
        3
    );
    world.await_shards("lose a replica", |world, number| {
        let shard = world.center.state().shard(shard_id(number));
        shard.is_some_and(|shard| shard.slots().len() == 2)
    })
}

#[test]
fn leader_that_gets_no_layouts_does_not_count_as_ready() -> Checked {
    let stale_leaders = |world: &World| {
        let readiness = world.center.0.readiness(CLUSTER).expect("it leads");
        let unready = readiness.unready.iter();
        unready
            .filter(|report| report.leads && report.detail.to_string().contains("its layout is"))
            .count()
    };
    let mut world = World::new(0);
    world.begin(2, None)?;
    world.run(15_000)?;
    world.pressure.late_layouts = 1_000;
    world.run(15_000)?;
    ensure(stale_leaders(&world) == 0, "nothing has changed yet")?;
    world.configure(None, "any", Some("change"));
    world.run(12_000)?;
    ensure(
        stale_leaders(&world) == SHARDS as usize,
        "a stale leader is ready",
    )?;
    world.pressure.late_layouts = 0;
    world.run(1_000)?;
    ensure(stale_leaders(&world) == 0, "a current leader is not ready")
}

#[test]
fn two_clocks_that_lag_alike_delete_nothing_from_a_new_shard() -> Checked {
    const WEEK_MS: i64 = 7 * 86_400_000;
    let mut world = World::new(0);
    let lagging = || WrongClock {
        offset_ms: -2 * WEEK_MS,
        until_ms: u64::MAX,
    };
    world.wrong_clocks.extend([(1, lagging()), (2, lagging())]);
    world.load = 0;
    world.begin(2, Some("7d"))?;
    world.run(5_000)?;
    world.load = LOAD;
    world.run(5_000)?;
    world.wrong_clocks.clear();
    world.run(10_000)?;
    ensure(world.history.end(0) > 0, "nothing was written")?;
    world.check_last(usize::MAX)
}

mod slow {
    use super::*;

    #[test]
    fn wrong_clock_that_a_leader_shares_with_the_center_deletes_nothing() {
        const MONTH_MS: i64 = 30 * 86_400_000;
        for offset_ms in [MONTH_MS, -MONTH_MS] {
            let mut world = World::new(0);
            world.begin(2, Some("7d")).unwrap();
            world.load = if offset_ms > 0 { LOAD } else { 0 };
            world.run(3_000).unwrap();
            for node in [CENTER, 1] {
                world.wrong_clocks.insert(
                    node,
                    WrongClock {
                        offset_ms,
                        until_ms: 80_000,
                    },
                );
            }
            world.run(70_000).unwrap();
            world.load = LOAD;
            world.run(80_000).unwrap();
            assert_eq!(world.check_last(usize::MAX), Ok(()));
        }
    }
}
