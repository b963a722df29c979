//! Key-value invariants as clients observe them: every response matches the committed log, no acknowledged write is
//! lost, and reads meet their consistency level.

use super::Checker;
use crate::model::{revision, same};
use crate::ops::{Op, OpId, OpResult};
use crate::workload::Freshness;
use consensus::core::Position;
use protocol::etcdserverpb::{RangeRequest, RangeResponse};
use state_machine::kv::Rejection;
use state_machine::machine::Reply;

/// A read served by a node.
pub(crate) struct ServedRead<'a> {
    pub(crate) op: OpId,
    pub(crate) node: u64,
    pub(crate) request: &'a RangeRequest,
    /// The label of a search in its stored form; empty for all keys.
    pub(crate) label: &'a [u8],
    pub(crate) freshness: Freshness,
    /// The confirmed read index.
    pub(crate) read_index: Option<u64>,
    /// Applied index of the state that was read.
    pub(crate) applied: u64,
    pub(crate) response: &'a Result<RangeResponse, Rejection>,
}

impl Checker {
    /// Checks a node's replies for an applied entry against the model.
    pub(crate) fn applied(&mut self, id: u64, position: Position, replies: &[Reply]) {
        let expected = self.committed.get(position.index);
        let equal = expected.is_some_and(|entry| {
            entry.replies.len() == replies.len()
                && entry.replies.iter().zip(replies).all(|(a, b)| same(a, b))
        });
        if !equal {
            let expected = expected.map(|entry| format!("{:?}", entry.replies));
            self.fail("replies match the model", || {
                format!("node {id} at {position:?}: {replies:?}, the model: {expected:?}")
            });
        }
    }

    /// Checks a read served by a node.
    pub(crate) fn served(&mut self, served: &ServedRead<'_>, op: &Op) {
        let ServedRead {
            op: id, applied, ..
        } = *served;
        let model = &self.committed.model;
        let expected = model.range_after(applied, served.request, served.label);
        let node = served.node;
        self.require(
            expected == *served.response,
            "reads match the model",
            || {
                format!(
                    "request {id} on node {node} at {applied}: {:?}, the model: {expected:?}",
                    served.response
                )
            },
        );
        if let Some(read_index) = served.read_index {
            self.require(applied >= read_index, "a read waits for its index", || {
                format!("request {id} read {applied}, its read index is {read_index}")
            });
        }
        if served.freshness == Freshness::Linearizable {
            let oldest = served.read_index.unwrap_or(applied).min(applied);
            self.require(
                oldest >= op.floor,
                "a linearizable read sees all completed operations",
                || {
                    format!(
                        "request {id} on node {node} read {oldest}, clients had seen {}",
                        op.floor
                    )
                },
            );
        }
        if let (Freshness::Session, Ok(response)) = (served.freshness, served.response) {
            let shown = response.header.as_ref().map_or(0, |header| header.revision);
            self.require(shown >= op.seen, "session reads are monotonic", || {
                format!(
                    "request {id} on node {node} shows {shown} after {}",
                    op.seen
                )
            });
        }
    }

    /// Checks the result that a client received.
    pub(crate) fn answered(&mut self, id: OpId, op: &Op, result: &OpResult) {
        match result {
            OpResult::Written {
                position,
                slot,
                reply,
            } => {
                let entry = self.committed.get(position.index);
                let right = entry.is_some_and(|entry| {
                    entry.term == position.term
                        && entry.ops.get(*slot) == Some(&id)
                        && entry
                            .replies
                            .get(*slot)
                            .is_some_and(|expected| same(expected, reply))
                });
                self.require(right, "an acknowledged write is in the log", || {
                    format!("request {id} ({:?}) at {position:?}: {reply:?}", op.request)
                });
                self.floor = self.floor.max(position.index);
            }
            OpResult::Read { applied, .. } => self.floor = self.floor.max(*applied),
            OpResult::NotApplied => {
                let applied = self.committed.ops.contains(&id);
                self.require(!applied, "a rejected request is not applied", || {
                    format!("request {id}")
                });
            }
            OpResult::Renewed(_) | OpResult::Unknown => {}
        }
    }
}

/// The revision that a client learns from a result.
pub(crate) fn observed_revision(result: &OpResult) -> Option<i64> {
    match result {
        OpResult::Written { reply, .. } => revision(reply),
        OpResult::Read {
            response: Ok(response),
            ..
        } => response.header.as_ref().map(|header| header.revision),
        _ => None,
    }
}
