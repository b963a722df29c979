//! Episodes in which a state machine's snapshots meet other operations, and the checks of its disks.

use super::center::{CLUSTER, GROUP, shard_id};
use super::disk::Stored;
use super::pressure::ensure;
use super::states::RESIZE;
use super::world::{BROKERS, CENTER, LOAD, SHARDS, STEP_MS, World};
use super::{Checked, Mutation, plant};
use crate::auxiliary::staged_for;
use crate::batch::Content;
use crate::state_machine::{Assembly, Phase};
use crate::{Log, Record, ShardId};

/// The shard on which the episodes work.
const SHARD: ShardId = ShardId {
    group: GROUP.0,
    number: 0,
};
/// What a log may have beyond five times its snapshot, because a smaller one is not measured.
const SLACK_BYTES: u64 = 8 << 10;

/// The sizes of what a log has from the start of its last complete snapshot on.
#[derive(Clone, Copy, Debug, Default)]
struct Usage {
    snapshot: u64,
    later_chunks: u64,
    commands: u64,
}

fn records(stored: &Stored) -> impl Iterator<Item = &Record> {
    let offsets = (stored.start..stored.end()).filter(|offset| stored.start_of(*offset) == *offset);
    offsets.filter_map(|offset| stored.get(offset))
}

/// `None` if the log has no complete snapshot.
fn usage(stored: &Stored) -> Option<Usage> {
    let mut assembly = Assembly::default();
    let (mut complete, mut begun) = (None::<Usage>, Usage::default());
    for record in records(stored) {
        let is_chunk = record
            .header()
            .is_some_and(|header| header.content == Content::Snapshot);
        let is_last = assembly.completes(record, stored.start);
        if is_chunk && assembly.has_only_first() {
            begun = Usage::default();
        }
        *(if is_chunk {
            &mut begun.snapshot
        } else {
            &mut begun.commands
        }) += record.bytes();
        match &mut complete {
            _ if is_last => complete = Some(begun),
            Some(usage) if is_chunk => usage.later_chunks += record.bytes(),
            Some(usage) => usage.commands += record.bytes(),
            None => {}
        }
    }
    complete
}

impl World {
    fn leader_of(&self, number: u32) -> Option<u32> {
        Some(
            self.center
                .state()
                .shard(shard_id(number))?
                .acting_leader()?
                .node
                .0,
        )
    }

    fn leaders_usage(&self) -> Option<Usage> {
        usage(
            self.machines[&self.leader_of(0)?]
                .disk
                .0
                .lock()
                .visible
                .get(&(GROUP.0, 0))?,
        )
    }

    /// Runs until a condition holds, and checks it after each step.
    fn await_step(
        &mut self,
        action: &str,
        mut holds: impl FnMut(&mut World) -> Result<bool, String>,
    ) -> Checked {
        for _ in 0..60_000 / STEP_MS {
            if holds(self)? {
                return Ok(());
            }
            self.run(STEP_MS)?;
        }
        Err(format!("shard 0 does not {action}"))
    }

    /// Sets the size of the state. The shard must be calm.
    fn resize(&mut self, bytes: u64) -> Checked {
        let leader = self.leader_of(0).expect("a calm shard");
        let mut process = self.machine(leader).process.take().expect("a leader");
        self.serial += 1;
        let result = self.append(
            &mut process,
            0,
            vec![format!("{RESIZE}{bytes} {}", self.serial).into()],
        );
        self.machine(leader).process = Some(process);
        result
    }

    /// Grows the state, and waits for its first snapshot.
    fn grow(&mut self, bytes: u64) -> Checked {
        self.await_calm()?;
        self.resize(bytes)?;
        self.await_shards("take a larger snapshot", |world, _| {
            world
                .leaders_usage()
                .is_some_and(|usage| usage.snapshot > bytes)
        })
    }

    /// Changes the leader again and again, each time before it has finished its snapshot.
    pub(super) fn interrupt_snapshots(&mut self) -> Checked {
        const CHUNKS: usize = 28;
        self.grow(6_000)?;
        // A successor may lack the end of this snapshot, and its last complete one is then of the smaller state.
        let grown = self.leaders_usage().unwrap_or_default().snapshot;
        for _ in 0..6 {
            self.await_step("begin a snapshot", |world| {
                let process = world
                    .leader_of(0)
                    .and_then(|leader| world.machines[&leader].process.as_ref());
                let writer = process.and_then(|process| process.appliers.get(&0)?.writer.as_ref());
                Ok(writer.is_some_and(|writer| writer.written >= CHUNKS))
            })?;
            let usage = self.leaders_usage().unwrap_or_default();
            let state = usage.snapshot.max(grown);
            let is_bounded = usage.later_chunks <= 5 * state / 2 && usage.commands <= 4 * state;
            ensure(
                is_bounded,
                format!("abandoned snapshots fill the disk: {usage:?}"),
            )?;
            let leader = self.leader_of(0).expect("a leader");
            match self.isr(0).into_iter().find(|node| *node != leader) {
                Some(successor) if !self.random.one_in(4) => self.transfer(0, successor),
                _ => self.crash(leader, 0),
            }
            self.run(200)?;
        }
        self.await_calm()?;
        self.resize(0)
    }

    /// Shrinks a large state with one small command, which is the last.
    pub(super) fn shrink_state(&mut self) -> Checked {
        self.grow(20_000)?;
        self.load = 0;
        self.resize(0)?;
        self.run(1_000)?;
        self.await_shards("free their disks", World::is_bounded)?;
        self.load = LOAD;
        Ok(())
    }

    /// Makes the first records of an idle shard unreadable on all replicas, which have applied them.
    pub(super) fn lose_segment_everywhere(&mut self) -> Checked {
        self.await_calm()?;
        self.load = 0;
        self.run(3_000)?;
        for machine in self.machines.values() {
            machine.disk.0.lock().overwrite((GROUP.0, 0), |stored| {
                let lost = (stored.start..stored.end()).take(20);
                stored.flipped = lost.map(|offset| stored.start_of(offset)).collect();
            });
        }
        self.await_shards("heal", |world, number| {
            world.serves_all(number) && world.is_whole(number)
        })?;
        self.load = LOAD;
        Ok(())
    }

    /// Stops a leader in order while one of its followers is in sync, but has yet to rebuild its state.
    pub(super) fn stop_leader_beside_rebuilding_follower(&mut self) -> Checked {
        /// Somewhat more than an applier takes in one step.
        const TURN_RECORDS: u64 = 50;
        self.await_calm()?;
        let leader = self.leader_of(0).expect("a calm shard");
        let followers = Vec::from_iter(self.isr(0).into_iter().filter(|node| *node != leader));
        let slow = *self.random.pick(&followers);
        self.states.slow = Some(slow);
        self.crash(slow, 0);
        self.run(6_000)?;
        self.await_shards("take the follower back", |world, _| {
            world.isr(0).contains(&slow)
        })?;
        // A slow applier takes its steps at random, and now and then enough of them.
        let process = self.machines[&slow].process.as_ref();
        let cursor = process.and_then(|process| Some(process.appliers.get(&0)?.applier.cursor));
        let has_caught_up = cursor.is_some_and(|cursor| {
            cursor.phase == Phase::Applying && cursor.next + TURN_RECORDS > self.history.end(0)
        });
        self.stop(leader);
        self.run(2_000)?;
        let successor = self.leader_of(0);
        ensure(
            successor.is_some_and(|node| node != slow || has_caught_up),
            format!("the shard is led by {successor:?}, and {slow} is rebuilding"),
        )?;
        self.states.slow = None;
        Ok(())
    }

    /// Has a follower fall behind the leader's first record, and crashes it while it gets the snapshot.
    pub(super) fn send_snapshot_to_follower(&mut self) -> Checked {
        self.grow(6_000)?;
        self.run(1_000)?;
        let leader = self.leader_of(0).expect("a calm shard");
        let follower = self
            .isr(0)
            .into_iter()
            .find(|node| *node != leader)
            .expect("a follower");
        self.crash(follower, u64::MAX);
        let end = self.machines[&follower].disk.extent(SHARD).offsets.end;
        self.await_step("trim its log", |world| {
            Ok(world.machines[&leader].disk.extent(SHARD).offsets.start > end)
        })?;
        self.machine(follower).resumes_ms = 0;
        let mut crashes = self.random.below(3);
        self.await_step("take the follower back", |world| {
            let platter = world.machines[&follower].disk.0.lock();
            let logs = platter.durable.iter().filter(|((group, number), _)| {
                let id = ShardId {
                    group: *group,
                    number: *number,
                };
                staged_for(id).unwrap_or(id) == SHARD
            });
            let logs = Vec::from_iter(
                logs.filter(|(_, stored)| stored.end() > 0)
                    .map(|(_, stored)| usage(stored)),
            );
            drop(platter);
            ensure(
                logs.iter().any(Option::is_some),
                "a follower has discarded its state before it had a new one",
            )?;
            if logs.len() > 1 && crashes > 0 && world.random.one_in(5) {
                crashes -= 1;
                world.crash(follower, 0);
            }
            Ok(world.isr(0).contains(&follower))
        })?;
        self.await_calm()?;
        self.resize(0)
    }

    /// Whether no replica of a shard has records that are known to be corrupt, or that are staged.
    pub(super) fn is_whole(&mut self, number: u32) -> bool {
        let shard = self
            .center
            .state()
            .shard(shard_id(number))
            .expect("a shard");
        let id = ShardId {
            group: GROUP.0,
            number,
        };
        shard
            .replicas()
            .map(|node| &self.machines[&node.0])
            .all(|machine| {
                let mut staged = machine
                    .disk
                    .shards()
                    .into_iter()
                    .filter(|other| staged_for(*other) == Some(id));
                let replica = machine
                    .process
                    .as_ref()
                    .and_then(|process| process.core.replicas.get(&(GROUP.0, number)));
                staged.all(|other| machine.disk.extent(other).offsets.end == 0)
                    && machine.disk.damaged_ranges(id).is_empty()
                    && replica.is_some_and(|replica| {
                        !replica.log.is_corrupt() && !replica.log.is_failing()
                    })
            })
    }

    /// Whether each replica of an idle state machine's shard takes at most five times the size of its state.
    pub(super) fn is_bounded(&mut self, number: u32) -> bool {
        let shard = self
            .center
            .state()
            .shard(shard_id(number))
            .expect("a shard");
        let mut machines = shard.replicas().map(|node| &self.machines[&node.0]);
        !self.states.is_active
            || machines.all(|machine| {
                let running = machine
                    .process
                    .as_ref()
                    .and_then(|process| process.appliers.get(&number));
                let state: u64 = running
                    .into_iter()
                    .flat_map(|running| running.applier.snapshot())
                    .map(|chunk| chunk.batch.bytes.len() as u64)
                    .sum();
                let platter = machine.disk.0.lock();
                let stored = platter.visible.get(&(GROUP.0, number));
                stored
                    .into_iter()
                    .flat_map(records)
                    .map(Record::bytes)
                    .sum::<u64>()
                    <= 5 * state + SLACK_BYTES
            })
    }
}

#[test]
fn follower_whose_applier_waits_joins_the_isr_as_rebuilding() -> Checked {
    let is_reported = |mutant| -> Result<bool, String> {
        plant(mutant);
        let mut world = World::new(0);
        world.states.is_active = true;
        world.history.expires = true;
        world.begin(2, Some("7d"))?;
        world.start_producers()?;
        world.await_calm()?;
        // No snapshot is due before the commands are as large as this state.
        world.grow(20_000)?;
        world.run(3_000)?;
        let leader = world.leader_of(0);
        let mut followers = world.isr(0).into_iter();
        let slow = followers
            .find(|node| Some(*node) != leader)
            .expect("a follower");
        let links = (CENTER..=BROKERS).flat_map(|other| [(slow, other), (other, slow)]);
        world.cuts.extend(links.map(|link| (link, u64::MAX)));
        world.await_shards("drop the follower", |world, number| {
            !world.isr(number).contains(&slow)
        })?;
        world.run(1_000)?;
        world.states.slow = Some(slow);
        world.cuts.clear();
        world.await_shards("take the follower back", |world, number| {
            world.isr(number).contains(&slow)
        })?;
        world.run(200)?;
        let readiness = world.center.0.readiness(CLUSTER).expect("it leads");
        let unready = readiness.unready.iter();
        let rebuilding = unready.filter(|report| report.detail.to_string().contains("rebuilding"));
        Ok(rebuilding.count() == SHARDS as usize)
    };
    ensure(
        !is_reported(Some(Mutation::TrustsWaitingApplier))?,
        "the mutant has no effect",
    )?;
    ensure(is_reported(None)?, "a replica without its state is ready")
}
