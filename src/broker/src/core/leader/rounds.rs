//! A leader that has its followers confirm it, where another would rely on its lease.
//!
//! A broker that [serves without the center](crate::Options::serve_without_center) does so while it has no lease.
//! The first successor to act is one of the shard's *candidates*: a replica, or a learner that this leader has reported
//! as caught up. Only a leader adds candidates, and each stops following before it leads. The ISR is not enough, since
//! an unclean election may choose any replica. Two rules then need no clock:
//!
//! * A record that was written without a lease is committed only once all candidates have synced it.
//! * An answer is held back until all candidates have confirmed a *round* that began after the answer was taken. No
//!   successor had started then, and no candidate knew the shard to be deleted.
//!
//! A candidate stores no promise, because a new process has a new broker epoch, and starts from the center's state.
//!
//! A broker that [always confirms](crate::Options::always_confirm) also holds the answers about the end of the log
//! back under its lease, but only for its ISR. The center starts a successor within that lease only once a member of
//! the ISR has stopped following.

use std::collections::VecDeque;

use mutants::mutant;
use placement_client::cluster::IsrMember;

use super::progress::{Control, Progress};
use super::{Leader, Leading};
use crate::Error;
use crate::cause::Unavailable;
use crate::core::context::Context;
use crate::core::event::Event;
use crate::core::message::{Departure, Kind};
use crate::core::node::authority::Authority;
use crate::core::node::outbox::{Link, Queue};
use crate::core::timing::RETRY_MS;

/// Without a lease, a round fails after this time, and a candidate that owes a response for as long counts as down.
/// Under a lease, a round gets this time beyond the lag limit, within which such a follower leaves the ISR.
const ROUND_MS: u64 = 2_000;

/// A leader's rounds, and what else it keeps for the time without a lease.
#[derive(Default)]
pub(crate) struct Rounds {
    /// The records below this offset were written under a lease, or the lease has held since.
    leased_end: u64,
    /// The number of the latest round, which every update carries.
    pub(super) round: u64,
    /// The answers that wait for their round, oldest first.
    answers: VecDeque<HeldAnswer>,
    /// The newest leader epoch that a peer has named, if that is later than this leader's.
    successor: Option<Successor>,
    /// Whether the last scan has found that no round could succeed.
    is_stalled: bool,
    /// The earliest time to call the missing followers again.
    next_call_ms: u64,
}

struct HeldAnswer {
    ticket: u64,
    round: u64,
    began_ms: u64,
    /// The answer to an append. Any other answer stays with the driver.
    refusal: Option<Error>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Successor {
    leader_epoch: u64,
    /// The leader of that epoch; 0 if it has none.
    node: u32,
}

impl Rounds {
    /// Whether [`Leading::tick_rounds`] has nothing to do under any authority, if all followers would confirm a round.
    pub(super) fn is_settled(&self, log_end: u64) -> bool {
        self.leased_end == log_end
            && self.answers.is_empty()
            && self.successor.is_none()
            && !self.is_stalled
    }

    /// Asserts that the answers are in the order of their rounds, and that each of those has begun. A follower that has
    /// confirmed nothing counts as being at round 0, so no answer may have that round.
    pub(super) fn assert_invariants(&self) {
        let mut rounds = self.answers.iter().map(|answer| answer.round);
        assert!(rounds.clone().is_sorted());
        assert!(rounds.all(|round| (1..=self.round).contains(&round)));
    }

    /// Asserts that the lease covers no offset beyond the log, where a record could yet be written without it.
    pub(super) fn assert_offsets(&self, log_end: u64) {
        assert!(self.leased_end <= log_end);
    }
}

impl HeldAnswer {
    fn release(self, result: Result<(), Error>) -> Event {
        match self.refusal {
            Some(refusal) => Event::Appended(self.ticket, result.and(Err(refusal))),
            None => Event::Confirmed(self.ticket, result),
        }
    }
}

impl Leader {
    /// The broker that leads in this leader's place, as far as a peer has said so.
    pub(crate) fn successor(&self) -> Option<u32> {
        Some(self.rounds.successor?.node)
    }

    /// Whether an answer waits for a round.
    pub(super) fn holds_answers(&self) -> bool {
        !self.rounds.answers.is_empty()
    }

    /// Takes the held answers, for the first round of this broker's next leader epoch.
    pub(crate) fn carry_answers(&mut self) -> Rounds {
        let answers = self.rounds.answers.drain(..);
        let answers = VecDeque::from_iter(answers.map(|answer| HeldAnswer { round: 1, ..answer }));
        Rounds {
            round: u64::from(!answers.is_empty()),
            answers,
            ..Rounds::default()
        }
    }

    /// Fails all held answers.
    pub(crate) fn abandon_rounds(&mut self, error: &Error, context: &mut Context) {
        let answers = self.rounds.answers.drain(..);
        context
            .events
            .extend(answers.map(|answer| answer.release(Err(error.clone()))));
    }
}

impl Leading<'_> {
    /// Whether the center may elect a follower.
    fn is_candidate(&self, progress: &Progress) -> bool {
        self.assignment.shard.replicas.contains(&progress.node())
            || progress.is_reported && !mutant!(ForgetsReportedLearner)
    }

    fn candidates(&self) -> impl Iterator<Item = &Progress> {
        self.leader
            .followers
            .iter()
            .filter(|progress| self.is_candidate(progress))
    }

    /// Whether a round needs the confirmation of a follower.
    fn is_witness(&self, progress: &Progress) -> bool {
        let node = progress.node();
        if self.context.authority() == Authority::LeaseAndIsr {
            return self.leader.is_in_maximal_isr(node, self.assignment);
        }
        self.is_candidate(progress)
            && (!mutant!(ConfirmsWithIsrAlone) || self.assignment.is_in_isr(node))
    }

    fn witnesses(&self) -> impl Iterator<Item = &Progress> {
        self.leader
            .followers
            .iter()
            .filter(|progress| self.is_witness(progress))
    }

    /// Checks that a leader without a lease takes requests.
    pub(super) fn check_serves_on(&self, authority: Authority) -> Result<(), Error> {
        if authority != Authority::AllReplicas {
            return Err(Unavailable::LeaseExpired.error());
        }
        if self.leader.rounds.successor.is_some() {
            return Err(Error::NotLeader(None));
        }
        let mut candidates = self.candidates();
        match candidates.find(|progress| progress.declines_rounds()) {
            Some(declining) => Err(Unavailable::Declined {
                node: declining.node(),
            }
            .error()),
            None => Ok(()),
        }
    }

    /// Checks that a round could succeed now.
    pub(crate) fn check_confirmable(&self) -> Result<(), Error> {
        if self.context.authority() == Authority::LeaseAndIsr {
            let is_deposed = self
                .leader
                .successor()
                .is_some_and(|node| node != self.context.me.node);
            return if is_deposed {
                Err(Error::NotLeader(None))
            } else {
                Ok(())
            };
        }
        self.check_serves_on(self.context.authority())?;
        let mut witnesses = self.witnesses();
        match witnesses.find(|progress| !progress.is_responsive(ROUND_MS, self.context)) {
            Some(down) => Err(Unavailable::Unconfirmed { node: down.node() }.error()),
            None => Ok(()),
        }
    }

    /// Checks that all candidates would store a new record. This only spares clients unknown outcomes: no commit
    /// depends on it.
    pub(super) fn check_candidates_keep_up(&self) -> Result<(), Error> {
        self.check_confirmable()?;
        let behind = self.candidates().find(|progress| {
            self.stored_end(progress) < Some(self.log.committed())
                || progress.is_lagging(self.context)
        });
        match behind {
            Some(behind) => Err(Unavailable::ReplicaBehind {
                node: behind.node(),
            }
            .error()),
            None => Ok(()),
        }
    }

    /// How far the log with which a candidate would lead is known to match. A failing one may be exchanging its log.
    fn stored_end(&self, progress: &Progress) -> Option<u64> {
        let is_current = progress.is_registered(self.context) && !progress.is_failing();
        progress.matched.filter(|_| is_current)
    }

    /// The end of the records that the leader and all candidates have synced.
    pub(super) fn end_on_all_candidates(&self) -> u64 {
        let ends = self.candidates().map(|progress| self.stored_end(progress));
        ends.fold(self.log.synced_end(), Ord::min).unwrap_or(0)
    }

    /// Whether the replicas stand in for an ISR that is too small, and that cannot grow without the center.
    pub(super) fn counts_all_replicas(&self) -> bool {
        self.context.authority() == Authority::AllReplicas
            && self.assignment.shard.replicas.len() >= self.assignment.min_isr
    }

    /// The highest offset up to which the ISR may commit.
    pub(super) fn commit_limit(&self) -> u64 {
        if !self.context.authority().needs_all_replicas() || mutant!(CommitsWithIsrAlone) {
            return u64::MAX;
        }
        self.end_on_all_candidates()
            .max(self.leader.rounds.leased_end)
    }

    /// Lets the ISR commit all records so far, if the lease holds.
    pub(super) fn extend_leased_end(&mut self) {
        if !self.context.authority().needs_all_replicas() {
            self.leader.rounds.leased_end = self.log.end();
        }
    }

    /// Holds back the answer with this ticket, which was just taken, until a new round has succeeded. Answers share a
    /// round until its updates are built. `refusal` is the answer itself, if it is that to an append.
    pub(crate) fn hold_answer(&mut self, ticket: u64, refusal: Option<Error>) -> Result<(), Error> {
        self.check_confirmable()?;
        self.leader.rounds.round += 1;
        self.leader.rounds.answers.push_back(HeldAnswer {
            ticket,
            round: self.leader.rounds.round,
            began_ms: self.context.now_ms,
            refusal,
        });
        self.request_confirmations();
        self.release_answers();
        self.report_if_blocked();
        Ok(())
    }

    /// Queues an update for each witness that has yet to confirm the latest round.
    fn request_confirmations(&mut self) {
        let round = self.leader.rounds.round;
        for index in 0..self.leader.followers.len() {
            let progress = &self.leader.followers[index];
            if !self.is_witness(progress) || progress.position.confirmed_round >= Some(round) {
                continue;
            }
            let progress = &mut self.leader.followers[index];
            let kind = match progress.matched {
                Some(_) => Kind::Records,
                None => Kind::RequestPosition,
            };
            progress.control.get_or_insert(Control::of(kind));
            progress.set_goal(self.log.end(), self.context);
            self.context
                .outboxes
                .queue(progress.link(), self.log.id(), Queue::Main);
        }
    }

    /// The witness with the oldest confirmation, and the round that it has confirmed.
    fn slowest_witness(&self) -> Option<(u64, u32)> {
        let rounds = self.witnesses().map(|progress| {
            let round = progress.position.confirmed_round;
            let round = round.filter(|_| progress.is_registered(self.context));
            (round.unwrap_or(0), progress.node())
        });
        if mutant!(ConfirmsWithOneFollower) {
            return rounds.max();
        }
        rounds.min()
    }

    /// Releases the answers whose round all witnesses have confirmed.
    pub(super) fn release_answers(&mut self) {
        if self.leader.rounds.answers.is_empty() {
            return;
        }
        let confirmed = match self.slowest_witness() {
            Some((round, _)) if round == 0 || !mutant!(ReusesEarlierRound) => round,
            _ => u64::MAX,
        };
        let answers = &mut self.leader.rounds.answers;
        while let Some(answer) = answers.pop_front_if(|answer| answer.round <= confirmed) {
            self.context.events.push(answer.release(Ok(())));
        }
    }

    /// Takes the news that the registration `from` no longer follows this leader.
    pub(crate) fn receive_departure(&mut self, from: IsrMember, departure: &Departure) {
        self.record_epoch(departure.leader_epoch, departure.leader);
        let own_epoch = self.assignment.shard.leader_epoch;
        if departure.leader_epoch >= own_epoch
            && let Some(progress) = self.leader.follower_mut(from.node)
            && progress.member == from
            && progress.position.sequence < departure.sequence
        {
            progress.position.sequence = departure.sequence;
            progress.position.confirmed_round = None;
            progress.has_departed = departure.leader_epoch > own_epoch;
        }
    }

    /// Records that a peer is in `leader_epoch`, which broker `node` leads. A later epoch ends all service without a
    /// lease.
    pub(super) fn record_epoch(&mut self, leader_epoch: u64, node: u32) {
        if leader_epoch <= self.assignment.shard.leader_epoch {
            return;
        }
        let known = &mut self.leader.rounds.successor;
        *known = Some(Successor { leader_epoch, node }).max(*known);
        // Under a lease, the layout with this broker's next epoch is about to arrive.
        if node != self.context.me.node || self.context.authority() != Authority::LeaseAndIsr {
            self.leader
                .abandon_rounds(&Error::NotLeader(None), self.context);
        }
    }

    /// Sends the shard's state to the candidates that have never followed in this epoch. While the center is away, they
    /// could not learn of it otherwise.
    pub(crate) fn call_missing_followers(&mut self) {
        let now_ms = self.context.now_ms;
        if self.context.authority() != Authority::AllReplicas
            || now_ms < self.leader.rounds.next_call_ms
        {
            return;
        }
        self.leader.rounds.next_call_ms = now_ms + RETRY_MS;
        for progress in &self.leader.followers {
            let node = progress.node();
            if progress.member.epoch == 0
                && self.assignment.has_replica_on(node)
                && self.context.peer(node).serves_without_center
            {
                let link = Link::ToLeader(node);
                self.context
                    .outboxes
                    .queue(link, self.log.id(), Queue::Main);
                self.context.has_new_upstreams |= self.context.called_followers.insert(node);
            }
        }
    }

    /// Repeats the requests of the open rounds, fails those that are overdue, and wakes the readers of a shard that
    /// can no longer confirm its end.
    pub(super) fn tick_rounds(&mut self) {
        self.extend_leased_end();
        let is_stalled =
            self.context.authority() == Authority::AllReplicas && self.check_confirmable().is_err();
        if !std::mem::replace(&mut self.leader.rounds.is_stalled, is_stalled) && is_stalled {
            self.context.events.push(Event::Advanced(self.log.id()));
        }
        self.release_answers();
        if self.leader.rounds.answers.is_empty() {
            return;
        }
        let (now_ms, node) = (
            self.context.now_ms,
            self.slowest_witness().map_or(0, |(_, node)| node),
        );
        let (limit_ms, cause) = if self.context.authority() == Authority::LeaseAndIsr {
            (
                self.context.lag_ms + ROUND_MS,
                Unavailable::UnconfirmedByIsr { node },
            )
        } else {
            (ROUND_MS, Unavailable::Unconfirmed { node })
        };
        let answers = &mut self.leader.rounds.answers;
        while let Some(late) = answers.pop_front_if(|answer| now_ms >= answer.began_ms + limit_ms) {
            self.context
                .events
                .push(late.release(Err(cause.clone().error())));
        }
        self.request_confirmations();
    }
}
