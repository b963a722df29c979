//! The simulated world: nodes, network, clients and faults on one virtual clock, on one thread. A run has
//! two phases: first faults strike while clients work, then everything heals, a few voters later than the rest, and
//! the cluster must serve and come to rest with nothing lost.

mod env;
mod faults;
mod members;
mod peers;
mod settle;
mod watchers;

pub(crate) use env::{Around, Event, Run};

use crate::check::{Checker, Violation, learnt};
use crate::counters::{Count, Counters};
use crate::monitor::Monitor;
use crate::mutant::Mutant;
use crate::network::Network;
use crate::node::{Node, Received, Ship, TICK};
use crate::ops::{Answer, Asker, OpId};
use crate::options::Options;
use crate::owner::Owner;
use crate::peer::Peer;
use crate::queue::{MILLI, Micros, Queue, SECOND};
use crate::rng::Dice;
use crate::trace::Trace;
use crate::watcher::Watcher;
use crate::workload::{Client, Request};
use faults::disk_fault;
use settle::Probes;

/// After this time a client gives up.
const EXPIRE: Micros = 5 * SECOND;
/// Time between two looks at whether everything has come to rest.
const SETTLE_EVERY: Micros = 100 * MILLI;
/// Events of one run, far more than any run has: a run that does not end is a finding.
const EVENTS_MAX: u64 = 20_000_000;

/// What a run is told.
#[derive(Clone)]
pub(crate) struct Setup {
    pub(crate) seed: u64,
    /// Length of the phase of faults.
    pub(crate) duration: Micros,
    pub(crate) keep_text: bool,
    pub(crate) mutant: Option<Mutant>,
}

/// What a run came to.
pub(crate) struct End {
    pub(crate) options: Options,
    pub(crate) violation: Option<Violation>,
    pub(crate) counters: Counters,
    pub(crate) hash: u64,
    pub(crate) text: Option<String>,
    pub(crate) elapsed: Micros,
}

/// The world.
pub(crate) struct World {
    around: Around,
    nodes: Vec<Node>,
    clients: Vec<Client>,
    owners: Vec<Owner>,
    watchers: Vec<Watcher>,
    peers: Vec<Peer>,
    monitors: Vec<Monitor>,
    dice: Dice,
    duration: Micros,
    partition: u64,
    /// Successes still to be seen after healing.
    probes: Probes,
    /// Voters that stay down or cut off when the faults are over, until the others have served.
    away: Vec<usize>,
    /// When the last voter came back after the faults.
    united_at: Option<Micros>,
    settled: bool,
}

impl World {
    pub(crate) fn new(setup: &Setup) -> Self {
        let mut dice = Dice::new(setup.seed);
        // Watchers change nothing for others, so they draw from a stream of their own: with them or without, the rest
        // of a run is the same.
        let mut aside = Dice::new(!setup.seed);
        let mut apart = Dice::new(setup.seed.rotate_left(32));
        let options = Options::draw(&mut dice, &mut aside, &mut apart);
        let network = Network::new(options.network.clone(), options.nodes(), dice.fork());
        let mut counters = Counters::default();
        let nodes: Vec<Node> = (0..options.nodes())
            .map(|at| {
                let off = options.tick_rate_off_per_mille;
                let tick = TICK * (1000 - off) / 1000 + dice.below(TICK * 2 * off / 1000 + 1);
                if tick != TICK {
                    counters.add(Count::TicksOffRate);
                }
                Node::new(at, tick, (dice.fork(), aside.fork()))
            })
            .collect();
        let clients = (0..options.clients)
            .map(|_| Client::new(options.keys, dice.fork()))
            .collect();
        let owners = (0..options.owners)
            .map(|number| Owner::new(number, options.keys, aside.fork()))
            .collect();
        let watchers = (0..options.watchers)
            .map(|_| Watcher::new(options.keys, aside.fork()))
            .collect();
        let peers = (0..options.peers)
            .map(|number| Peer::new(number, apart.fork()))
            .collect();
        let monitors = (0..options.monitors)
            .map(|_| Monitor::new(apart.fork()))
            .collect();
        let disks = nodes.iter().map(|node| node.disk.clone()).collect();
        let around = Around {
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
            around,
            nodes,
            clients,
            owners,
            watchers,
            peers,
            monitors,
            dice,
            duration: setup.duration,
            partition: 0,
            probes: Probes::ALL,
            away: Vec::new(),
            united_at: None,
            settled: false,
        }
    }

    /// Runs both phases.
    pub(crate) fn run(mut self) -> End {
        for node in 0..self.around.options.voters {
            self.around.after(node as u64, Event::Start { node });
        }
        for client in 0..self.clients.len() {
            let think = self.clients[client].dice().below(SECOND);
            self.around.after(think, Event::Ask { client });
        }
        for owner in 0..self.owners.len() {
            let pause = self.owners[owner].dice().below(SECOND);
            self.around.after(pause, Event::Own { owner });
        }
        for watcher in 0..self.watchers.len() {
            let pause = self.watchers[watcher].dice.below(5 * SECOND);
            self.around.after(pause, Event::Attend { watcher });
        }
        for peer in 0..self.peers.len() {
            let pause = self.peers[peer].dice.below(SECOND);
            self.around.after(pause, Event::Coordinate { peer });
        }
        for monitor in 0..self.monitors.len() {
            let pause = self.monitors[monitor].dice.below(5 * SECOND);
            self.around.after(pause, Event::Follow { monitor });
        }
        for (fault, mean) in self.around.options.faults.clone() {
            let at = self.dice.around(mean);
            self.around.after(at, Event::Strike { fault, mean });
        }
        self.around.after(self.duration, Event::Heal);
        let mut events = 0;
        while !self.settled && self.around.check.violation().is_none() {
            let Some((at, event)) = self.around.queue.pop() else {
                break;
            };
            self.around.now = at;
            self.around.count(Count::Events);
            self.handle(event);
            events += 1;
            if events > EVENTS_MAX {
                self.around
                    .check
                    .fail("a run ends", || format!("{events} events"));
            }
        }
        End {
            violation: self.around.check.violation().cloned(),
            counters: self.around.counters,
            hash: self.around.trace.hash(),
            text: self.around.trace.into_text(),
            elapsed: self.around.now,
            options: self.around.options,
        }
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Tick(run)
            | Event::Written(run)
            | Event::Apply(run)
            | Event::Reported(run)
            | Event::Keep(run)
            | Event::Watch(run)
            | Event::Hear { run, .. }
            | Event::TakeSnapshot { run, .. }
            | Event::Shipped { run, .. } => self.step(run, event),
            Event::Ship(ship) => self.ship(ship),
            Event::Deliver { from, to, bytes } => self.deliver(from, to, bytes),
            Event::Start { node } => self.start(node),
            Event::Arrive { op, node } => self.arrive(op, node),
            Event::Return { op, answer } => self.returned(op, &answer),
            Event::Expire { op } => self.returned(op, &Answer::Unknown),
            Event::Ask { client } => self.ask_next(client),
            Event::Own { owner } => self.own(owner),
            Event::Attend { watcher } => self.attend(watcher),
            Event::Coordinate { peer } => self.coordinate(peer),
            Event::Follow { monitor } => self.follow(monitor),
            Event::Told {
                watcher,
                session,
                notice,
            } => self.told(watcher, session, &notice),
            Event::Strike { fault, mean } => self.strike(fault, mean),
            Event::Mend { partition } if partition == self.partition => self.around.network.mend(),
            Event::Mend { .. } => {}
            Event::Missed { from, to } => self.missed(from, to),
            Event::Heal => self.heal(),
            Event::Settle => self.settle(),
            Event::Repair => self.repair(),
        }
    }

    /// A step of a run, unless it is over or the node is paused.
    fn step(&mut self, run: Run, event: Event) {
        let (around, node) = (&mut self.around, &mut self.nodes[run.node]);
        let Some(running) = node.running.as_mut().filter(|running| running.run == run) else {
            return;
        };
        if around.now < node.paused_until {
            if !std::mem::replace(&mut node.has_paused, true) {
                around.count(Count::Paused);
            }
            around.queue.push(node.paused_until, event);
            return;
        }
        let (kind, result) = match event {
            Event::Tick(_) => ("tick", running.tick(around)),
            Event::Written(_) => ("written", running.written(around)),
            Event::Apply(_) => ("apply", running.apply(around)),
            Event::Reported(_) => ("reported", running.reported(around)),
            Event::Keep(_) => ("keep", running.keep(around)),
            Event::Watch(_) => ("watch", running.watch(around)),
            Event::Hear { from, ask, .. } => ("hear", running.hear(around, from, ask)),
            Event::TakeSnapshot { to, .. } => ("take", running.take_snapshot(around, to)),
            Event::Shipped { to, delivered, .. } => {
                ("shipped", running.snapshot_sent(around, to, delivered))
            }
            other => unreachable!("no step of a run: {other:?}"),
        };
        let now = around.now;
        around.trace.event(now, kind, &[run.node as u64, run.boot]);
        if let Err(halt) = result {
            self.halted(run.node, halt);
        }
    }

    fn deliver(&mut self, from: usize, to: usize, bytes: bytes::Bytes) {
        // What was on its way when a disk was replaced ended with its connection.
        if self.around.refuses(from, to) {
            return;
        }
        let (around, node) = (&mut self.around, &mut self.nodes[to]);
        let Some(running) = node.running.as_mut() else {
            around.lost(from, to);
            return;
        };
        if around.now < node.paused_until {
            let at = node.paused_until;
            around.queue.push(at, Event::Deliver { from, to, bytes });
            return;
        }
        let now = around.now;
        around
            .trace
            .event(now, "deliver", &[from as u64, to as u64]);
        if let Err(halt) = running.deliver(around, &bytes) {
            self.halted(to, halt);
        }
    }

    /// A node learns that a message of its did not arrive.
    fn missed(&mut self, from: usize, to: usize) {
        let around = &mut self.around;
        let Some(running) = self.nodes[from].running.as_mut() else {
            return;
        };
        let now = around.now;
        around.trace.event(now, "missed", &[from as u64, to as u64]);
        if let Err(halt) = running.missed(around, to) {
            self.halted(from, halt);
        }
    }

    /// A chunk of a snapshot reaches its receiver.
    fn ship(&mut self, mut ship: Box<Ship>) {
        let sender = self.nodes[ship.from.node].running.as_ref();
        let sends = sender.is_some_and(|running| running.run == ship.from);
        let (around, node) = (&mut self.around, &mut self.nodes[ship.to]);
        if node.running.is_some() && around.now < node.paused_until {
            around.queue.push(node.paused_until, Event::Ship(ship));
            return;
        }
        let now = around.now;
        let left = ship.chunks.len() as u64;
        around.trace.event(now, "ship", &[ship.to as u64, left]);
        let Some(running) = node.running.as_mut() else {
            around.shipped(&ship, false);
            return;
        };
        if !sends {
            running.drop_stage(&ship);
            return;
        }
        match running.receive(around, &mut ship) {
            Ok(Received::More) => around.ship(ship),
            Ok(Received::Whole) => around.shipped(&ship, true),
            Ok(Received::Refused) => {
                // A disk that fails under a snapshot leaves the state in use alone.
                if let Some(fault) = node.disk_failed() {
                    around.count(disk_fault(fault));
                    node.fails_at = None;
                }
                around.shipped(&ship, false);
            }
            Err(halt) => {
                around.shipped(&ship, false);
                self.halted(ship.to, halt);
            }
        }
    }

    fn ask_next(&mut self, client: usize) {
        let is_healed = self.around.healed;
        if is_healed && self.probes.are_over() {
            return;
        }
        let nodes = match is_healed {
            true => self.serving(),
            false => (0..self.nodes.len()).collect(),
        };
        let unique = self.around.ops.len() as u64;
        let asker = &mut self.clients[client];
        let Probes { writes, reads } = self.probes;
        let writes = writes > 0 && (reads == 0 || unique.is_multiple_of(2));
        let request = match is_healed {
            true => asker.probe(unique, writes),
            false => asker.request(unique),
        };
        let seen = asker.seen;
        let node = *asker.dice().pick(&nodes);
        let op = self.around.ask(Asker::Client(client), request, seen);
        let delay = self.around.options.network.delay_min;
        self.around.after(delay, Event::Arrive { op, node });
        self.around.after(EXPIRE, Event::Expire { op });
    }

    fn arrive(&mut self, op: OpId, node: usize) {
        let (around, target) = (&mut self.around, &mut self.nodes[node]);
        if target.running.is_some() && around.now < target.paused_until {
            around
                .queue
                .push(target.paused_until, Event::Arrive { op, node });
            return;
        }
        let now = around.now;
        around.trace.event(now, "arrive", &[op as u64, node as u64]);
        let Some(running) = target.running.as_mut() else {
            // The connection is refused.
            around.answer(op, Answer::NotApplied, &mut self.dice);
            return;
        };
        if let Err(halt) = running.arrive(around, op) {
            self.halted(node, halt);
        }
    }

    /// A client has its answer; the first one counts.
    fn returned(&mut self, id: OpId, answer: &Answer) {
        let around = &mut self.around;
        if around.ops[id].done {
            return;
        }
        around.ops[id].done = true;
        let (now, invoked) = (around.now, around.ops[id].invoked);
        around.trace.event(now, "return", &[id as u64, invoked]);
        around.check.answered(id, &around.ops[id], answer);
        let client = match around.ops[id].asker {
            Asker::Client(client) => client,
            Asker::Owner(owner) => return self.owner_heard(owner, id, answer),
            Asker::Peer(peer) => return self.peer_heard(peer, id, answer),
            Asker::Node(run) => {
                let running = self.nodes[run.node].running.as_mut();
                if let Some(running) = running.filter(|running| running.run == run) {
                    running.decided(around, id, answer);
                }
                return;
            }
        };
        let writes = matches!(around.ops[id].request, Request::Write(_));
        match answer {
            Answer::Written { .. } => around.count(Count::WritesAcknowledged),
            Answer::NotApplied if writes => around.count(Count::WritesNotApplied),
            Answer::Unknown if writes => around.count(Count::WritesUnknown),
            _ => {}
        }
        if around.healed && invoked > self.duration {
            self.probes.answered(answer);
        }
        let asker = &mut self.clients[client];
        if let Some(revision) = learnt(answer) {
            asker.seen = asker.seen.max(revision);
        }
        if let Answer::Read {
            response: Ok(response),
            ..
        } = answer
        {
            asker.learn(response);
        }
        // Nobody thinks for long while the time runs.
        let think_mean = match around.healed {
            true => around.options.think_mean.min(50 * MILLI),
            false => around.options.think_mean,
        };
        let think = asker.dice().around(think_mean);
        around.after(think, Event::Ask { client });
    }
}
