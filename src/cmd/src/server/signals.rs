//! SIGINT and SIGTERM, which stop the server, and SIGHUP, which reloads its certificates.

use std::fmt;
use std::io::{self, IsTerminal};

use tokio::signal::unix::{self, SignalKind};

/// A request to stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    /// Ctrl-C on a terminal.
    Interrupt,
    /// `kill`, a service manager.
    Terminate,
}

impl Signal {
    /// 128 plus the signal's number, as a shell reports a process that a signal ended.
    pub fn exit_code(self) -> u8 {
        match self {
            Signal::Interrupt => 128 + 2,
            Signal::Terminate => 128 + 15,
        }
    }
}

impl fmt::Display for Signal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Signal::Interrupt => "SIGINT",
            Signal::Terminate => "SIGTERM",
        })
    }
}

/// Receives both signals.
#[derive(Debug)]
pub struct Signals {
    interrupt: unix::Signal,
    terminate: unix::Signal,
}

impl Signals {
    /// Installs the handlers, replacing the default action.
    ///
    /// # Errors
    /// A handler cannot be installed.
    pub fn watch() -> io::Result<Signals> {
        Ok(Signals {
            interrupt: unix::signal(SignalKind::interrupt())?,
            terminate: unix::signal(SignalKind::terminate())?,
        })
    }

    /// Waits for the next signal. Cancel-safe.
    pub async fn next(&mut self) -> Signal {
        tokio::select! {
            _ = self.interrupt.recv() => Signal::Interrupt,
            _ = self.terminate.recv() => Signal::Terminate,
        }
    }
}

/// Receives SIGHUP.
#[derive(Debug)]
pub struct Hangups(unix::Signal);

impl Hangups {
    /// Installs the handler, replacing the default action. A server without TLS in a terminal keeps the default, and so
    /// ends with its terminal. A service manager would take that end for a clean one, and not restart it.
    ///
    /// # Errors
    /// The handler cannot be installed.
    pub fn watch(is_encrypted: bool) -> io::Result<Option<Hangups>> {
        let has_terminal =
            io::stdin().is_terminal() || io::stdout().is_terminal() || io::stderr().is_terminal();
        let handler = (is_encrypted || !has_terminal).then(|| unix::signal(SignalKind::hangup()));
        Ok(handler.transpose()?.map(Hangups))
    }

    /// Waits for the next SIGHUP. Cancel-safe.
    pub async fn next(&mut self) {
        self.0.recv().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exit_codes_follow_shell_convention() {
        assert_eq!(
            (Signal::Interrupt.exit_code(), Signal::Terminate.exit_code()),
            (130, 143)
        );
    }
}
