//! Simulates the leader's lease tasks: tracks deadlines, proposes expiries and checkpoints, and confirms leadership
//! before acknowledging a renewal.

use super::{ELECTION_TICKS, Running, TICK};
use crate::counters::Count;
use crate::model::Change;
use crate::mutant::Mutant;
use crate::ops::{OpId, OpResult, Requester};
use crate::owner::LEASE_SPEED;
use crate::queue::{MILLI, SECOND};
use crate::workload::Request;
use crate::world::{Env, Event};
use consensus::{Position, Role};
use protocol::etcdserverpb::LeaseRevokeRequest;
use state_machine::lease::{Checkpoint, LeaseReader, LeaseRef, Renewal, Revocation, TimeToLive};
use state_machine::machine::{self, Reply};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Maximum leases and keys per expiry entry, kept small here.
const LEASES_MAX: usize = 4;
const KEYS_MAX: u64 = 4;
/// Extra time that a new leader gives each lease: the minimum election timeout.
const SLACK_MS: u64 = TICK * ELECTION_TICKS as u64 / MILLI * LEASE_SPEED;
/// Timeout of the node's own requests, after which it retries.
const REQUEST_TIMEOUT: u64 = 5 * SECOND;

/// Per mille of renewals after which another client revokes the lease, without its owner's knowledge.
const REVOKED_PER_MILLE: u64 = 100;

/// A node's in-flight lease operations.
#[derive(Default)]
pub(super) struct Leases {
    /// The read barrier that a new leader waits on before it takes over the leases.
    barrier: Option<OpId>,
    ending: Option<(OpId, Vec<(LeaseRef, u64)>)>,
    writing: Option<(OpId, Vec<Checkpoint>)>,
    renewing: BTreeMap<OpId, Renewing>,
    /// Renewals waiting for their lease's checkpoint to be cleared.
    uncleared: Vec<OpId>,
    /// The revocations that this node has proposed, each with the index of its entry.
    revocations: Vec<(u64, Revocation)>,
}

#[derive(Clone, Copy)]
struct Renewing {
    lease: i64,
    term: u64,
    renewal: Renewal,
    /// Whether some node had seen the end of the lease committed when the renewal arrived.
    had_ended: bool,
}

impl Leases {
    /// Drops the revocations that are decided once the entry at `applied` is.
    pub(super) fn end_revocations(&mut self, applied: Position) {
        self.revocations.retain(|(index, _)| *index > applied.index);
    }

    /// Takes the renewals that are not waiting in a read round.
    pub(super) fn drain(&mut self) -> impl Iterator<Item = OpId> {
        std::mem::take(&mut self.uncleared).into_iter()
    }
}

impl Running {
    fn lease_ms(&self, env: &Env) -> u64 {
        (env.now - self.started) * LEASE_SPEED / MILLI
    }

    fn leases(&self) -> Arc<LeaseReader> {
        Arc::clone(&self.published.leases)
    }

    /// Runs the lease work that is due.
    pub(super) fn run_lease_tasks(&mut self, env: &mut Env) {
        if env.options.owners == 0 {
            return;
        }
        let leases = self.leases();
        let tracked_term = leases.deadlines().term();
        if self.core.role() != Role::Leader {
            leases.deadlines().demote();
        } else if tracked_term == Some(self.core.term()) {
            self.propose_expiries(env);
            self.propose_checkpoints(env);
        } else if self.leases.barrier.is_none() {
            let op = env.invoke(Requester::Node(self.run), Request::Barrier, 0);
            env.after(REQUEST_TIMEOUT, Event::Expire { op });
            self.leases.barrier = Some(op);
            self.await_round(op);
        }
        self.respond_to_cleared(env);
    }

    /// Starts tracking deadlines once the barrier confirms that all earlier entries are applied.
    pub(super) fn take_over_leases(&mut self, env: &mut Env, op: OpId) {
        if self
            .leases
            .barrier
            .take_if(|pending| *pending == op)
            .is_none()
        {
            return;
        }
        if self.core.role() != Role::Leader {
            return;
        }
        let (leases, now) = (self.leases(), self.lease_ms(env));
        let mut deadlines = leases.deadlines();
        deadlines.promote(self.core.term(), now, SLACK_MS);
        for (_, lease) in deadlines.ends(0) {
            if let Some(TimeToLive::Live { remaining_ms, .. }) = deadlines.time_to_live(lease, now)
            {
                let target = (self.core.node_id(), lease);
                env.check.lease_taken_over(target, remaining_ms, SLACK_MS);
            }
        }
    }

    /// Proposes a change after a random delay, like a task that is scheduled late.
    pub(super) fn propose_later(&mut self, env: &mut Env, change: Change) -> OpId {
        let op = env.invoke(Requester::Node(self.run), Request::Write(change), 0);
        let delay = if self.rng.chance(100) {
            self.rng.exponential(5 * SECOND)
        } else {
            self.rng.below(MILLI)
        };
        let node = self.run.node;
        env.after(1 + delay, Event::Arrive { op, node });
        env.after(REQUEST_TIMEOUT, Event::Expire { op });
        op
    }

    fn propose_expiries(&mut self, env: &mut Env) {
        if self.leases.ending.is_some() {
            return;
        }
        let (leases, now) = (self.leases(), self.lease_ms(env));
        let due = {
            let mut deadlines = leases.deadlines();
            deadlines.collect_due(now);
            deadlines.take_expired(LEASES_MAX, KEYS_MAX)
        };
        if !due.is_empty() {
            let change = Change::Expire {
                term: self.core.term(),
                leases: due.iter().map(|(lease, _)| *lease).collect(),
            };
            let op = self.propose_later(env, change);
            self.leases.ending = Some((op, due));
        }
    }

    fn propose_checkpoints(&mut self, env: &mut Env) {
        if self.leases.writing.is_some() {
            return;
        }
        let (leases, now) = (self.leases(), self.lease_ms(env));
        let checkpoints = leases.deadlines().take_checkpoints(LEASES_MAX, now);
        if !checkpoints.is_empty() {
            let change = Change::Checkpoint {
                term: self.core.term(),
                checkpoints: checkpoints.clone(),
            };
            let op = self.propose_later(env, change);
            self.leases.writing = Some((op, checkpoints));
        }
    }

    /// Handles the result of one of this node's own requests.
    pub(crate) fn decided(&mut self, env: &mut Env, op: OpId, result: &OpResult) {
        let decided = match result {
            OpResult::Written {
                reply: Reply::Decided(counts),
                ..
            } => Some(*counts),
            _ => None,
        };
        if decided == Some(false) {
            env.count(Count::StaleDecisions);
        }
        self.controller_op_done(op);
        let leases = self.leases();
        self.leases.barrier.take_if(|pending| *pending == op);
        if let Some((_, due)) = self.leases.ending.take_if(|(pending, _)| *pending == op)
            && decided != Some(true)
        {
            leases.deadlines().requeue(&due);
        }
        if let Some((_, written)) = self.leases.writing.take_if(|(pending, _)| *pending == op)
            && decided != Some(true)
        {
            leases.deadlines().requeue_checkpoints(&written);
        }
    }

    /// Handles a renewal. It is acknowledged only after this node has confirmed its leadership.
    pub(super) fn renew(&mut self, env: &mut Env, op: OpId, lease: i64) {
        let (leases, now) = (self.leases(), self.lease_ms(env));
        let renewal = leases.deadlines().renew(lease, now);
        if self.core.role() != Role::Leader {
            return self.redirect(env, op, self.core.leader());
        }
        if renewal == Renewal::NotLeading {
            return env.respond(op, OpResult::NotApplied, &mut self.rng);
        }
        let term = self.core.term();
        let renewing = Renewing {
            lease,
            term,
            renewal,
            had_ended: !env.check.has_lease(lease),
        };
        self.leases.renewing.insert(op, renewing);
        // Holders of claims rely on their lease's time, which a revocation would cut short.
        if env.options.peers == 0 && self.rng.chance(REVOKED_PER_MILLE) {
            self.propose_later(env, Change::Revoke(LeaseRevokeRequest { id: lease }));
        }
        if env.has_mutant(Mutant::RenewalUnproven) {
            self.confirm(env, op);
        } else {
            self.await_round(op);
        }
    }

    /// Announces the revocations among the writes that were proposed at `position`.
    pub(super) fn begin_revocations(&mut self, env: &Env, position: Position, ops: &[OpId]) {
        for op in ops {
            if let Request::Write(change) = &env.ops[*op].request
                && let Some(lease) = machine::revoked_lease(&change.command())
                && !env.has_mutant(Mutant::RenewalPassesRevocation)
            {
                let revocation = self.leases().begin_revocation(lease);
                self.leases.revocations.push((position.index, revocation));
            }
        }
    }

    /// Whether a request is a renewal that needs only its read round.
    pub(super) fn skips_apply(&self, op: OpId) -> bool {
        let renewing = self.leases.renewing.get(&op);
        renewing
            .is_some_and(|renewing| !self.leases().needs_apply(renewing.lease, renewing.renewal))
    }

    /// Continues a renewal after its read round. If the term is unchanged, this node has led since the renewal.
    pub(super) fn leadership_confirmed(&mut self, env: &mut Env, op: OpId) {
        let Some(renewing) = self.leases.renewing.get(&op).copied() else {
            return;
        };
        let leads = self.core.role() == Role::Leader && self.core.term() == renewing.term;
        if leads {
            self.leases.uncleared.push(op);
            self.respond_to_cleared(env);
        } else {
            env.respond(op, OpResult::NotApplied, &mut self.rng);
        }
    }

    /// Responds to the renewals that no checkpoint blocks any more.
    pub(super) fn respond_to_cleared(&mut self, env: &mut Env) {
        for op in std::mem::take(&mut self.leases.uncleared) {
            let Some(renewing) = self.leases.renewing.get(&op).copied() else {
                continue;
            };
            if awaits_clear(&self.leases(), renewing) && !env.has_mutant(Mutant::RenewalUncleared) {
                env.count(Count::RenewalsWaited);
                self.leases.uncleared.push(op);
            } else {
                self.confirm(env, op);
            }
        }
    }

    fn confirm(&mut self, env: &mut Env, op: OpId) {
        let Some(renewing) = self.leases.renewing.remove(&op) else {
            return;
        };
        let (leases, now) = (self.leases(), self.lease_ms(env));
        let (life, is_kept) = {
            let mut deadlines = leases.deadlines();
            let is_of_term = deadlines.term() == Some(renewing.term);
            let life = deadlines
                .time_to_live(renewing.lease, now)
                .filter(|_| is_of_term);
            (life, holds(&deadlines, renewing) == Some(true))
        };
        let unproven =
            env.has_mutant(Mutant::RenewalUnproven) || env.has_mutant(Mutant::RenewalUncleared);
        let result = match life {
            None => OpResult::NotApplied,
            // The lease was granted again or checkpointed again in the meantime, so the client must retry.
            Some(TimeToLive::Live { .. }) if !is_kept && !unproven => OpResult::NotApplied,
            Some(life) => OpResult::Renewed(life),
        };
        if matches!(result, OpResult::Renewed(TimeToLive::Live { .. })) {
            env.count(Count::Renewals);
            env.check.renewed(renewing.lease, renewing.had_ended);
        }
        env.respond(op, result, &mut self.rng);
    }
}

fn awaits_clear(leases: &LeaseReader, renewing: Renewing) -> bool {
    let deadlines = leases.deadlines();
    let is_clean = !matches!(
        renewing.renewal,
        Renewal::Renewed {
            is_clean: false,
            ..
        }
    );
    !is_clean && deadlines.term() == Some(renewing.term) && holds(&deadlines, renewing).is_none()
}

/// Whether the renewal can be acknowledged; `None` while that is undecided.
fn holds(deadlines: &state_machine::lease::Deadlines, renewing: Renewing) -> Option<bool> {
    match renewing.renewal {
        Renewal::Renewed { granted, .. } => deadlines.holds(LeaseRef {
            id: renewing.lease,
            granted,
        }),
        _ => Some(false),
    }
}
