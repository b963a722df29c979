//! A run in which brokers write to the shards that others lead, and in which leaders delete their first records.

use std::collections::BTreeMap;

use bytes::Bytes;
use placement_client::cluster::IsrMember;

use super::Checked;
use super::center::{GROUP, node_key, shard_id};
use super::pressure::ensure;
use super::producers::{Origin, Request};
use super::world::{Process, World};
use crate::auxiliary::floor_id;
use crate::cause::Unknown;
use crate::core::{Deletion, key};
use crate::relay::{Effect, Next, Retries, relay_producer};
use crate::{Error, Sequence, ShardId};

const FAULTS: usize = 25;
const ATTEMPT_MS: u64 = 600;
/// The most writes that one broker has in progress.
const WRITES_MAX: usize = 3;

#[derive(Default)]
pub(super) struct Relays {
    is_active: bool,
    /// The state of each broker's current process.
    senders: BTreeMap<u32, Sender>,
    /// The writes that were acknowledged through a broker that did not lead their shard.
    acknowledged: u64,
    /// For each shard, the offset up to which all committed records are in the history.
    audited: BTreeMap<u32, u64>,
    /// For each shard, the highest offset of any deletion.
    requested_floors: BTreeMap<u32, u64>,
    /// For each shard, the highest offset of a deletion that has returned.
    floors: BTreeMap<u32, u64>,
}

#[derive(Default)]
struct Sender {
    member: IsrMember,
    /// The next sequences of the idle relay producers, by shard.
    idle: BTreeMap<u32, Vec<Sequence>>,
    writes: Vec<Write>,
    deletions: BTreeMap<u32, Deletion>,
}

struct Write {
    shard: u32,
    values: Vec<Bytes>,
    sequence: Sequence,
    retries: Retries,
    ends_ms: u64,
    /// The id and the deadline of the current attempt.
    attempt: Option<(u64, u64)>,
}

fn id_of(number: u32) -> ShardId {
    ShardId {
        group: GROUP.0,
        number,
    }
}

impl World {
    pub(super) fn play_relays(&mut self) -> Checked {
        let min_isr = *self.random.pick(&[1, 2, 2]);
        self.relays.is_active = true;
        self.states.is_active = self.random.one_in(4);
        self.history.expires = true;
        self.begin(min_isr, Some("7d"))?;
        self.start_producers()?;
        self.noise = *self.random.pick(&[0, 10, 100]);
        let mut may_destroy = min_isr > 1;
        for _ in 0..FAULTS {
            let pause_ms = self.random.exponential(1_500);
            self.run(pause_ms)?;
            self.cause_fault(min_isr, &mut may_destroy);
        }
        self.recover_and_check(|world| {
            let before = world.relays.acknowledged;
            world.await_shards("take relayed writes", |world, _| {
                world.relays.acknowledged > before + 10
            })
        })
    }

    pub(super) fn step_relays(&mut self, process: &mut Process) -> Checked {
        if !self.relays.is_active {
            return Ok(());
        }
        let member = process.member;
        let known = self.relays.senders.remove(&member.node);
        let mut sender = known
            .filter(|known| known.member == member)
            .unwrap_or(Sender {
                member,
                ..Sender::default()
            });
        if sender.writes.len() < WRITES_MAX && self.random.chance(self.load / 2) {
            let shard = self.pick_shard();
            let idle = sender.idle.entry(shard).or_default().pop();
            let write = Write {
                shard,
                values: self.new_values(),
                sequence: idle.unwrap_or_else(|| self.new_relay_producer()),
                retries: Retries::new(Effect::Numbered),
                ends_ms: self.now() + self.random.pick(&[500, 10_000]),
                attempt: None,
            };
            sender.writes.push(write);
        }
        for mut write in std::mem::take(&mut sender.writes) {
            match self.step_write(member.node, &mut write) {
                Some(result) => self.end_write(&mut sender, write, result)?,
                None => sender.writes.push(write),
            }
        }
        let number = self.pick_shard();
        self.audit(process, number)?;
        self.step_deletion(process, &mut sender, number)?;
        self.relays.senders.insert(member.node, sender);
        self.check_floor(number)
    }

    fn new_relay_producer(&mut self) -> Sequence {
        Sequence::new(relay_producer(self.now(), self.random.bits()), 0)
    }

    /// Makes the next attempt or takes its response, and returns the result once there is one.
    fn step_write(&mut self, node: u32, write: &mut Write) -> Option<Result<u64, Error>> {
        let leader = self.center.state().shard(shard_id(write.shard))?.leader;
        let leader = leader.map_or(node, |leader| leader.node.0);
        let Some(attempt) = write.attempt else {
            let id = self.next_serial();
            write.attempt = Some((id, self.now() + ATTEMPT_MS));
            if !self.is_cut(node, leader) {
                self.post(Request {
                    shard: write.shard,
                    values: write.values.clone(),
                    sequence: Some(write.sequence),
                    origin: Origin::Attempt(id),
                });
            }
            return None;
        };
        let error = match self.response(&attempt)? {
            _ if self.is_cut(leader, node) => Unknown::NoResponse.error(),
            Ok(appended) => {
                self.relays.acknowledged += u64::from(leader != node);
                return Some(Ok(appended.offset));
            }
            Err(error) => error,
        };
        write.attempt = None;
        let next = write.retries.after(&error);
        if next == Next::GiveUp || self.now() >= write.ends_ms {
            return Some(Err(write.retries.give_up(error)));
        }
        if next == Next::Renumber {
            write.sequence = self.new_relay_producer();
        }
        None
    }

    fn end_write(
        &mut self,
        sender: &mut Sender,
        write: Write,
        result: Result<u64, Error>,
    ) -> Checked {
        let span = write.values.len() as u64;
        let next = write.retries.next_sequence(write.sequence, span, &result);
        sender.idle.entry(write.shard).or_default().extend(next);
        match result {
            Ok(offset) => self.history.note(write.shard, offset, write.values),
            Err(Error::OutcomeUnknown(_)) => Ok(()),
            Err(_) => self.history.refuse(write.shard, &write.values),
        }
    }

    /// Adds a leader's new records to the history, which finds any that is there twice. Also checks where they begin.
    fn audit(&mut self, process: &mut Process, number: u32) -> Checked {
        let has_lease = self.now() < process.lease_end_ms;
        let Ok(committed) = process.core.committed(id_of(number), has_lease) else {
            return Ok(());
        };
        let [floor, requested] = [&self.relays.floors, &self.relays.requested_floors]
            .map(|floors| floors.get(&number).copied().unwrap_or(0));
        ensure(
            self.states.is_active || (floor..=requested).contains(&committed.start),
            format!(
                "shard {number} begins at {}, after a deletion before {floor}",
                committed.start
            ),
        )?;
        let audited = self.relays.audited.entry(number).or_default();
        let from = committed.start.max(*audited);
        let read = process
            .core
            .read_batches(id_of(number), from, 10_000, has_lease);
        for batch in read.into_iter().flat_map(|read| read.records) {
            *audited = batch.offsets.end;
            for (offset, value) in batch.entries() {
                self.history.note(number, offset, [value.clone()])?;
            }
        }
        Ok(())
    }

    fn step_deletion(
        &mut self,
        process: &mut Process,
        sender: &mut Sender,
        number: u32,
    ) -> Checked {
        let (id, has_lease) = (id_of(number), self.now() < process.lease_end_ms);
        let audited = self.relays.audited.get(&number).copied().unwrap_or(0);
        if !sender.deletions.contains_key(&number) && self.random.one_in(30) {
            let offset = audited.saturating_sub(self.random.below(10));
            if let Ok(read) = process.core.read_batches(id, offset, 1, has_lease) {
                let deletion = Deletion {
                    offset,
                    batch_start: read
                        .records
                        .first()
                        .map_or(offset, |batch| batch.offsets.start),
                    leader_epoch: process.core.replicas[&key(id)]
                        .assignment
                        .shard
                        .leader_epoch,
                };
                sender.deletions.insert(number, deletion);
            }
        }
        let Some(deletion) = sender.deletions.remove(&number) else {
            return Ok(());
        };
        let authority = process.core.authority_given(has_lease);
        let Ok(is_complete) = process.core.delete_before(id, deletion, authority) else {
            return Ok(());
        };
        let raise = |floors: &mut BTreeMap<u32, u64>| {
            let floor = floors.entry(number).or_default();
            *floor = deletion.offset.max(*floor);
        };
        raise(&mut self.relays.requested_floors);
        if is_complete {
            raise(&mut self.relays.floors);
        } else {
            sender.deletions.insert(number, deletion);
        }
        ensure(!self.states.is_active, "a state machine has lost records")
    }

    /// Checks that no replica that the center could elect would return a deleted record after a crash.
    fn check_floor(&self, number: u32) -> Checked {
        let state = self.center.state();
        let (Some(floor), Some(shard)) = (
            self.relays.floors.get(&number),
            state.shard(shard_id(number)),
        ) else {
            return Ok(());
        };
        for node in shard.isr().chain(shard.elr()).map(|node| node.0) {
            let machine = &self.machines[&node];
            let platter = machine.disk.0.lock();
            let start_of = |id| {
                platter
                    .durable
                    .get(&key(id))
                    .map_or(0, |stored| stored.start)
            };
            let start = start_of(id_of(number)).max(start_of(floor_id(id_of(number))));
            let is_unclean = state
                .broker(node_key(node))
                .is_some_and(|broker| broker.unclean);
            ensure(
                start >= *floor || machine.is_wiped || is_unclean,
                format!("broker {node} could be elected, and has shard {number} from {start} on"),
            )?;
        }
        Ok(())
    }
}
