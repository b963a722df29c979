//! Test fixture: drives a store as the apply thread does and checks its invariants.

use crate::kv::counts::Counts;
use crate::kv::key::{Position, split_history_key};
use crate::kv::record::{Change, Record, Value, version_bytes};
use crate::kv::*;
use crate::lease;
use protocol::etcdserverpb::*;
use std::collections::BTreeMap;
use storage::{Applied, ApplyBatch, Order, Stores};

/// More housekeeping steps than this indicate an endless loop.
const HOUSEKEEPING_STEPS_MAX: usize = 100_000;

#[derive(Clone, Debug)]
pub(crate) enum Command {
    Put(PutRequest),
    Delete(DeleteRangeRequest),
    Txn(TxnRequest),
    Compact(i64),
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Outcome {
    Put(Result<PutResponse, Rejection>),
    Delete(Result<DeleteRangeResponse, Rejection>),
    Txn(Result<TxnResponse, Rejection>),
    Compact(Result<CompactionResponse, Rejection>),
}

pub(crate) struct Fixture {
    pub(crate) stores: Stores,
    pub(in crate::kv) store: Store,
    pub(crate) leases: lease::Store,
    pub(crate) published: KvReader,
    index: u64,
}

impl Fixture {
    pub(crate) fn new() -> Self {
        Self::on(storage::memory_stores(crate::machine::FAMILIES))
    }

    pub(crate) fn on(stores: Stores) -> Self {
        let store = Store::open(&stores.state.view()).expect("open the store");
        let leases = lease::Store::open(&stores.state.view()).expect("open the leases");
        let published = store.published();
        let index = stores.state.applied().index;
        Fixture {
            stores,
            store,
            leases,
            published,
            index,
        }
    }

    /// Discards in-memory state, as a restart does.
    pub(crate) fn reopen(self) -> Self {
        Self::on(self.stores)
    }

    /// Makes a change, crashes before the commit and reopens the store.
    pub(crate) fn crash_during(
        mut self,
        change: impl FnOnce(&mut Store, &mut lease::Store, &mut ApplyBatch<'_>),
    ) -> Self {
        let mut batch = self.stores.writer.begin();
        change(&mut self.store, &mut self.leases, &mut batch);
        drop(batch);
        self.reopen()
    }

    /// Makes a change and commits it.
    pub(crate) fn commit<T>(
        &mut self,
        change: impl FnOnce(&mut Store, &mut lease::Store, &mut ApplyBatch<'_>) -> T,
    ) -> T {
        let mut batch = self.stores.writer.begin();
        let result = change(&mut self.store, &mut self.leases, &mut batch);
        self.index += 1;
        let applied = Applied {
            index: self.index,
            term: 1,
            chain_hash: 0,
        };
        batch.commit(applied).expect("commit");
        self.store.publish(&self.published);
        result
    }

    /// Stores large values separately from now on.
    pub(crate) fn raise_format(&mut self) {
        self.commit(|_, _, batch| batch.raise_format(LARGE_VALUE_FORMAT).expect("raise"));
    }

    /// Applies `commands` in one batch.
    pub(crate) fn apply(&mut self, commands: &[Command]) -> Vec<Outcome> {
        self.commit(|store, leases, batch| {
            let apply = |command: &Command| match command {
                Command::Put(request) => {
                    Outcome::Put(store.put(request, leases, batch).expect("put"))
                }
                Command::Delete(request) => {
                    Outcome::Delete(store.delete_range(request, leases, batch).expect("delete"))
                }
                Command::Txn(request) => {
                    Outcome::Txn(store.txn(request, leases, batch).expect("txn"))
                }
                Command::Compact(revision) => {
                    Outcome::Compact(store.compact(&testing::compact(*revision), batch))
                }
            };
            commands.iter().map(apply).collect()
        })
    }

    pub(crate) fn put(&mut self, key: &[u8], value: &[u8]) -> i64 {
        match self.apply(&[Command::Put(testing::put(key, value))]).pop() {
            Some(Outcome::Put(Ok(response))) => response.header.expect("a header").revision,
            other => panic!("put returned {other:?}"),
        }
    }

    pub(crate) fn delete(&mut self, key: &[u8], range_end: &[u8]) -> DeleteRangeResponse {
        match self
            .apply(&[Command::Delete(testing::delete(key, range_end))])
            .pop()
        {
            Some(Outcome::Delete(Ok(response))) => response,
            other => panic!("delete returned {other:?}"),
        }
    }

    pub(crate) fn txn(&mut self, request: TxnRequest) -> Result<TxnResponse, Rejection> {
        match self.apply(&[Command::Txn(request)]).pop() {
            Some(Outcome::Txn(result)) => result,
            other => panic!("txn returned {other:?}"),
        }
    }

    pub(crate) fn compact(&mut self, revision: i64) -> Result<CompactionResponse, Rejection> {
        match self.apply(&[Command::Compact(revision)]).pop() {
            Some(Outcome::Compact(result)) => result,
            other => panic!("compact returned {other:?}"),
        }
    }

    /// Runs one housekeeping step; false if there was nothing to do.
    pub(crate) fn housekeep(&mut self) -> bool {
        self.try_housekeep().expect("housekeep")
    }

    pub(crate) fn try_housekeep(&mut self) -> storage::Result<bool> {
        let mut batch = self.stores.writer.begin();
        let worked = self.store.housekeep(&mut batch)?;
        batch.commit_housekeeping()?;
        self.store.publish(&self.published);
        Ok(worked)
    }

    pub(crate) fn housekeep_fully(&mut self) {
        let steps = (0..HOUSEKEEPING_STEPS_MAX)
            .take_while(|_| self.housekeep())
            .count();
        assert!(steps < HOUSEKEEPING_STEPS_MAX, "housekeeping does not end");
    }

    pub(crate) fn range(&self, request: &RangeRequest) -> Result<RangeResponse, Rejection> {
        rejected(
            self.published
                .range(&self.stores.state.view(), request, usize::MAX),
        )
    }

    /// Like `range`, with a memory limit.
    pub(crate) fn range_within(
        &self,
        request: &RangeRequest,
        bytes_max: usize,
    ) -> Result<RangeResponse, ReadFailure> {
        self.published
            .range(&self.stores.state.view(), request, bytes_max)
    }

    pub(crate) fn txn_read(&self, request: &TxnRequest) -> Result<TxnResponse, Rejection> {
        rejected(
            self.published
                .txn_read(&self.stores.state.view(), request, usize::MAX),
        )
    }

    /// All rows of a column family.
    pub(crate) fn dump(&self, family: Family) -> BTreeMap<Vec<u8>, Vec<u8>> {
        let view = self.stores.state.view();
        let mut cursor = view.scan(family, &[], None, Order::Forward).expect("scan");
        let mut records = BTreeMap::new();
        while let Some((key, value)) = cursor.entry() {
            records.insert(key.to_vec(), value.to_vec());
            cursor.advance().expect("advance");
        }
        records
    }

    /// Checks the invariants between the column families. Returns every retained version by key and revision; `None` is
    /// a tombstone.
    pub(crate) fn check(&self) -> BTreeMap<(Vec<u8>, i64), Option<Vec<u8>>> {
        let current = self.dump(CURRENT);
        let history = self.dump(HISTORY);
        let changes = self.dump(REVISION);
        let mut large = self.dump(LARGE);
        let mut attribute_bytes = self.check_index(&current);
        for row in current.values().chain(history.values()) {
            let record = Record::decode_version(HISTORY, row).expect("a version");
            attribute_bytes += record.map_or(0, |record| record.attributes.0.len() as u64);
        }
        let mut value = |record: Record<'_>| match record.value {
            Value::Inline(value) => value.to_vec(),
            Value::Separate { .. } => {
                let value = large.remove(&record.position().encode()[..]);
                value.expect("a version has its large value")
            }
        };
        let mut versions = BTreeMap::new();
        let mut logged = BTreeMap::new();
        for (key, bytes) in &current {
            let record = Record::decode(CURRENT, bytes).expect("a current record");
            versions.insert((key.clone(), record.mod_revision), Some(value(record)));
            logged.insert(record.position().encode().to_vec(), (key.clone(), false));
        }
        for (history_key, bytes) in &history {
            let mut key = Vec::new();
            let revision = split_history_key(history_key, &mut key).expect("a history key");
            let record = Record::decode_version(HISTORY, bytes).expect("a history record");
            if let Some(record) = record {
                assert_eq!(
                    record.mod_revision, revision,
                    "history key and record name one revision"
                );
                logged.insert(record.position().encode().to_vec(), (key.clone(), false));
            }
            assert!(
                versions
                    .insert((key, revision), record.map(&mut value))
                    .is_none(),
                "a version is stored once"
            );
        }
        assert!(large.is_empty(), "a large value has its version");
        self.store.scanned.borrow().check(&current);
        let mut tombstones = 0;
        for (row, bytes) in &changes {
            let change = Change::decode(bytes).expect("a change");
            let position = Position::decode(row).expect("a position");
            if change.is_tombstone {
                tombstones += 1;
                assert_eq!(
                    versions.get(&(change.key.to_vec(), position.main)),
                    Some(&None),
                    "a tombstone has its version"
                );
            } else {
                assert_eq!(
                    logged.get(row),
                    Some(&(change.key.to_vec(), false)),
                    "a change has its version"
                );
            }
        }
        assert_eq!(
            changes.len(),
            logged.len() + tombstones,
            "a version has its change"
        );
        let bytes: u64 = versions
            .iter()
            .map(|((key, _), value)| {
                version_bytes(key.len(), value.as_ref().map_or(0, Vec::len) as u64)
            })
            .sum();
        assert_eq!(
            self.published.logical_bytes(),
            bytes + attribute_bytes,
            "logical bytes are those of the versions"
        );
        assert_eq!(
            self.published.keys(),
            current.len() as u64,
            "the key count equals the live keys"
        );
        self.check_counts(&current);
        for (key, found) in self.store.cache.entries() {
            let stored = current.get(key).map(Vec::as_slice);
            assert_eq!(
                stored,
                Some(found.encoded()),
                "cached version of {key:?} matches the store"
            );
        }
        versions
    }

    /// Checks that the index has exactly the rows of the current versions. Returns their logical size.
    fn check_index(&self, current: &BTreeMap<Vec<u8>, Vec<u8>>) -> u64 {
        let (mut expected, mut deadlines) = (Vec::new(), 0);
        for (key, row) in current {
            let attributes = Record::decode(CURRENT, row).expect("a record").attributes;
            expected.extend(
                attributes
                    .labels()
                    .map(|label| [b"L", label, &key[..]].concat()),
            );
            if let Some(deadline) = attributes.deadline() {
                expected.push([&b"D"[..], &deadline.time_ms.to_be_bytes(), &key[..]].concat());
                deadlines += 1;
            }
        }
        expected.sort();
        let rows = self.dump(META).into_keys().filter(|row| index::is_row(row));
        assert_eq!(
            rows.collect::<Vec<_>>(),
            expected,
            "the index has the rows of the current versions"
        );
        assert_eq!(self.published.deadlines.count(), deadlines);
        expected.iter().map(|row| row.len() as u64 + 16).sum()
    }

    fn check_counts(&self, current: &BTreeMap<Vec<u8>, Vec<u8>>) {
        let stored = Counts::load(&self.stores.state.view()).expect("load the counts");
        assert_eq!(
            self.store.counts, stored,
            "in-memory counts match the store"
        );
        let starts: Vec<_> = stored.buckets().keys().cloned().collect();
        for (at, (start, keys)) in stored.buckets().iter().enumerate() {
            let end = starts.get(at + 1);
            let within = |key: &&Vec<u8>| *key >= start && end.is_none_or(|end| *key < end);
            let held = current.keys().filter(within).count() as u64;
            assert_eq!(*keys, held, "the bucket of {start:?} counts its keys");
        }
        assert_eq!(
            stored.total(),
            Some(current.len() as u64),
            "every key is in a bucket"
        );
        for (start, page) in self.dump(COUNT) {
            assert!(
                page.len() <= 32 + start.len(),
                "a page stays small: {page:?}"
            );
        }
    }

    /// Key count of the largest bucket.
    pub(crate) fn fullest_bucket(&self) -> u64 {
        self.store
            .counts
            .buckets()
            .values()
            .copied()
            .max()
            .unwrap_or(0)
    }
}

pub(super) fn rejected<T>(result: Result<T, ReadFailure>) -> Result<T, Rejection> {
    result.map_err(|failure| match failure {
        ReadFailure::Refused(rejection) => rejection,
        failure => panic!("read the store: {failure}"),
    })
}
