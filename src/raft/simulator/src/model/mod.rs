//! Reference model of the key-value store, written from its specification and sharing no code with it. Keeps every
//! version of every key, and the store's revisions after each log entry. Supports only the requests that the simulated
//! clients make.

mod attributes;
mod coordination;
mod leases;

use crate::counters::Count;
use crate::watches::{self, StoreHistory, Version};
use attributes::Attributes;
use bytes::Bytes;
use consensus::core::Position;
pub(crate) use coordination::{CLUSTER, Coordination, cluster_key};
use leases::Leases;
use protocol::etcdserverpb::compare::TargetUnion;
use protocol::etcdserverpb::request_op::Request;
use protocol::etcdserverpb::response_op::Response;
use protocol::etcdserverpb::*;
use protocol::mvccpb::KeyValue;
use protocol::placement::internal::v1::KeysExpire;
use state_machine::kv::Rejection;
use state_machine::lease::{Checkpoint, LeaseRef};
use state_machine::machine::Reply;
use std::collections::{BTreeMap, BTreeSet};

/// The store's latest and compacted revisions after one log entry.
#[derive(Clone, Copy, Debug)]
struct StoreRevisions {
    revision: i64,
    compacted: i64,
}

/// Every version of every key. A deletion is a version without a value.
#[derive(Debug)]
pub(crate) struct Model {
    versions: BTreeMap<Bytes, Vec<(i64, Option<KeyValue>)>>,
    /// The labels and the deadline of each version, by its revision and key.
    attributes: BTreeMap<(i64, Bytes), Attributes>,
    /// The revisions that deadlines have caused.
    by_deadline: BTreeSet<i64>,
    /// Counter increments that the checker has not taken yet.
    pub(crate) counts: Vec<Count>,
    /// Indexed by log index; element 0 is the initial state.
    revisions_by_index: Vec<StoreRevisions>,
    now: StoreRevisions,
    /// The key history that watchers must observe.
    past: StoreHistory,
    pub(crate) leases: Leases,
    pub(crate) coordination: Coordination,
    /// Timestamp of the entry being replayed.
    time_ms: u64,
}

/// A log command that changes the store.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Change {
    Put(PutRequest),
    Delete(DeleteRangeRequest),
    Txn(TxnRequest),
    Compact(CompactionRequest),
    Grant(LeaseGrantRequest),
    Revoke(LeaseRevokeRequest),
    /// Lease expiries decided by the leader of `term`.
    Expire {
        term: u64,
        leases: Vec<LeaseRef>,
    },
    /// Lease checkpoints taken by the leader of `term`.
    Checkpoint {
        term: u64,
        checkpoints: Vec<Checkpoint>,
    },
    /// A leader's command to act on the deadlines of keys.
    ExpireKeys(KeysExpire),
    Registry(registry::Command),
    Placement(placement_model::Command),
}

fn header(revision: i64) -> Option<ResponseHeader> {
    Some(ResponseHeader {
        revision,
        ..ResponseHeader::default()
    })
}

impl Model {
    pub(crate) fn new() -> Self {
        let now = StoreRevisions {
            revision: 1,
            compacted: -1,
        };
        Model {
            versions: BTreeMap::new(),
            attributes: BTreeMap::new(),
            by_deadline: BTreeSet::new(),
            counts: Vec::new(),
            revisions_by_index: vec![now],
            now,
            past: StoreHistory::default(),
            leases: Leases::default(),
            coordination: Coordination::default(),
            time_ms: 0,
        }
    }

    /// The history of all key changes.
    pub(crate) fn past(&self) -> &StoreHistory {
        &self.past
    }

    /// The latest revision.
    pub(crate) fn revision(&self) -> i64 {
        self.now.revision
    }

    /// Starts the next log entry.
    pub(crate) fn begin_entry(&mut self, time_ms: u64) {
        self.time_ms = time_ms;
    }

    /// Ends the current log entry.
    pub(crate) fn end_entry(&mut self) {
        self.revisions_by_index.push(self.now);
    }

    /// Applies a change from the entry at `position` and returns its reply.
    pub(crate) fn apply(&mut self, change: &Change, position: Position) -> Reply {
        match change {
            Change::Put(request) if !self.leases.has(request.lease) => {
                Reply::Put(Err(Rejection::LeaseNotFound))
            }
            Change::Put(request) => Reply::Put(self.check_kept(request).map(|()| {
                self.now.revision += 1;
                self.put(request)
            })),
            Change::Delete(request) => {
                let next = self.now.revision + 1;
                Reply::DeleteRange(Ok(self.delete(request, next)))
            }
            Change::Txn(request) => Reply::Txn(self.txn(request)),
            Change::Compact(request) => Reply::Compact(self.compact(request.revision)),
            Change::Grant(request) => Reply::LeaseGrant(self.grant(*request, position)),
            Change::Revoke(request) => Reply::LeaseRevoke(self.revoke(request.id)),
            Change::Expire { term, leases } => {
                Reply::Decided(*term == position.term && self.expire(leases))
            }
            Change::Checkpoint { term, checkpoints } => {
                let counts = *term == position.term;
                Reply::Decided(counts && self.leases.apply_checkpoints(checkpoints))
            }
            Change::ExpireKeys(command) => {
                self.expire_keys(command);
                Reply::Decided(true)
            }
            Change::Registry(command) => Reply::RegistryReply(self.coordinate(command)),
            Change::Placement(command) => Reply::PlacementReply(self.apply_placement(command)),
        }
    }

    /// Serves a range from the state after entry `index`. Unless `label` is empty, it has only the keys with that label.
    pub(crate) fn range_after(
        &self,
        index: u64,
        request: &RangeRequest,
        label: &[u8],
    ) -> Result<RangeResponse, Rejection> {
        let at = usize::try_from(index).unwrap_or(self.revisions_by_index.len());
        let revisions = *self
            .revisions_by_index
            .get(at)
            .expect("a read sees entries that were committed");
        self.range(revisions, request, label)
    }

    fn live_keys(&self, key: &Bytes, range_end: &Bytes, at: i64) -> Vec<KeyValue> {
        let named = |candidate: &Bytes| match range_end.as_ref() {
            b"" => candidate == key,
            b"\0" => candidate >= key,
            end => candidate >= key && candidate.as_ref() < end,
        };
        let versions = self.versions.iter().filter(|(key, _)| named(key));
        let newest = versions.filter_map(|(_, versions)| {
            let (_, kv) = versions.iter().rfind(|(revision, _)| *revision <= at)?;
            kv.clone()
        });
        newest.collect()
    }

    fn latest(&self, key: &Bytes) -> Option<KeyValue> {
        self.versions.get(key)?.last()?.1.clone()
    }

    fn range(
        &self,
        revisions: StoreRevisions,
        request: &RangeRequest,
        label: &[u8],
    ) -> Result<RangeResponse, Rejection> {
        let at = match request.revision {
            ..=0 => revisions.revision,
            wanted if wanted > revisions.revision => return Err(Rejection::FutureRevision),
            wanted if wanted < revisions.compacted => return Err(Rejection::Compacted),
            wanted => wanted,
        };
        let mut kvs = self.find(request, label, at);
        let count = kvs.len();
        let limit = usize::try_from(request.limit)
            .ok()
            .filter(|limit| *limit > 0);
        let more = limit.is_some_and(|limit| count > limit);
        kvs.truncate(limit.unwrap_or(count));
        Ok(RangeResponse {
            header: header(revisions.revision),
            kvs,
            more,
            count: count as i64,
        })
    }

    /// Writes at the current revision.
    fn put(&mut self, request: &PutRequest) -> PutResponse {
        let attributes = self.attributes_after(request);
        self.write(request, attributes)
    }

    /// Like `put`, with the attributes of the new version.
    fn write(&mut self, request: &PutRequest, attributes: Attributes) -> PutResponse {
        let revision = self.now.revision;
        let old = self.latest(&request.key);
        let kept = |is_kept: bool| old.as_ref().filter(|_| is_kept);
        let kv = KeyValue {
            key: request.key.clone(),
            create_revision: old.as_ref().map_or(revision, |old| old.create_revision),
            mod_revision: revision,
            version: old.as_ref().map_or(1, |old| old.version + 1),
            value: kept(request.ignore_value)
                .map_or(&request.value, |old| &old.value)
                .clone(),
            lease: kept(request.ignore_lease).map_or(request.lease, |old| old.lease),
            attributes: None,
        };
        self.attributes
            .insert((revision, kv.key.clone()), attributes);
        self.record_change(revision, Some(&kv), old.as_ref());
        let versions = self.versions.entry(request.key.clone()).or_default();
        versions.push((revision, Some(kv)));
        PutResponse {
            header: header(revision),
            prev_kv: old.filter(|_| request.prev_kv),
        }
    }

    /// Deletes at revision `next`, which is created only if some key matches.
    fn delete(&mut self, request: &DeleteRangeRequest, next: i64) -> DeleteRangeResponse {
        let matched = self.live_keys(&request.key, &request.range_end, self.now.revision);
        if !matched.is_empty() {
            self.now.revision = next;
        }
        self.delete_keys(&matched, next);
        DeleteRangeResponse {
            header: header(self.now.revision),
            deleted: matched.len() as i64,
            prev_kvs: if request.prev_kv { matched } else { Vec::new() },
        }
    }

    fn delete_keys(&mut self, matched: &[KeyValue], revision: i64) {
        for kv in matched {
            self.record_change(revision, None, Some(kv));
            let versions = self.versions.entry(kv.key.clone()).or_default();
            versions.push((revision, None));
        }
    }

    /// Appends a key's new and previous state to the watch history.
    fn record_change(&mut self, revision: i64, now: Option<&KeyValue>, before: Option<&KeyValue>) {
        let key = now.or(before).map(|kv| kv.key.to_vec());
        self.past.changes.push(watches::Change {
            revision,
            key: key.unwrap_or_default(),
            now: now.map(Version::of),
            before: before.map(Version::of),
        });
    }

    fn compact(&mut self, revision: i64) -> Result<CompactionResponse, Rejection> {
        if revision <= self.now.compacted {
            return Err(Rejection::Compacted);
        }
        if revision > self.now.revision {
            return Err(Rejection::FutureRevision);
        }
        self.now.compacted = revision;
        self.past.compacted = revision;
        Ok(CompactionResponse {
            header: header(self.now.revision),
        })
    }

    /// Clients write each key at most once per transaction and never read old revisions in one.
    fn txn(&mut self, request: &TxnRequest) -> Result<TxnResponse, Rejection> {
        let succeeded = request.compare.iter().all(|compare| self.holds(compare));
        let operations = if succeeded {
            &request.success
        } else {
            &request.failure
        };
        for operation in operations {
            if let Some(Request::RequestPut(put)) = &operation.request {
                self.check_kept(put)?;
            }
        }
        let next = self.now.revision + 1;
        let mut responses = Vec::new();
        for operation in operations {
            let response = match operation.request.as_ref() {
                Some(Request::RequestPut(put)) => {
                    self.now.revision = next;
                    Response::ResponsePut(self.put(put))
                }
                Some(Request::RequestDeleteRange(delete)) => {
                    Response::ResponseDeleteRange(self.delete(delete, next))
                }
                Some(Request::RequestRange(range)) => {
                    Response::ResponseRange(self.range(self.now, range, &[])?)
                }
                Some(Request::RequestTxn(_)) | None => {
                    unreachable!("the clients make flat transactions")
                }
            };
            responses.push(ResponseOp {
                response: Some(response),
            });
        }
        Ok(TxnResponse {
            header: header(self.now.revision),
            succeeded,
            responses,
        })
    }

    /// The clients compare counts, or single keys for equality.
    fn holds(&self, compare: &Compare) -> bool {
        if let Some(operand) = &compare.count {
            return self.count_holds(compare, operand);
        }
        let found = self
            .live_keys(&compare.key, &compare.range_end, self.now.revision)
            .pop();
        match &compare.target_union {
            Some(TargetUnion::ModRevision(revision)) => {
                found.map_or(0, |kv| kv.mod_revision) == *revision
            }
            Some(TargetUnion::Value(value)) => found.is_some_and(|kv| kv.value == *value),
            Some(TargetUnion::Version(version)) => found.map_or(0, |kv| kv.version) == *version,
            _ => unreachable!("the clients compare value, version or modification"),
        }
    }
}

/// Whether two replies are equal.
pub(crate) fn same(a: &Reply, b: &Reply) -> bool {
    match (a, b) {
        (Reply::Put(a), Reply::Put(b)) => a == b,
        (Reply::DeleteRange(a), Reply::DeleteRange(b)) => a == b,
        (Reply::Txn(a), Reply::Txn(b)) => a == b,
        (Reply::Compact(a), Reply::Compact(b)) => a == b,
        (Reply::LeaseGrant(a), Reply::LeaseGrant(b)) => a == b,
        (Reply::LeaseRevoke(a), Reply::LeaseRevoke(b)) => a == b,
        (Reply::Decided(a), Reply::Decided(b)) => a == b,
        (Reply::RegistryReply(a), Reply::RegistryReply(b)) => a == b,
        (Reply::PlacementReply(a), Reply::PlacementReply(b)) => a == b,
        _ => false,
    }
}

/// The revision in a reply's header; `None` for a rejection.
pub(crate) fn revision(reply: &Reply) -> Option<i64> {
    let header = match reply {
        Reply::Put(reply) => reply.as_ref().ok()?.header.as_ref(),
        Reply::DeleteRange(reply) => reply.as_ref().ok()?.header.as_ref(),
        Reply::Txn(reply) => reply.as_ref().ok()?.header.as_ref(),
        Reply::Compact(reply) => reply.as_ref().ok()?.header.as_ref(),
        Reply::LeaseGrant(reply) => reply.as_ref().ok()?.header.as_ref(),
        Reply::LeaseRevoke(reply) => reply.as_ref().ok()?.header.as_ref(),
        _ => None,
    };
    header.map(|header| header.revision)
}
