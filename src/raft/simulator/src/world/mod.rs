//! The simulated world: nodes, network, clients and faults on one virtual clock and one thread. A run has two phases.
//! First, faults are injected while clients work. Then everything heals, a few voters later than the rest, and the
//! cluster must serve requests and converge without data loss.

mod cache;
mod env;
mod faults;
mod members;
mod peers;
mod settle;
mod watchers;

pub(crate) use crate::ops::Run;
pub(crate) use env::{Env, Event, SnapshotTransfer, WatchCommand};

use crate::check::{Checker, Violation, observed_revision};
use crate::counters::{Count, Counters};
use crate::monitor::Monitor;
use crate::mutant::Mutant;
use crate::network::Network;
use crate::node::{Node, Received, TICK};
use crate::ops::{OpId, OpResult, Requester};
use crate::options::Options;
use crate::owner::Owner;
use crate::peer::Peer;
use crate::queue::{MILLI, Micros, Queue, SECOND};
use crate::trace::Trace;
use crate::watcher::Watcher;
use crate::workload::{Client, Request, Search};
use cache::Cache;
use faults::disk_fault;
use settle::Probes;
use std::collections::BTreeMap;
use test_random::Random;

/// Client request timeout.
const REQUEST_TIMEOUT: Micros = 5 * SECOND;
/// Interval between convergence checks.
const SETTLE_EVERY: Micros = 100 * MILLI;
/// Event limit per run, far above normal. Exceeding it is a violation.
const EVENTS_MAX: u64 = 20_000_000;

/// The input of a run.
#[derive(Clone)]
pub(crate) struct Setup {
    pub(crate) seed: u64,
    /// Duration of the fault phase.
    pub(crate) duration: Micros,
    pub(crate) keep_text: bool,
    pub(crate) mutant: Option<Mutant>,
    pub(crate) attributes: bool,
}

/// The result of a run.
pub(crate) struct End {
    pub(crate) options: Options,
    pub(crate) violation: Option<Violation>,
    pub(crate) counters: Counters,
    pub(crate) hash: u64,
    pub(crate) text: Option<String>,
    pub(crate) elapsed: Micros,
}

/// The complete state of a simulation.
pub(crate) struct World {
    env: Env,
    nodes: Vec<Node>,
    clients: Vec<Client>,
    owners: Vec<Owner>,
    watchers: Vec<Watcher>,
    /// The caches, by the index of their watcher.
    caches: BTreeMap<usize, Cache>,
    peers: Vec<Peer>,
    monitors: Vec<Monitor>,
    rng: Random,
    duration: Micros,
    partition: u64,
    /// The furthest that any wall clock has been ahead.
    wall_ms_max: i64,
    /// Requests that still have to succeed after healing.
    probes: Probes,
    /// Voters kept down or partitioned after the fault phase, until the others have served.
    offline: Vec<usize>,
    /// When the last voter returned after the fault phase.
    restored_at: Option<Micros>,
    settled: bool,
}

impl World {
    pub(crate) fn new(setup: &Setup) -> Self {
        let mut rng = Random::scrambled(setup.seed);
        // Watchers do not affect other clients, so they use a separate random stream: the rest of a run is the same
        // with or without them.
        let mut watch_rng = Random::scrambled(!setup.seed);
        let mut registry_rng = Random::scrambled(setup.seed.rotate_left(32));
        let options = Options::draw(
            &mut rng,
            &mut watch_rng,
            &mut registry_rng,
            setup.attributes,
        );
        let network = Network::new(options.network.clone(), options.nodes(), rng.fork());
        let mut counters = Counters::default();
        let nodes: Vec<Node> = (0..options.nodes())
            .map(|at| {
                let off = options.tick_rate_off_per_mille;
                let tick = TICK * (1000 - off) / 1000 + rng.below(TICK * 2 * off / 1000 + 1);
                if tick != TICK {
                    counters.add(Count::TicksOffRate);
                }
                Node::new(at, tick, rng.fork(), watch_rng.fork())
            })
            .collect();
        let clients = (0..options.clients)
            .map(|_| Client::new(options.keys, options.attributes, rng.fork()))
            .collect();
        let owners = (0..options.owners)
            .map(|number| Owner::new(number, options.keys, watch_rng.fork()))
            .collect();
        let watchers = (0..options.watchers + options.caches)
            .map(|_| Watcher::new(options.keys, watch_rng.fork()))
            .collect();
        let caches = (options.watchers..options.watchers + options.caches)
            .map(|at| (at, Cache::new(Search::draw(options.keys, &mut watch_rng))))
            .collect();
        let peers = (0..options.peers)
            .map(|number| Peer::new(number, registry_rng.fork()))
            .collect();
        let monitors = (0..options.monitors)
            .map(|_| Monitor::new(registry_rng.fork()))
            .collect();
        let disks = nodes.iter().map(|node| node.disk.clone()).collect();
        let env = Env {
            now: 0,
            queue: Queue::new(),
            network,
            ops: Vec::new(),
            check: Checker::new(disks, options.voters),
            counters,
            trace: Trace::new(setup.keep_text),
            mutant: setup.mutant,
            healed: false,
            wiped: None,
            flushed: vec![0; options.nodes()],
            options,
        };
        World {
            env,
            nodes,
            clients,
            owners,
            watchers,
            caches,
            peers,
            monitors,
            rng,
            duration: setup.duration,
            partition: 0,
            wall_ms_max: 0,
            probes: Probes::ALL,
            offline: Vec::new(),
            restored_at: None,
            settled: false,
        }
    }

    /// Runs both phases.
    pub(crate) fn run(mut self) -> End {
        for node in 0..self.env.options.voters {
            self.env.after(node as u64, Event::Start { node });
        }
        for client in 0..self.clients.len() {
            let think = self.clients[client].rng().below(SECOND);
            self.env.after(think, Event::ClientRequest { client });
        }
        for owner in 0..self.owners.len() {
            let pause = self.owners[owner].rng().below(SECOND);
            self.env.after(pause, Event::OwnerRequest { owner });
        }
        for watcher in 0..self.watchers.len() {
            let pause = self.watchers[watcher].rng.below(5 * SECOND);
            self.env.after(pause, Event::PollWatcher { watcher });
        }
        for peer in 0..self.peers.len() {
            let pause = self.peers[peer].rng.below(SECOND);
            self.env.after(pause, Event::PeerRequest { peer });
        }
        for monitor in 0..self.monitors.len() {
            let pause = self.monitors[monitor].rng.below(5 * SECOND);
            self.env.after(pause, Event::PollMonitor { monitor });
        }
        for (fault, mean) in self.env.options.faults.clone() {
            let at = self.rng.exponential(mean);
            self.env.after(at, Event::InjectFault { fault, mean });
        }
        self.env.after(self.duration, Event::Heal);
        let mut events = 0;
        while !self.settled && self.env.check.violation().is_none() {
            let Some((at, event)) = self.env.queue.pop() else {
                break;
            };
            self.env.now = at;
            self.env.count(Count::Events);
            self.handle(event);
            events += 1;
            if events > EVENTS_MAX {
                self.env
                    .check
                    .fail("a run ends", || format!("{events} events"));
            }
        }
        End {
            violation: self.env.check.violation().cloned(),
            counters: self.env.counters,
            hash: self.env.trace.hash(),
            text: self.env.trace.into_text(),
            elapsed: self.env.now,
            options: self.env.options,
        }
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Tick(run)
            | Event::Written(run)
            | Event::Apply(run)
            | Event::Reported(run)
            | Event::Maintain(run)
            | Event::Watch(run)
            | Event::WatchRequest { run, .. }
            | Event::TakeSnapshot { run, .. }
            | Event::SnapshotSent { run, .. } => self.step(run, event),
            Event::SnapshotTransfer(ship) => self.ship(ship),
            Event::Deliver { from, to, bytes } => self.deliver(from, to, bytes),
            Event::Start { node } => self.start(node),
            Event::Arrive { op, node } => self.arrive(op, node),
            Event::Return { op, result } => self.returned(op, &result),
            Event::Expire { op } => self.returned(op, &OpResult::Unknown),
            Event::ClientRequest { client } => self.next_client_request(client),
            Event::OwnerRequest { owner } => self.own(owner),
            Event::PollWatcher { watcher } => self.poll_watcher(watcher),
            Event::PeerRequest { peer } => self.coordinate(peer),
            Event::PollMonitor { monitor } => self.poll_monitor(monitor),
            Event::WatchNotice {
                watcher,
                session,
                notice,
            } => self.deliver_notice(watcher, session, &notice),
            Event::InjectFault { fault, mean } => self.inject_fault(fault, mean),
            Event::EndPartition { partition } if partition == self.partition => {
                self.env.network.end_partition()
            }
            Event::EndPartition { .. } => {}
            Event::Missed { from, to } => self.missed(from, to),
            Event::Heal => self.heal(),
            Event::Settle => self.settle(),
            Event::Repair => self.repair(),
        }
    }

    /// Runs one step of a node. Dropped if its run has ended, and deferred while the node is paused.
    fn step(&mut self, run: Run, event: Event) {
        let (env, node) = (&mut self.env, &mut self.nodes[run.node]);
        let Some(running) = node.running.as_mut().filter(|running| running.run == run) else {
            return;
        };
        if env.now < node.paused_until {
            if !std::mem::replace(&mut node.has_paused, true) {
                env.count(Count::Paused);
            }
            env.queue.push(node.paused_until, event);
            return;
        }
        let (kind, result) = match event {
            Event::Tick(_) => ("tick", running.tick(env)),
            Event::Written(_) => ("written", running.written(env)),
            Event::Apply(_) => ("apply", running.apply(env)),
            Event::Reported(_) => ("reported", running.reported(env)),
            Event::Maintain(_) => ("keep", running.maintain(env)),
            Event::Watch(_) => ("watch", running.watch(env)),
            Event::WatchRequest { from, command, .. } => {
                ("hear", running.handle_watch_request(env, from, command))
            }
            Event::TakeSnapshot { to, .. } => ("take", running.take_snapshot(env, to)),
            Event::SnapshotSent { to, delivered, .. } => {
                ("shipped", running.snapshot_sent(env, to, delivered))
            }
            other => unreachable!("no step of a run: {other:?}"),
        };
        let now = env.now;
        env.trace.event(now, kind, &[run.node as u64, run.boot]);
        if let Err(halt) = result {
            self.halted(run.node, halt);
        }
    }

    fn deliver(&mut self, from: usize, to: usize, bytes: bytes::Bytes) {
        // Messages in flight when a disk was replaced are lost with their connection.
        if self.env.refuses(from, to) {
            return;
        }
        let (env, node) = (&mut self.env, &mut self.nodes[to]);
        let Some(running) = node.running.as_mut() else {
            env.lost(from, to);
            return;
        };
        if env.now < node.paused_until {
            let at = node.paused_until;
            env.queue.push(at, Event::Deliver { from, to, bytes });
            return;
        }
        let now = env.now;
        env.trace.event(now, "deliver", &[from as u64, to as u64]);
        if let Err(halt) = running.deliver(env, &bytes) {
            self.halted(to, halt);
        }
    }

    /// Reports a lost message to its sender.
    fn missed(&mut self, from: usize, to: usize) {
        let env = &mut self.env;
        let Some(running) = self.nodes[from].running.as_mut() else {
            return;
        };
        let now = env.now;
        env.trace.event(now, "missed", &[from as u64, to as u64]);
        if let Err(halt) = running.missed(env, to) {
            self.halted(from, halt);
        }
    }

    /// Delivers a snapshot chunk to its receiver.
    fn ship(&mut self, mut ship: Box<SnapshotTransfer>) {
        let sender = self.nodes[ship.from.node].running.as_ref();
        let sends = sender.is_some_and(|running| running.run == ship.from);
        let (env, node) = (&mut self.env, &mut self.nodes[ship.to]);
        if node.running.is_some() && env.now < node.paused_until {
            env.queue
                .push(node.paused_until, Event::SnapshotTransfer(ship));
            return;
        }
        let now = env.now;
        let remaining = ship.chunks.len() as u64;
        env.trace.event(now, "ship", &[ship.to as u64, remaining]);
        let Some(running) = node.running.as_mut() else {
            env.shipped(&ship, false);
            return;
        };
        if !sends {
            running.drop_stage(&ship);
            return;
        }
        match running.receive(env, &mut ship) {
            Ok(Received::More) => env.ship(ship),
            Ok(Received::Whole) => env.shipped(&ship, true),
            Ok(Received::Refused) => {
                // A disk failure while staging a snapshot leaves the live state intact.
                if let Some(fault) = node.disk_failed() {
                    env.count(disk_fault(fault));
                    node.fails_at = None;
                }
                env.shipped(&ship, false);
            }
            Err(halt) => {
                env.shipped(&ship, false);
                self.halted(ship.to, halt);
            }
        }
    }

    fn next_client_request(&mut self, client: usize) {
        let is_healed = self.env.healed;
        if is_healed && self.probes.are_over() {
            return;
        }
        let nodes = if is_healed {
            self.serving()
        } else {
            (0..self.nodes.len()).collect()
        };
        let unique = self.env.ops.len() as u64;
        let state = &mut self.clients[client];
        let Probes { writes, reads } = self.probes;
        let writes = writes > 0 && (reads == 0 || unique.is_multiple_of(2));
        let request = if is_healed {
            state.probe(unique, writes)
        } else {
            state.request(unique)
        };
        let seen = state.seen;
        let node = *state.rng().pick(&nodes);
        let op = self.env.invoke(Requester::Client(client), request, seen);
        let delay = self.env.options.network.delay_min;
        self.env.after(delay, Event::Arrive { op, node });
        self.env.after(REQUEST_TIMEOUT, Event::Expire { op });
    }

    fn arrive(&mut self, op: OpId, node: usize) {
        let (env, target) = (&mut self.env, &mut self.nodes[node]);
        if target.running.is_some() && env.now < target.paused_until {
            env.queue
                .push(target.paused_until, Event::Arrive { op, node });
            return;
        }
        let now = env.now;
        env.trace.event(now, "arrive", &[op as u64, node as u64]);
        let Some(running) = target.running.as_mut() else {
            // The connection is refused.
            env.respond(op, OpResult::NotApplied, &mut self.rng);
            return;
        };
        if let Err(halt) = running.arrive(env, op) {
            self.halted(node, halt);
        }
    }

    /// Delivers a result to its client. Only the first counts.
    fn returned(&mut self, id: OpId, result: &OpResult) {
        let env = &mut self.env;
        if env.ops[id].done {
            return;
        }
        env.ops[id].done = true;
        let (now, invoked) = (env.now, env.ops[id].invoked);
        env.trace.event(now, "return", &[id as u64, invoked]);
        env.check.answered(id, &env.ops[id], result);
        let client = match env.ops[id].requester {
            Requester::Client(client) => client,
            Requester::Owner(owner) => return self.owner_result(owner, id, result),
            Requester::Peer(peer) => return self.peer_result(peer, id, result),
            Requester::Node(run) => {
                let running = self.nodes[run.node].running.as_mut();
                if let Some(running) = running.filter(|running| running.run == run) {
                    running.decided(env, id, result);
                }
                return;
            }
        };
        let writes = matches!(env.ops[id].request, Request::Write(_));
        match result {
            OpResult::Written { .. } => env.count(Count::WritesAcknowledged),
            OpResult::NotApplied if writes => env.count(Count::WritesNotApplied),
            OpResult::Unknown if writes => env.count(Count::WritesUnknown),
            _ => {}
        }
        if env.healed && invoked > self.duration {
            self.probes.answered(result);
        }
        let state = &mut self.clients[client];
        if let Some(revision) = observed_revision(result) {
            state.seen = state.seen.max(revision);
        }
        if let OpResult::Read {
            response: Ok(response),
            ..
        } = result
        {
            state.learn(response);
        }
        // Short think times after healing, because the probes have a deadline.
        let think_mean = if env.healed {
            env.options.think_mean.min(50 * MILLI)
        } else {
            env.options.think_mean
        };
        let think = state.rng().exponential(think_mean);
        env.after(think, Event::ClientRequest { client });
    }
}
