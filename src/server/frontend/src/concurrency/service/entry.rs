//! The transactions on a queue entry. Keys and ordering are etcd's, so clients that run etcd's lock recipe themselves
//! share the same queue.

use super::Bid;
use bytes::{BufMut, Bytes, BytesMut};
use protocol::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use protocol::etcdserverpb::range_request::{SortOrder, SortTarget};
use protocol::etcdserverpb::request_op::Request;
use protocol::etcdserverpb::response_op::Response;
use protocol::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest, TxnResponse,
};

/// One client's entry in a queue.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    name: Bytes,
    value: Bytes,
    pub(super) key: Bytes,
    pub(super) lease: i64,
    /// Whether the server granted the lease because the client supplied none.
    pub(super) has_own_lease: bool,
    /// The entry's create revision, which orders the queue.
    pub(super) created: i64,
    /// The revision at which this call created or rewrote the entry.
    pub(super) revision: i64,
    /// Whether this call created the entry.
    pub(super) is_new: bool,
    /// Whether it was the only entry at that revision.
    pub(super) is_alone: bool,
}

impl Entry {
    /// An entry that is not enqueued yet.
    pub(super) fn new(bid: &Bid, lease: i64) -> Entry {
        Entry {
            name: bid.name.clone(),
            value: bid.value.clone(),
            key: entry_key(&bid.name, lease),
            lease,
            has_own_lease: bid.lease == 0,
            created: 0,
            revision: 0,
            is_new: false,
            is_alone: false,
        }
    }

    /// Builds the transaction that enqueues the entry. An existing key is rewritten too, so that the cleanup of an
    /// earlier, abandoned call does not delete it.
    pub(super) fn enqueue_request(&self) -> TxnRequest {
        let operations = vec![
            operation(Request::RequestPut(PutRequest {
                key: self.key.clone(),
                value: self.value.clone(),
                lease: self.lease,
                ..PutRequest::default()
            })),
            operation(Request::RequestRange(one(&self.key))),
            operation(Request::RequestRange(RangeRequest {
                count_only: true,
                ..prefix_range(&self.name)
            })),
        ];
        TxnRequest {
            compare: vec![has_create_revision(&self.key, 0)],
            success: operations.clone(),
            failure: operations,
        }
    }

    /// Updates the entry from the reply to [`Entry::enqueue_request`]; `None` if the reply has the wrong shape.
    pub(super) fn with_reply(self, reply: TxnResponse) -> Option<Entry> {
        let mut replies = reply.responses.into_iter().map(|reply| reply.response);
        let [Some(Response::ResponsePut(_)), own, all] =
            [replies.next()?, replies.next()?, replies.next()?]
        else {
            return None;
        };
        let (Some(Response::ResponseRange(own)), Some(Response::ResponseRange(all))) = (own, all)
        else {
            return None;
        };
        Some(Entry {
            created: own.kvs.first()?.create_revision,
            revision: reply.header?.revision,
            is_new: reply.succeeded,
            is_alone: all.count == 1,
            ..self
        })
    }

    /// Builds a serializable read of this entry and its predecessor.
    pub(super) fn position_request(&self) -> TxnRequest {
        let own = RangeRequest {
            serializable: true,
            ..one(&self.key)
        };
        let ahead = RangeRequest {
            limit: 1,
            sort_order: SortOrder::Descend.into(),
            sort_target: SortTarget::Create.into(),
            // Never 0, which would mean no bound: the first write of a store has revision 2.
            max_create_revision: self.created - 1,
            serializable: true,
            keys_only: true,
            ..prefix_range(&self.name)
        };
        TxnRequest {
            success: vec![
                operation(Request::RequestRange(own)),
                operation(Request::RequestRange(ahead)),
            ],
            ..TxnRequest::default()
        }
    }
}

/// The key of the entry with `lease`. A negative id keeps its sign in hexadecimal, as in Go.
fn entry_key(name: &[u8], lease: i64) -> Bytes {
    let sign = if lease < 0 { "-" } else { "" };
    let lease = format!("/{sign}{:x}", lease.unsigned_abs());
    let mut key = BytesMut::with_capacity(name.len() + lease.len());
    key.put_slice(name);
    key.put_slice(lease.as_bytes());
    key.freeze()
}

/// The range of all entries of a queue.
pub(crate) fn prefix_range(name: &[u8]) -> RangeRequest {
    let ended = |end: u8| -> Bytes { [name, &[end]].concat().into() };
    RangeRequest {
        key: ended(b'/'),
        range_end: ended(b'/' + 1),
        ..RangeRequest::default()
    }
}

/// Compares a key's create revision with `revision`; 0 means that it does not exist.
pub(crate) fn has_create_revision(key: &Bytes, revision: i64) -> Compare {
    Compare {
        result: CompareResult::Equal.into(),
        target: CompareTarget::Create.into(),
        key: key.clone(),
        target_union: Some(TargetUnion::CreateRevision(revision)),
        ..Compare::default()
    }
}

/// Deletes a key if `condition` holds.
pub(crate) fn conditional_delete(key: &Bytes, condition: Compare) -> TxnRequest {
    let delete = DeleteRangeRequest {
        key: key.clone(),
        ..DeleteRangeRequest::default()
    };
    TxnRequest {
        compare: vec![condition],
        success: vec![operation(Request::RequestDeleteRange(delete))],
        ..TxnRequest::default()
    }
}

/// Writes a key if `condition` holds.
pub(crate) fn conditional_put(put: PutRequest, condition: Compare) -> TxnRequest {
    TxnRequest {
        compare: vec![condition],
        success: vec![operation(Request::RequestPut(put))],
        ..TxnRequest::default()
    }
}

fn one(key: &Bytes) -> RangeRequest {
    RangeRequest {
        key: key.clone(),
        keys_only: true,
        ..RangeRequest::default()
    }
}

fn operation(request: Request) -> RequestOp {
    RequestOp {
        request: Some(request),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entry_key_matches_etcd_clients() {
        assert_eq!(entry_key(b"l", 0x2040a), "l/2040a");
        assert_eq!(entry_key(b"", 5), "/5");
        assert_eq!(entry_key(b"l", -8), "l/-8");
        assert_eq!(entry_key(b"l", i64::MIN), "l/-8000000000000000");
        let all = prefix_range(b"l");
        assert_eq!((&all.key[..], &all.range_end[..]), (&b"l/"[..], &b"l0"[..]));
    }
}
