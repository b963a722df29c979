//! Streams of messages: a watcher is told one message after the other, until it goes away, is no user any more, or this
//! node stops or hears of nothing new.

use super::call::Call;
use super::{Context, Failure, Outcome};
use futures::{Stream, stream};
use std::pin::Pin;
use std::sync::Arc;
use tokio::time::timeout;
use tonic::{Code, Status};

/// What a watcher is told.
pub(super) type Feed<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// Knows what a watcher is to be told next.
pub(super) trait Source: Send + 'static {
    type Message: Send + 'static;

    /// Waits for the next message; `None` when the node stops. The client has room for it.
    fn message(&mut self) -> impl Future<Output = Option<Self::Message>> + Send;
}

struct Watch<T> {
    context: Arc<Context>,
    call: Call,
    source: T,
}

impl<T> Drop for Watch<T> {
    /// A client ends its watch by going away, so that is how a good one ends.
    fn drop(&mut self) {
        self.call.end(Code::Ok);
    }
}

/// Begins to tell a watcher.
pub(super) fn feed<T: Source>(context: Arc<Context>, call: Call, source: T) -> Feed<T::Message> {
    let watch = Watch {
        context,
        call,
        source,
    };
    Box::pin(stream::unfold(Some(watch), next))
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
    /// What the watcher is told next, or why it is told no more.
    async fn message(&mut self) -> Result<T::Message, Failure> {
        let context = &self.context;
        let told = async {
            let message = self.source.message().await;
            // While a snapshot takes the place of the state, nobody can be judged.
            context.auth().known().await;
            context.readmit()?;
            context.check_integrity()?;
            message.ok_or(Failure::Stopping(Outcome::NotApplied))
        };
        tokio::select! {
            biased;
            () = context.draining.cancelled() => Err(Failure::Stopping(Outcome::NotApplied)),
            told = told => told,
            () = context.deserted() => Err(Failure::NoLeader),
        }
    }
}

impl Context {
    /// Resolves once this node has been without a leader for longer than an election takes. Others may have one, and
    /// news that this node does not hear of.
    pub(crate) async fn deserted(&self) {
        loop {
            let changed = timeout(self.leader_wait, self.handle.leader_changed()).await;
            if changed.is_err() && self.handle.status().leader.is_none() {
                return;
            }
        }
    }
}
