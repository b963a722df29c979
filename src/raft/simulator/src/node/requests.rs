//! Client request handling on one node: matches writes to log entries and tracks pending reads.

use super::{ELECTION_TICKS, Running};
use super::{Unreported, Waiting};
use crate::check::ServedRead;
use crate::counters::Count;
use crate::mutant::Mutant;
use crate::ops::{OpId, OpResult, Requester};
use crate::queue::MILLI;
use crate::workload::{Freshness, Request, Search};
use crate::world::{Env, Event};
use consensus::Role;
use consensus::core::{MemberChange, Position, ProposalRefused, ReadOutcome, ReadRound};
use consensus::payload::Encoder;
use state_machine::kv::ReadFailure;

/// Maximum log writes in flight before proposals are held back.
const WRITES_IN_FLIGHT_MAX: usize = 1;
/// Maximum nodes that a client tries.
const ATTEMPTS_MAX: u32 = 6;
/// Interval in ticks at which a non-leader fails its unresolved writes with an unknown outcome.
const UNRESOLVED_TICKS_MAX: u64 = 4 * ELECTION_TICKS as u64;
/// Wall clock time at the start of the simulation, some time in 2026.
const WALL_MS: i64 = 1_790_000_000_000;

/// The pending reads of one node.
#[derive(Default)]
pub(super) struct Readers {
    /// Waiting for the next read round.
    arrived: Vec<OpId>,
    round: Option<(ReadRound, Vec<OpId>)>,
    /// Confirmed at an index that is not applied yet.
    unapplied: Vec<(u64, Vec<OpId>)>,
    /// Waiting for a revision.
    sessions: Vec<OpId>,
}

impl Readers {
    pub(super) fn drain(&mut self) -> impl Iterator<Item = OpId> {
        let round = self.round.take().map(|(_, ops)| ops);
        let unapplied = std::mem::take(&mut self.unapplied);
        std::mem::take(&mut self.arrived)
            .into_iter()
            .chain(round.into_iter().flatten())
            .chain(unapplied.into_iter().flat_map(|(_, ops)| ops))
            .chain(std::mem::take(&mut self.sessions))
    }
}

impl Running {
    /// Handles an incoming request.
    pub(crate) fn arrive(&mut self, env: &mut Env, id: OpId) -> Result<(), super::Halt> {
        let op = &env.ops[id];
        match &op.request {
            Request::Write(_) => self.proposals.push(id),
            Request::Renew(lease) => {
                let lease = *lease;
                self.renew(env, id, lease);
            }
            Request::Barrier => {}
            Request::Read(_, Freshness::Serializable)
            | Request::Search(_, Freshness::Serializable) => self.serve(env, id, None),
            Request::Read(_, Freshness::Session) | Request::Search(_, Freshness::Session) => {
                let waits = self.published.kv.revision() < op.seen;
                if waits && !env.has_mutant(Mutant::SessionNotWaited) {
                    env.count(Count::SessionWaits);
                    self.readers.sessions.push(id);
                } else {
                    self.serve(env, id, None);
                }
            }
            Request::Read(_, Freshness::Linearizable)
            | Request::Search(_, Freshness::Linearizable) => {
                let leads = self.core.role() == Role::Leader;
                if leads && env.has_mutant(Mutant::ReadWithoutRound) {
                    self.serve(env, id, None);
                } else {
                    self.await_round(id);
                }
            }
        }
        self.finish_turn(env)
    }

    /// Queues a request for the next read round.
    pub(super) fn await_round(&mut self, id: OpId) {
        self.readers.arrived.push(id);
        self.open_round();
    }

    fn wall(&self, env: &Env) -> u64 {
        let elapsed = i64::try_from(env.now / MILLI).unwrap_or(i64::MAX);
        u64::try_from(WALL_MS + elapsed + self.wall_ms).unwrap_or(0)
    }

    /// The timestamp that this node would put on an entry.
    pub(super) fn clock(&self, env: &Env) -> u64 {
        self.wall(env).max(self.core.time_ms())
    }

    /// Proposes all queued writes as one entry.
    pub(super) fn propose(&mut self, env: &mut Env) {
        if self.proposals.is_empty() {
            return;
        }
        if self.core.role() == Role::Leader && self.writes.len() >= WRITES_IN_FLIGHT_MAX {
            return;
        }
        let stamp = if env.has_mutant(Mutant::StampNotRaised) {
            self.wall(env)
        } else {
            self.clock(env)
        };
        let mut encoder = Encoder::new(stamp, 0);
        let ops = std::mem::take(&mut self.proposals);
        for id in &ops {
            if let Request::Write(change) = &env.ops[*id].request {
                encoder.push(&change.command());
            }
        }
        let payload = encoder.finish();
        let proposed =
            if env.has_mutant(Mutant::AllMembersRequired) && self.has_unresponsive_member() {
                Err(ProposalRefused::Full)
            } else {
                self.core.propose(payload.clone())
            };
        match proposed {
            Ok(position) => {
                env.check.proposed(position, &payload, &ops);
                self.begin_revocations(env, position, &ops);
                self.waiting.push_back(Waiting { position, ops });
            }
            Err(refused) => {
                if refused == ProposalRefused::Full {
                    env.count(Count::UncommittedFull);
                }
                let leader = match refused {
                    ProposalRefused::NotLeader { leader } => leader,
                    _ => None,
                };
                for id in ops {
                    self.redirect(env, id, leader);
                }
            }
        }
    }

    /// Whether any member has been unresponsive for an election timeout.
    fn has_unresponsive_member(&self) -> bool {
        let ticks_max = ELECTION_TICKS as u64;
        let mut others = self.core.progress().into_iter();
        others.any(|peer| peer.silent_ticks.is_none_or(|ticks| ticks > ticks_max))
    }

    /// Proposes a membership change that the core has validated.
    pub(crate) fn change_members(
        &mut self,
        env: &mut Env,
        changes: &[MemberChange],
    ) -> Result<(), super::Halt> {
        if let Ok(position) = self.core.propose_members(changes, &[]) {
            env.check.proposed_change(position);
        }
        self.finish_turn(env)
    }

    /// Transfers leadership to the best successor.
    pub(crate) fn transfer(&mut self, env: &mut Env) -> Result<(), super::Halt> {
        if let Some(successor) = self.core.successor()
            && self.core.transfer(successor)
        {
            env.count(Count::Transfers);
        }
        self.finish_turn(env)
    }

    /// Redirects a request that was not applied to the leader, or fails it if none is known.
    pub(super) fn redirect(&mut self, env: &mut Env, id: OpId, leader: Option<u64>) {
        // A leader's own decisions must not be proposed by another node.
        let is_own = matches!(env.ops[id].requester, Requester::Node(_));
        let leader = leader.filter(|_| !is_own);
        let known = leader.and_then(|leader| usize::try_from(leader - 1).ok());
        match known {
            Some(node) if env.ops[id].attempts < ATTEMPTS_MAX => {
                env.ops[id].attempts += 1;
                let delay = env.options.network.delay_min + self.rng.below(2_000);
                env.after(delay, Event::Arrive { op: id, node });
            }
            _ => env.respond(id, OpResult::NotApplied, &mut self.rng),
        }
    }

    /// Takes the requests waiting for the entry at `position`, and fails those whose entry was overwritten.
    pub(super) fn take_waiting(&mut self, env: &mut Env, position: Position) -> Vec<OpId> {
        let mut ours = Vec::new();
        while let Some(first) = self.waiting.front() {
            // Later entries proposed in an earlier term are lost too.
            if first.position.index > position.index && first.position.term >= position.term {
                break;
            }
            let passed = first.position.index < position.index;
            let by_index =
                env.has_mutant(Mutant::ReplyByIndex) && first.position.index == position.index;
            let wins = first.position == position || by_index;
            let Some(waiting) = self.waiting.pop_front() else {
                break;
            };
            if wins {
                ours = waiting.ops;
            } else {
                let result = if passed {
                    OpResult::Unknown
                } else {
                    OpResult::NotApplied
                };
                for id in waiting.ops {
                    env.respond(id, result.clone(), &mut self.rng);
                }
            }
            if wins {
                break;
            }
        }
        ours
    }

    /// Fails the pending writes of a non-leader, which cannot wait for their outcome forever.
    pub(super) fn age_waiting(&mut self, env: &mut Env) {
        let leads = self.core.role() == Role::Leader;
        if leads || self.waiting.is_empty() || !self.ticks.is_multiple_of(UNRESOLVED_TICKS_MAX) {
            return;
        }
        for id in std::mem::take(&mut self.waiting)
            .into_iter()
            .flat_map(|waiting| waiting.ops)
        {
            env.respond(id, OpResult::Unknown, &mut self.rng);
        }
    }

    /// Responds to the requests of an applied entry.
    pub(super) fn reply(&mut self, env: &mut Env, unreported: Unreported) {
        let position = unreported.position;
        self.leases.end_revocations(position);
        for (slot, (id, reply)) in unreported.replies.into_iter().enumerate() {
            let result = OpResult::Written {
                position,
                slot,
                reply,
            };
            env.respond(id, result, &mut self.rng);
        }
    }

    /// Mutant: acknowledges writes that are locally durable but not committed.
    pub(super) fn reply_early(&mut self, env: &mut Env) {
        use state_machine::machine::Reply;
        for waiting in std::mem::take(&mut self.waiting) {
            for (slot, id) in waiting.ops.into_iter().enumerate() {
                let result = OpResult::Written {
                    position: waiting.position,
                    slot,
                    reply: Reply::Put(Ok(Default::default())),
                };
                env.respond(id, result, &mut self.rng);
            }
        }
    }

    fn open_round(&mut self) {
        if self.readers.round.is_none() && !self.readers.arrived.is_empty() {
            let round = self.core.read();
            self.readers.round = Some((round, std::mem::take(&mut self.readers.arrived)));
        }
    }

    /// Handles the end of a read round.
    pub(super) fn end_round(&mut self, env: &mut Env, round: ReadRound, end: ReadOutcome) {
        let Some((_, ops)) = self.readers.round.take_if(|(open, _)| *open == round) else {
            return;
        };
        match end {
            ReadOutcome::Ready { index } => {
                let ready = index <= self.core.applied_index();
                if ready || env.has_mutant(Mutant::ReadBeforeApplied) {
                    for id in ops {
                        self.serve(env, id, Some(index));
                    }
                } else {
                    let (quick, ops): (Vec<_>, _) =
                        ops.into_iter().partition(|id| self.skips_apply(*id));
                    for id in quick {
                        env.count(Count::RenewalsAheadOfApply);
                        self.leadership_confirmed(env, id);
                    }
                    self.readers.unapplied.push((index, ops));
                }
            }
            ReadOutcome::NoLeader => {
                for id in ops {
                    env.respond(id, OpResult::NotApplied, &mut self.rng);
                }
            }
        }
        self.open_round();
    }

    /// Serves the reads that were waiting for the state machine to reach `index`.
    pub(super) fn serve_readers(&mut self, env: &mut Env, index: u64) {
        let (ready, later) = std::mem::take(&mut self.readers.unapplied)
            .into_iter()
            .partition(|(wanted, _)| *wanted <= index);
        self.readers.unapplied = later;
        for (wanted, ops) in ready {
            for id in ops {
                self.serve(env, id, Some(wanted));
            }
        }
        let revision = self.published.kv.revision();
        let (ready, later) = std::mem::take(&mut self.readers.sessions)
            .into_iter()
            .partition(|id| env.ops[*id].seen <= revision);
        self.readers.sessions = later;
        for id in ready {
            self.serve(env, id, None);
        }
    }

    /// Reads the state and responds.
    fn serve(&mut self, env: &mut Env, id: OpId, read_index: Option<u64>) {
        let op = &env.ops[id];
        let (request, search, freshness) = match &op.request {
            Request::Read(request, freshness) => (request, None, freshness),
            Request::Search(search, freshness) => (&search.range, Some(search), freshness),
            Request::Renew(_) => return self.leadership_confirmed(env, id),
            Request::Barrier => return self.take_over_leases(env, id),
            Request::Write(_) => return,
        };
        let applied = self.state.applied().index;
        let found = if let Some(search) = search {
            env.counters.add(Count::Searches);
            self.search(search)
        } else {
            let view = self.state.view();
            self.published.kv.range(&view, request, usize::MAX)
        };
        let response = match found {
            Ok(response) => Ok(response),
            Err(ReadFailure::Refused(rejection)) => Err(rejection),
            Err(error) => {
                env.check
                    .fail("a read does not fail", || format!("{error:?}"));
                return;
            }
        };
        let follows = self.core.role() != Role::Leader;
        env.counters.add(match freshness {
            Freshness::Linearizable => Count::LinearizableReads,
            Freshness::Serializable => Count::SerializableReads,
            Freshness::Session => Count::SessionReads,
        });
        if *freshness == Freshness::Linearizable && follows {
            env.counters.add(Count::FollowerReads);
        }
        let served = ServedRead {
            op: id,
            node: self.core.node_id(),
            request,
            label: search.map(Search::stored_label).unwrap_or_default(),
            freshness: *freshness,
            read_index,
            applied,
            response: &response,
        };
        env.check.served(&served, op);
        let result = OpResult::Read { applied, response };
        env.respond(id, result, &mut self.rng);
    }
}
