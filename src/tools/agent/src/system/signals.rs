//! The signals that stop the agent.

use crate::model::error::Error;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// SIGTERM and SIGINT.
pub struct Signals {
    terminate: Signal,
    interrupt: Signal,
    /// Whether one has arrived.
    pub is_stopping: bool,
}

impl Signals {
    pub fn listen() -> std::io::Result<Signals> {
        // Sent when a terminal closes, and by log rotation. The handler stays installed.
        drop(signal(SignalKind::hangup())?);
        Ok(Signals {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            is_stopping: false,
        })
    }

    /// Runs `work`, unless a second signal arrives.
    pub async fn unless_repeated<T>(&mut self, work: impl Future<Output = T>) -> Result<T, Error> {
        let repeated = async {
            if !self.is_stopping {
                self.next().await;
            }
            self.next().await;
        };
        tokio::select! {
            result = work => Ok(result),
            () = repeated => Err(Error::Interrupted),
        }
    }

    /// Cancel safe.
    pub async fn next(&mut self) {
        tokio::select! {
            _ = self.terminate.recv() => {}
            _ = self.interrupt.recv() => {}
        }
        self.is_stopping = true;
    }
}
