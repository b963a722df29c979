//! Transactions: conditions with a success and a failure branch, applied atomically.

use super::{Deadline, Item, Put, label, native_kv, selector};
use crate::broker::ShardWriter;
use crate::client::{CallOptions, Client};
use crate::{Error, Lease};
use bytes::Bytes;
use protocol::placement::v1::key_selector::Keys;
use protocol::placement::v1::txn_condition::{Comparison, Operand};
use protocol::placement::v1::txn_operation::Operation as Kind;
use protocol::placement::v1::{TxnCondition, TxnOperation, TxnRequest, TxnResponse, txn_result};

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
pub struct Txn(pub(super) TxnRequest);

impl Txn {
    /// An empty transaction. Without conditions it always succeeds.
    pub fn new() -> Txn {
        Txn::default()
    }

    /// Adds a condition. All conditions must hold.
    pub fn when(mut self, condition: Condition) -> Txn {
        self.0.conditions.push(condition.0);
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
        let reads = |operation: &TxnOperation| matches!(operation.operation, Some(Kind::Get(_)));
        self.0.success.iter().chain(&self.0.failure).all(reads)
    }
}

/// A condition on a key, or on the number of keys.
#[derive(Clone, Debug, PartialEq)]
pub struct Condition(TxnCondition);

impl Condition {
    fn new(key: impl Into<Bytes>, comparison: Comparison, operand: Operand) -> Condition {
        Condition(TxnCondition {
            key: key.into(),
            comparison: comparison.into(),
            operand: Some(operand),
            label: None,
        })
    }

    /// The key exists.
    pub fn exists(key: impl Into<Bytes>) -> Condition {
        Condition::new(key, Comparison::NotEqual, Operand::CreateRevision(0))
    }

    /// The key does not exist.
    pub fn absent(key: impl Into<Bytes>) -> Condition {
        Condition::created_at(key, 0)
    }

    /// The key was last modified at this revision; 0 means that it does not exist.
    pub fn unchanged_since(key: impl Into<Bytes>, mod_revision: i64) -> Condition {
        Condition::new(key, Comparison::Equal, Operand::ModRevision(mod_revision))
    }

    /// The key was created at this revision.
    pub fn created_at(key: impl Into<Bytes>, create_revision: i64) -> Condition {
        Condition::new(
            key,
            Comparison::Equal,
            Operand::CreateRevision(create_revision),
        )
    }

    /// The key has this value.
    pub fn value_is(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Condition {
        Condition::new(key, Comparison::Equal, Operand::Value(value.into()))
    }

    /// Fewer than `keys` keys start with `prefix`, as for a tenant's quota.
    pub fn count_below(prefix: impl Into<Bytes>, keys: u64) -> Condition {
        Condition::new(prefix, Comparison::Less, Operand::Count(keys))
    }

    /// Like [`Condition::count_below`], for the keys that have this label. The `keys` of all such conditions in a
    /// transaction may add up to 100,000.
    pub fn count_labeled_below(
        prefix: impl Into<Bytes>,
        name: impl Into<String>,
        value: impl Into<String>,
        keys: u64,
    ) -> Condition {
        let mut condition = Condition::count_below(prefix, keys);
        condition.0.label = Some(label(name, value));
        condition
    }
}

/// An operation in a transaction.
#[derive(Clone, Debug, PartialEq)]
pub struct Operation(TxnOperation);

impl Operation {
    fn new(kind: Kind) -> Operation {
        Operation(TxnOperation {
            operation: Some(kind),
        })
    }

    /// Writes a key.
    pub fn put(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Operation {
        Operation::write(Put::new(key, value))
    }

    /// Writes a key that is deleted when the lease ends.
    pub fn put_leased(key: impl Into<Bytes>, value: impl Into<Bytes>, lease: &Lease) -> Operation {
        Operation::write(Put::new(key, value).lease(lease))
    }

    /// Writes a key with its labels and its deadline.
    pub fn write(put: Put) -> Operation {
        Operation::new(Kind::Put(put.0))
    }

    /// Like [`Client::set_deadline`], but the transaction is refused if the key does not exist.
    pub fn set_deadline(key: impl Into<Bytes>, deadline: Deadline) -> Operation {
        Operation::new(Kind::SetDeadline(deadline.for_key(key.into())))
    }

    /// Reads a key.
    pub fn get(key: impl Into<Bytes>) -> Operation {
        Operation::new(Kind::Get(selector(Keys::Key(key.into()))))
    }

    /// Reads all keys that start with `prefix`. Only for lists that are known to be short.
    pub fn list(prefix: impl Into<Bytes>) -> Operation {
        Operation::new(Kind::Get(selector(Keys::Prefix(prefix.into()))))
    }

    /// Deletes a key.
    pub fn delete(key: impl Into<Bytes>) -> Operation {
        Operation::new(Kind::Delete(selector(Keys::Key(key.into()))))
    }

    /// Deletes all keys that start with `prefix`.
    pub fn delete_prefix(prefix: impl Into<Bytes>) -> Operation {
        Operation::new(Kind::Delete(selector(Keys::Prefix(prefix.into()))))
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
            native_kv(channel).txn(request).await
        };
        let response = self.call(options, txn.0, call).await?;
        self.saw(response.revision);
        TxnResult::of(response).ok_or_else(|| Error::missing_field("operation result"))
    }
}

impl TxnResult {
    pub(super) fn of(response: TxnResponse) -> Option<TxnResult> {
        let answers = response.results.into_iter().map(|it| {
            Some(match it.result? {
                txn_result::Result::Written(_) => OperationResult::Put,
                txn_result::Result::Got(got) => {
                    OperationResult::Got(got.items.into_iter().map(Item::from).collect())
                }
                txn_result::Result::Deleted(keys) => OperationResult::Deleted(keys),
            })
        });
        Some(TxnResult {
            revision: response.revision,
            succeeded: response.succeeded,
            answers: answers.collect::<Option<_>>()?,
        })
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
        assert_eq!(exists.comparison(), Comparison::NotEqual);
        assert_eq!(exists.operand, Some(Operand::CreateRevision(0)));
        let Condition(unchanged) = Condition::unchanged_since("a", 7);
        assert_eq!(unchanged.comparison(), Comparison::Equal);
        assert_eq!(unchanged.operand, Some(Operand::ModRevision(7)));
    }
}
