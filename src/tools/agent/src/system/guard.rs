//! The guard: a process between the agent and each program or hook. It owns the command's whole process tree, and kills
//! it when the lease ends or the agent exits, so this also happens while the agent is paused. This is the agent's side.
//!
//! A program whose data a kill would delete is *spared*: it is frozen when the lease ends, and gets its `stop`
//! hooks and SIGTERM when the agent exits.
//!
//! The guard's standard input is a socket. The agent sends orders of 8 bytes: one of the constants below, or a deadline
//! in nanoseconds of `CLOCK_BOOTTIME`, which stays correct however late it is read. The first one starts the command,
//! and the end of the stream ends it. The guard sends notices of one byte, an [`Ending`] as a line of JSON, and
//! [`ALL_GONE`] before it exits.

mod freezer;
pub mod supervise;

use super::lease::Lease;
use super::process;
use crate::model::ending::Ending;
use rustix::process::{Pid, Signal, kill_process};
use std::cell::RefCell;
use std::io::{self, Write};
use std::net::Shutdown;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream as BlockingStream;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use tokio::net::UnixStream;
use tokio::time::{Instant, timeout};

/// The deadline of a program that leads nothing.
const NEVER: u64 = u64::MAX;
/// The order to send SIGTERM to every process, and to wait for all of them.
const TERMINATE: u64 = 0;
const FREEZE: u64 = 1;
const THAW: u64 = 2;
const SPARE: u64 = 3;
const SPARE_NOT: u64 = 4;

const ALL_GONE: u8 = 0;
/// The answer to [`FREEZE`].
const FROZEN: u8 = 1;
/// The guard has frozen the processes, or has not thawed them, because the deadline has passed.
const EXPIRED: u8 = 2;

/// A command under a guard. Dropping it ends all of its processes, without waiting for them.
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
    pub guard: Pid,
    is_spared: AtomicBool,
}

impl Guarded {
    /// Starts a guard, whose command is killed when `lease` ends. If this is cancelled, the command never runs.
    pub async fn start(mut guard: Command, lease: Option<&Lease>) -> io::Result<Guarded> {
        let (socket, guard_end) = BlockingStream::pair()?;
        socket.set_nonblocking(true)?;
        guard.stdin(OwnedFd::from(guard_end));
        // This blocks until the child has been scheduled, which takes long on a busy machine.
        let guard = Pid::from_child(&tokio::task::spawn_blocking(move || guard.spawn()).await??);
        let guarded = Guarded {
            reader: UnixStream::from_std(socket.try_clone()?)?,
            link: Arc::new(Link {
                socket,
                guard,
                is_spared: AtomicBool::new(false),
            }),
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
        self.link.terminate();
        let ending = timeout(limit, self.ended()).await;
        self.kill().await;
        ending.is_ok_and(|ending| ending.is_voluntary())
    }

    /// Returns when every process is gone. Cancel safe.
    pub async fn ended(&self) -> Ending {
        self.receive_until(ALL_GONE).await
    }

    /// Like [`Guarded::ended`], but does not wait for daemons that are kept.
    pub async fn exited(&self) -> Ending {
        self.receive_until(b'\n').await
    }

    /// Returns when no process can run, or all are gone.
    pub async fn freeze(&self) {
        self.link.send(FREEZE);
        self.link.wake();
        self.receive_until(FROZEN).await;
        self.take_notice(FROZEN);
    }

    /// Whether the guard has sent [`EXPIRED`] since the last call. Something must be waiting for the end meanwhile.
    pub fn take_lease_notice(&self) -> bool {
        self.take_notice(EXPIRED)
    }

    fn take_notice(&self, notice: u8) -> bool {
        let mut received = self.received.borrow_mut();
        received.extract_if(.., |byte| *byte == notice).count() > 0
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
        let mut line = self.received.borrow().clone();
        line.retain(|byte| ![ALL_GONE, FROZEN, EXPIRED].contains(byte));
        serde_json::from_slice(&line).unwrap_or(Ending::Killed)
    }
}

impl Drop for Guarded {
    fn drop(&mut self) {
        self.link.close();
    }
}

impl Link {
    /// Sets when the processes are killed or frozen; `None`: never.
    pub fn set_deadline(&self, deadline: Option<Instant>) {
        // Read first, so that a pause between the two readings of the clock makes the deadline earlier.
        let now = boottime_ns();
        self.send(deadline.map_or(NEVER, |it| {
            now.saturating_add(nanoseconds(it - Instant::now()))
        }));
    }

    pub fn set_spared(&self, is_spared: bool) {
        if self.is_spared.swap(is_spared, Relaxed) != is_spared {
            self.send(if is_spared { SPARE } else { SPARE_NOT });
        }
    }

    pub fn is_spared(&self) -> bool {
        self.is_spared.load(Relaxed)
    }

    pub fn thaw(&self) {
        self.send(THAW);
    }

    pub fn terminate(&self) {
        self.send(TERMINATE);
    }

    fn send(&self, order: u64) {
        if (&self.socket).write_all(&order.to_be_bytes()).is_err() {
            self.close();
        }
    }

    /// Has the guard kill the processes, even if they are spared or it is paused.
    pub fn kill(&self) {
        self.set_spared(false);
        self.close();
    }

    /// Has the guard act on a deadline that has passed, even if it is paused. Returns whether it takes further orders.
    pub fn expire(&self) -> bool {
        let is_spared = self.is_spared();
        if is_spared {
            self.wake()
        } else {
            self.close()
        }
        is_spared
    }

    fn close(&self) {
        self.wake();
        let _ = self.socket.shutdown(Shutdown::Write);
    }

    fn wake(&self) {
        // While the guard has the socket open, its pid has not been reused.
        if (&self.socket).write(&[]).is_ok() {
            let _ = kill_process(self.guard, Signal::CONT);
        }
    }
}

fn boottime_ns() -> u64 {
    nanoseconds(crate::model::clock::since_boot())
}

fn nanoseconds(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(NEVER)
}
