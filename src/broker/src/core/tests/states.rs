//! State machines whose state is a hash of all their records, and their snapshots.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use parking_lot::Mutex;
use scheduler::entity::NodeId;
use scheduler::{Command, LogReport, Recovery};

use super::Checked;
use super::center::{GROUP, shard_id};
use super::elastic::Place;
use super::producers::{Origin, Request};
use super::world::{Process, SHARDS, World};
use crate::core::{Feed, Fetched, Payload};
use crate::state_machine::{Applier, Chunks, Phase, Waiter};
use crate::{Record, ShardId, Snapshot, StateMachine};

#[derive(Default)]
pub(super) struct States {
    pub(super) is_active: bool,
    truth: Arc<Mutex<Truth>>,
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
    truth: Arc<Mutex<Truth>>,
}

impl StateMachine for Chain {
    fn apply(&mut self, offset: u64, record: Record) -> Bytes {
        self.hash = crc32c::crc32c_append(self.hash ^ record.time_ms as u32, &record.value);
        self.truth.lock().compare((self.shard, offset), self.hash);
        self.hash.to_be_bytes().to_vec().into()
    }

    /// Takes a snapshot, which each broker encodes differently.
    fn snapshot(&self) -> Snapshot {
        Box::new(
            [self.node, self.hash ^ self.node]
                .into_iter()
                .map(|part| part.to_be_bytes().repeat(60).into()),
        )
    }

    fn restore(&mut self, mut piece: Bytes) -> io::Result<()> {
        self.hash ^= piece.try_get_u32()?;
        Ok(())
    }
}

pub(super) struct Running {
    applier: Applier,
    fetched: Option<Fetched>,
    chunks: Option<Chunks>,
    awaits_chunk: bool,
}

impl Running {
    pub(super) fn end_chunk(&mut self, is_committed: bool) {
        self.awaits_chunk = false;
        self.chunks.take_if(|_| !is_committed);
    }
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
                let applier = Applier::new(Arc::new(move || {
                    Box::new(Chain {
                        node,
                        shard: number,
                        hash: 0,
                        truth: Arc::clone(&truth),
                    })
                }));
                process.appliers.insert(
                    number,
                    Running {
                        applier,
                        fetched: None,
                        chunks: None,
                        awaits_chunk: false,
                    },
                );
            }
            if !self.random.one_in(4) {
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
            .chunks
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
        if running.chunks.is_none()
            && applier.is_snapshot_due()
            && process.core.committed(id, true).is_ok()
        {
            running.chunks = Some(applier.snapshot());
        }
        if running.awaits_chunk {
            return Ok(());
        }
        let Some(chunk) = running.chunks.as_mut().and_then(Chunks::next) else {
            running.chunks = None;
            return Ok(());
        };
        running.awaits_chunk = true;
        let request = Request {
            shard: id.number,
            values: Vec::new(),
            sequence: None,
            origin: Origin::Snapshot,
        };
        self.submit(process, Payload::Batch(chunk.into(), None), request)
    }

    /// Expects a proposal to return the state after its command, also when it is repeated on another broker.
    pub(super) fn expect_result(&mut self, process: &mut Process, request: &Request, offset: u64) {
        let Some(running) = process.appliers.get_mut(&request.shard) else {
            return;
        };
        let (place, truth) = ((request.shard, offset), Arc::clone(&self.states.truth));
        let answer = Box::new(move |applier: &Applier| {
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
        node: NodeId(1),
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
            .is_led_by(NodeId(1))
    );
    let end = |world: &World| world.machines[&2].disk.0.lock().visible[&(GROUP.0, 0)].end();
    let before = end(&world);
    world.machine(2).resumes_ms = 0;
    world.run(10_000)?;
    assert_eq!(end(&world), before);
    Ok(())
}
