//! Compaction beside the operations and faults of any other run. A record's key follows from its value.
//!
//! The *truth* is the full history of each shard, taken from the first replica that commits each record. Every replica
//! that may lead must arrive at its state. So must every reader, unless it has exceeded the tombstones' lifetime and a
//! read has reported that.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use bytes::Bytes;
use conventions::compaction::{COMPACTION, MAX_LAG, MIN_LAG};
use placement_model::{Command, GroupChange};
use xxhash_rust::xxh3::xxh3_64;

use super::Checked;
use super::center::{GROUP, node_key, shard_id};
use super::disk::{Disk, Stored};
use super::pressure::ensure;
use super::world::{BROKERS, Machine, Process, World};
use crate::core::key::Key;
use crate::{Compactor, Error, RecordKey, ShardId, StoredBatch};

pub(super) const LIFETIME: &str = "3s";
/// A reader reaches the end within this time. The rest of the lifetime allows for the estimates of the clocks.
const READER_MS: u64 = 2_500;
/// A slow reader pauses for up to this time.
const SLOW_READER_MS: u64 = 10_000;
/// How often a broker tests whether its disk is full.
const PROBE_MS: u64 = 500;
/// The lags of the runs that have them.
const LEAST_LAG_MS: u64 = 2_000;
const GREATEST_LAG_MS: u64 = 5_000;
/// The times of records may be this far out of order, by the estimates of the clocks.
const ESTIMATE_MS: u64 = 500;
/// A small disk has up to this much room left.
const ROOM_BYTES_MAX: u64 = 6_000;
/// The cleaning of a backlog may take this many of the usual deadlines.
const CLEANING_DEADLINES_MAX: u32 = 4;
const HOT_KEYS: u64 = 4;
const COLD_KEYS: u64 = 50;

/// What a record does to its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Write {
    key: u8,
    is_tombstone: bool,
}

impl Write {
    /// The key for the library. About half of all keys fill its map, so a long log needs several passes or a spill.
    fn key_bytes(self) -> Vec<u8> {
        vec![self.key; 1 + usize::from(self.key) % 32]
    }
}

/// The write of a value, unless that has no key.
fn write_of(value: &[u8]) -> Option<Write> {
    let [kind, heat, key, ..] = xxh3_64(&value[..value.len().min(32)]).to_be_bytes();
    let keys = if heat < 128 { HOT_KEYS } else { COLD_KEYS };
    (kind > 0).then_some(Write {
        key: key % keys as u8,
        is_tombstone: kind % 3 == 0,
    })
}

/// The compactor of all brokers, which fails while its flag is set.
#[derive(Clone, Default)]
pub(super) struct HashedKeys(Arc<AtomicBool>);

impl Compactor for HashedKeys {
    fn keys(&self, batch: &StoredBatch) -> io::Result<Vec<RecordKey>> {
        if self.0.load(Relaxed) {
            return Err(io::Error::other("a fault"));
        }
        let keys = batch
            .entries()
            .map(|(offset, value)| match write_of(value) {
                None => RecordKey::keyless(offset),
                Some(write) if write.is_tombstone => {
                    RecordKey::tombstone(offset, write.key_bytes())
                }
                Some(write) => RecordKey::value(offset, write.key_bytes()),
            });
        Ok(keys.collect())
    }
}

#[derive(Default)]
pub(super) struct Compactions {
    pub(super) is_active: bool,
    has_least_lag: bool,
    has_greatest_lag: bool,
    /// Whether any clock has been wrong, so that the times of records say nothing about their age.
    has_had_wrong_clock: bool,
    pub(super) compactors: BTreeMap<u32, HashedKeys>,
    truth: BTreeMap<u32, Vec<Bytes>>,
    /// How often each broker's log of each shard had been edited when it was last found right.
    checked: BTreeMap<(u32, u32), u64>,
    readers: BTreeMap<u32, Reader>,
    /// An earlier state of a broker's disk.
    backup: Option<(u32, Disk)>,
}

struct Reader {
    offsets: std::ops::Range<u64>,
    /// When the reader began, or last reached the end.
    since_ms: u64,
    resumes_ms: u64,
    /// The lowest value that a read has returned.
    clean_end: u64,
    /// Whether a read since `since_ms` has said that it may lack tombstones.
    is_warned: bool,
    state: State,
}

/// The offset of each key's value.
type State = BTreeMap<u8, u64>;

fn apply(state: &mut State, offset: u64, value: &[u8]) {
    match write_of(value) {
        Some(write) if write.is_tombstone => drop(state.remove(&write.key)),
        Some(write) => drop(state.insert(write.key, offset)),
        None => {}
    }
}

fn values_of(stored: &Stored) -> impl Iterator<Item = (u64, Bytes)> {
    (stored.start..stored.end()).filter_map(|offset| Some((offset, stored.value(offset)?)))
}

/// The state that the values of a log have, up to the offset `end`.
pub(super) fn replay(stored: &Stored, end: u64) -> State {
    let mut state = State::new();
    for (offset, value) in values_of(stored).take_while(|(offset, _)| *offset < end) {
        apply(&mut state, offset, &value);
    }
    state
}

impl Compactions {
    /// The settings with which the group is created.
    pub(super) fn settings(&self) -> Vec<(String, String)> {
        let all = [
            (self.is_active, COMPACTION, LIFETIME.to_owned()),
            (self.has_least_lag, MIN_LAG, format!("{LEAST_LAG_MS}ms")),
            (
                self.has_greatest_lag,
                MAX_LAG,
                format!("{GREATEST_LAG_MS}ms"),
            ),
        ];
        let wanted = all.into_iter().filter(|(is_set, ..)| *is_set);
        wanted
            .map(|(_, name, value)| (name.to_owned(), value))
            .collect()
    }

    /// The state of a shard's history up to `offsets.end`, without the values before `offsets.start`.
    fn true_state(&self, number: u32, offsets: std::ops::Range<u64>) -> State {
        let mut state = State::new();
        for offset in offsets {
            apply(&mut state, offset, &self.truth[&number][offset as usize]);
        }
        state
    }
}

impl World {
    /// Plays a run of another kind with compaction.
    pub(super) fn play_compaction(&mut self, seed: u64) -> Checked {
        self.compactions.is_active = true;
        self.compactions.has_least_lag = seed / 8 % 3 == 1;
        self.compactions.has_greatest_lag = seed / 24 % 2 == 1;
        match seed % 8 {
            0..=2 => self.play(),
            3 | 4 => self.play_relays(),
            5 => self.play_crashes(),
            6 => self.play_partitions(),
            _ => self.play_silences(),
        }
    }

    /// A new value that sets or deletes `key`.
    pub(super) fn keyed_value(&mut self, key: u8, is_tombstone: bool) -> Bytes {
        loop {
            self.serial += 1;
            let value = format!("{:<32}{}", self.serial, " ".repeat(self.value_bytes));
            if write_of(value.as_bytes()) == Some(Write { key, is_tombstone }) {
                return value.into();
            }
        }
    }

    pub(super) fn is_compacted(&self) -> bool {
        self.compactions.is_active && !self.is_elastic && !self.states.is_active
    }

    pub(super) fn set_compaction(&mut self, value: Option<&str>) {
        self.change_setting(COMPACTION, value);
    }

    pub(super) fn change_setting(&mut self, name: &str, value: Option<&str>) {
        self.center.apply(Command::UpdateGroup(GroupChange {
            group: GROUP,
            settings: [(name.to_owned(), value.map(str::to_owned))].into(),
            ..GroupChange::default()
        }));
    }

    /// Causes one of the faults that only concern compaction.
    pub(super) fn disturb_compaction(&mut self, node: u32, may_destroy: &mut bool) -> &'static str {
        match (self.random.below(10), self.compactions.backup.take()) {
            (0..=3, Some((owner, disk))) if std::mem::take(may_destroy) => {
                self.restore_disk(owner, disk);
                "old disk"
            }
            (0..=3, _) => {
                self.compactions.backup = Some((node, self.machines[&node].disk.copy()));
                "backup"
            }
            (draw, backup) => {
                self.compactions.backup = backup;
                self.change_compaction(draw, node)
            }
        }
    }

    /// Restarts a broker on an old disk, of which the center knows only that it may lack records.
    pub(super) fn restore_disk(&mut self, node: u32, disk: Disk) {
        self.fail(node, 0);
        (self.machine(node).disk, self.machine(node).is_wiped) = (disk, true);
        self.compactions.checked.clear();
    }

    fn change_compaction(&mut self, draw: u64, node: u32) -> &'static str {
        let disk = self.machines[&BROKERS].disk.clone();
        let is_uncompacted = |stored: &Stored| stored.marks.if_set().is_none();
        match draw {
            4 => {
                self.set_compaction(None);
                "compaction off"
            }
            5 => {
                self.fail_compactor(node);
                "failing compactor"
            }
            6 if disk.0.lock().visible.values().all(is_uncompacted) => {
                self.fail(BROKERS, 0);
                let mut platter = disk.0.lock();
                platter.lacks_compaction = platter.visible.values().all(is_uncompacted);
                "a log without compaction"
            }
            8 | 9 => {
                self.shrink_disk(node);
                "small disk"
            }
            _ => {
                self.mend_compaction();
                "compaction mended"
            }
        }
    }

    /// Leaves one broker little room, so that its disk fills up until a pass frees some.
    fn shrink_disk(&mut self, node: u32) {
        let room_bytes = self.random.below(ROOM_BYTES_MAX);
        for (id, machine) in &self.machines {
            let mut platter = machine.disk.0.lock();
            let capacity = platter.used_bytes() + room_bytes;
            platter.capacity = (*id == node).then_some(capacity);
        }
    }

    pub(super) fn fail_compactor(&self, node: u32) {
        self.compactions.compactors[&node].0.store(true, Relaxed);
    }

    fn mend_compaction(&mut self) {
        self.set_compaction(Some(LIFETIME));
        for compactor in self.compactions.compactors.values() {
            compactor.0.store(false, Relaxed);
        }
        for machine in self.machines.values() {
            machine.disk.0.lock().capacity = None;
        }
    }

    /// Ends the faults of compaction, and upgrades a broker whose log does not support it.
    pub(super) fn recover_compaction(&mut self) {
        if self.compactions.is_active {
            self.mend_compaction();
            if std::mem::take(&mut self.machine(BROKERS).disk.0.lock().lacks_compaction) {
                self.crash(BROKERS, 0);
            }
        }
    }

    /// Adds what a broker has committed to the truth, and lets the readers go on.
    pub(super) fn step_compaction(&mut self, process: &mut Process) -> Checked {
        if !self.compactions.is_active {
            return Ok(());
        }
        let mut platter = self.machines[&process.member.node].disk.0.lock();
        let mut logs = platter.visible.values();
        let is_untouched =
            self.is_compacted() || logs.all(|stored| stored.marks.if_set().is_none());
        ensure(is_untouched, "an unfit group is compacted")?;
        for (number, offset, value) in platter.commits.replace(Vec::new()).into_iter().flatten() {
            let truth = self.compactions.truth.entry(number).or_default();
            truth.extend((offset == truth.len() as u64).then_some(value));
        }
        drop(platter);
        self.check_least_lag(process.member.node)?;
        if self.now().is_multiple_of(PROBE_MS) {
            process.core.probe_log();
        }
        let number = self.pick_shard();
        if self.is_compacted() && self.now() < process.lease_end_ms && !self.crashes.always_confirms
        {
            self.step_reader(process, number)?;
        }
        Ok(())
    }

    /// Checks that no pass on a broker has taken a record that is younger than the least lag.
    fn check_least_lag(&mut self, node: u32) -> Checked {
        self.compactions.has_had_wrong_clock |= !self.wrong_clocks.is_empty();
        if !self.compactions.has_least_lag || self.compactions.has_had_wrong_clock {
            return Ok(());
        }
        let latest_ms = self.wall_ms(node) + ESTIMATE_MS - LEAST_LAG_MS;
        let too_early = |(key, stored): (&Key, &Stored)| {
            let last = stored.get(stored.marks.basis.checked_sub(1)?)?;
            (last.time_ms > latest_ms).then_some((*key, stored.marks.basis))
        };
        let platter = self.machines[&node].disk.0.lock();
        let suspects = Vec::from_iter(platter.visible.iter().filter_map(too_early));
        drop(platter);
        for (key, basis) in suspects {
            // The lag does not keep the records that the leader has deleted.
            let is_deleted = self.machines.values().any(|machine| {
                let platter = machine.disk.0.lock();
                platter
                    .visible
                    .get(&key)
                    .is_some_and(|own| own.start >= basis)
            });
            ensure(
                is_deleted,
                format!("broker {node} has cleaned {key:?} up to {basis}, within the least lag"),
            )?;
        }
        Ok(())
    }

    fn step_reader(&mut self, process: &mut Process, number: u32) -> Checked {
        let id = ShardId {
            group: GROUP.0,
            number,
        };
        let Ok(committed) = process.core.committed(id, true) else {
            return Ok(());
        };
        let now = self.now();
        let known = self.compactions.readers.remove(&number);
        let mut reader = known.unwrap_or_else(|| Reader {
            offsets: committed.start..committed.start,
            since_ms: now,
            resumes_ms: now,
            clean_end: u64::MAX,
            is_warned: false,
            state: State::new(),
        });
        // A reader that has just read the first records pauses for most of the time that it has.
        let mut pauses = reader.offsets.is_empty() || self.random.one_in(50);
        while now >= reader.resumes_ms && reader.offsets.end < committed.end {
            let read = match process
                .core
                .read_batches(id, reader.offsets.end, 1_500, true)
            {
                Ok(read) => read,
                Err(Error::OutOfRange(_)) => return Ok(()),
                Err(_) => break,
            };
            reader.is_warned |= read.may_lack_tombstones(reader.offsets.end, reader.clean_end);
            reader.clean_end = reader.clean_end.min(read.clean_end);
            for batch in read.records {
                for (offset, value) in batch
                    .entries()
                    .filter(|(own, _)| *own >= reader.offsets.end)
                {
                    let truth = self.compactions.truth[&number].get(offset as usize);
                    ensure(
                        truth == Some(value),
                        format!("a reader finds {value:?} at {offset}"),
                    )?;
                    apply(&mut reader.state, offset, value);
                }
                reader.offsets.end = batch.offsets.end;
            }
            if std::mem::take(&mut pauses) {
                let limit_ms = if self.random.one_in(8) {
                    SLOW_READER_MS
                } else {
                    READER_MS - 200
                };
                reader.resumes_ms = now + self.random.below(limit_ms);
            }
        }
        if reader.is_warned && now > reader.since_ms + READER_MS {
            return Ok(());
        }
        if reader.offsets.end == committed.end {
            let truth = self.compactions.true_state(number, reader.offsets.clone());
            ensure(
                reader.state == truth,
                format!(
                    "a reader of shard {number} has {:?}, not {truth:?}",
                    reader.state
                ),
            )?;
            if self.random.one_in(3) {
                return Ok(());
            }
            (reader.since_ms, reader.is_warned) = (now, false);
        }
        self.compactions.readers.insert(number, reader);
        Ok(())
    }

    /// Checks that each replica that the center could elect replays to the true state, after a crash too.
    pub(super) fn check_compacted_states(&mut self) -> Checked {
        if !self.is_compacted() {
            return Ok(());
        }
        let state = self.center.state();
        for (number, shard) in state.numbered(GROUP) {
            for node in shard.isr().chain(shard.elr()).map(|node| node.0) {
                let machine = &self.machines[&node];
                let platter = machine.disk.0.lock();
                let is_trusted = !machine.is_wiped
                    && !self.sites.restored.contains(&node)
                    && state
                        .broker(node_key(node))
                        .is_some_and(|broker| !broker.unclean);
                let durable = platter.durable.get(&(GROUP.0, number));
                let (Some(stored), Some(truth)) = (durable, self.compactions.truth.get(&number))
                else {
                    continue;
                };
                if !is_trusted
                    || self
                        .compactions
                        .checked
                        .insert((node, number), stored.edits)
                        == Some(stored.edits)
                {
                    continue;
                }
                let end = stored.end().min(truth.len() as u64);
                let expected = self.compactions.true_state(number, stored.start..end);
                let keyless = (stored.start..end)
                    .filter(|offset| write_of(&truth[*offset as usize]).is_none());
                let found = replay(stored, end);
                ensure(
                    found == expected
                        && keyless.clone().all(|offset| stored.value(offset).is_some())
                        && !platter.visible[&(GROUP.0, number)].marks.lacks_producers
                        && !(platter.lacks_compaction && stored.edits > 0 && stored.has_gap()),
                    format!("broker {node} has {found:?} in shard {number}, not {expected:?}"),
                )?;
            }
        }
        Ok(())
    }

    /// Runs until all shards are clean. A long log takes many passes, so the deadline begins anew while they advance.
    pub(super) fn await_clean(&mut self) -> Checked {
        let cleaned = |world: &World| -> u64 {
            let of_disk = |machine: &Machine| -> u64 {
                let platter = machine.disk.0.lock();
                platter.visible.values().map(|own| own.marks.basis).sum()
            };
            world.machines.values().map(of_disk).sum()
        };
        for _ in 1..CLEANING_DEADLINES_MAX {
            let before = cleaned(self);
            let result = self.await_shards("get clean", World::is_clean);
            if result.is_ok() || cleaned(self) == before {
                return result;
            }
        }
        self.await_shards("get clean", World::is_clean)
    }

    /// Whether each replica of an idle shard has only the last value of each key, apart from its last batch.
    pub(super) fn is_clean(&mut self, number: u32) -> bool {
        let shard = self.center.state().shard(shard_id(number));
        let mut replicas = shard.expect("a shard").replicas();
        !self.is_compacted()
            || replicas.all(|node| {
                let platter = self.machines[&node.0].disk.0.lock();
                let stored = &platter.visible[&(GROUP.0, number)];
                let last = stored.start_of(stored.end().saturating_sub(1));
                let state = replay(stored, stored.end());
                let mut earlier = values_of(stored).filter(|(offset, _)| *offset < last);
                earlier.all(|(offset, value)| {
                    write_of(&value).is_none_or(|write| state.get(&write.key) == Some(&offset))
                })
            })
    }
}
