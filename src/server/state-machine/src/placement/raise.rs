//! Advances revisions, epochs and ids when a new center is bootstrapped from the records of an old one.

use super::PLACEMENT;
use super::codec::{decode_record, encode_key};
use super::rows::{self, Records, store_alone};
use placement_model::{Command, Counters, Key, Record};
use storage::{ApplyBatch, Read, Result};

/// Sets the revision to `raised(revision)`, and every shard epoch and configuration version to the same value, so
/// clients with older ones are rejected or resynchronize. Then applies [`Command::MarkRestored`].
///
/// # Errors
/// When the records cannot be read.
pub fn raise_revision(batch: &mut ApplyBatch<'_>, raised: impl FnOnce(u64) -> u64) -> Result<()> {
    let mut counters = load_counters(batch)?;
    counters.revision = raised(counters.revision);
    let mut records = vec![Record::Counters(counters)];
    let mut stored = Records::of(batch)?;
    while let Some(record) = stored.next()? {
        records.extend(with_revision(record, counters.revision));
    }
    drop(stored);
    for record in &records {
        store_alone(record, batch);
    }
    let mut state = rows::load(batch)?;
    let changes = state.apply(0, 0, Command::MarkRestored).changes;
    rows::store(&state, &changes, batch);
    Ok(())
}

/// Skips ids so that those issued in the lost history are never reused: `narrow` cluster, group and worker ids, `wide`
/// operator and plan ids.
///
/// # Errors
/// When the counters cannot be read.
pub fn skip_ids(batch: &mut ApplyBatch<'_>, narrow: u32, wide: u64) -> Result<()> {
    let mut counters = load_counters(batch)?;
    counters.clusters = counters.clusters.saturating_add(narrow);
    counters.groups = counters.groups.saturating_add(narrow);
    // While it is 0, the row must stay readable for earlier data formats.
    if counters.last_worker > 0 {
        counters.last_worker = counters.last_worker.saturating_add(narrow);
    }
    counters.operators = counters.operators.saturating_add(wide);
    counters.plans = counters.plans.saturating_add(wide);
    store_alone(&Record::Counters(counters), batch);
    Ok(())
}

fn load_counters(batch: &ApplyBatch<'_>) -> Result<Counters> {
    let stored = batch.get(PLACEMENT, &encode_key(Key::Counters))?;
    let stored = stored.map(|stored| decode_record(&stored)).transpose()?;
    Ok(match stored {
        Some(Record::Counters(counters)) => counters,
        _ => Counters::default(),
    })
}

/// Returns the record with its epochs or version set to `revision`; `None` if it has neither.
fn with_revision(mut record: Record, revision: u64) -> Option<Record> {
    match &mut record {
        Record::Config(_, config) => config.version = revision,
        Record::Shard(_, shard) => {
            (shard.leader_epoch, shard.shard_epoch) = (revision, revision);
            // The deposed leader may have led again since the backup, so it must apply the new revision.
            if let Some(handover) = &mut shard.handover {
                handover.revision = revision;
            }
        }
        _ => return None,
    }
    Some(record)
}
