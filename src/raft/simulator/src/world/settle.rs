//! The second phase, without faults. First a minority of voters stays down or partitioned, and the rest must serve
//! without them. Then they return, and all nodes must converge to the same state. Both have a deadline.

use super::{Event, SETTLE_EVERY, World};
use crate::counters::Count;
use crate::node::Node;
use crate::ops::OpResult;
use crate::queue::{MILLI, Micros, SECOND};
use state_machine::machine;
use storage::{Order, Read};

/// Virtual time in which the requests of [`Probes`] must succeed.
const SERVE_WITHIN: Micros = 15 * SECOND;
/// Virtual time within which the whole cluster must then converge.
const SETTLE_WITHIN: Micros = 90 * SECOND;
/// Upper bound on housekeeping steps.
const HOUSEKEEPING_MAX: u32 = 100_000;

/// Requests made after the fault phase that still have to succeed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Probes {
    pub(super) writes: u32,
    pub(super) reads: u32,
}

impl Probes {
    pub(super) const ALL: Probes = Probes {
        writes: 10,
        reads: 10,
    };

    pub(super) fn are_over(self) -> bool {
        (self.writes, self.reads) == (0, 0)
    }

    /// Counts a successful result.
    pub(super) fn answered(&mut self, result: &OpResult) {
        let remaining = match result {
            OpResult::Written { .. } => &mut self.writes,
            OpResult::Read {
                response: Ok(_), ..
            } => &mut self.reads,
            _ => return,
        };
        *remaining = remaining.saturating_sub(1);
    }
}

impl World {
    pub(super) fn heal(&mut self) {
        self.env.healed = true;
        self.env.network.heal();
        // Keeps a pending end of an earlier partition from ending the next one.
        self.partition += 1;
        for node in &mut self.nodes {
            node.disk.heal();
            (node.fails_at, node.paused_until) = (None, 0);
            if let Some(running) = &mut node.running {
                running.crash_at = None;
            }
            // The simulated log time stands still until the leader's clock has reached the newest timestamp.
            if self.env.options.attributes {
                node.set_wall_clock(self.wall_ms_max);
            }
        }
        self.keep_minority_offline();
        self.start_all();
        self.env.after(SETTLE_EVERY, Event::Settle);
    }

    /// Keeps a minority of the voters down or partitioned.
    fn keep_minority_offline(&mut self) {
        let members = self.env.check.members();
        let mut voters = members.voters.clone();
        // A voter that knows only an earlier membership needs a majority of that one.
        let is_settled = members.outgoing.is_empty()
            && self.membership_is_flushed()
            && !self.env.check.may_change_members()
            && self.next_repair().is_none();
        let away_max = if is_settled {
            (voters.len() as u64).saturating_sub(1) / 2
        } else {
            0
        };
        for _ in 0..self.rng.between(away_max.min(1), away_max) {
            let draw = self.rng.below(voters.len() as u64);
            let id = voters.swap_remove(usize::try_from(draw).unwrap_or(0));
            self.offline.push(node_index(id));
            self.env.count(Count::VotersKeptOffline);
        }
        if self.rng.chance(500) {
            self.env.network.cut_off(&self.offline);
        } else {
            for at in self.offline.clone() {
                self.nodes[at].stays_down = true;
                self.stop_node(at);
            }
        }
    }

    /// The voters that must serve in the meantime.
    pub(super) fn serving(&self) -> Vec<usize> {
        let voters = self.env.check.members().voters.iter();
        let is_offline = |at: &usize| self.offline.contains(at) || self.env.wiped == Some(*at);
        voters
            .map(|id| node_index(*id))
            .filter(|at| !is_offline(at))
            .collect()
    }

    /// Restarts the stopped nodes soon, instead of at the time drawn during the fault phase.
    fn start_all(&mut self) {
        for node in 0..self.nodes.len() {
            if self.nodes[node].running.is_none() && self.nodes[node].boot > 0 {
                let soon = self.rng.below(200 * MILLI);
                self.env.after(soon, Event::Start { node });
            }
        }
    }

    /// Brings the offline voters back.
    fn restore_minority(&mut self) {
        self.restored_at = Some(self.env.now);
        self.env.network.end_partition();
        for node in &mut self.nodes {
            node.stays_down = false;
        }
        self.start_all();
    }

    /// Checks whether the cluster has converged.
    pub(super) fn settle(&mut self) {
        let now = self.env.now;
        match self.restored_at {
            None if self.probes.are_over() => self.restore_minority(),
            None if now > self.duration + SERVE_WITHIN => {
                return self.fail_to_settle("a majority serves alone");
            }
            Some(_) if self.is_quiescent() => {
                self.settled = true;
                (0..self.watchers.len()).for_each(|watcher| self.finish_watch(watcher));
                return self.compare_states();
            }
            Some(restored_at) if now > restored_at + SETTLE_WITHIN => {
                return self.fail_to_settle("a healed cluster converges");
            }
            _ => {}
        }
        self.env.after(SETTLE_EVERY, Event::Settle);
    }

    fn fail_to_settle(&mut self, rule: &'static str) {
        let (probes, offline) = (self.probes, &self.offline);
        let nodes: Vec<String> = self.nodes.iter().map(describe).collect();
        let revision = self.env.check.revision();
        let watchers = self.watchers.iter();
        let watchers: Vec<_> = watchers
            .filter(|watcher| !watcher.has_seen(revision))
            .collect();
        let registry = self.env.check.coordination().registry().revision();
        let monitors = self.monitors.iter();
        let monitors = monitors.filter(|monitor| !monitor.has_seen(registry));
        let (monitors, has_leases) = (monitors.count(), !self.env.check.has_no_lease());
        let has_deadlines = !self.env.check.has_no_deadline();
        self.env.check.fail(rule, || {
            format!(
                "{monitors} monitors lag; leases are left: {has_leases}; \
                 deadlines are left: {has_deadlines}; {probes:?} are left; \
                 {offline:?} were offline; {nodes:?}; at revision {revision}; {watchers:?}"
            )
        });
    }

    fn is_quiescent(&self) -> bool {
        let last = self.env.check.committed_index();
        let members = self.env.check.members();
        let mut nodes = self.nodes.iter();
        let revision = self.env.check.revision();
        let mut watchers = self.watchers.iter();
        let registry = self.env.check.coordination().registry().revision();
        self.env.check.has_no_lease()
            && self.env.check.has_no_deadline()
            && watchers.all(|watcher| watcher.has_seen(revision))
            && self
                .monitors
                .iter()
                .all(|monitor| monitor.has_seen(registry))
            && members.outgoing.is_empty()
            && nodes.all(|node| {
                !members.contains(node.id)
                    || node.running.as_ref().is_some_and(|running| {
                        running.is_quiescent()
                            && running.core.applied_index() == last
                            && running.core.last_index() == last
                    })
            })
    }

    /// Checks that all nodes hold the same bytes.
    fn compare_states(&mut self) {
        let mut states = Vec::new();
        let members = self.env.check.members().clone();
        let nodes = self.nodes.iter_mut();
        for node in nodes.filter(|node| members.contains(node.id)) {
            if let Some(running) = &mut node.running {
                for _ in 0..HOUSEKEEPING_MAX {
                    match running.housekeep() {
                        Ok(true) => {}
                        Ok(false) => break,
                        Err(halt) => {
                            self.env
                                .check
                                .fail("housekeeping works", || halt.to_string());
                            return;
                        }
                    }
                }
            }
            if let Some(running) = &node.running {
                self.env.check.compare_registry(node.id, running.registry());
                running.check_indexes(&mut self.env);
            }
            states.push(contents(node));
        }
        let equal = states.windows(2).all(|pair| pair[0] == pair[1]);
        self.env
            .check
            .require(equal, "all nodes hold the same bytes", || {
                let first = states.first();
                let other = states.iter().position(|state| Some(state) != first);
                format!("node 1 and node {:?} differ", other.map(|at| at + 1))
            });
    }
}

/// The node index of a member id.
fn node_index(id: u64) -> usize {
    usize::try_from(id - 1).expect("there are a few nodes")
}

/// Every row of a node as column family, key and value.
fn contents(node: &Node) -> Vec<(&'static str, Vec<u8>, Vec<u8>)> {
    let mut all = Vec::new();
    let Some(running) = &node.running else {
        return all;
    };
    let view = running.state.view();
    for family in machine::FAMILIES {
        let Ok(mut cursor) = view.scan(*family, &[], None, Order::Forward) else {
            return all;
        };
        while let Some((key, value)) = cursor.entry() {
            all.push((family.0, key.to_vec(), value.to_vec()));
            if cursor.advance().is_err() {
                return all;
            }
        }
    }
    all
}

fn describe(node: &Node) -> String {
    match &node.running {
        Some(running) => format!(
            "{}: {:?} of term {}, log {}..={}, committed {}, applied {}, voters {:?} {:?}, learners {:?}, revision {}",
            node.id,
            running.core.role(),
            running.core.term(),
            running.core.first_index(),
            running.core.last_index(),
            running.core.committed_index(),
            running.core.applied_index(),
            running.core.voters(),
            running.core.outgoing(),
            running.core.learners(),
            running.revision(),
        ),
        None => format!("{}: {}", node.id, if node.gone { "gone" } else { "down" }),
    }
}
