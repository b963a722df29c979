//! Server streams of the native watch RPCs. A stream ends when the client disconnects or loses access, on shutdown, or
//! when this member loses its leader.

use super::call::Call;
use super::streaming::{Streamed, streamed};
use crate::error::{Outcome, ServiceError};
use crate::raft::Raft;
use futures::stream;
use std::sync::Arc;
use tonic::{Code, Response, Status};

/// Produces the messages of a stream.
pub trait Source: Send + 'static {
    type Message: prost::Message + 'static;

    /// Waits for the next message; `None` on shutdown. Called only when the client can receive it.
    fn message(
        &mut self,
    ) -> impl Future<Output = Result<Option<Self::Message>, ServiceError>> + Send;
}

struct Watch<T> {
    raft: Arc<Raft>,
    call: Call,
    source: T,
}

impl<T> Drop for Watch<T> {
    /// Disconnecting is the normal way for a client to end a watch.
    fn drop(&mut self) {
        self.call.end(Code::Ok);
    }
}

/// Builds the response that streams `source`.
pub fn feed<T: Source>(call: Call, source: T) -> Response<Streamed<T::Message>> {
    let watch = Watch {
        raft: Arc::clone(&call.frontend().raft),
        call,
        source,
    };
    streamed(Box::pin(stream::unfold(Some(watch), next)))
}

async fn next<T: Source>(
    watch: Option<Watch<T>>,
) -> Option<(Result<T::Message, Status>, Option<Watch<T>>)> {
    let mut watch = watch?;
    match watch.message().await {
        Ok(message) => Some((Ok(message), Some(watch))),
        Err(failure) => {
            let status = failure.into_native_status();
            watch.call.end(status.code());
            Some((Err(status), None))
        }
    }
}

impl<T: Source> Watch<T> {
    /// Returns the next message, or the error that ends the stream.
    async fn message(&mut self) -> Result<T::Message, ServiceError> {
        let raft = &self.raft;
        let next_message = async {
            let message = self.source.message().await;
            // Wait for users and roles, which are unavailable while a snapshot is being installed.
            raft.auth().known().await;
            raft.reauthorize()?;
            raft.check_integrity()?;
            message?.ok_or(ServiceError::Stopping(Outcome::NotApplied))
        };
        tokio::select! {
            biased;
            () = raft.draining.cancelled() => Err(ServiceError::Stopping(Outcome::NotApplied)),
            result = next_message => result,
            () = raft.leader_lost() => Err(ServiceError::NoLeader),
        }
    }
}
