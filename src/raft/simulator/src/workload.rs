//! The client workload. It uses few keys, so that requests conflict, and unique values, so that every write is
//! distinguishable.

mod attributes;

pub(crate) use attributes::Search;

use crate::model::Change;
use bytes::Bytes;
use protocol::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use protocol::etcdserverpb::request_op::Request as Operation;
use protocol::etcdserverpb::*;
use state_machine::kv::{LARGE_VALUE_BYTES_MIN, LARGE_VALUE_FORMAT};
use state_machine::machine;
use std::collections::BTreeMap;
use test_random::Random;

/// The consistency level of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Freshness {
    Linearizable,
    Serializable,
    /// The result is not older than what this client has seen.
    Session,
}

/// One request of a client.
#[derive(Clone, Debug)]
pub(crate) enum Request {
    Write(Change),
    Read(RangeRequest, Freshness),
    Search(Search, Freshness),
    /// Renews a lease.
    Renew(i64),
    /// A new leader's read barrier, which completes once all earlier entries are applied.
    Barrier,
}

impl Change {
    /// The command for the log.
    pub(crate) fn command(&self) -> Bytes {
        match self {
            // Some large values come before the format is raised, and are stored inline. Options need a later format.
            Change::Put(request)
                if request.options.is_none() && request.value.len() > LARGE_VALUE_BYTES_MIN =>
            {
                machine::with_format(LARGE_VALUE_FORMAT, &machine::encode_put(request.clone()))
            }
            Change::Put(request) => machine::encode_put(request.clone()),
            Change::Delete(request) => machine::encode_delete_range(request.clone()),
            Change::Txn(request) => machine::encode_txn(request.clone()),
            Change::Compact(request) => machine::encode_compact(*request),
            Change::Grant(request) => machine::encode_lease_grant(*request),
            Change::Revoke(request) => machine::encode_lease_revoke(*request),
            Change::Expire { term, leases } => machine::encode_lease_expire(*term, leases.clone()),
            Change::Checkpoint { term, checkpoints } => {
                machine::encode_lease_checkpoint(*term, checkpoints)
            }
            Change::ExpireKeys(command) => machine::encode_keys_expire(command.clone()),
            Change::Registry(command) => machine::encode_registry(command),
            Change::Placement(command) => machine::encode_placement(command),
        }
    }
}

/// A client that makes one request at a time.
#[derive(Debug)]
pub(crate) struct Client {
    rng: Random,
    keys: u64,
    /// Whether half of its requests use deadlines, labels and counts.
    uses_attributes: bool,
    /// The highest revision it has seen.
    pub(crate) seen: i64,
    /// Modification revisions of keys as it last read them.
    known: BTreeMap<Bytes, i64>,
}

pub(crate) fn key(number: u64) -> Bytes {
    format!("key/{number:02}").into()
}

/// A distinct value. A few are one byte below the size of a large value, of that size, or one above.
fn value(unique: u64) -> Bytes {
    let mut value = format!("value {unique}").into_bytes();
    if let excess @ 0..3 = (unique % 61) as usize {
        value.extend(vec![b' '; LARGE_VALUE_BYTES_MIN - 1 + excess - value.len()]);
    }
    value.into()
}

impl Client {
    pub(crate) fn new(keys: u64, uses_attributes: bool, rng: Random) -> Self {
        Client {
            rng,
            keys,
            uses_attributes,
            seen: 0,
            known: BTreeMap::new(),
        }
    }

    pub(crate) fn rng(&mut self) -> &mut Random {
        &mut self.rng
    }

    /// The next request. `unique` makes its written values distinct.
    pub(crate) fn request(&mut self, unique: u64) -> Request {
        if self.uses_attributes && self.rng.chance(500) {
            return self.attribute_request(unique);
        }
        match self.rng.below(100) {
            0..=34 => Request::Write(self.put(unique)),
            35..=41 => Request::Write(self.delete()),
            42..=53 => Request::Write(self.txn(unique)),
            54 => Request::Write(Change::Compact(CompactionRequest {
                revision: self.seen - i64::try_from(self.rng.below(20)).unwrap_or(0),
                physical: false,
            })),
            55..=79 => Request::Read(self.range(), Freshness::Linearizable),
            80..=89 => Request::Read(self.range(), Freshness::Session),
            _ => Request::Read(self.range(), Freshness::Serializable),
        }
    }

    /// A write or read that must succeed after the fault phase.
    pub(crate) fn probe(&mut self, unique: u64, writes: bool) -> Request {
        if writes {
            Request::Write(self.put(unique))
        } else {
            Request::Read(self.whole(), Freshness::Linearizable)
        }
    }

    fn key(&mut self) -> Bytes {
        key(self.rng.below(self.keys))
    }

    /// One key, or a range of keys.
    fn span(&mut self) -> (Bytes, Bytes) {
        let start = self.key();
        let end = if self.rng.chance(300) {
            key(self.rng.below(self.keys + 1))
        } else {
            Bytes::new()
        };
        (start, end)
    }

    fn put(&mut self, unique: u64) -> Change {
        Change::Put(PutRequest {
            key: self.key(),
            value: value(unique),
            prev_kv: self.rng.chance(300),
            ..PutRequest::default()
        })
    }

    fn delete(&mut self) -> Change {
        let (key, range_end) = self.span();
        Change::Delete(DeleteRangeRequest {
            key,
            range_end,
            prev_kv: self.rng.chance(300),
        })
    }

    /// Compare-and-swap on the revision this client last saw; reads the key on failure.
    fn txn(&mut self, unique: u64) -> Change {
        let key = self.key();
        let known = self.known.get(&key).copied().unwrap_or(0);
        let compare = Compare {
            result: CompareResult::Equal as i32,
            target: CompareTarget::Mod as i32,
            key: key.clone(),
            target_union: Some(TargetUnion::ModRevision(known)),
            ..Compare::default()
        };
        let operation = |operation| RequestOp {
            request: Some(operation),
        };
        let put = operation(Operation::RequestPut(PutRequest {
            key: key.clone(),
            value: value(unique),
            ..PutRequest::default()
        }));
        let read = operation(Operation::RequestRange(RangeRequest {
            key: key.clone(),
            ..RangeRequest::default()
        }));
        let delete = operation(Operation::RequestDeleteRange(DeleteRangeRequest {
            key,
            ..DeleteRangeRequest::default()
        }));
        let success = if self.rng.chance(200) {
            vec![delete]
        } else {
            vec![put, read.clone()]
        };
        Change::Txn(TxnRequest {
            compare: vec![compare],
            success,
            failure: vec![read],
        })
    }

    fn range(&mut self) -> RangeRequest {
        let (key, range_end) = self.span();
        let behind = i64::try_from(self.rng.below(30)).unwrap_or(0);
        let revision = if self.rng.chance(150) {
            (self.seen - behind).max(0)
        } else {
            0
        };
        RangeRequest {
            key,
            range_end,
            revision,
            limit: if self.rng.chance(200) { 2 } else { 0 },
            ..RangeRequest::default()
        }
    }

    fn whole(&self) -> RangeRequest {
        RangeRequest {
            key: key(0),
            range_end: Bytes::from_static(b"\0"),
            ..RangeRequest::default()
        }
    }

    /// Remembers the modification revisions in a response.
    pub(crate) fn learn(&mut self, response: &RangeResponse) {
        for kv in &response.kvs {
            self.known.insert(kv.key.clone(), kv.mod_revision);
        }
    }
}
