//! Brokers that are slow or overloaded but have no fault, with the default lag.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use bytes::Bytes;
use placement_model::entity::{BrokerId, Kind};
use placement_model::{Command, MoveRequest};
use prost::Message as _;
use test_random::Random;

use super::Checked;
use super::center::{GROUP, shard_id};
use super::world::{BROKERS, LOAD, Process, SHARDS, STEP_MS, World};
use crate::core::Message;
use crate::{APPEND_BYTES_MAX, ShardId};

const MIB: u64 = 1 << 20;
const LARGEST: u64 = APPEND_BYTES_MAX as u64 - 24;
/// The most bytes that may wait for admission, a sync or a commit on one broker.
const MEMORY_BYTES_MAX: u64 = 220 * MIB;
const COLD_READERS: u64 = 16;
/// Longer stalls would count as freezes, which another rule finds.
const STALL_MS: u64 = 900;
const STALL_PERIOD_MS: u64 = 1_200;
/// A buffer that begins with random bytes. Large values are slices of it, so that they are all different and take no
/// memory.
static NOISE: LazyLock<Bytes> = LazyLock::new(|| {
    let mut random = Random::scrambled(0);
    let mut bytes = Vec::from_iter((0..MIB).map(|_| random.bits() as u8));
    bytes.resize(2 * APPEND_BYTES_MAX, 0);
    bytes.into()
});

/// The load and the slowness of an episode. Rates are in bytes per second, and a disk or link rate of 0 is no limit.
#[derive(Default)]
pub(super) struct Pressure {
    pub(super) lag_ms: Option<u64>,
    pub(super) read_ms: u64,
    /// The probability in thousandths that a layout is held back for another step, and so may be skipped.
    pub(super) late_layouts: u64,
    sync_ms: BTreeMap<u32, u64>,
    /// The broker whose disk stalls for [`STALL_MS`] in each [`STALL_PERIOD_MS`].
    stalling: Option<u32>,
    disk_rate: u64,
    link_rate: u64,
    /// The rate at which large records are appended to shard 0.
    write_rate: u64,
    /// The size of one extra record to append to shard 0.
    single: Option<u64>,
    /// The size of one extra record to append to shard 1, which must have the same leader as shard 0.
    second: Option<u64>,
}

fn time_ms(bytes: u64, rate: u64) -> u64 {
    (1_000 * bytes).checked_div(rate).unwrap_or(0)
}

pub(super) fn ensure(holds: bool, violation: impl Into<String>) -> Checked {
    holds.then_some(()).ok_or_else(|| violation.into())
}

impl Pressure {
    pub(super) fn sync_ms(&self, node: u32, bytes: u64, now_ms: u64) -> u64 {
        let stall_ms = u64::from(self.stalling == Some(node))
            * STALL_MS.saturating_sub(now_ms % STALL_PERIOD_MS);
        self.sync_ms.get(&node).unwrap_or(&0) + time_ms(bytes, self.disk_rate) + stall_ms
    }

    pub(super) fn send_ms(&self, message: &Message) -> u64 {
        time_ms(message.0.encoded_len() as u64, self.link_rate)
    }
}

impl World {
    pub(super) fn press(&mut self, process: &mut Process) -> Checked {
        let node = process.member.node;
        let id = ShardId {
            group: GROUP.0,
            number: 0,
        };
        if self.pressure.lag_ms.is_none() || process.core.committed(id, true).is_err() {
            return Ok(());
        }
        let steady = Some(self.pressure.write_rate * STEP_MS / 1_000).filter(|bytes| *bytes > 0);
        let wanted = [
            (0, self.pressure.single.take()),
            (0, steady),
            (1, self.pressure.second.take()),
        ];
        for (shard, bytes) in wanted {
            let Some(bytes) = bytes else { continue };
            self.serial += 1;
            self.has_large_records = true;
            let value = NOISE.slice(self.serial as usize..(self.serial + bytes) as usize);
            self.append(process, shard, vec![value])?;
        }
        if self.pressure.read_ms > 0 {
            self.machine(node).disk.0.lock().blocking_reads = 0;
            for offset in 0..COLD_READERS {
                match process.core.start_read(id, offset, 1) {
                    Some(read) => self.start_read(process, read),
                    None => drop(process.core.read(id, offset, 1, true)),
                }
            }
            let reads = self.machine(node).disk.0.lock().blocking_reads;
            self.machine(node).resumes_ms = self.now() + reads * self.pressure.read_ms;
        }
        let held = process.core.snapshot();
        let bytes = held.waiting_bytes + held.uncommitted_bytes.max(held.unsynced_bytes);
        ensure(bytes <= MEMORY_BYTES_MAX, "the memory is not bounded")
    }

    /// Runs an episode in which no append may end with an unknown outcome.
    fn without_faults(&mut self, episode: impl FnOnce(&mut World) -> Checked) -> Checked {
        self.pressure.lag_ms = Some(10_000);
        self.run(2_000)?;
        episode(self)?;
        self.pressure = Pressure {
            lag_ms: self.pressure.lag_ms,
            ..Pressure::default()
        };
        self.load = LOAD;
        self.run(10_000)?;
        self.pressure.lag_ms = None;
        ensure(
            self.history.unknown.is_empty(),
            format!("an outcome is unknown: {:?}", self.history.unknown.first()),
        )
    }

    /// Runs for `seconds`, and checks that no broker loses its lease and that no ISR shrinks.
    fn run_steadily(&mut self, seconds: u64) -> Checked {
        for _ in 0..10 * seconds {
            self.run(100)?;
            let mut processes = self.machines.values().flat_map(|machine| &machine.process);
            let has_leases = processes.all(|process| process.lease_end_ms > self.now());
            ensure(has_leases, "a lease is lost to load")?;
            ensure(
                (0..SHARDS).all(|number| self.isr(number).len() >= 3),
                "an ISR shrinks under load",
            )?;
        }
        Ok(())
    }

    pub(super) fn isr(&self, number: u32) -> Vec<u32> {
        let shard = self
            .center
            .state()
            .shard(shard_id(number))
            .expect("a shard");
        shard.isr().map(|node| node.0).collect()
    }

    fn check_latency(&self, shard: u32, limit_ms: u64) -> Checked {
        let slowest_ms = self.history.slowest_ms.get(&shard);
        let violation = format!("an append to shard {shard} takes {slowest_ms:?} ms");
        ensure(
            slowest_ms.is_some_and(|took_ms| *took_ms <= limit_ms),
            violation,
        )
    }

    pub(super) fn transfer(&mut self, number: u32, to: u32) {
        self.center.apply(Command::TransferLeader {
            shard: shard_id(number),
            to: Some(BrokerId(to)),
            expected: None,
        });
    }

    fn stored_sizes(&self) -> Vec<u64> {
        let platter = self.machines[&3].disk.0.lock();
        let records = platter
            .durable
            .get(&(GROUP.0, 0))
            .into_iter()
            .flat_map(|stored| &stored.records);
        records.map(|record| record.value.len() as u64).collect()
    }

    pub(super) fn overload(&mut self) -> Checked {
        self.without_faults(|world| {
            let rate = world.random.between(4, 16) * MIB;
            if world.random.one_in(2) {
                world.pressure.disk_rate = rate;
            } else {
                world.pressure.link_rate = rate;
            }
            world.pressure.write_rate = 10 * rate;
            world.pressure.read_ms = *world.random.pick(&[0, 500]);
            world.run_steadily(20)?;
            world.check_latency(1, 4_000)?;
            let percent = 100 * world.stored_sizes().iter().sum::<u64>() / (20 * rate);
            ensure(percent >= 75, format!("{percent} % of the rate is used"))?;
            world.pressure.single = Some(LARGEST);
            world.run_steadily(20)?;
            ensure(
                world.stored_sizes().contains(&LARGEST),
                "the largest append starves",
            )
        })
    }

    pub(super) fn send_large_record_slowly(&mut self) -> Checked {
        self.without_faults(|world| {
            world.transfer(1, 1);
            world.run(1_000)?;
            world.pressure.link_rate = 1_250_000;
            world.pressure.single = Some(world.random.between(2 * MIB, LARGEST));
            world.run_steadily(1)?;
            world.pressure.second = Some(MIB);
            world.run_steadily(2)?;
            world.transfer(0, 2);
            world.run_steadily(30)?;
            world.check_latency(1, 3_000)
        })
    }

    pub(super) fn catch_up_with_slow_syncs(&mut self) -> Checked {
        self.without_faults(|world| {
            world.transfer(2, 1);
            world.run(1_000)?;
            world
                .pressure
                .sync_ms
                .insert(3, world.random.between(60, 160));
            world.pressure.write_rate = 8 * MIB;
            world.crash(3, world.now() + 10_000);
            world.run(10_000)?;
            world.await_shards("catch up", |world, number| world.isr(number).contains(&3))
        })
    }

    pub(super) fn slow_one_follower(&mut self) -> Checked {
        self.without_faults(|world| {
            if world.random.one_in(2) {
                world.pressure.stalling = Some(3);
                world.load = 1_000;
            } else {
                world
                    .pressure
                    .sync_ms
                    .insert(3, world.random.between(1_000, 4_000));
            }
            world.run(20_000)?;
            world.history.slowest_ms.clear();
            world.run(40_000)?;
            world.check_latency(0, 500)?;
            // With broker 2 stopping, the shard may need the slow follower.
            world.stop(2);
            world.run(20_000)
        })
    }

    pub(super) fn stop(&mut self, node: u32) {
        let now = self.now();
        if let Some(process) = &mut self.machine(node).process {
            process.stopping_ms.get_or_insert(now);
        }
    }

    pub(super) fn change_in_order(&mut self) -> Checked {
        self.without_faults(|world| {
            world.load = 1_000;
            world.pressure.late_layouts = *world.random.pick(&[0, 600]);
            for node in 1..=BROKERS {
                world.pressure.sync_ms.insert(node, world.random.below(150));
            }
            for _ in 0..30 {
                let number = world.pick_shard();
                let isr = world.isr(number);
                let node = *world.random.pick(&isr);
                let state = world.center.state();
                let mut processes = world
                    .machines
                    .values()
                    .map(|machine| machine.process.as_ref());
                let is_whole = state.unhealthy_shards().len() == 0
                    && processes.all(|process| {
                        process.is_some_and(|running| running.stopping_ms.is_none())
                    });
                let request = MoveRequest {
                    shard: shard_id(number),
                    expected: state.shard(shard_id(number)).expect("a shard").shard_epoch,
                    kind: Kind::Manual,
                    from: Some(BrokerId(node)),
                    to: (1..=BROKERS)
                        .find(|other| !isr.contains(other))
                        .map(BrokerId),
                    plan: None,
                };
                match world.random.below(6) {
                    0 if is_whole => world.stop(node),
                    1 | 2 => drop(world.center.apply(Command::StartMove(request))),
                    _ => world.transfer(number, node),
                }
                let pause_ms = world.random.exponential(400);
                world.run(pause_ms)?;
            }
            Ok(())
        })
    }
}
