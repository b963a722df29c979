//! Reports the positions of replicas whose shard has no acting leader. The center chooses the next one by them.

use crate::assignment::ShardName;
use crate::lease::TICK;
use crate::session::Session;
use crate::slot::{Role, Slot};
use placement_client::cluster::{Layout, ShardLogEnd};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Clients wait during a handover, so the status hook runs without its pause for this long.
const HURRY_TIME: Duration = Duration::from_secs(5);

/// Sends the positions of every status that began after the program had stopped taking writes.
pub async fn report(session: &Session) -> Infallible {
    let mut waiting: BTreeMap<(ShardName, u64), Instant> = BTreeMap::new();
    let mut last_sample = None;
    loop {
        sleep(2 * TICK).await;
        let before = std::mem::take(&mut waiting);
        let sample = session.status.borrow().clone();
        let is_new = last_sample.replace(sample.started) != Some(sample.started);
        let mut logs = Vec::new();
        for slot in session.slots.borrow().values() {
            let Some((leader_epoch, is_compared)) = awaited(session, slot) else {
                continue;
            };
            let key = (slot.name.clone(), leader_epoch);
            let since = before.get(&key).copied().unwrap_or_else(Instant::now);
            waiting.insert(key, since);
            if is_compared && since.elapsed() < HURRY_TIME {
                session.wants_status.notify_one();
            }
            let status = sample.status.shard(&slot.name);
            let position = status.and_then(|status| Some((status.epoch, status.position?)));
            // An old leader without a position says so, or its successor would wait for one.
            let is_deposed = is_compared && slot.role.get() == Role::Stopped;
            let position = position.or(is_deposed.then_some((0, 0)));
            if let Some((last_epoch, end)) = position.filter(|_| is_new && sample.started > since) {
                logs.push(ShardLogEnd {
                    shard: slot.id.get(),
                    leader_epoch,
                    last_epoch,
                    end,
                });
            }
        }
        send(session, &logs).await;
    }
}

/// The leader epoch for which the center needs the replica's position, and whether a successor waits for it.
fn awaited(session: &Session, slot: &Slot) -> Option<(u64, bool)> {
    let assignment = slot.assignment.borrow();
    // Data that is not this shard's must not win an election.
    let assignment = assignment.as_ref().filter(|assignment| {
        assignment.shard.leader == 0
            && assignment.record.is_replicated
            && slot.id.get() == assignment.shard.id
    })?;
    let is_compared = assignment.is_in_handover() && !session.config.synchronous;
    let is_due = slot.may_lead.get().is_none() && (is_compared || slot.role.get() == Role::Stopped);
    is_due.then_some((assignment.shard.leader_epoch, is_compared))
}

/// Tells the center that a program that was killed has no records to hand over.
pub async fn report_none(session: &Session, layout: &Layout) {
    let handovers = layout
        .shards
        .values()
        .filter(|shard| shard.leader == 0 && !shard.isr.is_empty());
    let logs = handovers.map(|shard| ShardLogEnd {
        shard: shard.id,
        leader_epoch: shard.leader_epoch,
        ..ShardLogEnd::default()
    });
    send(session, &logs.collect::<Vec<_>>()).await;
}

async fn send(session: &Session, logs: &[ShardLogEnd]) {
    if let Err(error) = session.broker.report_log_ends(logs).await {
        log::warn!("a report of log ends failed: {error}");
    }
}
