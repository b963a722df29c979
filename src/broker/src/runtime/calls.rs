//! How other threads reach the driver's.

use tokio::sync::{mpsc, oneshot};

use super::driver::State;
use crate::Error;
use crate::cause::Unavailable;

const CALLS_MAX: usize = 1_024;

pub(super) type Call = Box<dyn FnOnce(&mut State) + Send>;

/// A queue of functions for the driver's thread. Appends, reads and the rest each have one, and they take turns.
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
        call: impl FnOnce(&mut State) + Send + 'static,
    ) -> Result<(), Error> {
        self.0.send(Box::new(call)).await.map_err(|_| stopped())
    }

    /// The call is skipped if its caller has given up.
    pub(super) async fn ask<T: Send + 'static>(
        &self,
        call: impl FnOnce(&mut State) -> T + Send + 'static,
    ) -> Result<T, Error> {
        let (reply, result) = oneshot::channel();
        self.send(move |state| {
            if !reply.is_closed() {
                let _ = reply.send(call(state));
            }
        })
        .await?;
        result.await.map_err(|_| stopped())
    }
}
