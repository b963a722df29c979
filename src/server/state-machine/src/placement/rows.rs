//! Storage layout of the placement state: one row per record, plus pages for shards that change together.
//!
//! Writing a row costs many times more than encoding a shard, and a failover changes 100,000 shards. When a command
//! changes several shards of one page, the whole page is written as one row. Single rows are not deleted for this: if a
//! shard is stored both ways, the version with the greater shard epoch wins.

use super::PLACEMENT;
use super::codec::{
    OPTIONS_TABLE, decode_options, decode_row, encode_key, encode_options, encode_options_key,
    encode_page, encode_page_key, encode_record,
};
use placement_model::entity::{GroupId, GroupOptions, ShardId};
use placement_model::{Key, Record, State};
use std::collections::BTreeMap;
use storage::{ApplyBatch, Cursor, Error, Order, Read, Result};

/// Shards per page, about a kilobyte. Part of the storage format: a page is keyed by its first shard.
const PAGE_SHARDS: u32 = 32;
/// From this many changed shards on, writing the page is cheaper than writing single rows.
const NEIGHBOURS_MIN: usize = 4;

/// Stores the records that a command changed. `changes` must be sorted.
pub(super) fn store(state: &State, changes: &[Key], batch: &mut ApplyBatch<'_>) {
    for neighbours in changes.chunk_by(|one, next| page_of(*one) == page_of(*next)) {
        // A page has no gaps.
        if let Some(first) = page_of(neighbours[0])
            && !state.options(first.group).is_elastic
        {
            let shards = state.shards(first.group);
            let mut pages = shards.chunks(PAGE_SHARDS as usize);
            match pages.nth((first.number / PAGE_SHARDS) as usize) {
                Some(shards) if neighbours.len() >= NEIGHBOURS_MIN => {
                    let page = encode_page(first, shards).into();
                    batch.put_shared(PLACEMENT, &encode_page_key(first), page);
                    continue;
                }
                Some(_) => {}
                // Shards are deleted only with their whole group.
                None => batch.delete(PLACEMENT, &encode_page_key(first)),
            }
        }
        for key in neighbours {
            let mut record = state.record(*key);
            if let Key::Group(id) = key {
                store_options(*id, record.as_mut(), batch);
            }
            match record {
                Some(record) => store_alone(&record, batch),
                None => batch.delete(PLACEMENT, &encode_key(*key)),
            }
        }
    }
}

/// Moves the options of a group into a row of their own, where the released versions have them.
fn store_options(id: GroupId, record: Option<&mut Record>, batch: &mut ApplyBatch<'_>) {
    let key = encode_options_key(id);
    match record {
        Some(Record::Group(group)) if group.options != GroupOptions::default() => {
            let row = encode_options(id, std::mem::take(&mut group.options));
            batch.put_shared(PLACEMENT, &key, row.into());
        }
        _ => batch.delete(PLACEMENT, &key),
    }
}

fn load_options<R: Read>(reader: &R) -> Result<BTreeMap<GroupId, GroupOptions>> {
    let mut all = BTreeMap::new();
    let mut cursor = reader.scan(
        PLACEMENT,
        &[OPTIONS_TABLE],
        Some(&[OPTIONS_TABLE + 1]),
        Order::Forward,
    )?;
    while let Some((_, row)) = cursor.entry() {
        let (group, options) = decode_options(row)?;
        all.insert(group, options);
        cursor.advance()?;
    }
    Ok(all)
}

/// Stores a record in a row of its own.
pub(super) fn store_alone(record: &Record, batch: &mut ApplyBatch<'_>) {
    let key = encode_key(record.key());
    batch.put_shared(PLACEMENT, &key, encode_record(record).into());
}

/// The first shard of the page that a key belongs to.
fn page_of(key: Key) -> Option<ShardId> {
    let Key::Shard(id) = key else { return None };
    let number = id.number - id.number % PAGE_SHARDS;
    Some(ShardId { number, ..id })
}

/// Loads the whole placement state.
pub(super) fn load<R: Read>(reader: &R) -> Result<State> {
    let mut records = Records::of(reader)?;
    let mut failed = Ok(());
    let next = || records.next().map_err(|error| failed = Err(error)).ok()?;
    let state = State::restore(std::iter::from_fn(next));
    failed?;
    if let Some(GroupId(group)) = records.options.keys().next().filter(|_| state.is_ok()) {
        return Err(Error::Corrupt(format!(
            "the options of group {group} refer to a missing record, in {}",
            PLACEMENT.0
        )));
    }
    state.map_err(|error| Error::Corrupt(format!("{error}, in {}", PLACEMENT.0)))
}

/// Iterates over the stored records in key order, yielding the newest version of each.
pub(super) struct Records<'a> {
    cursor: Cursor<'a>,
    /// Decoded but not yet returned: at most a page and a row.
    held: BTreeMap<Key, Record>,
    /// First key of the last row read. Later rows contain no smaller key.
    reached: Key,
    /// The options of the groups that have not been read yet.
    options: BTreeMap<GroupId, GroupOptions>,
}

impl<'a> Records<'a> {
    pub(super) fn of<R: Read>(reader: &'a R) -> Result<Records<'a>> {
        Ok(Records {
            cursor: reader.scan(PLACEMENT, &[], None, Order::Forward)?,
            held: BTreeMap::new(),
            reached: Key::Counters,
            options: load_options(reader)?,
        })
    }

    pub(super) fn next(&mut self) -> Result<Option<Record>> {
        while self.held.range(..self.reached).next().is_none()
            && let Some((key, row)) = self.cursor.entry()
        {
            let records = match key {
                [OPTIONS_TABLE, ..] => Vec::new(),
                _ => decode_row(row)?,
            };
            self.reached = records.first().map_or(self.reached, Record::key);
            for record in records {
                self.hold(record);
            }
            self.cursor.advance()?;
        }
        Ok(self.held.pop_first().map(|(_, record)| record))
    }

    fn hold(&mut self, mut record: Record) {
        if let Record::Group(group) = &mut record {
            group.options = self.options.remove(&group.id).unwrap_or_default();
        }
        let key = record.key();
        match (self.held.get(&key), &record) {
            (Some(Record::Shard(_, held)), Record::Shard(_, read))
                if held.shard_epoch > read.shard_epoch => {}
            _ => drop(self.held.insert(key, record)),
        }
    }
}
