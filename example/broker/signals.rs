//! The signals that stop a broker or a load.

use anyhow::{Context, Result};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// SIGTERM and Ctrl-C.
pub struct Signals(Signal, Signal);

impl Signals {
    /// Installs the handlers.
    pub fn listen() -> Result<Signals> {
        let listen = |kind| signal(kind).context("listen for signals");
        Ok(Signals(
            listen(SignalKind::terminate())?,
            listen(SignalKind::interrupt())?,
        ))
    }

    /// Waits for either.
    pub async fn next(&mut self) {
        tokio::select! {
            _ = self.0.recv() => {}
            _ = self.1.recv() => {}
        }
    }
}
