//! Control requests in progress: at most one membership change (as Raft requires) and one leadership transfer.

use crate::control::{ChangeError, ChangeTx, Control, TransferError, TransferTx};
use crate::core::{ChangeRefused, Core, MemberChange, Position, ProposalRefused};
use crate::status::Role;
use bytes::Bytes;

/// Ticks that a change waits for the members that it depends on to answer. By default that outlasts the backoff of a
/// link, which a new leader may not have needed before.
const ROLL_CALL_TICKS: u32 = 20;

/// A change that waits for its roll call.
struct Request {
    changes: Vec<MemberChange>,
    context: Bytes,
    reply_tx: ChangeTx,
    ticks_left: u32,
}

/// A proposed change. Complete once its entry is applied and any joint membership has been left.
struct Change {
    position: Position,
    committed: bool,
    reply_tx: ChangeTx,
    /// Ticks since this member lost leadership.
    unresolved_ticks: u32,
}

struct Transfer {
    to: u64,
    /// No caller named the target, so any other voter will do.
    is_target_open: bool,
    ticks_left: u32,
    reply_txs: Vec<TransferTx>,
}

/// The control requests in progress.
pub(super) struct Controls {
    request: Option<Request>,
    change: Option<Change>,
    transfer: Option<Transfer>,
    /// Ticks that a change may stay unresolved after leadership was lost.
    unresolved_ticks_max: u32,
    transfer_ticks_max: u32,
}

impl Controls {
    pub(super) fn new(election_ticks: usize) -> Controls {
        let ticks = u32::try_from(election_ticks).unwrap_or(u32::MAX / 4);
        Controls {
            request: None,
            change: None,
            transfer: None,
            unresolved_ticks_max: ticks.saturating_mul(4),
            // raft-rs aborts a transfer after an election timeout.
            transfer_ticks_max: ticks.saturating_add(1),
        }
    }

    pub(super) fn take(&mut self, core: &mut Core, control: Control) {
        match control {
            Control::Change { reply_tx, .. } if self.request.is_some() || self.change.is_some() => {
                let _ = reply_tx.send(Err(ChangeRefused::Pending.into()));
            }
            Control::Change {
                changes,
                context,
                reply_tx,
            } => {
                self.request = Some(Request {
                    changes,
                    context,
                    reply_tx,
                    ticks_left: ROLL_CALL_TICKS,
                });
                core.start_roll_call();
                self.decide_change(core);
            }
            Control::Transfer { to, reply_tx } => self.transfer(core, to, Some(reply_tx)),
        }
    }

    /// Proposes or refuses the requested change, unless further answers could still allow it.
    pub(super) fn decide_change(&mut self, core: &mut Core) {
        let Some(request) = self.request.take() else {
            return;
        };
        let verdict = core.check_change_by_roll_call(&request.changes);
        let lacks_answers = match verdict {
            Err(ChangeRefused::QuorumAtRisk { .. }) => true,
            Err(ChangeRefused::Behind(id)) => core.has_caught_up(id),
            _ => false,
        };
        if lacks_answers && request.ticks_left > 0 {
            self.request = Some(request);
            return;
        }
        let refused = match verdict {
            Ok(()) => match core.propose_members(&request.changes, &request.context) {
                Ok(position) => {
                    self.change = Some(Change {
                        position,
                        committed: false,
                        reply_tx: request.reply_tx,
                        unresolved_ticks: 0,
                    });
                    return;
                }
                Err(ProposalRefused::NotLeader { leader }) => ChangeRefused::NotLeader { leader },
                Err(ProposalRefused::Full) => ChangeRefused::Full,
                Err(ProposalRefused::ChangePending) => ChangeRefused::Pending,
                Err(ProposalRefused::ChangeImpossible) => ChangeRefused::Malformed,
            },
            Err(ChangeRefused::Leads) => {
                // The caller retries on the next leader.
                self.transfer(core, None, None);
                ChangeRefused::Leads
            }
            Err(refused) => refused,
        };
        let _ = request.reply_tx.send(Err(refused.into()));
    }

    /// Starts a leadership transfer, or joins one with the same target.
    pub(super) fn transfer(
        &mut self,
        core: &mut Core,
        to: Option<u64>,
        reply_tx: Option<TransferTx>,
    ) {
        let is_target_open = to.is_none();
        let error = match to.or_else(|| core.successor()) {
            _ if core.role() != Role::Leader => TransferError::NotLeader {
                leader: core.leader(),
            },
            None => TransferError::NoSuccessor,
            Some(to) => {
                if let Some(transfer) = self.transfer.as_mut().filter(|same| same.to == to) {
                    transfer.is_target_open &= is_target_open;
                    transfer.reply_txs.extend(reply_tx);
                    return;
                }
                if core.transfer(to) {
                    self.end_transfer(|reply_tx, old| {
                        let _ = reply_tx.send(Err(TransferError::TimedOut(old)));
                    });
                    self.transfer = Some(Transfer {
                        to,
                        is_target_open,
                        ticks_left: self.transfer_ticks_max,
                        reply_txs: reply_tx.into_iter().collect(),
                    });
                    return;
                }
                TransferError::CannotLead(to)
            }
        };
        if let Some(reply_tx) = reply_tx {
            let _ = reply_tx.send(Err(error));
        }
    }

    /// Whether a leadership transfer is in progress.
    pub(super) fn is_transferring(&self) -> bool {
        self.transfer.is_some()
    }

    /// Handles a committed entry.
    pub(super) fn committed(&mut self, position: Position, leader: Option<u64>) {
        let Some(change) = self.change.as_mut() else {
            return;
        };
        if position == change.position {
            change.committed = true;
        } else if !change.committed && position.index >= change.position.index {
            self.end_change(Err(ChangeError::Superseded { leader }));
        }
    }

    /// Handles an installed snapshot that covers all entries up to `index`.
    pub(super) fn snapshot_installed(&mut self, index: u64) {
        let is_covered = |change: &Change| change.position.index <= index;
        if self.change.as_ref().is_some_and(is_covered) {
            self.end_change(Err(ChangeError::OutcomeUnknown));
        }
    }

    /// Handles entries applied up to `index`. `is_joint` describes the current membership.
    pub(super) fn applied(&mut self, index: u64, is_joint: bool) {
        if let Some(change) = &self.change
            && change.committed
            && change.position.index <= index
            && !is_joint
        {
            let position = change.position;
            self.end_change(Ok(position));
        }
    }

    /// Handles a possible leader change.
    pub(super) fn leader_changed(&mut self, leader: Option<u64>, node_id: u64) {
        if let Some(leader) = leader
            && leader != node_id
        {
            if let Some(transfer) = self.transfer.as_mut().filter(|open| open.is_target_open) {
                transfer.to = leader;
            }
            self.end_transfer(|reply_tx, to| {
                let another = Err(TransferError::Another(leader));
                let _ = reply_tx.send(if leader == to { Ok(to) } else { another });
            });
        }
    }

    pub(super) fn tick(&mut self, core: &mut Core) {
        if let Some(request) = &mut self.request {
            request.ticks_left = request.ticks_left.saturating_sub(1);
            core.repeat_roll_call();
            self.decide_change(core);
        }
        let leads = core.role() == Role::Leader;
        if let Some(transfer) = &mut self.transfer {
            // The target may have failed just before it was chosen. Writes wait meanwhile, so do not wait for it.
            if transfer.is_target_open
                && !core.is_responsive(transfer.to)
                && let Some(next) = core.successor().filter(|next| core.is_responsive(*next))
                && core.transfer(next)
            {
                transfer.to = next;
            }
            transfer.ticks_left = transfer.ticks_left.saturating_sub(1);
            if transfer.ticks_left == 0 {
                self.end_transfer(|reply_tx, to| {
                    let _ = reply_tx.send(Err(TransferError::TimedOut(to)));
                });
            }
        }
        if let Some(change) = &mut self.change
            && !leads
        {
            change.unresolved_ticks += 1;
            if change.unresolved_ticks > self.unresolved_ticks_max {
                self.end_change(Err(ChangeError::OutcomeUnknown));
            }
        }
    }

    /// Fails all requests because the group is stopping.
    pub(super) fn fail_all(&mut self) {
        if let Some(request) = self.request.take() {
            let _ = request.reply_tx.send(Err(ChangeError::Stopping));
        }
        self.end_change(Err(ChangeError::Stopping));
        self.end_transfer(|reply_tx, _| {
            let _ = reply_tx.send(Err(TransferError::Unavailable));
        });
    }

    fn end_change(&mut self, result: Result<Position, ChangeError>) {
        if let Some(change) = self.change.take() {
            // The caller may have given up.
            let _ = change.reply_tx.send(result);
        }
    }

    fn end_transfer(&mut self, reply: impl Fn(TransferTx, u64)) {
        if let Some(transfer) = self.transfer.take() {
            for reply_tx in transfer.reply_txs {
                reply(reply_tx, transfer.to);
            }
        }
    }
}
