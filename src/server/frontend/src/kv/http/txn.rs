//! `POST /v1/txn`: a native transaction as JSON.

use super::Shared;
use super::attributes::{deadline, pair, replacement};
use super::json::KeyValue;
use crate::lease::http as leases;
use crate::server::http::error::ApiError;
use crate::server::http::json_body;
use axum::Json;
use axum::extract::{Request, State};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use protocol::placement::v1::key_selector::Keys;
use protocol::placement::v1::txn_condition::{Comparison, Operand};
use protocol::placement::v1::{self as native, KeySelector, txn_operation, txn_result};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

pub(super) const HINT: &str = r#"send {"when": [{"key": "a", "mod_revision": 0}], "then": [{"put": {"key": "a", "value": "1"}}], "otherwise": [{"get": {"key": "a"}}]}"#;

/// Conditions, and two lists of operations. A list may write each key once.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Transaction {
    #[serde(default)]
    when: Vec<TxnCondition>,
    /// Runs if all conditions hold.
    #[serde(default)]
    then: Vec<TxnOperation>,
    #[serde(default)]
    otherwise: Vec<TxnOperation>,
}

/// Compares one property of a key, or the `count` of a prefix. A missing key has the revisions and the version 0.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct TxnCondition {
    key: Option<String>,
    key_base64: Option<String>,
    /// For `count`.
    prefix: Option<String>,
    prefix_base64: Option<String>,
    /// For `count`: only keys with this label, as `NAME=VALUE`.
    label: Option<String>,
    /// Default: `equal`.
    is: Option<TxnComparison>,
    mod_revision: Option<i64>,
    create_revision: Option<i64>,
    version: Option<i64>,
    value: Option<String>,
    value_base64: Option<String>,
    count: Option<u64>,
}

/// How the property relates to the operand.
#[derive(Clone, Copy, Debug, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum TxnComparison {
    Equal,
    NotEqual,
    Less,
    Greater,
}

/// One operation of a transaction.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum TxnOperation {
    Put(TxnPut),
    SetDeadline(TxnDeadline),
    Get(TxnKeys),
    Delete(TxnKeys),
}

/// Writes a key, with the options of `PUT /v1/kv/{key}`.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
struct TxnPut {
    key: Option<String>,
    key_base64: Option<String>,
    value: Option<String>,
    value_base64: Option<String>,
    labels: BTreeMap<String, String>,
    expire_after: Option<String>,
    due_after: Option<String>,
    lease: Option<String>,
    only_value: bool,
}

/// Replaces the deadline of a key, which must exist, with the options of `PATCH /v1/kv/{key}`.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
struct TxnDeadline {
    key: Option<String>,
    key_base64: Option<String>,
    expire_after: Option<String>,
    due_after: Option<String>,
    never: bool,
}

/// One key, or all with a prefix. A deletion refuses an empty prefix.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct TxnKeys {
    key: Option<String>,
    key_base64: Option<String>,
    prefix: Option<String>,
    prefix_base64: Option<String>,
}

/// The outcome of a transaction.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct TxnOutcome {
    /// Revision of the store after the transaction.
    revision: i64,
    /// Whether all conditions held.
    succeeded: bool,
    /// One for each operation that ran.
    results: Vec<TxnResult>,
}

/// The result of one operation.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum TxnResult {
    Written(bool),
    Items(Vec<KeyValue>),
    /// The number of keys.
    Deleted(u64),
}

pub(super) async fn run(
    State(shared): State<Shared>,
    request: Request,
) -> Result<Json<TxnOutcome>, ApiError> {
    let body: Transaction =
        json_body::parse(&json_body::read(request, &shared.limits).await?, HINT)?;
    let branch = |operations: Vec<TxnOperation>| {
        operations
            .into_iter()
            .map(operation)
            .collect::<Result<Vec<_>, _>>()
    };
    let request = native::TxnRequest {
        conditions: body
            .when
            .into_iter()
            .map(condition)
            .collect::<Result<_, _>>()?,
        success: branch(body.then)?,
        failure: branch(body.otherwise)?,
    };
    let response = shared.service.run_txn(request, shared.deadline()).await?;
    let results =
        response
            .results
            .into_iter()
            .filter_map(|it| it.result)
            .map(|result| match result {
                txn_result::Result::Written(written) => TxnResult::Written(written),
                txn_result::Result::Got(got) => TxnResult::Items(
                    got.items
                        .iter()
                        .map(|item| KeyValue::of(item, false))
                        .collect(),
                ),
                txn_result::Result::Deleted(keys) => TxnResult::Deleted(keys),
            });
    Ok(Json(TxnOutcome {
        revision: response.revision,
        succeeded: response.succeeded,
        results: results.collect(),
    }))
}

fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::bad_request(message.into(), HINT)
}

/// The bytes of the field `name`, which is given as text or in base64.
fn bytes(
    name: &str,
    text: Option<String>,
    base64: Option<String>,
) -> Result<Option<Bytes>, ApiError> {
    match (text, base64) {
        (text, None) => Ok(text.map(Bytes::from)),
        (None, Some(encoded)) => match STANDARD.decode(encoded) {
            Ok(bytes) => Ok(Some(bytes.into())),
            Err(error) => Err(invalid(format!("{name}_base64 is not base64: {error}"))),
        },
        (Some(_), Some(_)) => Err(invalid(format!("both {name} and {name}_base64 are given"))),
    }
}

fn required(name: &str, text: Option<String>, base64: Option<String>) -> Result<Bytes, ApiError> {
    bytes(name, text, base64)?.ok_or_else(|| invalid(format!("an operation has no {name}")))
}

fn selected(keys: TxnKeys) -> Result<Keys, ApiError> {
    match (
        bytes("key", keys.key, keys.key_base64)?,
        bytes("prefix", keys.prefix, keys.prefix_base64)?,
    ) {
        (Some(key), None) => Ok(Keys::Key(key)),
        (None, Some(prefix)) => Ok(Keys::Prefix(prefix)),
        _ => Err(invalid("exactly one of key and prefix is needed")),
    }
}

fn condition(json: TxnCondition) -> Result<native::TxnCondition, ApiError> {
    let operands = [
        json.mod_revision.map(Operand::ModRevision),
        json.create_revision.map(Operand::CreateRevision),
        json.version.map(Operand::Version),
        bytes("value", json.value, json.value_base64)?.map(Operand::Value),
        json.count.map(Operand::Count),
    ];
    let operands: Vec<Operand> = operands.into_iter().flatten().collect();
    let Ok([operand]) = <[Operand; 1]>::try_from(operands) else {
        return Err(invalid(
            "a condition needs exactly one of mod_revision, create_revision, version, value and count",
        ));
    };
    let keys = TxnKeys {
        key: json.key,
        key_base64: json.key_base64,
        prefix: json.prefix,
        prefix_base64: json.prefix_base64,
    };
    let ((Keys::Key(key), None) | (Keys::Prefix(key), Some(_))) = (selected(keys)?, json.count)
    else {
        return Err(invalid(
            "a condition on a count needs a prefix, and any other a key",
        ));
    };
    let comparison = match json.is {
        None | Some(TxnComparison::Equal) => Comparison::Equal,
        Some(TxnComparison::NotEqual) => Comparison::NotEqual,
        Some(TxnComparison::Less) => Comparison::Less,
        Some(TxnComparison::Greater) => Comparison::Greater,
    };
    Ok(native::TxnCondition {
        key,
        comparison: comparison.into(),
        operand: Some(operand),
        label: json.label.map(|label| pair(label.as_bytes())).transpose()?,
    })
}

fn operation(json: TxnOperation) -> Result<native::TxnOperation, ApiError> {
    let selector = |keys| KeySelector { keys: Some(keys) };
    let operation = match json {
        TxnOperation::Put(put) => txn_operation::Operation::Put(native::PutRequest {
            key: required("key", put.key, put.key_base64)?,
            value: required("value", put.value, put.value_base64)?,
            expected_mod_revision: None,
            labels: put.labels,
            deadline: deadline(put.expire_after, put.due_after)?,
            lease: match put.lease.map(|id| leases::parsed(&id)).transpose()? {
                Some(0) => return Err(invalid("the lease is 0")),
                lease => lease.unwrap_or(0),
            },
            only_value: put.only_value,
        }),
        TxnOperation::SetDeadline(set) => {
            txn_operation::Operation::SetDeadline(native::SetDeadlineRequest {
                key: required("key", set.key, set.key_base64)?,
                expected_mod_revision: None,
                deadline: Some(replacement(
                    deadline(set.expire_after, set.due_after)?,
                    set.never,
                )?),
            })
        }
        TxnOperation::Get(keys) => txn_operation::Operation::Get(selector(selected(keys)?)),
        TxnOperation::Delete(keys) => match selected(keys)? {
            Keys::Prefix(prefix) if prefix.is_empty() => {
                return Err(invalid("the prefix is empty, which would delete every key"));
            }
            keys => txn_operation::Operation::Delete(selector(keys)),
        },
    };
    Ok(native::TxnOperation {
        operation: Some(operation),
    })
}
