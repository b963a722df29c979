//! The guard: a process between the agent and each program or hook. It owns the command's whole process tree, and kills
//! it when the lease ends or the agent exits, so this also happens while the agent is paused. This is the agent's side.
//!
//! The guard's standard input is a socket. The agent sends orders of 8 bytes: [`TERMINATE`], or a deadline in
//! nanoseconds of `CLOCK_MONOTONIC`, which stays correct however late it is read. The first one starts the command, and
//! the end of the stream kills it. The guard sends an [`Ending`] as a line of JSON, and [`ALL_GONE`] before it exits.

pub mod supervise;

use crate::config::Config;
use crate::lease::Lease;
use crate::process;
use crate::values::Values;
use rustix::process::{Pid, Signal, kill_process};
use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::io::{self, Write};
use std::net::Shutdown;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream as BlockingStream;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Command, ExitStatus};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::UnixStream;
use tokio::time::{Instant, timeout};

/// The deadline of a program that leads nothing.
const NEVER: u64 = u64::MAX;
/// The order to send SIGTERM to every process, and to wait for all of them.
const TERMINATE: u64 = 0;
const ALL_GONE: &[u8] = b"\0";

/// How a command has ended. Displays as the predicate of a sentence.
#[derive(Debug, Serialize, Deserialize, thiserror::Error)]
pub enum Ending {
    /// With its wait status.
    #[error("ended with {}", ExitStatus::from_raw(*.0))]
    Exited(i32),
    /// It has succeeded, and left processes behind.
    #[error(
        "exited and left processes in the background, which were killed: run it in the foreground"
    )]
    Detached,
    #[error("was killed, because it may have been leading when the lease ended")]
    LeaseEnded,
    #[error("was killed")]
    Killed,
    #[error("was killed together with its guard")]
    GuardKilled,
    #[error("could not be started: {0}")]
    NotStarted(String),
}

/// A command under a guard. Dropping it kills all of its processes, without waiting for them.
#[derive(Debug)]
pub struct Guarded {
    pub link: Arc<Link>,
    reader: UnixStream,
    received: RefCell<Vec<u8>>,
}

/// Sends orders to a guard, from any thread and without blocking.
#[derive(Debug)]
pub struct Link {
    socket: BlockingStream,
    guard: Pid,
}

/// The guard for a command, to be passed to [`Guarded::start`]. See [`supervise::Options::keep_daemons`].
pub fn command(
    config: &Config,
    command: &[String],
    values: &Values,
    keep_daemons: bool,
) -> Command {
    let mut guard = process::own_executable("placement-guard");
    guard
        .arg("guard")
        .args(config.user.iter().map(|it| format!("--user={it}")))
        .args(
            config
                .program
                .as_ref()
                .and_then(|it| it.stop_signal)
                .map(|it| format!("--stop-signal={it}")),
        )
        .args(keep_daemons.then_some("--keep-daemons"))
        .arg("--")
        .args(values.substitute(command))
        .envs(values.environment())
        .current_dir(&config.directory)
        .process_group(0);
    guard
}

impl Guarded {
    /// Starts a [`command`], which is killed when `lease` ends. If this is cancelled, the command never runs.
    pub async fn start(mut guard: Command, lease: Option<&Lease>) -> io::Result<Guarded> {
        let (socket, guard_end) = BlockingStream::pair()?;
        socket.set_nonblocking(true)?;
        guard.stdin(OwnedFd::from(guard_end));
        // This blocks until the child has been scheduled, which takes long on a busy machine.
        let guard = Pid::from_child(&tokio::task::spawn_blocking(move || guard.spawn()).await??);
        let guarded = Guarded {
            reader: UnixStream::from_std(socket.try_clone()?)?,
            link: Arc::new(Link { socket, guard }),
            received: RefCell::default(),
        };
        match lease {
            Some(lease) => lease.bind(&guarded.link, true),
            None => guarded.link.set_deadline(None),
        }
        Ok(guarded)
    }

    /// Sends SIGKILL to every process, and returns when all are gone.
    pub async fn kill(&self) {
        self.link.kill();
        self.ended().await;
    }

    /// Sends SIGTERM, and SIGKILL after `limit`. Returns once every process is gone, and whether they exited in time.
    pub async fn terminate(&self, limit: Duration) -> bool {
        self.link.send(TERMINATE);
        let ending = timeout(limit, self.ended()).await;
        self.kill().await;
        matches!(ending, Ok(Ending::Exited(_) | Ending::Detached))
    }

    /// Returns when every process is gone. Cancel safe.
    pub async fn ended(&self) -> Ending {
        self.receive_until(ALL_GONE[0]).await
    }

    /// Like [`Guarded::ended`], but does not wait for daemons that are kept.
    pub async fn exited(&self) -> Ending {
        self.receive_until(b'\n').await
    }

    /// Whether the guard is known to have exited.
    pub fn is_gone(&self) -> bool {
        (&self.link.socket).write(&[]).is_err()
    }

    async fn receive_until(&self, byte: u8) -> Ending {
        let (mut buffer, mut is_open) = ([0; 256], true);
        while !self.received.borrow().contains(&byte) {
            if !is_open {
                process::kill_orphans().await;
                return Ending::GuardKilled;
            }
            match self
                .reader
                .readable()
                .await
                .and_then(|()| self.reader.try_read(&mut buffer))
            {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Ok(0) | Err(_) => is_open = false,
                Ok(length) => self.received.borrow_mut().extend(&buffer[..length]),
            }
        }
        let received = self.received.borrow();
        serde_json::from_slice(received.strip_suffix(ALL_GONE).unwrap_or(&received))
            .unwrap_or(Ending::Killed)
    }
}

impl Drop for Guarded {
    fn drop(&mut self) {
        self.link.kill();
    }
}

impl Link {
    /// Sets when the processes are killed; `None`: never.
    pub fn set_deadline(&self, deadline: Option<Instant>) {
        // Read first, so that a pause between the two readings of the clock makes the deadline earlier.
        let now = monotonic_ns();
        self.send(deadline.map_or(NEVER, |it| {
            now.saturating_add(nanoseconds(it - Instant::now()))
        }));
    }

    fn send(&self, order: u64) {
        if (&self.socket).write_all(&order.to_be_bytes()).is_err() {
            self.kill();
        }
    }

    /// Has the guard kill the processes, even if it is paused.
    pub fn kill(&self) {
        // While the guard has the socket open, its pid has not been reused.
        if (&self.socket).write(&[]).is_ok() {
            let _ = kill_process(self.guard, Signal::CONT);
        }
        let _ = self.socket.shutdown(Shutdown::Write);
    }
}

fn monotonic_ns() -> u64 {
    nanoseconds(Duration::try_from(clock_gettime(ClockId::Monotonic)).unwrap_or_default())
}

fn nanoseconds(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(NEVER)
}
