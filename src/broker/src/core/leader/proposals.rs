//! The leader's reports to the center, above all its proposals for the ISR. A shard has one report in flight at a time.

use mutants::mutant;
use placement_client::cluster::IsrMember;

use super::isr::{self, FollowerStatus, LeaderStatus, Listing};
use super::progress::Progress;
use super::seal::EXPIRY_INTERVAL_MS;
use super::{Leader, Leading};
use crate::core::assertions::CHECKS_BOOKKEEPING;
use crate::core::event::Event;
use crate::core::report::{Report, Subject, Verdict};
use crate::core::shard::assignment::Assignment;
use crate::core::shard::log::ReplicaLog;
use crate::core::timing::{RETRY_MS, SCAN_MS};

/// A learner that is at most this far behind has caught up.
const CAUGHT_UP_MS: u64 = 1_000;
/// The pause after a proposal without a response. A center below data format 4 cannot void such a proposal, so it gets
/// this time to take effect.
const UNRESOLVED_MS: u64 = 2_000;

/// The leader's reports whose effect it does not know yet.
#[derive(Default)]
pub(super) struct Proposals {
    /// A report of any subject awaits its response.
    is_in_flight: bool,
    /// The members of the ISR proposal in flight.
    proposed: Vec<u32>,
    /// The members of earlier ISR proposals whose outcome is unknown.
    unresolved: Vec<u32>,
    /// The earliest time for the next report.
    next_ms: u64,
}

impl Proposals {
    /// Forgets all proposals. In a new shard epoch, each has either taken effect or become void.
    pub(super) fn settle(&mut self) {
        *self = Proposals {
            is_in_flight: self.is_in_flight,
            ..Proposals::default()
        };
    }

    /// Whether the effect of every report is known.
    pub(super) fn is_settled(&self) -> bool {
        !self.is_in_flight && self.unresolved.is_empty()
    }

    /// Whether a broker is a member of a proposal that the center may have accepted.
    pub(super) fn may_have_added(&self, node: u32) -> bool {
        self.proposed.contains(&node) && !mutant!(IgnoresProposal)
            || self.unresolved.contains(&node)
    }
}

impl Leader {
    /// Whether followers stay in the ISR although they do not respond. With a min ISR of 1, a follower that leaves the
    /// ISR can no longer be elected, although the fault may be this leader's. So it stays until a commit or a seal
    /// waits for it.
    ///
    /// A new shard that no follower has ever reached has nothing to lose, and its shrinking ISR has the center probe
    /// this broker's address.
    pub(crate) fn keeps_unresponsive_followers(
        &self,
        assignment: &Assignment,
        log: &ReplicaLog,
    ) -> bool {
        let is_sealing = !assignment.is_open() && assignment.sealed_end().is_none();
        let mut followers = self.followers.iter();
        let has_worked = log.end() > 0 || followers.any(|progress| progress.matched.is_some());
        assignment.min_isr <= 1
            && has_worked
            && assignment.shard.isr.len() > 1
            && log.committed() == log.end()
            && !is_sealing
    }
}

impl Leading<'_> {
    /// Makes the report that is due, if any.
    pub(crate) fn report(&mut self) {
        let proposals = &self.leader.proposals;
        let now_ms = self.context.now_ms;
        if self.assignment.handover.is_some()
            || proposals.is_in_flight
            || now_ms < proposals.next_ms
        {
            return;
        }
        let Some(subject) = self.due_subject() else {
            return;
        };
        self.leader.proposals.is_in_flight = true;
        match &subject {
            Subject::Isr(members) => {
                if CHECKS_BOOKKEEPING {
                    self.assert_proposal(members);
                }
                if self.is_idle() && self.awaits_lost_follower() {
                    self.context.crashes.record_idle_drop();
                }
                self.leader.proposals.proposed = members.iter().map(|member| member.node).collect();
            }
            Subject::Expired(_) => self.leader.next_expiry_ms = now_ms + EXPIRY_INTERVAL_MS,
            Subject::CaughtUp(learner) => {
                if let Some(progress) = self.leader.follower_mut(learner.node) {
                    progress.is_reported = true;
                }
            }
            Subject::Sealed(_) | Subject::Recovered => {}
        }
        self.context.events.push(Event::Report(Report {
            shard: self.log.id(),
            leader_epoch: self.assignment.shard.leader_epoch,
            shard_epoch: self.assignment.shard.shard_epoch,
            subject,
        }));
    }

    /// Asserts that a proposal for the ISR has the leader, and adds only live replicas whose logs match.
    fn assert_proposal(&self, members: &[IsrMember]) {
        assert!(members.contains(&self.context.me));
        for progress in &self.leader.followers {
            let node = progress.node();
            if !self.assignment.is_in_isr(node) && members.iter().any(|member| member.node == node)
            {
                assert!(self.assignment.shard.replicas.contains(&node));
                assert!(progress.matched.is_some() && progress.is_live(self.context));
            }
        }
    }

    /// Whether no commit, answer or deletion waits for the followers.
    fn is_idle(&self) -> bool {
        self.log.committed() == self.log.end()
            && !self.leader.holds_answers()
            && !self.awaits_floor()
    }

    fn awaits_lost_follower(&self) -> bool {
        let mut isr = self.assignment.shard.isr.iter();
        isr.any(|node| self.context.presence(*node).is_lost())
    }

    /// Drops a crashed or silent follower without waiting for the next scan, because a request has begun to wait for
    /// it.
    pub(super) fn report_if_blocked(&mut self) {
        if self.awaits_lost_follower() {
            self.report();
        }
    }

    /// The most urgent thing that the center does not know yet.
    fn due_subject(&self) -> Option<Subject> {
        if self.assignment.shard.recovering {
            let holder =
                self.leader
                    .possible_holder(self.assignment, self.log, self.machine, self.context);
            return (self.log.synced().is_some() && holder.is_none()).then_some(Subject::Recovered);
        }
        self.due_isr()
            .or_else(|| self.due_seal())
            .or_else(|| self.caught_up_learner())
    }

    /// A proposal if the ISR should change. After a proposal with an unknown outcome, even the same ISR is proposed,
    /// because a new shard epoch voids the earlier proposal.
    fn due_isr(&self) -> Option<Subject> {
        // A round or a deletion waits for a follower like a commit. An isolated leader is replaced instead.
        let awaits_round = (self.leader.holds_answers() || self.awaits_floor())
            && !self.context.contacts.is_isolated();
        let leader = LeaderStatus {
            min_isr: self.assignment.min_isr,
            is_corrupt: self.log.is_corrupt(),
            is_stopping: self.context.is_stopping(),
            keeps_crashed_followers: self.is_idle() && !self.context.crashes.allows_idle_drop(),
            keeps_silent_followers: self.is_idle(),
            keeps_unresponsive_followers: !awaits_round
                && self
                    .leader
                    .keeps_unresponsive_followers(self.assignment, self.log),
        };
        let followers = self.leader.followers.iter();
        let followers = Vec::from_iter(followers.map(|progress| self.follower_status(progress)));
        let wanted = isr::decide(leader, &followers)
            .filter_map(|(node, membership)| membership.is_member().then_some(node));
        let is_unchanged = 1 + wanted.clone().count() == self.assignment.shard.isr.len()
            && wanted.clone().all(|node| self.assignment.is_in_isr(node));
        if is_unchanged && self.leader.proposals.unresolved.is_empty() {
            return None;
        }
        let members = wanted.map(|node| IsrMember {
            node,
            epoch: self.context.peer(node).epoch,
        });
        Some(Subject::Isr(members.chain([self.context.me]).collect()))
    }

    fn follower_status(&self, progress: &Progress) -> FollowerStatus {
        let node = progress.node();
        let listing = if self.assignment.is_in_isr(node) {
            Listing::InIsr
        } else if self.assignment.shard.replicas.contains(&node) {
            Listing::OutOfSync
        } else {
            Listing::NotReplica
        };
        let needed = if mutant!(AdmitsIncomplete) {
            0
        } else {
            self.log.committed().max(self.leader.inherited)
        };
        FollowerStatus {
            node,
            listing,
            is_lagging: progress.is_lagging(self.context),
            is_complete: progress.matched >= Some(needed)
                && !progress.position.marks().lacks_producers
                && (!progress.lacks_floor(self.log.floor()) || mutant!(JoinsWithoutFloor)),
            is_failing: progress.position.is_failing,
            is_corrupt: progress.position.is_corrupt,
            is_slow: self.context.is_outlier(node),
            presence: self.context.presence(node),
            is_live: progress.is_live(self.context),
            is_stopping: self.context.peer(node).is_stopping,
        }
    }

    fn caught_up_learner(&self) -> Option<Subject> {
        let learner = self.leader.followers.iter().find(|progress| {
            self.assignment.is_learner(progress.node())
                && self.is_near(progress, CAUGHT_UP_MS)
                && progress.may_join(self.context)
                && self.has_version(progress.node())
                && !self.context.copy_rate.is_paused()
        })?;
        Some(Subject::CaughtUp(learner.member))
    }

    /// Takes the center's response to a report. An accepted ISR takes effect at once, before the layout shows it.
    pub(crate) fn resolve(&mut self, report: &Report, verdict: Verdict) {
        let shard = &mut self.assignment.shard;
        if report.leader_epoch != shard.leader_epoch {
            return;
        }
        let proposals = &mut self.leader.proposals;
        proposals.is_in_flight = false;
        if report.shard_epoch != shard.shard_epoch || self.assignment.handover.is_some() {
            return;
        }
        let proposed = std::mem::take(&mut proposals.proposed);
        match (verdict, &report.subject) {
            (Verdict::Accepted(shard_epoch), Subject::Isr(_)) => {
                proposals.settle();
                let notice = Event::isr_changed(self.log.id(), &shard.isr, &proposed);
                self.context.events.push(notice);
                shard.isr = proposed;
                // The eligible replicas are unknown until the layout shows this shard epoch.
                shard.elr.clear();
                shard.shard_epoch = shard_epoch;
            }
            (Verdict::Unknown, Subject::Isr(_)) if !mutant!(ForgetsUnansweredProposal) => {
                // A shrink begins a shard epoch in any data format, and the commits that wait for it are urgent.
                let is_urgent = self.context.silences.limit_ms.is_some()
                    && proposed.len() < shard.isr.len()
                    && (proposed.iter().chain(&proposals.unresolved))
                        .all(|node| shard.isr.contains(node));
                let pause_ms = if is_urgent { SCAN_MS } else { UNRESOLVED_MS };
                proposals.unresolved.retain(|node| !proposed.contains(node));
                proposals.unresolved.extend(proposed);
                proposals.next_ms = self.context.now_ms + pause_ms;
            }
            _ => proposals.next_ms = self.context.now_ms + RETRY_MS,
        }
        self.release_answers();
        self.advance_commit();
    }
}
