//! Resets what a restored cluster must not inherit: the old members and counters.

use super::restore::Plan;
use state_machine::bump::raise_epochs;
use state_machine::members::MEMBERS;
use storage::{ApplyBatch, Order, Read, Result};

/// Turns the old cluster's state at log `index` into the new cluster's. Returns the new key revision.
pub(super) fn renew(batch: &mut ApplyBatch<'_>, index: u64, plan: &Plan) -> Result<i64> {
    clear_members(batch)?;
    state_machine::integrity::clear_alarms(batch);
    raise_epochs(batch, index, plan.jump)?;
    plan.bump.apply(plan.jump, batch)
}

/// Removes the old members. Ids that the old cluster retired become available again.
fn clear_members(batch: &mut ApplyBatch<'_>) -> Result<()> {
    let mut keys = Vec::new();
    let mut cursor = batch.scan(MEMBERS, &[], None, Order::Forward)?;
    while let Some((key, _)) = cursor.entry() {
        keys.push(key.to_vec());
        cursor.advance()?;
    }
    drop(cursor);
    for key in keys {
        batch.delete(MEMBERS, &key);
    }
    Ok(())
}
