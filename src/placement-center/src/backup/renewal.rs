//! What of an old cluster does not go on in the new one that is made of its backup: its members, and the numbers that
//! it counted by.

use super::bump::raise_epochs;
use super::restore::Plan;
use crate::members::MEMBERS;
use storage::{ApplyBatch, Order, Read, Result};

/// Makes the state that a cluster had at an index of its log that of a new one. Returns the new key revision.
pub(super) fn renew(batch: &mut ApplyBatch<'_>, index: u64, plan: &Plan) -> Result<i64> {
    forget_members(batch)?;
    crate::integrity::clear_alarms(batch);
    raise_epochs(batch, index, plan.attempt)?;
    plan.bump.apply(plan.attempt, batch)
}

/// The members of the old cluster are nobody in the new one, and numbers that it gave up may be used again.
fn forget_members(batch: &mut ApplyBatch<'_>) -> Result<()> {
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
