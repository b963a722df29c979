//! State machines whose state is a hash of all their records, and their snapshots.

use std::collections::HashMap;
use std::io;
use std::iter::Peekable;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use parking_lot::Mutex;
use placement_model::entity::BrokerId;
use placement_model::{Command, LogReport, Recovery};

use super::Checked;
use super::center::{GROUP, shard_id};
use super::elastic::Place;
use super::producers::{Origin, Request};
use super::versions::version_of;
use super::world::{Process, SHARDS, World};
use crate::core::{ChunkOutcome, Feed, Fetched};
use crate::state_machine::{Applier, Chunks, Due, Phase, Waiter, exceeds};
use crate::{Record, ShardId, Snapshot, StateMachine};

/// The prefix of a command that sets the size of the state.
pub(super) const RESIZE: &str = "size=";
const HASH_PIECE_BYTES: usize = 240;

#[derive(Default)]
pub(super) struct States {
    pub(super) is_active: bool,
    truth: Arc<Mutex<Truth>>,
    /// The broker whose appliers take only one record in many steps.
    pub(super) slow: Option<u32>,
}

#[derive(Default)]
struct Truth {
    /// The state's hash after each record.
    hashes: HashMap<Place, u32>,
    violation: Option<String>,
}

impl Truth {
    fn compare(&mut self, place: Place, hash: u32) {
        if *self.hashes.entry(place).or_insert(hash) != hash {
            self.violation = Some(format!("two states or results differ at {place:?}"));
        }
    }
}

struct Chain {
    node: u32,
    shard: u32,
    hash: u32,
    /// The bytes by which the state is larger than its hash.
    padding: usize,
    /// The version of the program, and that of the shard.
    own_version: u32,
    version: u32,
    truth: Arc<Mutex<Truth>>,
}

impl StateMachine for Chain {
    fn apply(&mut self, offset: u64, record: Record) -> Bytes {
        // Old code takes a newer command for malformed, and each version changes what all commands do.
        if version_of(&record.value) <= self.own_version {
            let seed = self.hash ^ record.time_ms as u32 ^ self.version;
            self.hash = crc32c::crc32c_append(seed, &record.value);
        }
        if let Some(command) = record.value.strip_prefix(RESIZE.as_bytes()) {
            self.padding = String::from_utf8_lossy(command)
                .split(' ')
                .next()
                .unwrap()
                .parse()
                .unwrap();
        }
        self.hash ^= self.padding as u32;
        self.truth.lock().compare((self.shard, offset), self.hash);
        self.hash.to_be_bytes().to_vec().into()
    }

    /// Takes a snapshot, which each broker and each version of the shard encodes differently.
    fn snapshot(&self) -> Snapshot {
        Box::new(
            [self.node, self.hash ^ self.node ^ self.version]
                .into_iter()
                .map(|part| part.to_be_bytes().repeat(60).into())
                .chain([vec![0; 1 + self.padding].into()]),
        )
    }

    fn restore(&mut self, mut piece: Bytes) -> io::Result<()> {
        match piece.len() {
            HASH_PIECE_BYTES => self.hash ^= piece.try_get_u32()?,
            length => (self.padding, self.hash) = (length - 1, self.hash ^ self.version),
        }
        Ok(())
    }

    fn set_version(&mut self, version: u32) {
        self.version = version.min(self.own_version);
    }
}

pub(super) struct Running {
    pub(super) applier: Applier,
    fetched: Option<Fetched>,
    pub(super) writer: Option<Writer>,
}

/// A snapshot that is being written.
pub(super) struct Writer {
    chunks: Peekable<Chunks>,
    epoch: u64,
    pub(super) written: usize,
}

impl World {
    pub(super) fn step_states(&mut self, process: &mut Process) -> Checked {
        for number in 0..SHARDS * u32::from(self.states.is_active) {
            let id = ShardId {
                group: GROUP.0,
                number,
            };
            if process.core.attach_machine(id) {
                let (node, truth) = (process.member.node, Arc::clone(&self.states.truth));
                let own_version = process.core.context.version;
                let new = move || -> Box<dyn StateMachine> {
                    Box::new(Chain {
                        node,
                        shard: number,
                        hash: 0,
                        padding: 0,
                        own_version,
                        version: 0,
                        truth: Arc::clone(&truth),
                    })
                };
                let applier = Applier::new(Arc::new(new), own_version);
                process.appliers.insert(
                    number,
                    Running {
                        applier,
                        fetched: None,
                        writer: None,
                    },
                );
            }
            let is_slow = self.states.slow == Some(process.member.node);
            let steps = if is_slow {
                self.random.one_in(200)
            } else {
                !self.random.one_in(4)
            };
            if steps {
                self.step_applier(process, id)?;
            }
        }
        self.states
            .truth
            .lock()
            .violation
            .take()
            .map_or(Ok(()), Err)
    }

    fn step_applier(&mut self, process: &mut Process, id: ShardId) -> Checked {
        let Some(running) = process.appliers.get_mut(&id.number) else {
            return Ok(());
        };
        let applier = &mut running.applier;
        let feed = process
            .core
            .feed(id, &mut applier.cursor, running.fetched.take());
        running
            .writer
            .take_if(|_| applier.cursor.phase == Phase::New);
        match feed {
            Feed::End => {
                process.appliers.remove(&id.number);
                return Ok(());
            }
            Feed::Fetch(read) => running.fetched = Some(read.run()),
            Feed::Records(records) => {
                let turn = records.into_iter().take(1 + self.random.index(40));
                applier.take(turn).map_err(|error| error.to_string())?;
            }
            Feed::Unreadable => {}
        }
        let now_ms = self.now();
        if running.writer.is_none() {
            let chance = process.core.snapshot_chance(id, applier.cursor);
            let mut due = chance.decide(applier.schedule.due(now_ms));
            if let Due::Measure { bytes } = due {
                applier.schedule.begin_measure();
                applier.schedule.end_measure(now_ms, 0);
                due = if exceeds(applier.pieces(), bytes) {
                    Due::Nothing
                } else {
                    Due::Snapshot
                };
            }
            if due == Due::Snapshot
                && let Some(epoch) = process.core.begin_snapshot(id)
            {
                running.writer = Some(Writer {
                    chunks: applier.snapshot().peekable(),
                    epoch,
                    written: 0,
                });
            }
        }
        let Some(writer) = &mut running.writer else {
            return Ok(());
        };
        let time_ms = self.wall_ms(process.member.node);
        let outcome = writer
            .chunks
            .peek()
            .map(|chunk| process.core.append_chunk(id, chunk, writer.epoch, time_ms));
        match outcome {
            Some(ChunkOutcome::Written { ticket }) => {
                writer.chunks.next();
                writer.written += 1;
                let request = Request {
                    shard: id.number,
                    values: Vec::new(),
                    sequence: None,
                    origin: Origin::Snapshot,
                };
                process.batches.by_ticket.insert(ticket, request);
            }
            Some(ChunkOutcome::Wait) => {}
            Some(ChunkOutcome::Abandon) => {
                running.writer = None;
                running.applier.schedule.forget_measure();
            }
            None => running.writer = None,
        }
        Ok(())
    }

    /// Expects a proposal to return the state after its command, also when it is repeated on another broker.
    pub(super) fn expect_result(&mut self, process: &mut Process, request: &Request, offset: u64) {
        let Some(running) = process.appliers.get_mut(&request.shard) else {
            return;
        };
        let (place, truth) = ((request.shard, offset), Arc::clone(&self.states.truth));
        let answer = Box::new(move |applier: &mut Applier| {
            if let Some(mut result) = applier.results.get(offset) {
                truth.lock().compare(place, result.get_u32());
            }
        });
        running.applier.waiters.push_back(Waiter {
            end: offset + 1,
            answer,
        });
    }

    pub(super) fn has_applied(&mut self, number: u32) -> bool {
        let shard = self
            .center
            .state()
            .shard(shard_id(number))
            .expect("a shard");
        !self.states.is_active
            || shard.replicas().all(|node| {
                let process = self.machines[&node.0].process.as_ref();
                let cursor =
                    process.and_then(|process| Some(process.appliers.get(&number)?.applier.cursor));
                cursor.is_some_and(|cursor| {
                    cursor.phase == Phase::Applying && cursor.next + 20 > self.history.end(number)
                })
            })
    }
}

#[test]
fn unclean_leader_without_a_snapshot_erases_no_other_replica() -> Checked {
    let mut world = World::new(0);
    world.states.is_active = true;
    world.history.expires = true;
    world.begin(2, None)?;
    world.run(30_000)?;
    world.load = 0;
    world.run(1_000)?;
    (1..=3).for_each(|node| world.crash(node, u64::MAX));
    world.history = Default::default();
    world.machine(1).is_wiped = true;
    world.machine(1).resumes_ms = 0;
    world
        .machine(1)
        .disk
        .0
        .lock()
        .overwrite((GROUP.0, 0), |stored| stored.records.truncate(1));
    world.run(15_000)?;
    let core = &world.machine(1).process.as_ref().expect("it runs").core;
    assert_eq!(core.leaderless()[0].end, 0);
    let node_epoch = core.context.me.epoch;
    let expected = world
        .center
        .state()
        .shard(shard_id(0))
        .expect("a shard")
        .shard_epoch;
    let report = LogReport {
        node: BrokerId(1),
        node_epoch,
        last_epoch: 0,
        end: 0,
    };
    world.center.apply(Command::ApproveUnclean(Recovery {
        shard: shard_id(0),
        expected,
        reports: vec![report],
        waited: true,
        approved: true,
    }));
    assert!(
        world
            .center
            .state()
            .shard(shard_id(0))
            .expect("a shard")
            .is_led_by(BrokerId(1))
    );
    let end = |world: &World| world.machines[&2].disk.0.lock().visible[&(GROUP.0, 0)].end();
    let before = end(&world);
    world.machine(2).resumes_ms = 0;
    world.run(10_000)?;
    assert_eq!(end(&world), before);
    Ok(())
}
