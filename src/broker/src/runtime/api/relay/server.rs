//! The receiving side of relayed requests. Each becomes the call that an application on this broker would make, and so
//! is admitted like that.

use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Weak};

use futures::FutureExt;
use hyper::body::Incoming;
use placement_client::cluster::IsrMember;
use prost::Message;
use tonic::Status;
use tonic_prost::ProstCodec;

use super::METHOD;
use super::connections::STREAMS_MAX;
use crate::batch::Content;
use crate::cause::{NO_ANSWER, OutdatedPeer, Unavailable, Unknown};
use crate::core::Payload;
use crate::relay::{Operation, Request, Response, is_relay_producer};
use crate::runtime::api::{Broker, Handle};
use crate::runtime::driver::state::State;
use crate::runtime::transport::RelayService;
use crate::runtime::transport::peers::MESSAGE_BYTES_MAX;
use crate::{Error, NewBatch, ShardId};

/// The service that carries out relayed requests on `broker`, without keeping that alive.
pub(crate) fn service(broker: &Broker) -> RelayService {
    let handle = Arc::downgrade(&broker.0);
    RelayService {
        method: METHOD,
        streams_max: STREAMS_MAX,
        respond: Arc::new(move |caller, request| respond(handle.clone(), caller, request).boxed()),
    }
}

/// Serves one request, if its `caller` is admitted. Only a request that has had no effect is denied.
async fn respond(
    handle: Weak<Handle>,
    caller: Result<IsrMember, Status>,
    request: hyper::Request<Incoming>,
) -> hyper::Response<tonic::body::Body> {
    let Some(broker) = handle.upgrade().map(Broker) else {
        return Status::permission_denied("the broker has stopped").into_http();
    };
    let caller = match caller {
        Ok(caller) => caller.node,
        Err(status) => return status.into_http(),
    };
    let service = tower::service_fn(move |request: tonic::Request<Request>| {
        let broker = broker.clone();
        async move {
            let executor = broker.clone();
            let executing = async move { executor.execute(caller, request.into_inner()).await };
            let result = broker.run_as_task(executing).await;
            let response = result.unwrap_or_else(|error| {
                let mut failed = Response::of_error(error);
                failed.version = broker.0.program.version;
                failed
            });
            Ok::<_, Status>(tonic::Response::new(response))
        }
    });
    let mut grpc = tonic::server::Grpc::new(ProstCodec::<Response, Request>::default())
        .max_decoding_message_size(MESSAGE_BYTES_MAX);
    grpc.unary(service, request).await
}

impl Broker {
    /// Carries out a request of broker `caller`, which may be this one.
    pub(super) async fn execute(&self, caller: u32, request: Request) -> Result<Response, Error> {
        let me = self.0.member.node;
        if request.to != me {
            let (node, cause) = (request.to, format!("broker {me} has its address"));
            return Err(Unavailable::Unreachable { node, cause }.error());
        }
        let operation = Operation::try_from(request.operation).map_err(|_| Error::Outdated(me))?;
        let fault = |cause: &str| match operation {
            Operation::Write | Operation::WriteVersioned | Operation::Call => {
                Error::OutcomeUnknown(cause.to_owned())
            }
            _ => Error::Invalid(cause.to_owned()),
        };
        let dispatching = AssertUnwindSafe(self.dispatch(caller, operation, request));
        let response = dispatching.catch_unwind().await;
        let response = response.map_err(|_| fault("the request's handler has panicked"))??;
        if response.encoded_len() > MESSAGE_BYTES_MAX {
            return Err(fault("the response is larger than 64 MiB"));
        }
        Ok(response)
    }

    async fn dispatch(
        &self,
        caller: u32,
        operation: Operation,
        request: Request,
    ) -> Result<Response, Error> {
        let Request { shard, offset, .. } = request;
        Ok(match operation {
            Operation::Committed => {
                let committed = self.committed(shard).await?;
                let mut response = Response::at(committed.start);
                response.end = committed.end;
                response
            }
            Operation::Write | Operation::WriteVersioned => {
                let batch = request.batch()?;
                drop(request);
                self.write_relayed(shard, batch).await?
            }
            Operation::Read => {
                // An older release would misread thinned batches, and commands that need a version.
                if !request.reads_new_batches {
                    return Err(Error::Invalid(OutdatedPeer { node: caller }.to_string()));
                }
                let read = self.0.requests.read(shard, offset, request.bytes as usize);
                Response::of_read(self.with_leader(shard, read.await).await?)
            }
            Operation::OffsetAt => Response::at(self.offset_at(shard, offset).await?),
            Operation::WaitFor => {
                self.wait_while_leading(shard, offset).await?;
                Response::default()
            }
            Operation::DeleteBefore => Response::at(self.delete_before(shard, offset).await?),
            Operation::Ask => {
                let answer = self.query_machine(shard, |machine| machine.ask(request.payload));
                let answer = answer
                    .await?
                    .ok_or_else(|| Error::Invalid(NO_ANSWER.to_owned()));
                Response::of_payload(answer?)
            }
            Operation::WaitUntil => {
                Response::of_payload(self.wait_on_machine(shard, request.payload).await?)
            }
            Operation::CommonVersion => {
                let asking = self.0.requests.reads.request(move |state| {
                    let authority = state.check_authority();
                    state.core.common_version(shard, authority)
                });
                Response::at(self.with_leader(shard, asking.await?).await?.into())
            }
            Operation::Call => {
                let handler = self.0.relay.on_call.as_ref().ok_or_else(|| {
                    Error::Invalid(format!("broker {} has no `on_call`", request.to))
                })?;
                Response::of_payload(handler(self.clone(), caller, request.payload).await?)
            }
        })
    }

    async fn write_relayed(&self, shard: ShardId, batch: NewBatch) -> Result<Response, Error> {
        if batch.header.content != Content::Command {
            let submitted = self.submit(shard, Payload::Batch(batch.into(), None), None);
            let appended = self.outcome(submitted).await?;
            let mut response = Response::at(appended.offset);
            response.time_ms = appended.time_ms;
            return Ok(response);
        }
        // The sender's program may be too old to know that the command is new.
        let batch = self.with_version(shard, batch)?;
        let sequence = batch.header.sequence;
        match self.propose_batch(shard, batch).await? {
            Some(result) => Ok(Response::of_payload(result)),
            // `Forgotten` would have the sender apply a relay producer's command again.
            None if sequence.is_some_and(|own| is_relay_producer(own.producer)) => {
                Err(Unknown::NoResult.error())
            }
            None => Err(Error::Forgotten),
        }
    }

    /// Like [`Broker::wait_for`], with an error if the wait has ended because this broker does not serve the shard.
    async fn wait_while_leading(&self, shard: ShardId, offset: u64) -> Result<(), Error> {
        self.wait_for(shard, offset).await;
        let check = move |state: &mut State| {
            let authority = state.check_authority();
            let end = state.core.committed_offsets(shard, authority)?.end;
            if end == offset && !state.core.is_sealed(shard) {
                return Err(Unavailable::NoLeader.error());
            }
            Ok(())
        };
        let checked = self.0.requests.reads.request(check).await?;
        self.with_leader(shard, checked).await
    }
}
