//! Simulates a consumer group with slow, hung and short-lived members under the real controller, in steps of a second.

use super::closed_loop::seeds;
use super::elastic::{READERS, TOPIC, id, reshard};
use super::fixture::{CLUSTER, Fixture, key};
use super::fleet::Member as Center;
use crate::Core;
use placement_model::entity::*;
use placement_model::mutation::{Mutation, plant};
use placement_model::unlogged::liveness::Heartbeat;
use placement_model::unlogged::settings::Settings;
use placement_model::*;
use std::collections::{BTreeMap, BTreeSet};
use test_random::Random;

const SECOND: Millis = 1_000;
const FAULTS_END: Millis = 120 * SECOND;
const DEADLINE: Millis = 3_000 * SECOND;

type Checked = Result<(), String>;

#[derive(Default)]
struct Consumer {
    incarnation: u128,
    member: Option<Session>,
    applied: u64,
    polled: Millis,
    /// The shards of its last poll, with their epochs.
    in_use: Vec<(ShardId, u64)>,
    /// The commit that its record leads to, and when.
    work: Option<(Millis, OffsetCommit)>,
    hangs: bool,
    /// It sends no heartbeats until then.
    resumes: Millis,
    leaves: Option<Millis>,
}

struct World {
    core: Core<Center>,
    random: Random,
    record_time: Millis,
    poll_limit: Millis,
    /// The members that each shard was given to since a record of it was last begun.
    holders: BTreeMap<ShardId, BTreeSet<u128>>,
    /// The shards with a commit after the faults.
    advanced: BTreeSet<u32>,
}

fn heartbeat(session: Session, applied_revision: u64) -> Heartbeat {
    Heartbeat {
        session,
        applied_revision,
        config_version: 0,
        load: Default::default(),
    }
}

/// Without the indexes.
fn due_shards(state: &State) -> Vec<u32> {
    let mut blocking = Vec::new();
    let mut due = Vec::new();
    for (number, log) in state.numbered(TOPIC) {
        let lineage = log.lineage.as_ref().unwrap();
        let offset = state
            .offset(ShardId {
                group: READERS,
                number,
            })
            .unwrap_or(0);
        let is_unfinished = lineage.sealed_end().is_none_or(|end| offset < end);
        let waits = lineage
            .parents
            .iter()
            .any(|parent| blocking.contains(parent));
        blocking.extend((is_unfinished || waits).then_some(number));
        due.extend((is_unfinished && !waits).then_some(number));
    }
    due
}

impl World {
    fn apply(&mut self, command: Command) -> Reply {
        let Center { state, now, .. } = &mut self.core.host;
        let reply = state.apply(0, *now, command).reply;
        assert_eq!(state.due_shards(READERS), due_shards(state));
        for (number, shard) in state.numbered(READERS) {
            let holder = shard
                .acting_leader()
                .and_then(|holder| state.consumer(holder.node));
            self.holders
                .entry(ShardId {
                    group: READERS,
                    number,
                })
                .or_default()
                .extend(holder.map(|holder| holder.incarnation));
        }
        reply
    }

    /// Splits or rolls a shard. One that no consumer works on may have no record left.
    fn reshard(&mut self, consumers: &[Consumer]) {
        let open = Vec::from_iter(self.core.host.state.ranges(TOPIC));
        let number = self.random.pick(&open).0;
        let children = 1 + u32::from(self.random.one_in(4));
        self.apply(reshard(&[number], children));
        let state = &self.core.host.state;
        let is_busy = consumers
            .iter()
            .flat_map(|consumer| &consumer.work)
            .any(|(_, commit)| commit.shard.number == number);
        let end = state
            .offset(ShardId {
                group: READERS,
                number,
            })
            .unwrap_or(0)
            + u64::from(is_busy);
        let Shard {
            leader,
            leader_epoch,
            shard_epoch,
            ..
        } = *state.shard(id(number)).unwrap();
        let Leader { node, epoch } = leader.unwrap();
        let leader = Session {
            node: key(node.0),
            epoch,
        };
        assert_eq!(
            self.apply(Command::Seal(SealReport {
                leader,
                shard: id(number),
                leader_epoch,
                shard_epoch,
                end
            })),
            Reply::Done
        );
    }

    fn commit(&mut self, commit: OffsetCommit) -> Checked {
        let is_alone = self.holders[&commit.shard].iter().eq([&commit.incarnation]);
        let number = commit.shard.number;
        match (
            self.apply(Command::CommitOffset(commit)) == Reply::Done,
            is_alone,
        ) {
            (true, true) => self
                .advanced
                .extend((self.core.host.now > FAULTS_END).then_some(number)),
            (true, false) => return Err("a commit follows another member's start".to_owned()),
            (false, true) => return Err("a commit is lost for nothing".to_owned()),
            (false, false) => {}
        }
        Ok(())
    }

    fn step(&mut self, consumer: &mut Consumer, others: usize) -> Checked {
        let now = self.core.host.now;
        if now < consumer.resumes {
            return Ok(());
        }
        if !consumer.hangs
            && let Some((_, commit)) = consumer.work.take_if(|(due, _)| *due <= now)
        {
            self.commit(commit)?;
        }
        let polls = !consumer.hangs && consumer.work.is_none();
        let incarnation = consumer.incarnation;
        if polls && consumer.member.is_none() {
            self.apply(Command::JoinConsumers(NewConsumer {
                topic: TOPIC,
                name: "billing".to_owned(),
                incarnation,
                alias: String::new(),
                offsets: BTreeMap::new(),
            }));
            let own = self
                .core
                .host
                .state
                .consumers(READERS)
                .find(|member| member.incarnation == incarnation && !member.is_evicted());
            *consumer = Consumer {
                incarnation,
                member: own.map(Session::of_consumer),
                polled: now,
                leaves: consumer.leaves,
                ..Consumer::default()
            };
        }
        let Some(member) = consumer.member else {
            return Ok(());
        };
        let state = &self.core.host.state;
        self.core
            .record_polls(&[(member.node.node, now - consumer.polled)]);
        let ack = self
            .core
            .record_heartbeats(&[heartbeat(member, consumer.applied)])
            .unwrap()
            .acks[0];
        if ack.is_none() || state.broker(member.node).is_none() {
            consumer.member = None;
            let is_in_time =
                !consumer.hangs && self.record_time < self.poll_limit && consumer.resumes == 0;
            return if is_in_time {
                Err(format!(
                    "a member is evicted within its limit, beside {others} others"
                ))
            } else {
                Ok(())
            };
        }
        let group = state.consumer_group(TOPIC, "billing").unwrap();
        let held = Vec::from_iter(
            state
                .held_shards(group, member.node.node)
                .map(|(id, shard)| (id, shard.leader_epoch)),
        );
        if polls {
            consumer.polled = now;
            consumer.in_use.clone_from(&held);
            let is_done = |number| self.advanced.contains(&number);
            if let Some(&(shard, epoch)) =
                held.iter().min_by_key(|(shard, _)| is_done(shard.number))
            {
                let offset = state.offset(shard).unwrap_or(0) + 1;
                consumer.work = Some((
                    now + self.record_time,
                    OffsetCommit {
                        shard,
                        incarnation,
                        epoch,
                        offset,
                    },
                ));
                self.holders.insert(shard, [incarnation].into());
            }
        }
        if consumer.in_use.iter().all(|shard| held.contains(shard)) {
            consumer.applied = state.revision();
        }
        Ok(())
    }

    /// The first consumer neither hangs nor leaves.
    fn disturb(&mut self, consumers: &mut Vec<Consumer>) {
        let now = self.core.host.now;
        let index = self.random.below(consumers.len() as u64) as usize;
        let new = Consumer {
            incarnation: now.into(),
            ..Consumer::default()
        };
        match self.random.below(100) {
            0 => consumers.push(new),
            1..=2 => consumers.push(Consumer {
                leaves: Some(now + self.random.below(10 * SECOND)),
                ..new
            }),
            3..=4 => self.reshard(consumers),
            5 => consumers[index].hangs = index > 0,
            6 => consumers[index].resumes = now + self.random.below(10 * SECOND),
            7 => self.core.promote(now),
            _ => {}
        }
    }
}

fn simulate(seed: u64) -> Checked {
    let mut random = Random::new(seed);
    let mut center = Center::default();
    center.state = Fixture::elastic(1 + random.below(3) as u32, &[]).state;
    center.now = SECOND;
    let mut world = World {
        core: Core::new(center, Settings::default()),
        record_time: *random.pick(&[1, 16, 18, 45]) * SECOND,
        poll_limit: *random.pick(&[20 * SECOND, Consumption::default().poll_limit]),
        random,
        holders: BTreeMap::new(),
        advanced: BTreeSet::new(),
    };
    world.core.promote(1);
    world.apply(Command::SetConsumption(
        READERS,
        ConsumptionChange {
            poll_limit_ms: Some(world.poll_limit),
            expiry_ms: None,
        },
    ));
    let brokers = Vec::from_iter(world.core.host.state.brokers(CLUSTER).map(|broker| {
        heartbeat(
            Session {
                node: key(broker.id.0),
                epoch: broker.epoch,
            },
            u64::MAX,
        )
    }));
    let mut consumers = vec![Consumer {
        incarnation: 1,
        ..Consumer::default()
    }];
    for now in (2 * SECOND..DEADLINE).step_by(SECOND as usize) {
        for part in (0..4).rev() {
            world.core.host.now = now - part * SECOND / 4;
            world.core.tick();
        }
        if now < FAULTS_END {
            world.disturb(&mut consumers);
        }
        for gone in consumers.extract_if(.., |consumer| {
            consumer.leaves.is_some_and(|time| time <= now)
        }) {
            _ = gone
                .member
                .map(|member| world.apply(Command::FenceBroker(member)));
        }
        let others = consumers.len() - 1;
        consumers
            .iter_mut()
            .try_for_each(|consumer| world.step(consumer, others))?;
        world.core.record_heartbeats(&brokers).unwrap();
        for command in world
            .core
            .pass(world.core.term().unwrap())
            .unwrap()
            .commands
        {
            if matches!(command, Command::Drain { .. })
                && world.core.host.state.consumers(READERS).count() == 1
            {
                return Err("the only member is evicted".to_owned());
            }
            world.apply(command);
        }
        let state = &world.core.host.state;
        if state
            .ranges(TOPIC)
            .all(|(number, _)| world.advanced.contains(&number))
        {
            assert_eq!(State::restore(state.records()).as_ref(), Ok(state));
            return Ok(());
        }
    }
    Err("a shard makes no progress".to_owned())
}

#[test]
fn every_shard_makes_progress_in_a_sample_of_seeds() {
    let failures = seeds(100).filter_map(|seed| Some((seed, simulate(seed).err()?)));
    assert_eq!(Vec::from_iter(failures.take(10)), []);
}

mod stress {
    use super::*;

    #[test]
    fn simulation_finds_the_planted_mistakes() {
        for (mutation, finding) in [
            (Mutation::ConsumersStepDown, "beside 1 others"),
            (Mutation::ConsumersStepDown, "beside 0 others"),
            (Mutation::ReturnedShardGetsEpoch, "lost for nothing"),
            (Mutation::PollLimitStays, "no progress"),
        ] {
            plant(Some(mutation));
            assert!(
                (0..500).any(|seed| simulate(seed).is_err_and(|found| found.contains(finding))),
                "{finding}"
            );
        }
    }
}
