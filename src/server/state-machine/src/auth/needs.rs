//! Derives the permissions a request requires. One function serves all APIs, because every request becomes a log
//! command, a range, a transaction or a watch.

use super::{Author, Span};
use crate::watch::Keys;
use bytes::Bytes;
use protocol::etcdserverpb::request_op::Request;
use protocol::etcdserverpb::{DeleteRangeRequest, PutRequest, TxnRequest};
use protocol::placement::internal::v1::auth_change::Change;
use protocol::placement::internal::v1::command::Command;

/// A permission or role that the user must have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Need {
    /// Any user.
    User,
    /// A user with the role `root`.
    Root,
    /// Read access to these keys.
    Read(Span),
    /// Write access to these keys.
    Write(Span),
    /// Read access to all keys attached to this lease.
    ReadLease(i64),
    /// Write access to all keys attached to this lease: revoking it deletes them, and renewing it keeps them alive.
    WriteLease(i64),
}

/// The parts of a request that determine its required permissions.
#[derive(Clone, Copy, Debug)]
pub enum AccessRequest<'a> {
    /// A log command and its author.
    Command(&'a Command, Option<&'a Author>),
    /// A read of `key` and `range_end`, as in a range request.
    Range(&'a Bytes, &'a [u8]),
    /// A transaction served without going through the log.
    Txn(&'a TxnRequest),
    Watch(&'a Keys),
    /// A lease renewal.
    Renewal(i64),
    /// A listing of the keys attached to a lease.
    LeaseKeys(i64),
    /// A request open to every user.
    AnyUser,
    /// A request whose response covers all data.
    AllData,
}

/// Appends the requirements of `operation` to `needs`. Only requests that members issue themselves require nothing.
pub fn needs(operation: AccessRequest<'_>, needs: &mut Vec<Need>) {
    match operation {
        AccessRequest::Command(command, author) => command_needs(command, author, needs),
        AccessRequest::Range(key, range_end) => read(key, range_end, needs),
        AccessRequest::Txn(request) => txn(request, needs),
        AccessRequest::Watch(Keys::One(key)) => needs.push(Need::Read(Span::one(key))),
        AccessRequest::Watch(Keys::Range { start, end }) => {
            needs.push(Need::Read(Span::between(start, end.as_ref())));
        }
        AccessRequest::Renewal(lease) => needs.extend([Need::User, Need::WriteLease(lease)]),
        AccessRequest::LeaseKeys(lease) => needs.extend([Need::User, Need::ReadLease(lease)]),
        AccessRequest::AnyUser => needs.push(Need::User),
        AccessRequest::AllData => needs.push(Need::Root),
    }
}

/// No wildcard arm: every new command must declare its requirements.
fn command_needs(command: &Command, author: Option<&Author>, needs: &mut Vec<Need>) {
    match command {
        Command::Put(request) => put(request, needs),
        Command::DeleteRange(request) => delete_range(request, needs),
        Command::Txn(request) => txn(request, needs),
        Command::LeaseGrant(_) => needs.push(Need::User),
        Command::LeaseRevoke(request) => {
            needs.extend([Need::User, Need::WriteLease(request.id)]);
        }
        Command::Compact(_) | Command::UpdateMember(_) => needs.push(Need::Root),
        Command::Auth(change) => match change.change {
            // The proposing member has verified the password.
            Some(Change::Login(_)) => {}
            _ => needs.push(Need::Root),
        },
        // Proposed both for brokers and by members, which have no author. The authentication layer checks the role
        // against the RPC table, but a lagging member may have admitted an unauthenticated client.
        Command::Placement(_) | Command::Registry(_) => {
            needs.extend(author.map(|_| Need::User));
        }
        // Internal commands that no client can issue.
        Command::Announce(_)
        | Command::LeaseExpire(_)
        | Command::KeysExpire(_)
        | Command::LeaseCheckpoint(_)
        | Command::Forget(_) => {}
    }
}

/// Detaching the key from its previous lease needs no extra permission, because only the key changes. `ignore_value`
/// and `ignore_lease` reveal whether the key exists, which any writer can find out anyway.
fn put(request: &PutRequest, needs: &mut Vec<Need>) {
    needs.push(Need::Write(Span::one(&request.key)));
    if request.prev_kv {
        needs.push(Need::Read(Span::one(&request.key)));
    }
    if request.lease != 0 {
        needs.push(Need::WriteLease(request.lease));
    }
}

fn delete_range(request: &DeleteRangeRequest, needs: &mut Vec<Need>) {
    let span = span(&request.key, &request.range_end);
    if request.prev_kv {
        needs.push(Need::Read(span.clone()));
    }
    needs.push(Need::Write(span));
}

/// Covers both branches, regardless of which runs. Request validation bounds the depth.
fn txn(request: &TxnRequest, needs: &mut Vec<Need>) {
    needs.push(Need::User);
    for compare in &request.compare {
        read(&compare.key, &compare.range_end, needs);
    }
    for operation in request.success.iter().chain(&request.failure) {
        match &operation.request {
            Some(Request::RequestRange(request)) => read(&request.key, &request.range_end, needs),
            Some(Request::RequestPut(request)) => put(request, needs),
            Some(Request::RequestDeleteRange(request)) => delete_range(request, needs),
            Some(Request::RequestTxn(request)) => txn(request, needs),
            // The store rejects it.
            None => {}
        }
    }
}

fn read(key: &Bytes, range_end: &[u8], needs: &mut Vec<Need>) {
    needs.push(Need::Read(span(key, range_end)));
}

/// An empty range is authorized by its start key, because the response may still reveal whether that key exists.
fn span(key: &Bytes, range_end: &[u8]) -> Span {
    Span::new(key, range_end).unwrap_or_else(|| Span::one(key))
}
