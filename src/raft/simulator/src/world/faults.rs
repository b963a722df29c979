//! Fault injection, and the restart of crashed nodes.

use super::{Event, World};
use crate::counters::Count;
use crate::node::{CrashPoint, Halt};
use crate::options::Fault;
use crate::queue::{MILLI, Micros, SECOND};
use storage::{Crash, Fault as DiskFault};

/// A scheduled disk fault occurs within this many operations.
const OPERATIONS_AHEAD: u64 = 40;

impl World {
    /// Injects one fault and schedules the next of its kind.
    pub(super) fn inject_fault(&mut self, fault: Fault, mean: Micros) {
        if self.env.healed {
            return;
        }
        let next = 1 + self.rng.exponential(mean);
        self.env.after(next, Event::InjectFault { fault, mean });
        let node = usize::try_from(self.rng.below(self.nodes.len() as u64)).unwrap_or(0);
        let now = self.env.now;
        self.env
            .trace
            .event(now, "strike", &[fault as u64, node as u64]);
        match fault {
            Fault::Partition => {
                self.partition += 1;
                let leader = self.leader();
                self.env.network.partition(leader);
                let lasts = self.rng.exponential(4 * SECOND);
                let partition = self.partition;
                self.env.after(lasts, Event::EndPartition { partition });
            }
            Fault::Members => self.change_members(),
            Fault::Transfer => self.transfer(),
            Fault::Wipe => self.wipe(node),
            Fault::BitFlip => self.flip_bit(node),
            Fault::Clog => {
                let lasts = self.rng.exponential(2 * SECOND);
                self.env.network.clog(now + lasts);
            }
            Fault::Crash => self.crash(node, Count::CrashAnytime),
            Fault::PowerEverywhere => {
                let up = self.nodes.iter().filter(|node| node.running.is_some());
                if up.count() > 1 {
                    self.env.count(Count::PowerFailedEverywhere);
                }
                for node in 0..self.nodes.len() {
                    self.crash(node, Count::CrashAnytime);
                }
            }
            Fault::CrashAtStorage => self.schedule_disk_fault(node, DiskFault::PowerLoss),
            Fault::DeviceError => self.schedule_disk_fault(node, DiskFault::Io),
            Fault::DiskFull => self.schedule_disk_fault(node, DiskFault::NoSpace),
            Fault::CrashAfterSend => self.arm(node, CrashPoint::AfterSend),
            Fault::CrashBetweenBatches => self.arm(node, CrashPoint::BetweenBatches),
            Fault::Pause => {
                // Deferred events are not rescheduled on healing, so the pause must end with the fault phase.
                let until = now + self.rng.exponential(2 * SECOND);
                self.nodes[node].paused_until = until.min(self.duration);
                self.nodes[node].has_paused = false;
            }
            Fault::WallClock => {
                self.env.count(Count::WallClockJumps);
                let jump = i64::try_from(self.rng.below(7_200_000)).unwrap_or(0) - 3_600_000;
                self.nodes[node].set_wall_clock(jump);
                self.wall_ms_max = self.wall_ms_max.max(jump);
            }
        }
    }

    /// Crashes a node and corrupts its log. Opening and verifying the log, as a start does, must report that. The
    /// member is then replaced, if the others can do without it.
    fn flip_bit(&mut self, at: usize) {
        if self.nodes[at].running.is_none() {
            return;
        }
        self.stop_node(at);
        let seed = self.rng.bits();
        let Some(corrupt) = self.nodes[at].disk.with_flipped_bit(seed) else {
            return;
        };
        let opened = corrupt.open(state_machine::machine::FAMILIES);
        let verified = opened.and_then(|(_, stores)| stores.log.verify(|| true));
        let is_refused = verified.as_ref().is_err_and(storage::Error::is_corruption);
        let detail = || format!("node {}, seed {seed}: {verified:?}", at + 1);
        self.env
            .check
            .require(is_refused, "corruption is never silent", detail);
        self.env.count(Count::BitFlipsDetected);
        self.wipe(at);
    }

    fn schedule_disk_fault(&mut self, node: usize, fault: DiskFault) {
        let ahead = 1 + self.rng.below(OPERATIONS_AHEAD);
        let node = &mut self.nodes[node];
        if node.fails_at.is_none() {
            let operation = node.disk.operations() + ahead;
            node.disk.fail_at(operation, fault);
            node.fails_at = Some((operation, fault));
        }
    }

    fn arm(&mut self, node: usize, point: CrashPoint) {
        if let Some(running) = &mut self.nodes[node].running {
            running.crash_at = Some(point);
        }
    }

    /// Handles a run that halted.
    pub(super) fn halted(&mut self, node: usize, halt: Halt) {
        if let Some(fault) = self.nodes[node].disk_failed() {
            // A node stops on any disk failure, whatever it was doing.
            self.env.count(disk_fault(fault));
            self.stop_node(node);
            return;
        }
        match halt {
            Halt::Crash(point) => self.crash(
                node,
                match point {
                    CrashPoint::AfterSend => Count::CrashAfterSend,
                    CrashPoint::AfterVote => Count::CrashAfterVote,
                    CrashPoint::BetweenBatches => Count::CrashBetweenBatches,
                    CrashPoint::AtChange => Count::CrashAtChange,
                    CrashPoint::AtInstall => Count::CrashAtInstall,
                },
            ),
            halt => {
                let id = self.nodes[node].id;
                self.env
                    .check
                    .fail("a node halts only on injected faults", || {
                        format!("node {id}: {halt}")
                    });
            }
        }
    }

    fn crash(&mut self, node: usize, count: Count) {
        if self.nodes[node].running.is_some() {
            self.env.count(count);
            self.stop_node(node);
        }
    }

    /// Crashes a node and schedules its restart.
    pub(super) fn stop_node(&mut self, at: usize) {
        let now = self.env.now;
        let node = &mut self.nodes[at];
        let was_up = node.running.is_some();
        if let Some(mut running) = node.running.take() {
            if running.is_receiving() {
                self.env.count(Count::CrashWhileReceiving);
            }
            running.abandon(&mut self.env);
        }
        let crash = match self.rng.below(4) {
            0 => Crash::Killed(self.rng.bits()),
            1 => Crash::LoseUnsynced,
            _ => Crash::Seeded(self.rng.bits()),
        };
        let loss = node.disk.crash(crash);
        match crash {
            Crash::Killed(_) if was_up => self.env.count(Count::ProcessKilled),
            _ if loss.is_partial => self.env.count(Count::TailTorn),
            _ if loss.bytes > 0 => self.env.count(Count::UnsyncedLost),
            _ => {}
        }
        node.disk.heal();
        (node.fails_at, node.paused_until) = (None, 0);
        self.env.trace.event(now, "fall", &[at as u64]);
        let down = if self.env.healed || self.rng.chance(600) {
            self.rng.below(200 * MILLI)
        } else {
            self.rng.exponential(3 * SECOND)
        };
        self.env.after(1 + down, Event::Start { node: at });
    }

    /// Starts a node.
    pub(super) fn start(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        if node.running.is_some() || node.gone || node.stays_down {
            return;
        }
        let again = self.env.options.crash_during_start_per_mille;
        if !self.env.healed && node.fails_at.is_none() && self.rng.chance(again) {
            let operation = node.disk.operations() + 1 + self.rng.below(3);
            node.disk.fail_at(operation, DiskFault::PowerLoss);
            node.fails_at = Some((operation, DiskFault::PowerLoss));
        }
        let now = self.env.now;
        let result = node.start(&mut self.env);
        self.env.trace.event(now, "start", &[at as u64, node.boot]);
        if let Err(halt) = result {
            if node.disk_failed().is_some() {
                self.env.count(Count::CrashDuringStart);
            }
            self.halted(at, halt);
        }
    }
}

/// The counter for a disk fault that occurred.
pub(super) fn disk_fault(fault: DiskFault) -> Count {
    match fault {
        DiskFault::PowerLoss => Count::CrashAtStorage,
        DiskFault::Io => Count::DeviceErrors,
        DiskFault::NoSpace => Count::DiskFull,
    }
}
