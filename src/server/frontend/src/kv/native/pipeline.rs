//! `KvService.Pipeline`: many operations in flight on one stream, with results in request order.
//!
//! The stream is a state machine polled by the connection; neither it nor its operations have a task. Writes are
//! proposed as they arrive. A read waits for all earlier operations, so it sees the stream's earlier writes; a write
//! waits for an earlier read of the same key, so that read does not see it. A full window stops reading from the
//! stream, which provides back-pressure.
//!
//! An operation that reads a range, or that must wait for something before it is proposed, runs as the unary call would
//! when its turn comes. Later writes wait for it.

mod admit;
mod queue;
mod reads;
mod timer;

use crate::error::{Outcome, ServiceError};
use crate::kv::service::KvService;
use crate::raft::Raft;
use crate::server::grpc::call::Call;
use bytes::Bytes;
use futures::Stream;
use protocol::placement::v1::operation::Operation as Kind;
use protocol::placement::v1::{Operation, OperationResult, PipelineRequest, PipelineResponse};
use queue::{Queue, Slot, WriteKind, failed};
use reads::Reads;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context as TaskContext, Poll, ready};
use timer::Timer;
use tokio::time::Instant;
use tokio_util::sync::WaitForCancellationFutureOwned;
use tonic::{Code, Status, Streaming};

/// Operations admitted per poll, so that one stream does not hold a runtime worker for long.
const ADMITTED_PER_POLL: usize = 256;

/// The response stream of `Pipeline`.
pub struct Pipeline {
    raft: Arc<Raft>,
    service: Arc<KvService>,
    call: Call,
    /// `None` once the client has closed its side, or on shutdown.
    requests: Option<Streaming<PipelineRequest>>,
    /// The final status, sent after all results.
    final_status: Result<(), Status>,
    /// The remaining operations of the current message.
    operations: std::vec::IntoIter<Operation>,
    /// The deadline of those operations.
    deadline: Instant,
    waiting: Option<Waiting>,
    queue: Queue,
    reads: Reads,
    timer: Timer,
    draining: Pin<Box<WaitForCancellationFutureOwned>>,
    abort: Pin<Box<WaitForCancellationFutureOwned>>,
}

/// An operation that cannot be admitted yet, and blocks all later ones.
enum Waiting {
    /// The proposal queue is full.
    QueueFull(Bytes, WriteKind),
    /// An earlier operation may read what this one writes, or has not been proposed yet.
    Read(Kind),
}

impl Pipeline {
    pub(super) fn new(
        service: Arc<KvService>,
        call: Call,
        requests: Streaming<PipelineRequest>,
    ) -> Pipeline {
        let raft = Arc::clone(&service.raft);
        let draining = Box::pin(raft.draining.clone().cancelled_owned());
        let abort = Box::pin(raft.abort.clone().cancelled_owned());
        Pipeline {
            deadline: call.deadline().at(),
            raft,
            service,
            call,
            requests: Some(requests),
            final_status: Ok(()),
            operations: Vec::new().into_iter(),
            waiting: None,
            queue: Queue::default(),
            reads: Reads::default(),
            timer: Timer::default(),
            draining,
            abort,
        }
    }

    /// Stops reading requests when the listener drains, and fails all pending operations on abort.
    fn poll_shutdown(&mut self, task: &mut TaskContext<'_>) {
        if self.requests.is_some() && self.draining.as_mut().poll(task).is_ready() {
            self.requests = None;
            self.final_status =
                Err(ServiceError::Stopping(Outcome::NotApplied).into_native_status());
        }
        if self.abort.as_mut().poll(task).is_ready() {
            self.requests = None;
            self.queue.stop();
            let left = usize::from(self.waiting.take().is_some()) + self.operations.len();
            self.operations = Vec::new().into_iter();
            for _ in 0..left {
                self.queue.push(
                    self.deadline,
                    Slot::Done(failed(ServiceError::Stopping(Outcome::NotApplied))),
                );
            }
            self.final_status =
                Err(ServiceError::Stopping(Outcome::NotApplied).into_native_status());
        }
    }

    /// Takes operations from the client while the window has room.
    fn admit_all(&mut self, task: &mut TaskContext<'_>) {
        let mut budget = ADMITTED_PER_POLL;
        self.admit_waiting();
        while self.waiting.is_none() && self.queue.len() < self.raft.limits.pipeline_window {
            if budget == 0 {
                task.waker().wake_by_ref();
                return;
            }
            budget -= 1;
            match self.operations.next() {
                Some(Operation {
                    operation: Some(kind),
                }) => self.admit(kind),
                Some(Operation { operation: None }) => {
                    self.reject(ServiceError::Invalid("operation is empty"))
                }
                None if self.poll_message(task).is_pending() => return,
                None if self.requests.is_none() => return,
                None => {}
            }
        }
    }

    /// Polls for the next message. Also ready at the end of the requests.
    fn poll_message(&mut self, task: &mut TaskContext<'_>) -> Poll<()> {
        let Some(requests) = &mut self.requests else {
            return Poll::Ready(());
        };
        match ready!(Pin::new(requests).poll_next(task)) {
            Some(Ok(message)) => {
                self.operations = message.operations.into_iter();
                self.deadline = Instant::now() + self.raft.limits.request_timeout;
            }
            Some(Err(status)) => {
                self.requests = None;
                self.final_status = Err(status);
            }
            None => self.requests = None,
        }
        Poll::Ready(())
    }

    /// Proposes a command. If the proposal queue is full, the operation waits instead of failing.
    fn submit(&mut self, command: Bytes, kind: WriteKind) {
        match self.raft.submit(command.clone()) {
            Ok(pending) => self.queue.push(self.deadline, Slot::Write(pending, kind)),
            Err(consensus::ProposeError::Overloaded) => {
                self.waiting = Some(Waiting::QueueFull(command, kind))
            }
            Err(error) => self.reject(error.into()),
        }
    }

    fn admit_waiting(&mut self) {
        match self.waiting.take() {
            None => {}
            Some(Waiting::Read(kind)) => {
                // The operations before it may have taken a whole timeout each.
                self.deadline = Instant::now() + self.raft.limits.request_timeout;
                self.admit(kind)
            }
            Some(Waiting::QueueFull(..)) if self.timer.has_passed(self.deadline) => {
                let forming = self.raft.check_formed().err();
                self.reject(forming.unwrap_or(consensus::ProposeError::Overloaded.into()))
            }
            Some(Waiting::QueueFull(command, kind)) => self.submit(command, kind),
        }
    }

    fn reject(&mut self, failure: ServiceError) {
        self.queue.push(self.deadline, Slot::Done(failed(failure)));
    }

    fn is_finished(&self) -> bool {
        self.requests.is_none()
            && self.operations.len() == 0
            && self.waiting.is_none()
            && self.queue.is_empty()
    }

    /// Counts and wraps results.
    fn respond(&self, results: Vec<OperationResult>) -> PipelineResponse {
        let errors = results
            .iter()
            .filter(|result| queue::is_error(result))
            .count();
        let metrics = &self.call.frontend().metrics;
        metrics.pipeline_errors.fetch_add(errors as u64, Relaxed);
        metrics
            .pipeline_operations
            .fetch_add((results.len() - errors) as u64, Relaxed);
        PipelineResponse { results }
    }

    /// When the stream must be polled again without a wake-up, for a retry or a deadline.
    fn next_wakeup(&self) -> Option<Instant> {
        let retry =
            matches!(self.waiting, Some(Waiting::QueueFull(..))) || self.reads.needs_retry();
        let retry = retry.then(timer::retry_at);
        [retry, self.queue.front_deadline()]
            .into_iter()
            .flatten()
            .min()
    }
}

impl Stream for Pipeline {
    type Item = Result<PipelineResponse, Status>;

    fn poll_next(self: Pin<&mut Self>, task: &mut TaskContext<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        loop {
            this.poll_shutdown(task);
            this.admit_all(task);
            this.reads
                .poll_barrier(&this.raft.handle, &mut this.queue, task);
            let results = this
                .queue
                .drain(&this.raft, &mut this.reads, &this.timer, task);
            if !results.is_empty() {
                return Poll::Ready(Some(Ok(this.respond(results))));
            }
            if this.is_finished() {
                return Poll::Ready(this.end());
            }
            let next_wakeup = this.next_wakeup();
            // The timer fired: a retry or a deadline may be due.
            ready!(this.timer.poll(next_wakeup, task));
        }
    }
}

impl Pipeline {
    /// Ends the stream. Returns the final error once, then `None`.
    fn end(&mut self) -> Option<Result<PipelineResponse, Status>> {
        let final_status = std::mem::replace(&mut self.final_status, Ok(()));
        self.call
            .end(final_status.as_ref().err().map_or(Code::Ok, Status::code));
        final_status.err().map(Err)
    }
}
