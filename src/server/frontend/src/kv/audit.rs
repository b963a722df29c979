//! The audit lines of changes of keys, which never have values. A program's own writes are too many to be logged, so
//! only those that are denied get a line.

use crate::audit::{Line, audit_denial, is_denial, wording};
use crate::error::ServiceError;
use crate::raft::{Caller, Raft};
use bytes::Bytes;
use protocol::etcdserverpb::request_op::Request;
use protocol::etcdserverpb::{DeleteRangeRequest, RequestOp};
use state_machine::auth::Rejection;

/// Bounds the changes that a denial names, because gRPC sends its message in a header.
const DENIAL_CHARACTERS_MAX: usize = 200;

pub(super) enum KeyChange {
    Put(Bytes),
    /// A key, and the end of its range.
    Delete(Bytes, Bytes),
    Compact(i64),
}

impl KeyChange {
    pub(super) fn put(key: &Bytes) -> KeyChange {
        KeyChange::Put(key.clone())
    }

    pub(super) fn delete(request: &DeleteRangeRequest) -> KeyChange {
        KeyChange::Delete(request.key.clone(), request.range_end.clone())
    }

    /// The changes in one branch of a transaction, with both branches of any transaction in it.
    pub(super) fn all(branch: &[RequestOp]) -> Vec<KeyChange> {
        let changes = |request: &Request| match request {
            Request::RequestPut(put) => vec![KeyChange::put(&put.key)],
            Request::RequestDeleteRange(delete) => vec![KeyChange::delete(delete)],
            Request::RequestTxn(txn) => [&txn.success, &txn.failure]
                .into_iter()
                .flat_map(|branch| KeyChange::all(branch))
                .collect(),
            Request::RequestRange(_) => Vec::new(),
        };
        branch
            .iter()
            .flat_map(|operation| &operation.request)
            .flat_map(changes)
            .collect()
    }
}

/// A line is cut off, so one with several changes begins with their number.
fn describe<'a>(changes: impl IntoIterator<Item = &'a KeyChange>) -> String {
    let texts = Vec::from_iter(changes.into_iter().map(|change| match change {
        KeyChange::Put(key) => format!("put {}", wording::keys(key, &[])),
        KeyChange::Delete(key, end) => format!("delete {}", wording::keys(key, end)),
        KeyChange::Compact(revision) => format!("compact the history before revision {revision}"),
    }));
    match &texts[..] {
        [only] => only.clone(),
        _ => format!("make {} changes: {}", texts.len(), texts.join(", ")),
    }
}

/// A write that may get a line.
pub(super) struct Entry(Option<Box<Pending>>);

struct Pending {
    /// The changes if the write's condition holds, and if it does not.
    branches: [Vec<KeyChange>; 2],
    /// `None` if only a denial is logged.
    line: Option<Line>,
}

impl Entry {
    /// Call it before the write starts.
    pub(super) fn begin(raft: &Raft, change: impl FnOnce() -> KeyChange) -> Entry {
        Entry::of_branches(raft, || [vec![change()], Vec::new()])
    }

    pub(super) fn of_branches(
        raft: &Raft,
        branches: impl FnOnce() -> [Vec<KeyChange>; 2],
    ) -> Entry {
        let is_audited = Caller::current().is_some_and(|caller| caller.audits_keys);
        Entry((is_audited || raft.auth().is_enforced()).then(|| {
            let branches = branches();
            let line = is_audited.then(|| Line::begin(&describe(branches.iter().flatten())));
            Box::new(Pending { branches, line })
        }))
    }

    /// Writes the line, if one is due, and names the user and the keys in a denial.
    /// `has_held` says from the response whether the write's condition has held.
    pub(super) fn end<T>(
        self,
        result: Result<T, ServiceError>,
        has_held: impl FnOnce(&T) -> bool,
    ) -> Result<T, ServiceError> {
        let Some(pending) = self.0 else {
            return result;
        };
        let Pending { branches, line } = *pending;
        match (line, &result) {
            (Some(mut line), Ok(response)) => match &branches[usize::from(!has_held(response))][..]
            {
                [] => line.discard(),
                changes => {
                    line.describe(&describe(changes));
                    line.end(result.as_ref());
                }
            },
            (Some(line), Err(_)) => line.end(result.as_ref()),
            (None, Err(failure)) if is_denial(failure) => {
                audit_denial(&describe(branches.iter().flatten()), failure)
            }
            (None, _) => {}
        }
        result.map_err(|failure| with_user_and_keys(failure, &branches))
    }
}

/// Adds to a denial which user has tried which changes.
fn with_user_and_keys(failure: ServiceError, branches: &[Vec<KeyChange>; 2]) -> ServiceError {
    let is_denied = failure == ServiceError::Auth(Rejection::PermissionDenied);
    let Some(user) = is_denied.then(Caller::user).flatten() else {
        return failure;
    };
    let mut changes = describe(branches.iter().flatten());
    if let Some((end, _)) = changes.char_indices().nth(DENIAL_CHARACTERS_MAX) {
        changes.replace_range(end.., "...");
    }
    ServiceError::WriteDenied(format!("user {user:?} lacks a permission to {changes}"))
}
