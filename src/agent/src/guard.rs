//! The guard: a process between the agent and a supervised program. It kills the program's process group when the lease
//! ends or the agent exits, so this also happens while the agent is paused or stuck.
//!
//! The guard's standard input is a socket. The agent sends deadlines as 8 bytes: nanoseconds of `CLOCK_MONOTONIC`, which
//! stay correct however late they are read. The guard sends why the program ended, and dies with it.

use crate::error::Error;
use crate::process::{self, ProcessGroup};
use crate::values::Values;
use rustix::process::{Pid, Signal, getpid, kill_process_group};
use rustix::time::{ClockId, clock_gettime};
use std::cell::{Cell, RefCell};
use std::io::{self, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream as BlockingStream;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::net::UnixStream;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep, timeout};

/// The deadline of a program that leads nothing.
const NEVER: u64 = u64::MAX;
const LEASE_ENDED: &str = "was killed, because it may have been leading when the lease ended";

/// A program under a guard. Dropping it kills both.
#[derive(Debug)]
pub struct Guarded {
    group: ProcessGroup,
    /// For deadlines. Unlike `reader`, it can be written without waiting for the runtime's first poll.
    writer: BlockingStream,
    reader: UnixStream,
    deadline: Cell<Option<Instant>>,
    /// What the guard has sent so far.
    reason: RefCell<Vec<u8>>,
}

impl Guarded {
    /// Starts `command` in `directory`. It is killed at `deadline`, unless [`Guarded::set_deadline`] changes that.
    pub fn start(
        command: &[String],
        values: &Values,
        directory: &Path,
        deadline: Option<Instant>,
    ) -> io::Result<Guarded> {
        let (mut writer, guard_end) = BlockingStream::pair()?;
        writer.set_nonblocking(true)?;
        writer.write_all(&encode(deadline))?;
        let mut guard = process::own_executable("placement-guard");
        guard
            .args(["guard", "--"])
            .args(values.substitute(command))
            .envs(values.environment())
            .current_dir(directory)
            .stdin(OwnedFd::from(guard_end));
        Ok(Guarded {
            reader: UnixStream::from_std(writer.try_clone()?)?,
            writer,
            group: ProcessGroup::spawn(guard)?,
            deadline: Cell::new(deadline),
            reason: RefCell::default(),
        })
    }

    /// Sets when the program is killed; `None`: never. Kills it now if the guard does not take the deadline.
    pub fn set_deadline(&self, deadline: Option<Instant>) {
        if self.deadline.replace(deadline) != deadline
            && (&self.writer).write_all(&encode(deadline)).is_err()
        {
            self.kill();
        }
    }

    /// Sends SIGKILL to the program's process group.
    pub fn kill(&self) {
        self.group.signal(Signal::KILL);
    }

    /// Sends SIGTERM, and SIGKILL after `limit`. Returns whether the program exited in time.
    pub async fn terminate(&self, limit: Duration) -> bool {
        self.group.signal(Signal::TERM);
        let has_exited = timeout(limit, self.ended()).await.is_ok();
        self.kill();
        has_exited
    }

    /// Returns how the program ended, as the predicate of a sentence. Cancel safe.
    pub async fn ended(&self) -> String {
        let mut buffer = [0; 256];
        while self.reader.readable().await.is_ok() {
            match self.reader.try_read(&mut buffer) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Ok(0) | Err(_) => break,
                Ok(length) => self.reason.borrow_mut().extend(&buffer[..length]),
            }
        }
        // If the guard itself was killed, the program's children still run.
        self.kill();
        match &self.reason.borrow()[..] {
            [] => "was killed together with its guard".to_owned(),
            reason => String::from_utf8_lossy(reason).into_owned(),
        }
    }
}

fn monotonic_ns() -> u64 {
    let now = Duration::try_from(clock_gettime(ClockId::Monotonic)).unwrap_or_default();
    nanoseconds(now)
}

fn nanoseconds(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(NEVER)
}

fn encode(deadline: Option<Instant>) -> [u8; 8] {
    // Read first, so that a pause between the two readings of the clock makes the deadline earlier.
    let now = monotonic_ns();
    let deadline = deadline.map(|it| now.saturating_add(nanoseconds(it - Instant::now())));
    deadline.unwrap_or(NEVER).to_be_bytes()
}

/// The guard process. Returns only if it cannot start.
pub fn run(command: &[String]) -> Error {
    let failed = Error::system("guard the program");
    // Another name than the agent's, so that a signal sent to the agent by name misses the guard.
    let _ = rustix::thread::set_name(c"placement-guard");
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    match runtime.and_then(|runtime| runtime.block_on(guard(command))) {
        Ok(()) => failed(io::Error::other("it survived SIGKILL")),
        Err(error) => failed(error),
    }
}

async fn guard(command: &[String]) -> io::Result<()> {
    // SIGTERM goes to the whole group, and is meant for the program.
    let _ignored = signal(SignalKind::terminate())?;
    let writer = BlockingStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    if writer.peer_addr().is_err() {
        return Err(io::Error::other("only the agent starts a guard"));
    }
    writer.set_nonblocking(true)?;
    let mut reader = UnixStream::from_std(writer.try_clone()?)?;
    let reason = supervise(command, &mut reader).await;
    let reason = reason.unwrap_or_else(|error| format!("was killed by its guard: {error}"));
    // Not logged here: a write to standard error can block.
    let _ = (&writer).write_all(reason.as_bytes());
    Ok(kill_process_group(getpid(), Signal::KILL)?)
}

/// Runs the program until it exits or has to be killed, and returns which.
async fn supervise(command: &[String], agent: &mut UnixStream) -> io::Result<String> {
    let mut deadline = agent.read_u64().await?;
    if deadline <= monotonic_ns() {
        return Ok("was not started, because the lease had ended".to_owned());
    }
    let mut program = process::tied_to_parent(command)
        .stdin(Stdio::null())
        .spawn()?;
    let mut exited = std::pin::pin!(process::exited(Pid::from_child(&program)));
    loop {
        let left = Duration::from_nanos(deadline.saturating_sub(monotonic_ns()));
        tokio::select! {
            biased;
            // Fails when the agent has exited.
            next = agent.read_u64() => deadline = next?,
            result = &mut exited => break result?,
            () = sleep(left) => return Ok(LEASE_ENDED.to_owned()),
        }
    }
    Ok(format!("ended with {}", program.wait()?))
}
