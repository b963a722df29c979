//! Brokers that serve without the center: their leases, their held answers, and the checks of those answers.

use std::collections::BTreeMap;

use controller::Pass;
use controller::liveness::ProbeOutcome;
use conventions::labels::SERVES_WITHOUT_CENTER;
use mutants::mutant;
use placement_client::cluster::IsrMember;
use placement_model::entity::{BrokerId, Labels};
use placement_model::{Command, Recovery};

use super::Checked;
use super::center::{CLUSTER, GROUP, shard_id};
use super::pressure::ensure;
use super::world::{Process, World};
use crate::core::message::{Envelope, LEVEL, Position};
use crate::core::{Lease, Message};
use crate::{Error, ShardId};

/// For how long a broker serves without the center.
pub(super) const LIMIT_MS: u64 = 30_000;

#[derive(Default)]
pub(super) struct Outages {
    /// Whether the brokers of this run know the state of their leases, and need the center to start.
    pub(super) is_active: bool,
    /// Whether they serve without the center.
    pub(super) serves_on: bool,
    /// When the center starts again, while it is down.
    pub(super) center_returns_ms: Option<u64>,
    /// The tip of each shard's log, when its newest leader last had a lease.
    leased_tips: BTreeMap<u32, LeasedTip>,
    /// The plain appends that were acknowledged.
    pub(super) acknowledged: u64,
    /// The answers about the end of a log that were given without a lease, or after a round.
    pub(super) confirmed: u64,
    /// The requests that a leader has refused.
    pub(super) refused: u64,
}

/// Where a leader's log ends. The order is that of the fields.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct LeasedTip {
    leader_epoch: u64,
    last_epoch: u64,
    end: u64,
}

impl LeasedTip {
    /// Whether a log with this last epoch and end has the leader's records. A last epoch between the two of the tip is
    /// that of a leader whose records were never committed.
    fn is_in(self, last_epoch: u64, end: u64) -> bool {
        if last_epoch == self.last_epoch {
            end >= self.end
        } else {
            last_epoch >= self.leader_epoch
        }
    }
}

/// The answers of one process that wait for their round, by ticket. `None` is one that has records.
pub(super) type HeldAnswers = BTreeMap<u64, Option<EndOfLog>>;

/// An answer that says where a shard's log ends.
pub(super) struct EndOfLog {
    shard: u32,
    end: u64,
    /// The highest end that any client had seen when the request arrived.
    seen_end: u64,
}

impl Outages {
    /// The labels with which the brokers register.
    pub(super) fn labels(&self) -> Labels {
        let label = (SERVES_WITHOUT_CENTER.to_owned(), true.to_string());
        Labels {
            others: self.serves_on.then_some(label).into_iter().collect(),
            ..Labels::default()
        }
    }
}

/// The response of a replica that wrongly confirms a leader after it has heard of a later epoch. Such a
/// replica sends no departures either.
pub(super) fn confirm_late(
    process: &mut Process,
    from: IsrMember,
    message: &mut Message,
) -> Option<Message> {
    if !mutant!(ConfirmsAfterLaterEpoch) {
        return None;
    }
    message.0.departures.clear();
    let core = &mut process.core;
    let positions = message.0.updates.iter().filter_map(|update| {
        let replica = core.replicas.get(&(GROUP.0, update.shard.number))?;
        (replica.assignment.shard.leader_epoch > update.leader_epoch).then(|| Position {
            shard: update.shard,
            leader_epoch: update.leader_epoch,
            sequence: core.context.next_sequence(),
            is_failing: true,
            confirmed_round: Some(update.round),
            ..Position::default()
        })
    });
    let positions = Vec::from_iter(positions);
    (!positions.is_empty()).then(|| {
        Message(Envelope {
            to: from,
            positions,
            keeps_batches: true,
            level: LEVEL,
            ..Envelope::default()
        })
    })
}

impl World {
    /// Starts the center again if that is due, and returns whether it runs.
    pub(super) fn step_center(&mut self) -> bool {
        let now = self.now();
        let outage = &mut self.outages.center_returns_ms;
        if outage.take_if(|returns_ms| *returns_ms <= now).is_some() {
            self.center.elect();
        }
        self.outages.center_returns_ms.is_none()
    }

    pub(super) fn answer_probes(&mut self, pass: Pass) {
        self.answer_crash_probes(&pass.crash_probes);
        let is_active = self.outages.is_active || self.crashes.is_active;
        for broker in pass
            .probes
            .into_iter()
            .map(|(broker, _)| broker)
            .filter(|broker| is_active && broker.node.cluster == CLUSTER)
        {
            let node = broker.node.node.0;
            let outcome = match &self.machines[&node].process {
                _ if !self.reaches_center(node) || self.machines[&node].is_dark => {
                    ProbeOutcome::Unanswered
                }
                Some(_) => ProbeOutcome::Accepted,
                None => ProbeOutcome::Refused,
            };
            self.center.0.probed(broker, outcome);
        }
    }

    /// Passes the state of its lease to a process, as the runtime does.
    pub(super) fn check_lease(&mut self, process: &mut Process) {
        if !self.outages.is_active {
            return;
        }
        let lease = match self.now().checked_sub(process.lease_end_ms) {
            None => Lease::Held,
            _ if process.is_lease_withdrawn => Lease::Withdrawn,
            Some(..LIMIT_MS) if self.outages.serves_on => Lease::Outage,
            Some(_) => Lease::Expired,
        };
        // The records of the last step under the lease count too.
        if [lease, process.core.context.leases.own].contains(&Lease::Held) {
            self.note_leased_tips(process);
        }
        process.core.set_lease(lease);
    }

    /// Notes what a step has added under the lease, since the process may crash before its next step.
    pub(super) fn finish_leased_step(&mut self, process: &Process) {
        if self.outages.is_active && process.core.context.leases.own == Lease::Held {
            self.note_leased_tips(process);
        }
    }

    fn note_leased_tips(&mut self, process: &Process) {
        for (&(_, number), replica) in process.core.replicas.iter() {
            if replica.leader().is_some() {
                let tip = self.outages.leased_tips.entry(number).or_default();
                *tip = (*tip).max(LeasedTip {
                    leader_epoch: replica.assignment.shard.leader_epoch,
                    last_epoch: replica.log.tip().epoch,
                    end: replica.log.end(),
                });
            }
        }
    }

    /// A broker that takes itself for the leader of a shard although the center does not, for a client with an old
    /// view.
    pub(super) fn stale_leader(&mut self, number: u32) -> Option<u32> {
        if !self.outages.is_active || !self.random.one_in(3) {
            return None;
        }
        let shard = self.center.state().shard(shard_id(number))?;
        let mut processes = self.machines.values().flat_map(|machine| &machine.process);
        let stale = processes.find(|process| {
            let replica = process.core.replicas.get(&(GROUP.0, number));
            replica.is_some_and(|replica| replica.leader().is_some())
                && !shard.is_led_by(BrokerId(process.member.node))
        });
        Some(stale?.member.node)
    }

    /// Asks a broker that needs rounds for the end of a log, or reads near that end.
    pub(super) fn read_with_rounds(&mut self, process: &mut Process, id: ShardId) -> Checked {
        let shard = id.number;
        let committed = self.history.committed.get(&shard).copied();
        let seen_end = self.history.end(shard).max(committed.unwrap_or(0));
        let core = &mut process.core;
        let (ticket, end) = if self.random.one_in(2) {
            let answer = core.answer(id, |core, authority| core.committed_offsets(id, authority));
            (answer.ticket, answer.result.map(|offsets| offsets.end))
        } else {
            let replica = core.replicas.get(&(GROUP.0, shard));
            let own_end = replica.map_or(0, |replica| replica.log.committed());
            let offset = (own_end + self.random.below(3)).saturating_sub(1);
            let answer = core.answer(id, |core, authority| {
                core.read_stored(id, offset, 100, authority)
            });
            let end = match answer.result {
                Ok(batch) if !batch.records.is_empty() => {
                    let records = batch.unpack(offset, 100).map(|batch| batch.records);
                    let values = records.into_iter().flatten().map(|record| record.value);
                    let held = answer.ticket.map(|ticket| (ticket, None));
                    process.answers.extend(held);
                    return self.history.note(shard, offset, values);
                }
                Ok(batch) => Ok(batch.committed.end),
                Err(Error::OutOfRange(offsets)) => Ok(offsets.end),
                Err(error) => Err(error),
            };
            (answer.ticket, end)
        };
        self.digest.add(self.now(), process.member.node, &end);
        let answer = match end {
            Ok(end) => EndOfLog {
                shard,
                end,
                seen_end,
            },
            Err(error) => {
                self.outages.refused += u64::from(!matches!(error, Error::NotLeader(_)));
                return Ok(());
            }
        };
        match ticket {
            Some(ticket) => drop(process.answers.insert(ticket, Some(answer))),
            None => self.check_end(process, answer)?,
        }
        Ok(())
    }

    pub(super) fn release_answer(
        &mut self,
        process: &mut Process,
        ticket: u64,
        result: Result<(), Error>,
    ) -> Checked {
        let answer = process
            .answers
            .remove(&ticket)
            .expect("one event for each answer");
        self.outages.refused += u64::from(result.is_err());
        let answer = answer.filter(|_| result.is_ok());
        answer.map_or(Ok(()), |answer| self.check_end(process, answer))
    }

    fn check_end(&mut self, process: &Process, answer: EndOfLog) -> Checked {
        let EndOfLog {
            shard,
            end,
            seen_end,
        } = answer;
        self.outages.confirmed += 1;
        let highest = self.history.committed.entry(shard).or_default();
        *highest = end.max(*highest);
        let node = process.member.node;
        ensure(
            end >= seen_end,
            format!("broker {node} ends shard {shard} at {end} in place of {seen_end}"),
        )
    }

    /// Approves the unclean elections that would lose no record if the brokers served only under their leases.
    pub(super) fn recover_harmlessly(&mut self) {
        if self.outages.center_returns_ms.is_some() {
            return;
        }
        let numbers = self
            .center
            .state()
            .numbered(GROUP)
            .map(|(number, _)| number);
        for shard in Vec::from_iter(numbers.map(shard_id)) {
            let state = self.center.state();
            let reports = self.center.0.log_ends(shard).expect("it leads");
            let mut reports = state.valid_reports(shard, &reports);
            let leased = self.outages.leased_tips.get(&shard.number).copied();
            reports
                .retain(|report| leased.is_none_or(|tip| tip.is_in(report.last_epoch, report.end)));
            let expected = state.shard(shard).expect("a shard").shard_epoch;
            if !reports.is_empty() {
                self.center.apply(Command::ApproveUnclean(Recovery {
                    shard,
                    expected,
                    reports,
                    waited: true,
                    approved: true,
                }));
            }
        }
    }
}
