//! Membership faults: adding, promoting, demoting, replacing and removing nodes, leadership transfers and disk wipes.
//! Changes go through the current leader, whose core may reject them.

use super::{Event, World};
use crate::counters::Count;
use crate::queue::{MILLI, SECOND};
use consensus::Role;
use consensus::core::{ChangeRefused, MemberChange};
use storage::MemoryDisk;

/// Time between two attempts to repair a cluster.
const REPAIR_EVERY: u64 = 500 * MILLI;

impl World {
    /// The running leader of the highest term.
    pub(super) fn leader(&self) -> Option<usize> {
        let leaders = self.nodes.iter().filter_map(|node| {
            let running = node.running.as_ref()?;
            (running.core.role() == Role::Leader).then(|| (running.core.term(), node.at))
        });
        leaders.max().map(|(_, at)| at)
    }

    /// Proposes a random membership change.
    pub(super) fn change_members(&mut self) {
        self.stop_removed_nodes();
        let members = self.env.check.members().clone();
        let spare = self
            .nodes
            .iter()
            .map(|node| node.id)
            .find(|id| *id > self.env.options.voters as u64 && !self.has_been_member(*id));
        let voter = *self.rng.pick(&members.voters);
        let learner = members.learners.first().copied();
        let draw = self.rng.below(10);
        let changes = match (draw, spare, learner) {
            (0..=3, Some(spare), _) => vec![MemberChange::AddLearner(spare)],
            (4..=6, _, Some(learner)) => vec![MemberChange::AddVoter(learner)],
            (7, _, Some(learner)) => {
                vec![MemberChange::AddVoter(learner), MemberChange::Remove(voter)]
            }
            (8, _, _) => vec![MemberChange::Demote(voter)],
            (9, _, _) => vec![MemberChange::Remove(voter)],
            _ => return,
        };
        self.propose_change(&changes);
    }

    /// Whether a node is or was a member, in which case it can never be added again.
    fn has_been_member(&self, id: u64) -> bool {
        self.env.check.was_member(id)
    }

    /// Shuts down some removed nodes, once every remaining voter has the removal on disk. A voter that lost it would
    /// wait for the vote of a node that is gone.
    fn stop_removed_nodes(&mut self) {
        if !self.membership_is_flushed() {
            return;
        }
        for at in 0..self.nodes.len() {
            let id = self.nodes[at].id;
            let removed = self.has_been_member(id) && !self.env.check.members().contains(id);
            if removed && !self.nodes[at].gone && self.rng.chance(500) {
                self.nodes[at].gone = true;
                self.stop_node(at);
            }
        }
    }

    /// Whether every voter has flushed the latest membership.
    pub(super) fn membership_is_flushed(&self) -> bool {
        let (members, flushed) = (self.env.check.members(), &self.env.flushed);
        members.voters.iter().all(|id| {
            let node = usize::try_from(*id - 1).ok();
            node.is_some_and(|node| flushed[node] >= members.since())
        })
    }

    /// Proposes a change on the leader and starts the nodes that it adds.
    fn propose_change(&mut self, changes: &[MemberChange]) {
        let Some(at) = self.leader() else { return };
        let env = &mut self.env;
        if env.now < self.nodes[at].paused_until {
            return;
        }
        let Some(running) = &mut self.nodes[at].running else {
            return;
        };
        match running.core.check_change(changes) {
            Ok(()) => {}
            Err(ChangeRefused::Leads) => {
                self.transfer();
                return;
            }
            Err(_) => return,
        }
        let result = running.change_members(env, changes);
        let now = env.now;
        env.trace.event(now, "change", &[at as u64]);
        for change in changes {
            if let MemberChange::AddLearner(id) = change
                && let Ok(node) = usize::try_from(*id - 1)
            {
                let soon = self.rng.below(SECOND);
                self.env.after(soon, Event::Start { node });
            }
        }
        if let Err(halt) = result {
            self.halted(at, halt);
        }
    }

    /// Asks the leader to transfer leadership.
    pub(super) fn transfer(&mut self) {
        let Some(at) = self.leader() else { return };
        let env = &mut self.env;
        let Some(running) = &mut self.nodes[at].running else {
            return;
        };
        let result = running.transfer(env);
        if let Err(halt) = result {
            self.halted(at, halt);
        }
    }

    /// Replaces a voter's disk with an empty one, at most once per run and only if the others keep a quorum.
    pub(super) fn wipe(&mut self, at: usize) {
        let members = self.env.check.members();
        let can_do_without = members.outgoing.is_empty()
            && members.voters.len() >= 3
            && members.voters.contains(&self.nodes[at].id);
        if self.env.wiped.is_some() || !can_do_without {
            return;
        }
        self.env.count(Count::Wiped);
        let disk = MemoryDisk::new();
        if self.nodes[at].running.is_some() {
            self.stop_node(at);
        }
        self.nodes[at].disk = disk.clone();
        self.env.check.wiped(at, disk);
        self.env.wiped = Some(at);
        self.env.flushed[at] = 0;
        self.env.after(REPAIR_EVERY, Event::Repair);
    }

    /// Removes the wiped member and brings in a spare to replace it.
    pub(super) fn repair(&mut self) {
        if let Some(change) = self.next_repair() {
            self.propose_change(&[change]);
            self.env.after(REPAIR_EVERY, Event::Repair);
        }
    }

    /// The next repair step, if any remains.
    pub(super) fn next_repair(&self) -> Option<MemberChange> {
        let members = self.env.check.members();
        let id = self.nodes[self.env.wiped?].id;
        let spare = self.env.options.voters as u64 + 1;
        let has_spare = self.env.options.spares > 0;
        if members.contains(id) {
            Some(MemberChange::Remove(id))
        } else if has_spare && !self.has_been_member(spare) {
            Some(MemberChange::AddLearner(spare))
        } else if has_spare && members.learners.contains(&spare) {
            Some(MemberChange::AddVoter(spare))
        } else {
            None
        }
    }
}
