//! The queues through which other threads run functions on the driver's thread.

use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{mpsc, oneshot};

use super::state::State;
use crate::Error;
use crate::cause::Unavailable;

/// The capacity of each queue, which only a log that blocks can fill. Memory is allocated as it is needed.
const CALLS_MAX: usize = 1 << 18;

pub(crate) type Call = Box<dyn FnOnce(&mut State) + Send>;

/// A queue of functions for the driver's thread. Appends, reads and all other calls each have their own queue, and the
/// driver serves the queues in turn.
#[derive(Clone)]
pub(crate) struct Calls(mpsc::Sender<Call>);

pub(crate) fn stopped() -> Error {
    Unavailable::BrokerStopped.error()
}

impl Calls {
    pub(crate) fn new(receivers: &mut Vec<mpsc::Receiver<Call>>) -> Calls {
        let (sender, receiver) = mpsc::channel(CALLS_MAX);
        receivers.push(receiver);
        Calls(sender)
    }

    pub(crate) fn queued(&self) -> usize {
        CALLS_MAX - self.0.capacity()
    }

    /// Queues a function for an application's future. That future may stop being polled, so it must not wait for room:
    /// the room that is set aside for it would be lost to all others.
    pub(crate) fn try_send(
        &self,
        function: impl FnOnce(&mut State) + Send + 'static,
    ) -> Result<(), Error> {
        self.0
            .try_send(Box::new(function))
            .map_err(|error| match error {
                TrySendError::Full(_) => Unavailable::Overloaded.error(),
                TrySendError::Closed(_) => stopped(),
            })
    }

    /// Queues a function for a task of the library, and waits while the queue is full.
    pub(crate) async fn send(
        &self,
        function: impl FnOnce(&mut State) + Send + 'static,
    ) -> Result<(), Error> {
        self.0.send(Box::new(function)).await.map_err(|_| stopped())
    }

    /// Runs `function` on the driver's thread for a task of the library, and returns its result.
    pub(crate) async fn call<T: Send + 'static>(
        &self,
        function: impl FnOnce(&mut State) -> T + Send + 'static,
    ) -> Result<T, Error> {
        let (function, result) = with_result(function);
        self.send(function).await?;
        result.await.map_err(|_| stopped())
    }

    /// Like [`Calls::call`], for an application's future; see [`Calls::try_send`].
    pub(crate) async fn request<T: Send + 'static>(
        &self,
        function: impl FnOnce(&mut State) -> T + Send + 'static,
    ) -> Result<T, Error> {
        let (function, result) = with_result(function);
        self.try_send(function)?;
        result.await.map_err(|_| stopped())
    }
}

/// Has `function` send its result. It is skipped if the receiver has been dropped by then.
fn with_result<T: Send + 'static>(
    function: impl FnOnce(&mut State) -> T + Send + 'static,
) -> (
    impl FnOnce(&mut State) + Send + 'static,
    oneshot::Receiver<T>,
) {
    let (reply, result) = oneshot::channel();
    let sending = move |state: &mut State| {
        if !reply.is_closed() {
            let _ = reply.send(function(state));
        }
    };
    (sending, result)
}
