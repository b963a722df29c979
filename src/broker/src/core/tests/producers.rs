//! Clients that send batches: producers that retry, ordered appenders, and repeats that come much later.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use placement_client::cluster::key_hash;

use super::Checked;
use super::center::{GROUP, shard_id};
use super::elastic::Place;
use super::world::{BROKERS, Process, SHARDS, World};
use crate::Log;
use crate::batch::Content;
use crate::cause::Unknown;
use crate::core::{AppenderSlot, Payload};
use crate::producer::window::{RetryDecision, Window};
use crate::{Appended, Error, NewBatch, Sequence, ShardId};

const PRODUCERS: u8 = 3;
const ATTEMPT_MS: u64 = 800;

#[derive(Default)]
pub(super) struct Producers {
    clients: Vec<Client>,
    /// The requests in flight, each with its broker and the time at which it arrives.
    requests: Vec<(u32, u64, Request)>,
    /// The responses that have reached the producers, by the id of their attempt.
    responses: BTreeMap<u64, Result<Appended, Error>>,
    acknowledged: Vec<Request>,
    pub(super) times: BTreeMap<Place, u64>,
}

struct Client {
    key: u8,
    shard: u32,
    window: Window<Bytes>,
    waiting: VecDeque<Bytes>,
    /// The id and the deadline of the current attempt for each batch of the window.
    attempts: VecDeque<(u64, u64)>,
    last: Option<Place>,
}

#[derive(Clone)]
pub(super) struct Request {
    pub(super) shard: u32,
    pub(super) values: Vec<Bytes>,
    pub(super) sequence: Option<Sequence>,
    pub(super) origin: Origin,
}

#[derive(Clone, Copy)]
pub(super) enum Origin {
    Attempt(u64),
    /// A late repeat of an acknowledged batch, with the result of its first append.
    Repeat(Appended),
    Appender {
        id: u64,
        serial: u64,
    },
    Snapshot,
    /// A command that needs this version of the program.
    Versioned(u32),
}

/// The batches that one broker has accepted and not completed yet, and its appenders.
#[derive(Default)]
pub(super) struct Pending {
    pub(super) by_ticket: BTreeMap<u64, Request>,
    /// The broker's current appender: its id, its shard and its next slot.
    appender: Option<(u64, u32, AppenderSlot)>,
    /// The serial number of the first rejected batch of each appender, by the appender's id.
    refused: BTreeMap<u64, u64>,
}

impl World {
    pub(super) fn next_serial(&mut self) -> u64 {
        self.serial += 1;
        self.serial
    }

    pub(super) fn new_values(&mut self) -> Vec<Bytes> {
        (0..=self.random.below(3))
            .map(|_| format!("b{}", self.next_serial()).into())
            .collect()
    }

    fn new_window(&mut self) -> Window<Bytes> {
        Window::new(Some(self.next_serial().into()))
    }

    /// Starts the producers. In some runs, an empty broker then gets a basic log, which cannot keep batches.
    pub(super) fn start_producers(&mut self) -> Checked {
        for key in 0..PRODUCERS {
            let window = self.new_window();
            let shard = self.route(key);
            let client = Client {
                key,
                shard,
                window,
                waiting: VecDeque::new(),
                attempts: VecDeque::new(),
                last: None,
            };
            self.producers.clients.push(client);
        }
        self.run(1_000)?;
        let is_old = !self.is_elastic && self.random.one_in(5);
        let mut platter = self.machines[&BROKERS].disk.0.lock();
        platter.is_basic = is_old && platter.visible.is_empty() && !self.compactions.is_active;
        Ok(())
    }

    pub(super) fn upgrade_old_log(&mut self) {
        if !self.producers.clients.is_empty()
            && std::mem::take(&mut self.machine(BROKERS).disk.0.lock().is_basic)
        {
            self.crash(BROKERS, 0);
        }
    }

    pub(super) fn await_producers(&mut self) -> Checked {
        let before = Vec::from_iter(self.producers.clients.iter().map(|client| client.last));
        for _ in 0..100 {
            if self
                .producers
                .clients
                .iter()
                .zip(&before)
                .all(|(client, last)| client.last > *last)
            {
                return Ok(());
            }
            self.run(200)?;
        }
        Err("a producer makes no progress".to_owned())
    }

    /// Whether all replicas of a shard would respond alike to each acknowledged batch, and to a new producer next to
    /// the id of its producer.
    pub(super) fn responds_alike(&mut self, number: u32) -> bool {
        let shard = self
            .center
            .state()
            .shard(shard_id(number))
            .expect("a shard");
        let requests = self
            .producers
            .acknowledged
            .iter()
            .filter(|request| request.shard == number);
        let mut responses = shard.replicas().map(|node| {
            let table = self.machines[&node.0]
                .disk
                .producers(ShardId {
                    group: GROUP.0,
                    number,
                })
                .unwrap_or_default();
            Vec::from_iter(requests.clone().filter_map(|request| {
                let (own, span) = (request.sequence?, request.values.len() as u64);
                Some(
                    [own, Sequence::new(own.producer + 1, 0)]
                        .map(|sequence| table.check(sequence, span)),
                )
            }))
        });
        let first = responses.next();
        responses.all(|other| Some(other) == first)
    }

    fn route(&self, key: u8) -> u32 {
        let mut ranges = self.center.state().ranges(GROUP);
        let found = ranges.find(|(_, range)| (range.first..=range.last).contains(&key_hash([key])));
        found.map_or(u32::from(key) % SHARDS, |(number, _)| number)
    }

    pub(super) fn post(&mut self, request: Request) {
        let shard = self.center.state().shard(shard_id(request.shard));
        let leader = shard.map(|shard| shard.leader.map(|leader| leader.node.0));
        let error = match self.stale_leader(request.shard).map(Some).or(leader) {
            Some(Some(leader)) => {
                let delay_ms =
                    u64::from(self.random.chance(10 + self.noise)) * self.random.exponential(1_000);
                let arrival_ms = self.now() + delay_ms;
                return self.producers.requests.push((leader, arrival_ms, request));
            }
            Some(None) => Error::NotLeader(None),
            None => Error::NotFound(String::new()),
        };
        if let Origin::Attempt(attempt) = request.origin {
            self.producers.responses.insert(attempt, Err(error));
        }
    }

    pub(super) fn step_producers(&mut self) -> Checked {
        let mut clients = std::mem::take(&mut self.producers.clients);
        for client in &mut clients {
            self.take_responses(client)?;
            self.send_batches(client);
        }
        self.producers.clients = clients;
        if !self.producers.acknowledged.is_empty() && self.random.one_in(10) {
            let repeat = self.random.pick(&self.producers.acknowledged).clone();
            self.post(repeat);
        }
        Ok(())
    }

    fn send_batches(&mut self, client: &mut Client) {
        let shard = self.route(client.key);
        if client.window.batches.is_empty() && (shard != client.shard || self.random.one_in(15)) {
            client.shard = shard;
            client.window = self.new_window();
        }
        if client.window.has_room() && shard == client.shard && self.random.chance(self.load) {
            client.waiting.extend(self.new_values());
            client.window.push(client.waiting.drain(..).collect());
        }
        for batch in client.window.batches.range(client.attempts.len()..) {
            let attempt = self.next_serial();
            client
                .attempts
                .push_back((attempt, self.now() + ATTEMPT_MS));
            let values = batch.records.clone();
            self.post(Request {
                shard: client.shard,
                values,
                sequence: batch.sequence,
                origin: Origin::Attempt(attempt),
            });
        }
    }

    pub(super) fn response(
        &self,
        (attempt, deadline_ms): &(u64, u64),
    ) -> Option<Result<Appended, Error>> {
        let response = self.producers.responses.get(attempt).cloned();
        response.or_else(|| (self.now() >= *deadline_ms).then(|| Err(Unknown::NoResponse.error())))
    }

    fn take_responses(&mut self, client: &mut Client) -> Checked {
        while let Some(Ok(appended)) = client
            .attempts
            .front()
            .and_then(|first| self.response(first))
        {
            client.attempts.pop_front();
            let batch = client.window.batches.pop_front().expect("a batch");
            let place = (client.shard, appended.offset);
            if client.last.replace(place) >= Some(place) {
                return Err(format!(
                    "producer {} has gone back to {place:?}",
                    client.key
                ));
            }
            let origin = Origin::Repeat(appended);
            self.producers.acknowledged.push(Request {
                shard: client.shard,
                values: batch.records,
                sequence: batch.sequence,
                origin,
            });
        }
        let results: Option<Vec<_>> = client
            .attempts
            .iter()
            .map(|attempt| self.response(attempt))
            .collect();
        if let Some([Err(error), later @ ..]) = results.as_deref().filter(|_| self.random.one_in(4))
        {
            client.attempts.clear();
            match client
                .window
                .fail(error, later, self.route(client.key) == client.shard)
            {
                RetryDecision::RetryNow => {}
                // Once in a hundred times, the batch's deadline counts as passed.
                RetryDecision::RetryLater if !self.random.one_in(100) => {}
                _ => {
                    let remains = std::mem::replace(&mut client.window, self.new_window()).close();
                    client.waiting = remains.not_applied.into();
                }
            }
        }
        Ok(())
    }

    pub(super) fn serve_batches(&mut self, process: &mut Process) -> Checked {
        let now = self.now();
        let arrived = self
            .producers
            .requests
            .extract_if(.., |(node, arrival_ms, _)| {
                *node == process.member.node && *arrival_ms <= now
            });
        for (.., request) in Vec::from_iter(arrived) {
            let mut batch = NewBatch::new(&request.values).sequence(request.sequence);
            if self.states.is_active {
                batch.header.content = Content::Command;
            }
            self.submit(process, Payload::Batch(batch.into(), None), request)?;
        }
        if self.producers.clients.is_empty() || !self.random.chance(self.load / 2) {
            return Ok(());
        }
        let serial = self.next_serial();
        process.batches.appender.take_if(|_| self.random.one_in(10));
        let (id, shard, slot) = process
            .batches
            .appender
            .get_or_insert_with(|| (serial, self.pick_shard(), AppenderSlot::first()));
        let request = Request {
            shard: *shard,
            values: self.new_values(),
            sequence: None,
            origin: Origin::Appender { id: *id, serial },
        };
        let payload = Payload::Batch(NewBatch::new(&request.values).into(), Some(slot.take()));
        self.submit(process, payload, request)
    }

    pub(super) fn submit(
        &mut self,
        process: &mut Process,
        payload: Payload,
        request: Request,
    ) -> Checked {
        let id = ShardId {
            group: GROUP.0,
            number: request.shard,
        };
        let authority = process
            .core
            .authority_given(self.now() < process.lease_end_ms);
        let node = process.member.node;
        let result = process
            .core
            .submit(id, payload, self.wall_ms(node), authority);
        self.digest.add(self.now(), node, &result);
        match result {
            Ok(ticket) => drop(process.batches.by_ticket.insert(ticket, request)),
            Err(error) => self.check_result(process, request, Err(error))?,
        }
        Ok(())
    }

    pub(super) fn end_batch(
        &mut self,
        process: &mut Process,
        ticket: u64,
        result: Result<Appended, Error>,
    ) -> Checked {
        let request = process
            .batches
            .by_ticket
            .remove(&ticket)
            .expect("one answer for each batch");
        self.check_result(process, request, result)
    }

    /// Checks the result of a batch against the history, and passes it to the batch's sender.
    fn check_result(
        &mut self,
        process: &mut Process,
        request: Request,
        result: Result<Appended, Error>,
    ) -> Checked {
        if let Ok(Appended {
            offset, time_ms, ..
        }) = result
        {
            self.history
                .note(request.shard, offset, request.values.clone())?;
            self.check_time((request.shard, offset), time_ms)?;
            self.expect_result(process, &request, offset);
        }
        let refused = &mut process.batches.refused;
        match (request.origin, result) {
            (Origin::Attempt(attempt), result) if !self.random.chance(10 + self.noise) => {
                self.producers.responses.insert(attempt, result);
            }
            (
                Origin::Repeat(first),
                result @ (Ok(_) | Err(Error::OutOfSequence(_) | Error::Sealed)),
            ) if result != Ok(first) => {
                return Err(format!(
                    "the repeat of {first:?} in shard {} got {result:?}",
                    request.shard
                ));
            }
            (Origin::Appender { id, serial }, Ok(_))
                if refused.get(&id).is_some_and(|first| *first < serial) =>
            {
                return Err("a batch is committed behind a refused one".to_owned());
            }
            (Origin::Appender { id, serial }, Err(error)) if error.may_retry() => {
                refused.entry(id).or_insert(serial);
                self.history.refuse(request.shard, &request.values)?;
            }
            (Origin::Versioned(version), Ok(_)) => {
                let used = self.versions.used.entry(request.shard).or_default();
                *used = version.max(*used);
            }
            (Origin::Versioned(_), Err(Error::Outdated(_))) => {
                self.history.refuse(request.shard, &request.values)?
            }
            _ => {}
        }
        Ok(())
    }

    fn check_time(&mut self, place: Place, time_ms: u64) -> Checked {
        let times = &mut self.producers.times;
        let earlier = times.range((place.0, 0)..=place).next_back();
        let later = times.range(place..(place.0 + 1, 0)).next();
        if !earlier
            .into_iter()
            .chain([(&place, &time_ms)])
            .chain(later)
            .is_sorted_by_key(|(_, time_ms)| *time_ms)
        {
            return Err(format!("the time decreases at {place:?}"));
        }
        times.insert(place, time_ms);
        Ok(())
    }
}
