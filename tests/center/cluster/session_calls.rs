//! Translates the calls of a recorded history into requests with labels and deadlines. Every value is also a label, and
//! reads and conditions use the index or a cache, so an index or a cache that is wrong breaks linearizability.

use std::time::Duration;

use anyhow::Result;
use harness::client;
use placement_client::Cache;
use protocol::placement::v1::kv_service_client::KvServiceClient;
use protocol::placement::v1::{self as pb, txn_condition, txn_operation, txn_result};
use simulator::linear::{Call, Operation, Response};
use tonic::Status;
use tonic::transport::Channel;

pub const PREFIX: &str = "linear/";
const SHORT: Duration = Duration::from_millis(400);
/// Longer than any test, and shorter than the error of a wrong clock.
const LONG: Duration = Duration::from_secs(3600);

/// A connection to one member, and a cache that follows any.
#[derive(Clone, Debug)]
pub struct Sessions {
    kv: KvServiceClient<Channel>,
    cache: Cache,
    reads: u64,
}

impl Sessions {
    pub async fn connect(url: &str, cache: Cache) -> Result<Sessions> {
        let kv = KvServiceClient::new(client::connect(url).await?);
        Ok(Sessions {
            kv,
            cache,
            reads: 0,
        })
    }

    pub async fn execute(&mut self, call: &Call) -> Result<Response, Status> {
        let mut txn = pb::TxnRequest::default();
        match call {
            Call::Read { key } => return self.read(key).await.map(Response::Value),
            Call::Write { key, value } => txn.success.push(write(key, value.as_deref())),
            Call::Swap {
                key,
                expected,
                value,
            } => {
                txn.conditions.push(has(key, expected.as_deref()));
                txn.success.push(write(key, value.as_deref()));
            }
            Call::Batch { reads, writes } => {
                let get = |key: &String| operation(txn_operation::Operation::Get(selector(key)));
                txn.success.extend(reads.iter().map(get));
                txn.success.extend(
                    writes
                        .iter()
                        .map(|(key, value)| write(key, value.as_deref())),
                );
            }
        }
        let response = self.kv.txn(txn).await?.into_inner();
        let got = response
            .results
            .iter()
            .filter_map(|result| match &result.result {
                Some(txn_result::Result::Got(got)) => Some(value_of(&got.items)),
                _ => None,
            });
        Ok(match call {
            Call::Swap { .. } => Response::Swapped(response.succeeded),
            Call::Batch { .. } => Response::Values(got.collect()),
            _ => Response::Done,
        })
    }

    /// Every second read takes the value from the cache, once that has reached the revision of the search.
    async fn read(&mut self, key: &str) -> Result<Option<String>, Status> {
        let search = pb::SearchRequest {
            label: Some(label("key", key)),
            prefix: PREFIX.into(),
            ..Default::default()
        };
        let found = self.kv.search(search).await?.into_inner();
        self.reads += 1;
        if self.reads.is_multiple_of(2) {
            return Ok(value_of(&found.items));
        }
        let waited = self.cache.wait_for(found.revision).await;
        waited.map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(self.cache.get(key).map(|item| item.labels["value"].clone()))
    }
}

/// The expiries that a write allows. Each deletes only that value, and may take effect after its lifetime or never.
/// An expiry may begin after half of the lifetime, because log time slews and differs between leaders.
pub fn expiries(write: &Operation) -> Vec<Operation> {
    let written = match &write.call {
        Call::Read { .. } => Vec::new(),
        Call::Write { key, value } | Call::Swap { key, value, .. } => {
            vec![(key.clone(), value.clone())]
        }
        Call::Batch { writes, .. } => writes.clone(),
    };
    let short = pb::put_request::Deadline::ExpireAfterMs(SHORT.as_millis() as i64);
    let expiring = written
        .into_iter()
        .filter(|(_, value)| value.as_deref().map(deadline_of) == Some(short));
    let expiry = |(key, expected)| Operation {
        invoked: write.invoked + SHORT.as_nanos() as u64 / 2,
        returned: None,
        call: Call::Swap {
            key,
            expected,
            value: None,
        },
        answer: None,
    };
    expiring.map(expiry).collect()
}

fn deadline_of(value: &str) -> pb::put_request::Deadline {
    use pb::put_request::Deadline::{DueAfterMs, ExpireAfterMs};
    match value.bytes().map(u32::from).sum::<u32>() % 4 {
        0 => ExpireAfterMs(LONG.as_millis() as i64),
        1 => DueAfterMs(SHORT.as_millis() as i64),
        _ => ExpireAfterMs(SHORT.as_millis() as i64),
    }
}

/// Several items, which no read of one key may return, give a value that no client has written.
fn value_of(items: &[pb::Item]) -> Option<String> {
    let values = Vec::from_iter(
        items
            .iter()
            .map(|item| String::from_utf8_lossy(&item.value)),
    );
    (!values.is_empty()).then(|| values.join(" and "))
}

fn label(name: &str, value: &str) -> pb::Label {
    pb::Label {
        name: name.to_owned(),
        value: value.to_owned(),
    }
}

fn selector(key: &str) -> pb::KeySelector {
    let keys = Some(pb::key_selector::Keys::Key(key.to_owned().into()));
    pb::KeySelector { keys }
}

fn operation(operation: txn_operation::Operation) -> pb::TxnOperation {
    pb::TxnOperation {
        operation: Some(operation),
    }
}

fn write(key: &str, value: Option<&str>) -> pb::TxnOperation {
    let Some(value) = value else {
        return operation(txn_operation::Operation::Delete(selector(key)));
    };
    let labels = [("key", key), ("value", value)];
    operation(txn_operation::Operation::Put(pb::PutRequest {
        key: key.to_owned().into(),
        value: value.to_owned().into(),
        labels: labels
            .into_iter()
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect(),
        deadline: Some(deadline_of(value)),
        ..Default::default()
    }))
}

/// The condition that a key has a value, as a count by label. Values are unique.
fn has(key: &str, value: Option<&str>) -> pb::TxnCondition {
    pb::TxnCondition {
        key: PREFIX.into(),
        label: Some(value.map_or_else(|| label("key", key), |value| label("value", value))),
        operand: Some(txn_condition::Operand::Count(value.is_some().into())),
        ..Default::default()
    }
}
