//! Transactions: conditions with a success and a failure branch, applied atomically.

use super::{Item, kv, range};
use crate::broker::ShardWriter;
use crate::client::{CallOptions, Client};
use crate::{Error, Lease};
use bytes::Bytes;
use protocol::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use protocol::etcdserverpb::request_op::Request;
use protocol::etcdserverpb::response_op::Response;
use protocol::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, ResponseOp, TxnRequest,
};

/// A transaction builder.
///
/// ```no_run
/// # async fn example(client: placement_client::Client) -> Result<(), placement_client::Error> {
/// use placement_client::{Condition, Operation, Txn};
///
/// let txn = Txn::new()
///     .when(Condition::absent("jobs/7/owner"))
///     .then(Operation::put("jobs/7/owner", "broker-1"))
///     .then(Operation::delete("jobs/waiting/7"))
///     .otherwise(Operation::get("jobs/7/owner"));
/// let answer = client.txn(txn).await?;
/// println!("mine: {}, at revision {}", answer.succeeded, answer.revision);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, Default, PartialEq)]
#[must_use]
pub struct Txn(TxnRequest);

impl Txn {
    /// An empty transaction. Without conditions it always succeeds.
    pub fn new() -> Txn {
        Txn::default()
    }

    /// Adds a condition. All conditions must hold.
    pub fn when(mut self, condition: Condition) -> Txn {
        self.0.compare.push(condition.0);
        self
    }

    /// Adds an operation to run if the conditions hold.
    pub fn then(mut self, operation: Operation) -> Txn {
        self.0.success.push(operation.0);
        self
    }

    /// Adds an operation to run if they do not.
    pub fn otherwise(mut self, operation: Operation) -> Txn {
        self.0.failure.push(operation.0);
        self
    }

    /// Whether the transaction is read-only, and so safe to retry.
    pub(crate) fn only_reads(&self) -> bool {
        let reads =
            |operation: &RequestOp| matches!(operation.request, Some(Request::RequestRange(_)));
        self.0.success.iter().chain(&self.0.failure).all(reads)
    }
}

/// A condition on a key.
#[derive(Clone, Debug, PartialEq)]
pub struct Condition(Compare);

impl Condition {
    fn new(key: impl Into<Bytes>, target: CompareTarget, value: TargetUnion) -> Condition {
        Condition(Compare {
            result: CompareResult::Equal.into(),
            target: target.into(),
            key: key.into(),
            target_union: Some(value),
            range_end: Bytes::new(),
        })
    }

    /// The key exists.
    pub fn exists(key: impl Into<Bytes>) -> Condition {
        let mut condition = Condition::absent(key);
        condition.0.result = CompareResult::NotEqual.into();
        condition
    }

    /// The key does not exist.
    pub fn absent(key: impl Into<Bytes>) -> Condition {
        Condition::new(key, CompareTarget::Create, TargetUnion::CreateRevision(0))
    }

    /// The key was last modified at this revision; 0 means that it does not exist.
    pub fn unchanged_since(key: impl Into<Bytes>, mod_revision: i64) -> Condition {
        Condition::new(
            key,
            CompareTarget::Mod,
            TargetUnion::ModRevision(mod_revision),
        )
    }

    /// The key was created at this revision.
    pub fn created_at(key: impl Into<Bytes>, create_revision: i64) -> Condition {
        let value = TargetUnion::CreateRevision(create_revision);
        Condition::new(key, CompareTarget::Create, value)
    }

    /// The key has this value.
    pub fn value_is(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Condition {
        Condition::new(key, CompareTarget::Value, TargetUnion::Value(value.into()))
    }
}

/// An operation in a transaction.
#[derive(Clone, Debug, PartialEq)]
pub struct Operation(RequestOp);

impl Operation {
    fn new(request: Request) -> Operation {
        Operation(RequestOp {
            request: Some(request),
        })
    }

    /// Writes a key.
    pub fn put(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Operation {
        Operation::new(Request::RequestPut(PutRequest {
            key: key.into(),
            value: value.into(),
            ..PutRequest::default()
        }))
    }

    /// Writes a key that is deleted when the lease ends.
    pub fn put_leased(key: impl Into<Bytes>, value: impl Into<Bytes>, lease: &Lease) -> Operation {
        Operation::new(Request::RequestPut(PutRequest {
            key: key.into(),
            value: value.into(),
            lease: lease.id(),
            ..PutRequest::default()
        }))
    }

    /// Reads a key.
    pub fn get(key: impl Into<Bytes>) -> Operation {
        Operation::new(Request::RequestRange(RangeRequest {
            key: key.into(),
            ..RangeRequest::default()
        }))
    }

    /// Reads all keys that start with `prefix`. Only for lists that are known to be short.
    pub fn list(prefix: impl Into<Bytes>) -> Operation {
        let (key, range_end) = range::of_prefix(prefix.into());
        Operation::new(Request::RequestRange(RangeRequest {
            key,
            range_end,
            ..RangeRequest::default()
        }))
    }

    /// Deletes a key.
    pub fn delete(key: impl Into<Bytes>) -> Operation {
        Operation::new(Request::RequestDeleteRange(DeleteRangeRequest {
            key: key.into(),
            ..DeleteRangeRequest::default()
        }))
    }

    /// Deletes all keys that start with `prefix`.
    pub fn delete_prefix(prefix: impl Into<Bytes>) -> Operation {
        let (key, range_end) = range::of_prefix(prefix.into());
        Operation::new(Request::RequestDeleteRange(DeleteRangeRequest {
            key,
            range_end,
            ..DeleteRangeRequest::default()
        }))
    }
}

/// The result of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TxnResult {
    /// The store's revision, which is the transaction's own if it changed anything.
    pub revision: i64,
    /// Whether the conditions held.
    pub succeeded: bool,
    /// One result per executed operation, in order.
    pub answers: Vec<OperationResult>,
}

/// The result of one operation of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum OperationResult {
    /// A key was written.
    Put,
    /// The keys that were read.
    Got(Vec<Item>),
    /// How many keys were deleted.
    Deleted(u64),
}

impl Client {
    /// Executes a transaction.
    ///
    /// # Errors
    /// As [`Client::put`].
    pub async fn txn(&self, txn: Txn) -> Result<TxnResult, Error> {
        self.fenced_txn(txn, None).await
    }

    pub(crate) async fn fenced_txn(
        &self,
        txn: Txn,
        writer: Option<&ShardWriter>,
    ) -> Result<TxnResult, Error> {
        let options = if txn.only_reads() {
            CallOptions::IDEMPOTENT
        } else {
            CallOptions::AT_MOST_ONCE
        };
        let call = |channel, mut request: tonic::Request<TxnRequest>| async move {
            if let Some(writer) = writer {
                writer.fence(request.metadata_mut())?;
            }
            kv(channel).txn(request).await
        };
        let response = self.call(options, txn.0, call).await?;
        let answers = response.responses.into_iter().map(read);
        Ok(TxnResult {
            revision: self.observe_header(response.header)?,
            succeeded: response.succeeded,
            answers: answers.collect::<Result<_, Error>>()?,
        })
    }
}

fn read(operation: ResponseOp) -> Result<OperationResult, Error> {
    match operation.response {
        Some(Response::ResponsePut(_)) => Ok(OperationResult::Put),
        Some(Response::ResponseRange(range)) => Ok(OperationResult::Got(
            range.kvs.into_iter().map(Item::from).collect(),
        )),
        Some(Response::ResponseDeleteRange(delete)) => Ok(OperationResult::Deleted(
            u64::try_from(delete.deleted).unwrap_or(0),
        )),
        Some(Response::ResponseTxn(_)) | None => Err(Error::missing_field("operation result")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_read_only_txn_is_idempotent() {
        let reads = Txn::new()
            .when(Condition::exists("a"))
            .then(Operation::get("a"))
            .otherwise(Operation::list("b/"));
        assert!(reads.only_reads());
        let written = [Operation::put("a", "1"), Operation::delete("a")];
        for operation in written {
            assert!(!reads.clone().otherwise(operation).only_reads());
        }
    }

    #[test]
    fn conditions_map_to_compares() {
        let Condition(exists) = Condition::exists("a");
        assert_eq!(exists.result(), CompareResult::NotEqual);
        assert_eq!(exists.target_union, Some(TargetUnion::CreateRevision(0)));
        let Condition(unchanged) = Condition::unchanged_since("a", 7);
        assert_eq!(unchanged.target(), CompareTarget::Mod);
        assert_eq!(unchanged.target_union, Some(TargetUnion::ModRevision(7)));
    }
}
