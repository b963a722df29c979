//! The leader's commit offset, and its reports to the center on who is in sync.

use placement_client::cluster::IsrMember;

use super::leader::Leader;
use super::leader::isr::{self, FollowerStatus, LeaderStatus, Listing};
use super::node::slowness::Wait;
use super::progress::Progress;
use super::replica::Replica;
use super::report::{Report, Subject, Verdict};
use super::{Context, Event, RETRY_MS, SLOW_FACTOR, mistake};

/// Commits wait for a follower outside the ISR that is at most this far behind. Under steady load, one with a slower
/// disk would otherwise never have all committed records, and so never join.
const NEAR_MS: u64 = 500;
/// Or at most this many times as far as the other replicas.
const NEAR_FACTOR: u64 = 2;
/// A follower is an outlier if it keeps taking this many times as long as they do, and is not near.
const OUTLIER_FACTOR: u64 = 4;
/// A learner that is at most this far behind has caught up.
const CAUGHT_UP_MS: u64 = 1_000;
/// The pause after a proposal without a response. A center below data format 4 cannot void it, so it gets this time to
/// take effect.
const DOUBT_MS: u64 = 2_000;

#[derive(Default)]
pub(super) struct Proposals {
    is_in_flight: bool,
    /// The members of the proposal in flight.
    proposed: Vec<u32>,
    /// Those of earlier ones whose outcome is unknown.
    doubtful: Vec<u32>,
    next_ms: u64,
}

impl Proposals {
    /// In a new shard epoch, every earlier proposal has taken effect or is void.
    pub(super) fn settle(&mut self) {
        *self = Proposals {
            is_in_flight: self.is_in_flight,
            ..Proposals::default()
        };
    }
}

impl Replica {
    /// How long the leader and its quickest follower besides `node` take to store a record.
    fn usual_ms(&self, node: u32, context: &Context) -> u64 {
        let others = self
            .in_sync_followers()
            .filter(|progress| progress.member.node != node);
        let waits = others.map(|progress| {
            progress
                .last_wait
                .map_or(0, Wait::took_ms)
                .max(progress.behind_ms(context.now_ms))
        });
        waits.min().unwrap_or(0).max(context.syncs.last_ms())
    }

    pub(super) fn compare_wait(&self, node: u32, wait: Wait, grace_ms: u64, context: &mut Context) {
        // A follower that catches up takes long for a good reason.
        if self.assignment.shard.isr.contains(&node)
            || context.contacts.is_slow(node, context.now_ms)
        {
            let limit_ms =
                NEAR_MS.max(OUTLIER_FACTOR * self.usual_ms(node, context)) + grace_ms / SLOW_FACTOR;
            context.contacts.record_wait(node, wait, limit_ms);
        }
    }

    fn is_near(&self, progress: &Progress, least_ms: u64, context: &Context) -> bool {
        let limit_ms =
            (NEAR_FACTOR * self.usual_ms(progress.member.node, context)).min(context.lag_ms);
        progress.is_within(limit_ms.max(least_ms), context.now_ms)
    }

    /// Whether commits wait for a follower outside the ISR, so that it can join.
    fn is_joining(&self, progress: &Progress, context: &Context) -> bool {
        let node = progress.member.node;
        let is_wanted = if context.is_outlier(node) {
            let staying = self
                .in_sync_followers()
                .filter(|other| other.may_join(context));
            let is_needed = 1 + staying.count() < self.assignment.min_isr || context.is_stopping();
            is_needed && progress.is_within(context.lag_ms, context.now_ms)
        } else {
            self.is_near(progress, NEAR_MS, context)
        };
        is_wanted && self.assignment.shard.replicas.contains(&node) && progress.may_join(context)
    }

    /// Whether the center may have a replica in the ISR, and so may elect it.
    pub(super) fn counts_on(&self, node: u32) -> bool {
        self.assignment.shard.isr.contains(&node)
            || self.leader.as_ref().is_some_and(|leader| {
                leader.proposals.proposed.contains(&node) && !mistake!(IgnoresProposal)
                    || leader.proposals.doubtful.contains(&node)
            })
    }

    /// Below `min_isr`, the center can elect only the in-sync and the eligible replicas, so what all of them have is
    /// committed. A new leader thus serves reads even if its followers' disks are too full to rejoin the ISR.
    fn commit_with_eligible(&mut self, context: &mut Context) -> Option<()> {
        let mut end = self.log.synced().map(|tip| tip.end);
        let leader = self.leader.as_ref()?;
        let mut earlier_commit_max = leader.earlier_commit_max;
        for progress in &leader.followers {
            let node = progress.member.node;
            if self.assignment.is_eligible(node) {
                // A broker that has lost data is no longer eligible by the time that it is live again.
                let matched = progress.matched.filter(|_| progress.is_live(context));
                earlier_commit_max = earlier_commit_max.min(matched.unwrap_or(u64::MAX));
                end = end.min(matched);
            } else if self.counts_on(node) {
                end = end.min(progress.matched);
            }
        }
        self.leader.as_mut()?.earlier_commit_max = earlier_commit_max;
        if self.assignment.shard.isr.len() + self.assignment.shard.elr.len()
            >= self.assignment.min_isr
        {
            self.log.commit(end?, &mut self.pending, context);
        }
        Some(())
    }

    pub(super) fn advance_commit(&mut self, context: &mut Context) {
        let Some(leader) = self
            .leader
            .as_ref()
            .filter(|_| self.log.committed() < self.log.end())
        else {
            return;
        };
        if self.assignment.is_below_min_isr() && !mistake!(CommitsBelowMinIsr) {
            if !mistake!(ForgetsCommit) {
                self.commit_with_eligible(context);
            }
            return;
        }
        let awaited = leader.followers.iter().filter(|progress| {
            self.counts_on(progress.member.node) || self.is_joining(progress, context)
        });
        let end = awaited
            .map(|progress| progress.matched)
            .fold(self.log.synced().map(|tip| tip.end), Ord::min);
        self.log
            .commit(end.unwrap_or(0), &mut self.pending, context);
    }

    fn follower_status(
        &self,
        leader: &Leader,
        progress: &Progress,
        context: &Context,
    ) -> FollowerStatus {
        let node = progress.member.node;
        let listing = if self.assignment.shard.isr.contains(&node) {
            Listing::InIsr
        } else if self.assignment.shard.replicas.contains(&node) {
            Listing::OutOfSync
        } else {
            Listing::NotReplica
        };
        let needed = if mistake!(AdmitsIncomplete) {
            0
        } else {
            self.log.committed().max(leader.inherited)
        };
        FollowerStatus {
            node,
            listing,
            is_lagging: progress.lags(context),
            is_complete: progress.matched >= Some(needed),
            is_failing: progress.position.is_failing,
            is_corrupt: progress.position.is_corrupt,
            is_slow: context.is_outlier(node),
            is_live: progress.is_live(context),
            is_stopping: context.peer(node).is_stopping,
        }
    }

    /// With a `min_isr` of 1, a follower that leaves the ISR can no longer be elected, although the fault may be this
    /// leader's. So it stays until a commit or a seal waits for it.
    ///
    /// A new shard that no follower has ever reached has nothing to lose, and its shrinking ISR has the center probe
    /// this broker's address.
    pub(super) fn keeps_silent_followers(&self) -> bool {
        let is_sealing = !self.assignment.is_open() && self.assignment.sealed_end().is_none();
        let has_worked =
            self.log.end() > 0 || self.followers().any(|progress| progress.matched.is_some());
        self.assignment.min_isr <= 1
            && has_worked
            && self.assignment.shard.isr.len() > 1
            && self.log.committed() == self.log.end()
            && !is_sealing
    }

    fn due_subject(&self, leader: &Leader, context: &Context) -> Option<Subject> {
        if self.assignment.shard.recovering {
            return self.log.synced().map(|_| Subject::Recovered);
        }
        let status = LeaderStatus {
            min_isr: self.assignment.min_isr,
            is_corrupt: self.log.is_corrupt(),
            is_stopping: context.is_stopping(),
            keeps_unresponsive_followers: self.keeps_silent_followers(),
        };
        let followers = leader.followers.iter();
        let followers = Vec::from_iter(
            followers.map(|progress| self.follower_status(leader, progress, context)),
        );
        let wanted = || {
            isr::decide(status, &followers)
                .filter_map(|(node, membership)| membership.is_member().then_some(node))
        };
        if 1 + wanted().count() != self.assignment.shard.isr.len()
            || wanted().any(|node| !self.assignment.shard.isr.contains(&node))
            || !leader.proposals.doubtful.is_empty()
        {
            let members = wanted().map(|node| IsrMember {
                node,
                epoch: context.peer(node).epoch,
            });
            return Some(Subject::Isr(members.chain([context.me]).collect()));
        }
        let caught_up = leader.followers.iter().find(|progress| {
            self.assignment
                .shard
                .learners
                .contains(&progress.member.node)
                && self.is_near(progress, CAUGHT_UP_MS, context)
                && progress.may_join(context)
                && !context.copy_rate.is_paused()
        });
        self.due_seal(leader, context)
            .or(caught_up.map(|learner| Subject::CaughtUp(learner.member)))
    }

    /// Makes the report that is due, if any. A shard has one in flight at a time.
    pub(super) fn report(&mut self, context: &mut Context) -> Option<()> {
        let leader = self.leader.as_ref().filter(|leader| {
            self.assignment.handover.is_none()
                && !leader.proposals.is_in_flight
                && leader.proposals.next_ms <= context.now_ms
        })?;
        let subject = self.due_subject(leader, context)?;
        if let Subject::Expired(_) = subject {
            self.leader.as_mut()?.expiry_ms = context.now_ms + super::sealing::EXPIRY_INTERVAL_MS;
        }
        let proposals = &mut self.leader.as_mut()?.proposals;
        proposals.is_in_flight = true;
        if let Subject::Isr(members) = &subject {
            proposals.proposed = members.iter().map(|member| member.node).collect();
        }
        context.events.push(Event::Report(Report {
            shard: self.id,
            leader_epoch: self.assignment.shard.leader_epoch,
            shard_epoch: self.assignment.shard.shard_epoch,
            subject,
        }));
        Some(())
    }

    pub(super) fn resolve(&mut self, report: &Report, verdict: Verdict, context: &mut Context) {
        let Some(leader) = self
            .leader
            .as_mut()
            .filter(|_| report.leader_epoch == self.assignment.shard.leader_epoch)
        else {
            return;
        };
        let proposals = &mut leader.proposals;
        proposals.is_in_flight = false;
        if report.shard_epoch != self.assignment.shard.shard_epoch
            || self.assignment.handover.is_some()
        {
            return;
        }
        let proposed = std::mem::take(&mut proposals.proposed);
        match (verdict, &report.subject) {
            (Verdict::Accepted(shard_epoch), Subject::Isr(_)) => {
                proposals.settle();
                let text = format!(
                    "the ISR is {proposed:?}, and was {:?}",
                    self.assignment.shard.isr
                );
                context.events.push(Event::Notice(self.id, text));
                self.assignment.shard.isr = proposed;
                // Unknown until the layout shows this shard epoch.
                self.assignment.shard.elr.clear();
                self.assignment.shard.shard_epoch = shard_epoch;
            }
            (Verdict::Unknown, Subject::Isr(_)) if !mistake!(ForgetsUnansweredProposal) => {
                proposals.doubtful.retain(|node| !proposed.contains(node));
                proposals.doubtful.extend(proposed);
                proposals.next_ms = context.now_ms + DOUBT_MS;
            }
            _ => proposals.next_ms = context.now_ms + RETRY_MS,
        }
        self.advance_commit(context);
    }
}
