//! A leader's decisions about its ISR, from the positions that the status hook reports. No I/O and no clock.
//!
//! The center may elect any member of the ISR, so a follower joins in this order:
//!
//! 1. It catches up, and becomes [required](Isr::required): the `lead` hook tells the program to wait for it.
//! 2. After that hook, the leader's position is noted. Every record committed without the follower lies before it.
//! 3. Once the follower has reached that position, it is proposed.
//!
//! A follower leaves in the opposite order: it stays required until the center has removed it.

use crate::model::assignment::Assignment;
use crate::model::clock::Time;
use crate::model::sample::ShardStatus;
use placement_client::cluster::IsrMember;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The state of one leader epoch.
#[derive(Debug)]
pub struct Isr {
    me: IsrMember,
    lag_max: Duration,
    leader_epoch: u64,
    followers: BTreeMap<u32, Follower>,
    proposal: Option<Proposal>,
}

/// An ISR that the center may already have accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposal {
    pub leader_epoch: u64,
    /// The shard epoch that it is based on.
    pub shard_epoch: u64,
    pub members: Vec<IsrMember>,
}

#[derive(Debug)]
struct Follower {
    /// The follower's node epoch. Progress does not carry over to another run.
    epoch: u64,
    /// The leader's position that it has to reach next, and when the leader was there.
    target: u64,
    target_time: Time,
    /// The latest time whose records it is known to have, or when tracking began.
    caught_up_at: Time,
    phase: Phase,
}

/// The progress of a follower towards the ISR.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// Behind, or already in the ISR.
    Idle,
    /// A learner that has caught up. The center has to make it a replica first.
    CompleteLearner,
    /// Required, but the program does not know it yet.
    Announced,
    /// The program waits for it. It has to reach this position.
    Barrier(u64),
    Ready,
}

impl Isr {
    pub fn new(me: IsrMember, lag_max: Duration) -> Isr {
        Isr {
            me,
            lag_max,
            leader_epoch: 0,
            followers: BTreeMap::new(),
            proposal: None,
        }
    }

    /// Forgets what the latest state of the shard has outdated. Call it before the other methods.
    pub fn update(&mut self, assignment: &Assignment) {
        let shard = &assignment.shard;
        if std::mem::replace(&mut self.leader_epoch, shard.leader_epoch) != shard.leader_epoch {
            self.followers.clear();
        }
        // A proposal that is based on another shard epoch is part of the state by now, or void.
        self.proposal
            .take_if(|it| it.shard_epoch != shard.shard_epoch);
        self.followers.retain(|node, follower| {
            let peer = assignment.peers.get(node);
            if shard.isr.contains(node) || peer.is_some_and(|peer| peer.is_stopping) {
                follower.phase = Phase::Idle;
            }
            peer.is_some_and(|peer| peer.is_live && peer.epoch == follower.epoch)
        });
    }

    /// Notes that there was no status to observe until `now`. A follower that has reached its target meanwhile must not
    /// count as having taken all that time.
    pub fn resume(&mut self, now: Time) {
        for follower in self.followers.values_mut() {
            follower.target_time = now;
        }
    }

    /// Notes that the program leads from `now` on. If it has paused within the epoch, no follower could keep up.
    pub fn begin(&mut self, now: Time) {
        self.resume(now);
        for follower in self.followers.values_mut() {
            follower.caught_up_at = now;
        }
    }

    /// The followers that must have a record before it is committed.
    pub fn required(&self, assignment: &Assignment) -> BTreeSet<u32> {
        let proposed = self.proposal.iter().flat_map(|it| &it.members);
        let joining = self.followers.iter().filter(|(_, it)| it.is_joining());
        let mut required: BTreeSet<u32> = assignment.shard.isr.iter().copied().collect();
        required.extend(proposed.map(|member| member.node));
        required.extend(joining.map(|(node, _)| *node));
        required.remove(&self.me.node);
        required
    }

    /// Takes in a status from time `now`, when the program was already waiting for the followers in `awaited`.
    pub fn observe(
        &mut self,
        assignment: &Assignment,
        status: &ShardStatus,
        awaited: &BTreeSet<u32>,
        now: Time,
    ) {
        let Some(end) = status.position else { return };
        let shard = &assignment.shard;
        for (node, peer) in assignment.peers.iter().filter(|(_, peer)| peer.is_live) {
            let follower = self.followers.entry(*node).or_insert(Follower {
                epoch: peer.epoch,
                target: end,
                target_time: now,
                caught_up_at: now,
                phase: Phase::Idle,
            });
            let position = status.followers.get(&peer.address).copied();
            let has_advanced = position.is_some_and(|it| follower.advance(it, end, now));
            let may_join = !shard.isr.contains(node)
                && !peer.is_stopping
                && !peer.shares_address
                && !shard.recovering;
            follower.phase = match follower.phase {
                _ if !may_join || now.saturating_sub(follower.caught_up_at) > self.lag_max => {
                    Phase::Idle
                }
                Phase::Idle | Phase::CompleteLearner if !has_advanced => Phase::Idle,
                _ if shard.learners.contains(node) => Phase::CompleteLearner,
                Phase::Idle | Phase::CompleteLearner => Phase::Announced,
                Phase::Announced if awaited.contains(node) => Phase::Barrier(end),
                phase => phase,
            };
            if matches!(follower.phase, Phase::Barrier(barrier) if position >= Some(barrier)) {
                follower.phase = Phase::Ready;
            }
        }
        if self.proposal.is_none() {
            self.proposal = self.propose(assignment, now);
        }
    }

    fn propose(&self, assignment: &Assignment, now: Time) -> Option<Proposal> {
        let shard = &assignment.shard;
        let belongs = |(node, follower): &(&u32, &Follower)| {
            if shard.isr.contains(node) {
                now.saturating_sub(follower.caught_up_at) <= self.lag_max
            } else {
                follower.phase == Phase::Ready
            }
        };
        let followers = self.followers.iter().filter(belongs);
        let mut members: Vec<IsrMember> = followers.map(member).collect();
        members.push(self.me);
        let is_unchanged = members.len() == shard.isr.len()
            && members.iter().all(|it| shard.isr.contains(&it.node));
        (!is_unchanged).then_some(Proposal {
            leader_epoch: shard.leader_epoch,
            shard_epoch: shard.shard_epoch,
            members,
        })
    }

    /// The proposal to send. It stays until the shard changes or it is [withdrawn](Isr::withdraw).
    pub fn proposal(&self) -> Option<&Proposal> {
        self.proposal.as_ref()
    }

    /// Forgets a proposal that the center has certainly not accepted.
    pub fn withdraw(&mut self, proposal: &Proposal) {
        self.proposal.take_if(|it| it == proposal);
    }

    /// The learners to report as caught up.
    pub fn complete_learners(&self) -> Vec<IsrMember> {
        let followers = self.followers.iter();
        let complete = followers.filter(|(_, it)| it.phase == Phase::CompleteLearner);
        complete.map(member).collect()
    }
}

fn member((node, follower): (&u32, &Follower)) -> IsrMember {
    IsrMember {
        node: *node,
        epoch: follower.epoch,
    }
}

impl Follower {
    /// Records its position, and returns whether it has reached its target. Under steady writes a follower is never at
    /// the leader's `end`, so it is measured against an earlier one.
    fn advance(&mut self, position: u64, end: u64, now: Time) -> bool {
        if position < self.target {
            return false;
        }
        self.caught_up_at = if position >= end {
            now
        } else {
            self.target_time
        };
        (self.target, self.target_time) = (end, now);
        true
    }

    fn is_joining(&self) -> bool {
        !matches!(self.phase, Phase::Idle | Phase::CompleteLearner)
    }
}

#[cfg(test)]
mod tests;
