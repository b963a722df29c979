//! Many operations in flight on one stream: the fastest way to write many keys.

use super::{Deadline, Item, Put, Txn, TxnResult, native_kv};
use crate::Error;
use crate::client::{CallOptions, Client, refused};
use crate::members::MemberCursor;
use crate::retry::{self, RetryDecision};
use bytes::Bytes;
use protocol::placement::v1::operation::Operation as Kind;
use protocol::placement::v1::operation_result::Result as Reply;
use protocol::placement::v1::{
    self as wire, DeleteRequest, GetRequest, Operation, OperationError, OperationResult,
    PipelineRequest, PipelineResponse, SetRequest,
};
use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Request, Status, Streaming};

/// Capacity of the send queue. Callers wait when it is full.
const QUEUE: usize = 1024;
/// Maximum operations awaiting a response: the center's default read-ahead, plus as many in transit.
const IN_FLIGHT_MAX: usize = 2048;
/// Maximum operations per message.
const BATCH_MAX: usize = 256;

/// Many operations in flight on one stream.
///
/// Writes take effect in the order they were added. When a connection breaks, its unanswered operations fail (writes
/// with [`Error::OutcomeUnknown`]) and later ones use a new connection. The pipeline also reconnects after an operation
/// fails because the member has no leader or the token has expired.
///
/// ```no_run
/// # async fn example(client: placement_client::Client) -> Result<(), placement_client::Error> {
/// let pipeline = client.pipeline();
/// let mut answers = Vec::new();
/// for number in 0..10_000 {
///     answers.push(pipeline.put(format!("item/{number}"), "new").await?);
/// }
/// for answer in answers {
///     answer.await?;
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Pipeline {
    jobs: mpsc::Sender<Job>,
}

#[derive(Debug)]
struct Job {
    operation: Kind,
    response: ResultSender,
}

type ResultSender = oneshot::Sender<Result<Reply, Error>>;

/// The future result of a [`Pipeline`] operation. The operation is sent whether or not this is awaited.
#[derive(Debug)]
#[must_use = "await it to learn whether the operation succeeded"]
pub struct ResponseFuture<T> {
    response: oneshot::Receiver<Result<Reply, Error>>,
    read: fn(Reply) -> Option<T>,
}

impl<T> Future for ResponseFuture<T> {
    type Output = Result<T, Error>;

    fn poll(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<Result<T, Error>> {
        let response = ready!(Pin::new(&mut self.response).poll(task));
        let response = response.unwrap_or_else(|_| Err(unknown("the pipeline has ended")));
        let read = self.read;
        Poll::Ready(
            response.and_then(|reply| read(reply).ok_or_else(|| Error::missing_field("result"))),
        )
    }
}

impl Client {
    /// Opens a pipeline. It connects on the first operation, and closes once it is dropped and all responses have
    /// arrived.
    pub fn pipeline(&self) -> Pipeline {
        let (jobs, waiting) = mpsc::channel(QUEUE);
        let client = self.clone();
        self.spawn(async move { run(&client, waiting).await });
        Pipeline { jobs }
    }
}

impl Pipeline {
    /// Writes a key. Returns once the operation is queued; the returned future yields the revision of the write.
    ///
    /// # Errors
    /// [`Error::Lost`] if the pipeline has ended. Errors of the operation come from the returned future.
    pub async fn put(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<ResponseFuture<i64>, Error> {
        let set = set(key.into(), value.into(), None);
        self.add(set, revision_of_write).await
    }

    /// Writes a key if its modification revision is still `mod_revision`, like [`Client::put_if`].
    ///
    /// # Errors
    /// As [`Pipeline::put`].
    pub async fn put_if(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
        mod_revision: i64,
    ) -> Result<ResponseFuture<Option<i64>>, Error> {
        let set = set(key.into(), value.into(), Some(mod_revision));
        self.add(set, revision_if_written).await
    }

    /// Like [`Client::write`].
    ///
    /// # Errors
    /// As [`Pipeline::put`].
    pub async fn write(&self, put: Put) -> Result<ResponseFuture<i64>, Error> {
        self.add(Kind::Put(put.0), revision_of_write).await
    }

    /// Like [`Client::set_deadline`].
    ///
    /// # Errors
    /// As [`Pipeline::put`].
    pub async fn set_deadline(
        &self,
        key: impl Into<Bytes>,
        deadline: Deadline,
    ) -> Result<ResponseFuture<Option<i64>>, Error> {
        self.add(
            Kind::SetDeadline(deadline.for_key(key.into())),
            revision_if_written,
        )
        .await
    }

    /// Like [`Client::txn`].
    ///
    /// # Errors
    /// As [`Pipeline::put`].
    pub async fn txn(&self, txn: Txn) -> Result<ResponseFuture<TxnResult>, Error> {
        self.add(Kind::Txn(txn.0), |reply| match reply {
            Reply::Txn(txn) => TxnResult::of(txn),
            _ => None,
        })
        .await
    }

    /// Deletes a key. The result is whether it existed.
    ///
    /// # Errors
    /// As [`Pipeline::put`].
    pub async fn delete(&self, key: impl Into<Bytes>) -> Result<ResponseFuture<bool>, Error> {
        let delete = Kind::Delete(DeleteRequest {
            key: key.into(),
            expected_mod_revision: None,
        });
        self.add(delete, |reply| match reply {
            Reply::Delete(delete) => Some(delete.deleted),
            _ => None,
        })
        .await
    }

    /// Reads a key. Sees all writes added to this pipeline earlier.
    ///
    /// # Errors
    /// As [`Pipeline::put`].
    pub async fn get(&self, key: impl Into<Bytes>) -> Result<ResponseFuture<Option<Item>>, Error> {
        let get = Kind::Get(GetRequest {
            key: key.into(),
            ..GetRequest::default()
        });
        self.add(get, |reply| match reply {
            Reply::Get(get) => Some(get.item.map(Item::from)),
            _ => None,
        })
        .await
    }

    async fn add<T>(
        &self,
        operation: Kind,
        read: fn(Reply) -> Option<T>,
    ) -> Result<ResponseFuture<T>, Error> {
        let (response, receiver) = oneshot::channel();
        let job = Job {
            operation,
            response,
        };
        let added = self.jobs.send(job).await;
        added.map_err(|_| Error::Lost("the pipeline has ended".to_owned()))?;
        Ok(ResponseFuture {
            response: receiver,
            read,
        })
    }
}

fn revision_of_write(reply: Reply) -> Option<i64> {
    revision_if_written(reply)?
}

fn revision_if_written(reply: Reply) -> Option<Option<i64>> {
    match reply {
        Reply::Set(set) => Some(set.written.then_some(set.revision)),
        _ => None,
    }
}

fn set(key: Bytes, value: Bytes, expected_mod_revision: Option<i64>) -> Kind {
    Kind::Set(SetRequest {
        key,
        value,
        expected_mod_revision,
    })
}

/// Opens a stream whenever there is work, until the pipeline is dropped.
async fn run(client: &Client, mut jobs: mpsc::Receiver<Job>) {
    while let Some(first) = jobs.recv().await {
        match open(client).await {
            Ok((cursor, (messages, responses))) => {
                let mut flight = InFlight {
                    client,
                    next: None,
                    waiting: VecDeque::new(),
                    must_reconnect: false,
                };
                flight.fill_batch(first, &mut jobs);
                let end = flight.drive(&messages, responses, &mut jobs).await;
                flight.fail(&end);
                if end.code() != Code::Ok {
                    client.advance(cursor);
                }
            }
            // Nothing was sent, so all queued operations fail with the same error.
            Err(error) => {
                let _ = first.response.send(Err(error.clone()));
                while let Ok(job) = jobs.try_recv() {
                    let _ = job.response.send(Err(error.clone()));
                }
            }
        }
    }
}

type Opened = (mpsc::Sender<PipelineRequest>, Streaming<PipelineResponse>);

/// Opens a stream without sending an operation, so a failure means that nothing was applied.
async fn open(client: &Client) -> Result<(MemberCursor, Opened), Error> {
    let call = |channel, request: Request<()>| async move {
        let (messages, outgoing) = mpsc::channel(1);
        let request = request.map(|()| ReceiverStream::new(outgoing));
        let responses = native_kv(channel).pipeline(request).await?;
        Ok(responses.map(|responses| (messages, responses)))
    };
    client.call_member(CallOptions::STREAM, (), call).await
}

/// The operations in flight on one stream.
struct InFlight<'a> {
    client: &'a Client,
    /// The next batch to send.
    next: Option<PipelineRequest>,
    /// Operations awaiting a response, in order.
    waiting: VecDeque<Waiting>,
    /// An operation failed for a reason that would fail later ones too.
    must_reconnect: bool,
}

struct Waiting {
    writes: bool,
    response: ResultSender,
}

/// The next event on a stream.
enum Event {
    Response(Result<Option<PipelineResponse>, Status>),
    Job(Option<Job>),
    Sent,
}

impl InFlight<'_> {
    /// Builds a batch from the queued operations.
    fn fill_batch(&mut self, first: Job, jobs: &mut mpsc::Receiver<Job>) {
        let mut operations = Vec::new();
        let mut job = Some(first);
        while let Some(Job {
            operation,
            response,
        }) = job
        {
            let writes = !matches!(operation, Kind::Get(_));
            self.waiting.push_back(Waiting { writes, response });
            operations.push(Operation {
                operation: Some(operation),
            });
            let has_room = operations.len() < BATCH_MAX;
            job = has_room.then(|| jobs.try_recv().ok()).flatten();
        }
        self.next = Some(PipelineRequest { operations });
    }

    /// Sends and receives until the stream ends, or until nothing is in flight and the pipeline is closed or the stream
    /// must be replaced.
    async fn drive(
        &mut self,
        messages: &mpsc::Sender<PipelineRequest>,
        mut responses: Streaming<PipelineResponse>,
        jobs: &mut mpsc::Receiver<Job>,
    ) -> Status {
        let mut is_closed = false;
        loop {
            let has_room = self.next.is_none() && self.waiting.len() < IN_FLIGHT_MAX;
            let takes = !is_closed && !self.must_reconnect && has_room;
            // Every branch is cancel safe.
            let event = tokio::select! {
                biased;
                message = responses.message() => Event::Response(message),
                permit = messages.reserve(), if self.next.is_some() => {
                    if let (Ok(permit), Some(next)) = (permit, self.next.take()) {
                        permit.send(next);
                    }
                    Event::Sent
                }
                job = jobs.recv(), if takes => Event::Job(job),
            };
            match event {
                Event::Response(Ok(Some(message))) => self.handle_results(message.results),
                Event::Response(Ok(None)) => return Status::unavailable("the stream has ended"),
                Event::Response(Err(status)) => return status,
                Event::Job(Some(job)) => self.fill_batch(job, jobs),
                Event::Job(None) => is_closed = true,
                Event::Sent => {}
            }
            if self.waiting.is_empty() && self.must_reconnect {
                return Status::unavailable("the member cannot serve");
            }
            if self.waiting.is_empty() && is_closed {
                return Status::ok("");
            }
        }
    }

    fn handle_results(&mut self, results: Vec<OperationResult>) {
        for result in results {
            let Some(Waiting { response, .. }) = self.waiting.pop_front() else {
                return;
            };
            let result = match result.result {
                Some(Reply::Error(error)) => Err(failed(error)),
                Some(reply) => {
                    self.client.saw(revision(&reply));
                    Ok(reply)
                }
                None => Err(Error::missing_field("result")),
            };
            let is_refused = matches!(result, Err(Error::Refused { .. }));
            self.must_reconnect |= result.is_err() && !is_refused;
            // The caller may have dropped the future.
            let _ = response.send(result);
        }
    }

    /// Fails all operations that still await a response.
    fn fail(&mut self, end: &Status) {
        let message = retry::text(end);
        for Waiting { writes, response } in self.waiting.drain(..) {
            let error = if writes {
                unknown(&message)
            } else {
                unavailable(&message)
            };
            let _ = response.send(Err(error));
        }
    }
}

fn revision(reply: &Reply) -> i64 {
    match reply {
        Reply::Set(set) => set.revision,
        Reply::Get(get) => get.revision,
        Reply::Delete(delete) => delete.revision,
        Reply::Exists(exists) => exists.revision,
        Reply::Txn(txn) => txn.revision,
        Reply::Search(page) => page.revision,
        Reply::Count(count) => count.revision,
        Reply::Error(_) => 0,
    }
}

/// Converts an operation's error.
fn failed(error: OperationError) -> Error {
    if error.outcome() == wire::Outcome::Unknown {
        return unknown(&error.message);
    }
    let status = Status::new(Code::from(error.code), error.message);
    match retry::not_applied(&status) {
        RetryDecision::Refused => refused(&status),
        // The next stream logs in again if necessary.
        _ => unavailable(status.message()),
    }
}

fn unknown(message: &str) -> Error {
    Error::OutcomeUnknown {
        message: message.to_owned(),
        leader: None,
    }
}

fn unavailable(message: &str) -> Error {
    Error::Unavailable {
        message: message.to_owned(),
        leader: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Outcome;

    #[test]
    fn operation_error_maps_to_outcome() {
        let error = |code: Code, message: &str, outcome: wire::Outcome| {
            failed(OperationError {
                code: code.into(),
                message: message.to_owned(),
                outcome: outcome.into(),
            })
        };
        let no = wire::Outcome::NotApplied;
        assert!(error(Code::Unavailable, "no leader", no).may_retry());
        assert!(error(Code::ResourceExhausted, "too many requests", no).may_retry());
        let full = error(Code::ResourceExhausted, "mvcc: database space exceeded", no);
        assert_eq!(full.code(), Some(Code::ResourceExhausted));
        let lost = error(
            Code::DeadlineExceeded,
            "leader lost",
            wire::Outcome::Unknown,
        );
        assert_eq!(lost.outcome(), Outcome::Unknown);
    }
}
