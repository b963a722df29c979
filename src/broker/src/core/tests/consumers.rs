//! A consumer group whose members die and pause, and whose offsets are moved back.

use super::Checked;
use super::center::{GROUP, shard_id};
use super::world::World;
use placement_model::entity::{BrokerKey, ClusterId, GroupId, ShardId};
use placement_model::unlogged::liveness::Heartbeat;
use placement_model::{Command, NewConsumer, OffsetCommit, Session};
use std::collections::BTreeMap;

const READERS: GroupId = GroupId(GROUP.0 + 1);
const MEMBERS: usize = 3;

#[derive(Default)]
pub(super) struct Consumers {
    members: [Member; MEMBERS],
    /// The offset up to which each shard was read since its last reset.
    delivered: BTreeMap<u32, u64>,
    /// The epoch in which each shard was last reset.
    reset_in: BTreeMap<u32, u64>,
    /// The center's revision just before the last reset.
    revision: u64,
}

#[derive(Default)]
struct Member {
    incarnation: u128,
    resumes_ms: u64,
    revision: u64,
    /// The next offset to read in each assigned shard, by shard number and epoch. A member ignores its lease, and
    /// relies on being fenced.
    held: BTreeMap<(u32, u64), u64>,
}

/// The consumer group's shard that stands for the topic's shard `number`.
fn own(number: u32) -> ShardId {
    ShardId {
        group: READERS,
        number,
    }
}

impl Consumers {
    pub(super) fn delivered(&self, number: u32) -> u64 {
        self.delivered.get(&number).copied().unwrap_or(0)
    }
}

impl World {
    pub(super) fn step_consumers(&mut self) -> Checked {
        let index = self.random.below(MEMBERS as u64) as usize;
        let mut member = std::mem::take(&mut self.elastic.consumers.members[index]);
        match self.random.below(700) {
            _ if self.elastic.is_recovering => {}
            0 => member = Member::default(),
            1 => member.resumes_ms = self.now() + self.random.below(8_000),
            2..=3 => self.rewind(),
            _ => {}
        }
        if member.resumes_ms <= self.now() {
            self.consume(&mut member)?;
            if self.random.one_in(3) {
                self.renew(&mut member)?;
            }
        }
        self.elastic.consumers.members[index] = member;
        Ok(())
    }

    fn rewind(&mut self) {
        let state = self.center.state();
        let consumers = &mut self.elastic.consumers;
        let share = *self.random.pick(&[1, 5]);
        let mut offsets = BTreeMap::new();
        for (number, shard) in state
            .numbered(READERS)
            .filter(|_| self.random.one_in(share))
        {
            let offset = state.offset(own(number)).map(|offset| offset / 2);
            consumers.delivered.insert(number, offset.unwrap_or(0));
            consumers.reset_in.insert(number, shard.leader_epoch);
            offsets.insert(number, offset);
        }
        consumers.revision = state.revision();
        self.center.apply(Command::ResetOffsets(READERS, offsets));
    }

    fn renew(&mut self, member: &mut Member) -> Checked {
        let state = self.center.state();
        let Some(node) = state
            .consumers(READERS)
            .find(|node| node.incarnation == member.incarnation)
        else {
            *member = Member {
                incarnation: self.random.bits().into(),
                ..Member::default()
            };
            self.center.apply(Command::JoinConsumers(NewConsumer {
                topic: GROUP,
                name: "billing".to_owned(),
                incarnation: member.incarnation,
                alias: String::new(),
                offsets: Default::default(),
            }));
            return Ok(());
        };
        let session = Session {
            node: BrokerKey {
                cluster: ClusterId::CONSUMERS,
                node: node.id,
            },
            epoch: node.epoch,
        };
        let heartbeat = Heartbeat {
            session,
            applied_revision: member.revision,
            config_version: 0,
            load: Default::default(),
        };
        self.center
            .0
            .record_heartbeats(&[heartbeat])
            .expect("it leads");
        member.revision = state.revision();
        let before = std::mem::take(&mut member.held);
        for (number, shard) in state
            .numbered(READERS)
            .filter(|(_, shard)| shard.handover.is_none() && shard.is_led_by(node.id))
        {
            let offset = state.offset(own(number)).unwrap_or(0);
            let ends = self.elastic.ancestors[&number]
                .iter()
                .map(|ancestor| (*ancestor, self.history.end(*ancestor)));
            ends.chain([(number, offset)])
                .try_for_each(|(earlier, end)| self.check_delivered(earlier, end, number))?;
            let holding = (number, shard.leader_epoch);
            member
                .held
                .insert(holding, before.get(&holding).copied().unwrap_or(offset));
        }
        Ok(())
    }

    fn check_delivered(&self, earlier: u32, end: u64, later: u32) -> Checked {
        let delivered = self.elastic.consumers.delivered(earlier);
        if delivered < end && self.center.state().shard(shard_id(earlier)).is_some() {
            return Err(format!(
                "shard {later} is read before the offsets {delivered}..{end} of shard {earlier}"
            ));
        }
        Ok(())
    }

    fn fetch(&mut self, number: u32, offset: u64) -> Option<(u64, Vec<crate::Record>)> {
        let now = self.now();
        let leader = self.center.state().shard(shard_id(number))?.leader?.node.0;
        let process = Some(self.machine(leader))
            .filter(|machine| machine.resumes_ms <= now)?
            .process
            .as_mut()?;
        let id = crate::ShardId {
            group: GROUP.0,
            number,
        };
        match process
            .core
            .read(id, offset, 1_000, now < process.lease_end_ms)
        {
            Err(crate::Error::OutOfRange(kept)) if offset < kept.start => {
                Some((kept.start, Vec::new()))
            }
            result => Some((offset, result.ok()?.records)),
        }
    }

    fn consume(&mut self, member: &mut Member) -> Checked {
        for (&(number, epoch), offset) in &mut member.held {
            let Some((first, records)) = self.fetch(number, *offset) else {
                continue;
            };
            *offset = first + records.len() as u64;
            let consumers = &mut self.elastic.consumers;
            if consumers.reset_in.get(&number) < Some(&epoch) {
                consumers
                    .delivered
                    .insert(number, consumers.delivered(number).max(*offset));
            }
            if member.revision > consumers.revision {
                for (shard, previous) in records
                    .iter()
                    .filter_map(|record| self.history.keys.sent.get(&record.value)?.1)
                {
                    self.check_delivered(shard, previous + 1, number)?;
                }
            }
            self.history.note(
                number,
                first,
                records.into_iter().map(|record| record.value),
            )?;
            if self.random.one_in(2) {
                self.center.apply(Command::CommitOffset(OffsetCommit {
                    shard: own(number),
                    incarnation: member.incarnation,
                    epoch,
                    offset: *offset,
                }));
            }
        }
        Ok(())
    }
}
