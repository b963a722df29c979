//! What a new center counts from that goes on with the records of an old one.

use super::PLACEMENT;
use super::codec::{decode_record, encode_key};
use super::rows::{self, Records, store_alone};
use scheduler::{Command, Counters, Key, Record};
use storage::{ApplyBatch, Read, Result};

/// Raises the revision to what `raised` makes of it, and to the same every epoch of a shard and every version of
/// settings: whoever names an older one is refused, or begins anew. Then applies [`Command::MarkRestored`].
///
/// # Errors
/// When the records cannot be read.
pub fn raise_revision(batch: &mut ApplyBatch<'_>, raised: impl FnOnce(u64) -> u64) -> Result<()> {
    let mut counters = load_counters(batch)?;
    counters.revision = raised(counters.revision);
    let mut records = vec![Record::Counters(counters)];
    let mut stored = Records::of(batch)?;
    while let Some(record) = stored.next()? {
        records.extend(renewed(record, counters.revision));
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

/// Skips ids, so that those given out in a lost history do not come to name something else: `narrow` of clusters and
/// groups, `wide` of operators and plans.
///
/// # Errors
/// When the counters cannot be read.
pub fn skip_ids(batch: &mut ApplyBatch<'_>, narrow: u32, wide: u64) -> Result<()> {
    let mut counters = load_counters(batch)?;
    counters.clusters = counters.clusters.saturating_add(narrow);
    counters.groups = counters.groups.saturating_add(narrow);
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

/// A record as of a revision; `None` if it says nothing of one.
fn renewed(mut record: Record, revision: u64) -> Option<Record> {
    match &mut record {
        Record::Config(_, config) => config.version = revision,
        Record::Shard(_, shard) => {
            (shard.leader_epoch, shard.shard_epoch) = (revision, revision);
            // Who was relieved may have led again since, and has to hear that it does not.
            if let Some(handover) = &mut shard.handover {
                handover.revision = revision;
            }
        }
        _ => return None,
    }
    Some(record)
}
