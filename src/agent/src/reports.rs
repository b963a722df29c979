//! Reports to the center about one replicated shard: ISR proposals, complete learners, and the end of a recovery.

use crate::assignment::Assignment;
use crate::config::CALL_TIMEOUT;
use crate::isr::{Isr, Proposal};
use crate::session::Session;
use crate::slot::{Role, Slot};
use placement_client::cluster::ShardId;
use placement_client::{Code, Error};
use std::cell::RefCell;
use std::convert::Infallible;
use tokio::time::sleep;

/// Repeats the reports that are due, until the shard's state shows their effect.
pub async fn run(session: &Session, slot: &Slot, isr: &RefCell<Isr>) -> Infallible {
    loop {
        sleep(session.config.timing.status).await;
        let is_due = |it: &Assignment| {
            let isr = isr.borrow();
            it.shard.recovering || isr.proposal().is_some() || !isr.complete_learners().is_empty()
        };
        if !slot.assignment.borrow().as_deref().is_some_and(is_due) {
            continue;
        }
        let permit = session.calls.acquire().await;
        let assignment = slot.assignment.borrow().clone();
        let Some(assignment) =
            assignment.filter(|it| it.record.is_replicated && slot.id.get() == it.shard.id)
        else {
            continue;
        };
        let result = if slot.role.get() == Role::Leader && !slot.blocks_successor() {
            report_as_leader(session, &assignment, isr).await
        } else {
            Ok(())
        };
        drop(permit);
        if result.is_err() && isr.borrow().proposal().is_some() {
            // Retry only when this attempt can no longer take effect, so that the next response settles both.
            sleep(CALL_TIMEOUT).await;
        }
        // `Aborted`: the shard has changed, and the next round sees that.
        if let Some(error) = result.err().filter(|it| it.code() != Some(Code::Aborted)) {
            log::warn!("{}: a report to the center failed: {error}", slot.name);
        }
    }
}

async fn report_as_leader(
    session: &Session,
    assignment: &Assignment,
    isr: &RefCell<Isr>,
) -> Result<(), Error> {
    let (id, leader_epoch) = (assignment.record.id(), assignment.shard.leader_epoch);
    if assignment.shard.recovering {
        return session.broker.report_recovered(id, leader_epoch).await;
    }
    let proposal = isr.borrow().proposal().cloned();
    if let Some(proposal) = proposal {
        return propose(session, id, isr, &proposal).await;
    }
    let learners = isr.borrow().complete_learners();
    for learner in learners {
        let broker = &session.broker;
        broker.report_replica(id, leader_epoch, learner).await?;
    }
    Ok(())
}

async fn propose(
    session: &Session,
    id: ShardId,
    isr: &RefCell<Isr>,
    proposal: &Proposal,
) -> Result<(), Error> {
    let members = proposal.members.clone();
    let broker = &session.broker;
    let sending = broker.report_isr(id, proposal.leader_epoch, proposal.shard_epoch, members);
    let Err(error) = sending.await else {
        return Ok(());
    };
    // A leader that has a lease is refused only after the shard epoch has matched, so no earlier attempt was accepted.
    if error.code() == Some(Code::FailedPrecondition) && session.lease.is_exclusive() {
        isr.borrow_mut().withdraw(proposal);
    }
    Err(error)
}
