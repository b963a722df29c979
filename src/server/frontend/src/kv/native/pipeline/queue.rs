//! The pending operations of a pipeline, in order. Results are taken only from the front.

use super::reads::{Read, Reads};
use super::timer::Timer;
use crate::audit::{audit_denial, is_denial};
use crate::error::{Outcome, ServiceError};
use crate::kv::native::translate;
use crate::raft::Raft;
use crate::raft::reply::typed;
use crate::raft::{PendingWrite, permitted};
use futures::future::BoxFuture;
use prost::Message;
use protocol::placement::v1 as pb;
pub(super) use protocol::placement::v1::operation_result::Result as Answer;
use protocol::placement::v1::{OperationError, OperationResult};
use state_machine::auth::AccessRequest;
use state_machine::kv;
use state_machine::machine::Reply;
use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context as TaskContext, Poll};
use storage::View;
use tokio::time::Instant;

/// Maximum results per message.
const RESULTS_MAX: usize = 256;
/// A message ends with the value that brings it to this size, which keeps it within the 4 MiB that clients accept.
const RESULT_BYTES_MAX: usize = 1024 * 1024;

#[derive(Clone, Copy)]
pub(super) enum WriteKind {
    Set,
    Delete,
    Txn,
}

#[derive(Clone, Copy)]
pub(super) enum ReadKind {
    Get,
    Exists,
}

/// One operation.
pub(super) enum Slot {
    Done(OperationResult),
    Write(PendingWrite, WriteKind),
    Read(Read),
    /// A unary call. It is first polled at the front of the queue, so it sees all earlier operations.
    Call(BoxFuture<'static, OperationResult>),
}

#[derive(Default)]
pub(super) struct Queue {
    slots: VecDeque<(Instant, Slot)>,
    /// The number of [`Slot::Call`]s, so that admitting a write need not scan the queue.
    calls: usize,
}

impl Queue {
    pub(super) fn len(&self) -> usize {
        self.slots.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    /// Appends an operation that must complete by `deadline`.
    pub(super) fn push(&mut self, deadline: Instant, slot: Slot) {
        self.calls += usize::from(matches!(slot, Slot::Call(_)));
        self.slots.push_back((deadline, slot));
    }

    pub(super) fn has_call(&self) -> bool {
        self.calls > 0
    }

    /// A call keeps its own deadline.
    pub(super) fn front_deadline(&self) -> Option<Instant> {
        let (deadline, slot) = self.slots.front()?;
        (!matches!(slot, Slot::Call(_))).then_some(*deadline)
    }

    /// Fails all pending operations because of shutdown.
    pub(super) fn stop(&mut self) {
        self.calls = 0;
        for (_, slot) in &mut self.slots {
            let outcome = match slot {
                Slot::Done(_) => continue,
                Slot::Write(..) | Slot::Call(_) => Outcome::Unknown,
                Slot::Read(_) => Outcome::NotApplied,
            };
            *slot = Slot::Done(failed(ServiceError::Stopping(outcome)));
        }
    }

    /// Fails the reads with tickets `after + 1 ..= up_to`, and passes their keys to `on_failed`.
    pub(super) fn fail_reads(
        &mut self,
        failure: &ServiceError,
        after: u64,
        up_to: u64,
        mut on_failed: impl FnMut(&[u8]),
    ) {
        for (_, slot) in &mut self.slots {
            if let Slot::Read(read) = slot
                && read.holds_ticket(after, up_to)
            {
                on_failed(&read.range.key);
                *slot = Slot::Done(failed(failure.clone()));
            }
        }
    }

    /// Takes the results that are ready, from the front on.
    pub(super) fn drain(
        &mut self,
        raft: &Raft,
        reads: &mut Reads,
        timer: &Timer,
        task: &mut TaskContext<'_>,
    ) -> Vec<OperationResult> {
        let mut results = Vec::new();
        let mut bytes = 0;
        // One view serves the reads between two writes: a read must see the writes before it.
        let mut view: Option<View> = None;
        while let Some((deadline, slot)) = self.slots.front_mut() {
            let result = match slot {
                Slot::Done(result) => std::mem::take(result),
                Slot::Write(pending, kind) => match Pin::new(pending).poll(task) {
                    Poll::Ready(reply) => {
                        view = None;
                        write_result(reply, *kind)
                    }
                    Poll::Pending if timer.has_passed(*deadline) => {
                        failed(ServiceError::TimedOut(Outcome::Unknown))
                    }
                    Poll::Pending => break,
                },
                Slot::Read(read) if reads.may_run(read) => {
                    reads.done(&read.range.key);
                    read_result(raft, read, view.get_or_insert_with(|| raft.state.view()))
                }
                Slot::Read(read) if timer.has_passed(*deadline) => {
                    reads.done(&read.range.key);
                    failed(ServiceError::TimedOut(Outcome::NotApplied))
                }
                Slot::Read(_) => break,
                // Its result may fill a message.
                Slot::Call(_) if !results.is_empty() => break,
                Slot::Call(call) => match call.as_mut().poll(task) {
                    Poll::Ready(result) => {
                        self.calls -= 1;
                        result
                    }
                    Poll::Pending => break,
                },
            };
            self.slots.pop_front();
            bytes += value_bytes(&result);
            results.push(result);
            if results.len() == RESULTS_MAX || bytes >= RESULT_BYTES_MAX {
                break;
            }
        }
        results
    }
}

fn write_result(reply: Result<Reply, consensus::ProposeError>, kind: WriteKind) -> OperationResult {
    let reply = reply.map_err(ServiceError::from).and_then(permitted);
    if let Err(failure) = &reply
        && is_denial(failure)
    {
        audit_denial(&"write in a pipeline", failure);
    }
    result(reply.and_then(|reply| answer(reply, kind)))
}

/// The result of a write of this kind.
pub(super) fn answer(reply: Reply, kind: WriteKind) -> Result<Answer, ServiceError> {
    match kind {
        WriteKind::Set => typed(reply).map(Answer::Set),
        WriteKind::Delete => typed(reply).map(Answer::Delete),
        WriteKind::Txn => typed(reply).map(Answer::Txn),
    }
}

fn read_result(raft: &Raft, read: &Read, view: &View) -> OperationResult {
    let range = &read.range;
    let claim = raft.claim(AccessRequest::Range(&range.key, &range.range_end));
    let authorized = raft
        .check_integrity()
        .and_then(|()| raft.authorize_read(&claim, view));
    let outcome = authorized.and_then(|()| Ok(kv::range(view, range, usize::MAX)?));
    result(outcome.map(|range| match read.kind {
        ReadKind::Get => Answer::Get(translate::get_response(range)),
        ReadKind::Exists => Answer::Exists(translate::exists_response(range)),
    }))
}

pub(super) fn result(outcome: Result<Answer, ServiceError>) -> OperationResult {
    match outcome {
        Ok(outcome) => OperationResult {
            result: Some(outcome),
        },
        Err(failure) => failed(failure),
    }
}

/// The result of an operation that failed.
pub(super) fn failed(failure: ServiceError) -> OperationResult {
    let row = failure.info();
    let outcome = match row.outcome {
        Outcome::NotApplied => pb::Outcome::NotApplied,
        // `Applied` cannot occur in a pipeline; `Unknown` would be the safe report for it.
        Outcome::Unknown | Outcome::Applied => pb::Outcome::Unknown,
    };
    let error = OperationError {
        code: row.native_code() as i32,
        message: row.message.into_owned(),
        outcome: outcome.into(),
    };
    OperationResult {
        result: Some(Answer::Error(error)),
    }
}

pub(super) fn is_error(result: &OperationResult) -> bool {
    matches!(result.result, Some(Answer::Error(_)))
}

fn value_bytes(result: &OperationResult) -> usize {
    match &result.result {
        Some(Answer::Get(_) | Answer::Search(_) | Answer::Txn(_)) => result.encoded_len(),
        _ => 0,
    }
}
