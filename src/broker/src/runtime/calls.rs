//! The queues through which other threads run functions on the driver's thread.

use tokio::sync::{mpsc, oneshot};

use super::driver::State;
use crate::Error;
use crate::cause::Unavailable;

/// The capacity of each queue. A sender waits while its queue is full.
const CALLS_MAX: usize = 1_024;

pub(super) type Call = Box<dyn FnOnce(&mut State) + Send>;

/// A queue of functions for the driver's thread. Appends, reads and all other calls each have their own queue, and the
/// driver serves the queues in turn.
#[derive(Clone)]
pub(super) struct Calls(mpsc::Sender<Call>);

pub(super) fn stopped() -> Error {
    Unavailable::BrokerStopped.error()
}

impl Calls {
    pub(super) fn new(receivers: &mut Vec<mpsc::Receiver<Call>>) -> Calls {
        let (sender, receiver) = mpsc::channel(CALLS_MAX);
        receivers.push(receiver);
        Calls(sender)
    }

    pub(super) fn queued(&self) -> usize {
        CALLS_MAX - self.0.capacity()
    }

    pub(super) async fn send(
        &self,
        function: impl FnOnce(&mut State) + Send + 'static,
    ) -> Result<(), Error> {
        self.0.send(Box::new(function)).await.map_err(|_| stopped())
    }

    /// Runs `function` on the driver's thread, and returns its result. The function is skipped if the caller has
    /// dropped this future by then.
    pub(super) async fn call<T: Send + 'static>(
        &self,
        function: impl FnOnce(&mut State) -> T + Send + 'static,
    ) -> Result<T, Error> {
        let (reply, result) = oneshot::channel();
        self.send(move |state| {
            if !reply.is_closed() {
                let _ = reply.send(function(state));
            }
        })
        .await?;
        result.await.map_err(|_| stopped())
    }
}
