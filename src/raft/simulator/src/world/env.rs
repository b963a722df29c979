//! The nodes' environment: clock, network, client requests and checkers. Nodes interact only through it.

use crate::check::{CheckContext, Checker};
use crate::counters::{Count, Counters};
use crate::mutant::Mutant;
use crate::network::Network;
use crate::ops::{Op, OpId, OpResult, Requester, Run};
use crate::options::{Fault, Options};
use crate::queue::{Micros, Queue};
use crate::trace::{Trace, digest};
use crate::workload::Request;
use bytes::Bytes;
use consensus::core::{Committed, Core, Message};
use state_machine::watch::{Notice, Spec};
use std::collections::VecDeque;
use test_random::Random;

/// A scheduled event.
#[derive(Debug)]
pub(crate) enum Event {
    Tick(Run),
    /// A message arrives.
    Deliver {
        from: usize,
        to: usize,
        bytes: Bytes,
    },
    /// The write in progress completes.
    Written(Run),
    /// The apply thread runs.
    Apply(Run),
    /// Applied entries are reported to the driver.
    Reported(Run),
    /// The maintenance thread runs.
    Maintain(Run),
    /// The maintenance thread takes a snapshot for a member.
    TakeSnapshot {
        run: Run,
        to: u64,
    },
    /// The next chunk of a snapshot arrives.
    SnapshotTransfer(Box<SnapshotTransfer>),
    /// The sender of a snapshot learns the outcome.
    SnapshotSent {
        run: Run,
        to: u64,
        delivered: bool,
    },
    Start {
        node: usize,
    },
    /// A request reaches a node.
    Arrive {
        op: OpId,
        node: usize,
    },
    /// A result reaches its client.
    Return {
        op: OpId,
        result: Box<OpResult>,
    },
    /// A request times out.
    Expire {
        op: OpId,
    },
    /// The next step of repairing the cluster after a disk was replaced.
    Repair,
    /// A client makes its next request.
    ClientRequest {
        client: usize,
    },
    /// A lease owner makes its next request.
    OwnerRequest {
        owner: usize,
    },
    /// A watcher polls its connection.
    PollWatcher {
        watcher: usize,
    },
    /// A process that coordinates with others makes its next request.
    PeerRequest {
        peer: usize,
    },
    /// A monitor polls the registry.
    PollMonitor {
        monitor: usize,
    },
    /// A watcher's request reaches a node.
    WatchRequest {
        run: Run,
        /// The watcher and its connection number.
        from: (usize, u64),
        command: WatchCommand,
    },
    /// A node's watch hub runs a turn.
    Watch(Run),
    /// A notice reaches a watcher.
    WatchNotice {
        watcher: usize,
        session: u64,
        notice: Box<Notice>,
    },
    InjectFault {
        fault: Fault,
        mean: Micros,
    },
    /// A partition ends, unless a later one replaced it.
    EndPartition {
        partition: u64,
    },
    /// A node learns that one of its messages was lost.
    Missed {
        from: usize,
        to: usize,
    },
    /// The fault phase ends.
    Heal,
    /// Checks whether the cluster has converged.
    Settle,
}

/// Everything except the nodes.
pub(crate) struct Env {
    pub(crate) now: Micros,
    pub(crate) queue: Queue<Event>,
    pub(crate) network: Network,
    pub(crate) options: Options,
    pub(crate) ops: Vec<Op>,
    pub(crate) check: Checker,
    pub(crate) counters: Counters,
    pub(crate) trace: Trace,
    pub(crate) mutant: Option<Mutant>,
    /// The fault phase has ended.
    pub(crate) healed: bool,
    /// The node whose disk was replaced. The others reject it.
    pub(crate) wiped: Option<usize>,
    /// Each node's flushed applied index, which survives any crash.
    pub(crate) flushed: Vec<u64>,
}

impl Env {
    pub(crate) fn after(&mut self, delay: Micros, event: Event) {
        self.queue.push(self.now + delay, event);
    }

    pub(crate) fn has_mutant(&self, mutant: Mutant) -> bool {
        self.mutant == Some(mutant)
    }

    /// Whether traffic between two nodes is rejected because one of them was wiped.
    pub(crate) fn refuses(&mut self, from: usize, to: usize) -> bool {
        let admits = self.has_mutant(Mutant::WipedAdmitted);
        let refused = (self.wiped == Some(from) || self.wiped == Some(to)) && !admits;
        if refused {
            self.count(Count::WipedRejected);
        }
        refused
    }

    /// Sends a message from node `from`.
    pub(crate) fn send(&mut self, from: usize, message: &Message) {
        self.check.sent(from, message);
        let Some(to) = usize::try_from(message.to() - 1)
            .ok()
            .filter(|to| *to < self.options.nodes())
        else {
            return;
        };
        if self.refuses(from, to) {
            return;
        }
        let bytes = message.encode();
        let arrivals = self.network.send(from, to, self.now, &mut self.counters);
        let hash = digest(&bytes);
        self.trace
            .event(self.now, "send", &[from as u64, to as u64, hash]);
        if self.trace.keeps_text() {
            self.trace.remark(self.now, format_args!("{message:?}"));
        }
        if arrivals == [None, None] {
            self.lost(from, to);
        }
        for at in arrivals.into_iter().flatten() {
            let bytes = bytes.clone();
            self.queue.push(at, Event::Deliver { from, to, bytes });
        }
    }

    /// Handles a lost message, which the sender may notice.
    pub(crate) fn lost(&mut self, from: usize, to: usize) {
        if self.network.is_noticed() {
            let delay = self.options.network.delay_min;
            self.after(delay, Event::Missed { from, to });
        }
    }

    /// Passes a node's committed entry to the checker.
    pub(crate) fn committed(&mut self, node: usize, core: &Core, committed: &Committed) {
        let mut context = CheckContext {
            node,
            now: self.now,
            ops: &self.ops,
            counters: &mut self.counters,
        };
        self.check.committed(core, committed, &mut context);
    }

    /// Sends the next chunk of a snapshot. Losing a chunk fails the whole transfer.
    pub(crate) fn ship(&mut self, ship: Box<SnapshotTransfer>) {
        let (from, to) = (ship.from.node, ship.to);
        let refused = self.wiped == Some(from) || self.wiped == Some(to);
        let arrival = if refused {
            None
        } else {
            let [arrival, _] = self.network.send(from, to, self.now, &mut self.counters);
            arrival
        };
        match arrival {
            Some(at) => self.queue.push(at, Event::SnapshotTransfer(ship)),
            None => self.shipped(&ship, false),
        }
    }

    /// Schedules reporting the outcome of a transfer to its sender.
    pub(crate) fn shipped(&mut self, ship: &SnapshotTransfer, delivered: bool) {
        self.count(if delivered {
            Count::SnapshotsSent
        } else {
            Count::SnapshotsFailed
        });
        if self.has_mutant(Mutant::SnapshotNotReported) {
            return;
        }
        let event = Event::SnapshotSent {
            run: ship.from,
            to: ship.to as u64 + 1,
            delivered,
        };
        self.after(self.options.network.delay_min, event);
    }

    /// Registers a request from a session that has seen revision `seen`.
    pub(crate) fn invoke(&mut self, requester: Requester, request: Request, seen: i64) -> OpId {
        self.ops.push(Op {
            requester,
            request,
            floor: self.check.floor(),
            seen,
            invoked: self.now,
            attempts: 1,
            done: false,
            refused: false,
        });
        self.ops.len() - 1
    }

    /// Schedules delivery of a result to its client.
    pub(crate) fn respond(&mut self, op: OpId, result: OpResult, rng: &mut Random) {
        if matches!(result, OpResult::NotApplied) {
            self.ops[op].refused = true;
        }
        let delay = self.options.network.delay_min + rng.below(2_000);
        let result = Box::new(result);
        self.after(delay, Event::Return { op, result });
    }

    pub(crate) fn count(&mut self, count: Count) {
        self.counters.add(count);
    }
}

/// A snapshot in transit.
#[derive(Debug)]
pub(crate) struct SnapshotTransfer {
    pub(crate) from: Run,
    pub(crate) to: usize,
    /// Distinguishes attempts by the same sender.
    pub(crate) number: u64,
    pub(crate) message: Bytes,
    pub(crate) chunks: VecDeque<Bytes>,
}

/// A request from a watcher to a member.
#[derive(Clone, Debug)]
pub(crate) enum WatchCommand {
    Create(Box<Spec>),
    Cancel(i64),
    Progress,
    /// Closes the connection.
    Leave,
}
