//! The guard's own process. It logs nothing, because a write to standard error can block.

use super::freezer::Freezer;
use super::{
    ALL_GONE, EXPIRED, FREEZE, FROZEN, NEVER, SPARE, SPARE_NOT, TERMINATE, THAW, boottime_ns,
    nanoseconds,
};
use crate::model::ending::Ending;
use crate::system::process::{self, KILL_INTERVAL};
use crate::system::saving::Saving;
use rustix::io::Errno;
use rustix::process::{
    Pid, Signal, WaitOptions, getpid, kill_process, kill_process_group, set_child_subreaper, wait,
};
use std::ffi::OsStr;
use std::fs::{File, TryLockError};
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::UnixStream as BlockingStream;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::signal::unix::{self, SignalKind, signal};
use tokio::time::{sleep, timeout};

/// Wrapper commands that get no SIGTERM, and exit with their child. `su` and `runuser` would kill the child after two
/// seconds, and `timeout` would send it a second SIGTERM, which many programs take as the order to skip their cleanup.
const WRAPPERS: [&str; 3] = ["su", "runuser", "timeout"];

/// A frozen process that could not be traced is stopped again within this time after a SIGCONT.
const REFREEZE_INTERVAL: Duration = Duration::from_millis(100);
/// The `stop` hooks of a dead agent get this long, so that the program keeps most of the lease to save if they hang.
const STEP_DOWN_TIME: Duration = Duration::from_millis(1_500);
/// Pause between two stop signals, if they are repeated.
const REPEAT_INTERVAL: Duration = Duration::from_secs(7);
/// How long a spared program that leads nothing may go without saving after the agent has died.
const ORPHAN_TIME: Duration = Duration::from_mins(10);

/// The guard's arguments.
#[derive(clap::Args)]
pub struct Options {
    #[arg(long)]
    user: Option<String>,
    /// Sent to the first process alone, in place of SIGTERM to all.
    #[arg(long)]
    stop_signal: Option<i32>,
    /// The program may give up an exit, as Redis does on a full disk or before its first append-only file is written.
    #[arg(long)]
    repeat_signal: bool,
    /// If the command succeeds, the processes that have left its process group stay, under this guard.
    #[arg(long)]
    pub keep_daemons: bool,
    /// Locked until all processes are gone, so that a run never overlaps with one that has outlived its agent. It is in
    /// the data directory.
    #[arg(long)]
    lock: Option<PathBuf>,
    #[arg(last = true, required = true)]
    command: Vec<String>,
}

struct Guard {
    agent: UnixStream,
    deadline: u64,
    exits: unix::Signal,
    /// The command's first process, and its wait status once it has exited.
    first: Pid,
    status: Option<i32>,
    /// Whether the other processes may outlive the first.
    waits_for_all: bool,
    stop_signal: Option<Signal>,
    is_spared: bool,
    /// The agent has exited.
    is_orphaned: bool,
    repeats_signal: bool,
    is_terminating: bool,
    /// What the guard needs to outlive the agent; set only for a program that serves all shards.
    setup: Option<AgentSetup>,
    /// Set while an orphan that leads nothing exits.
    saving: Option<Saving>,
    /// The process that runs the `stop` hooks, and its wait status once it has exited.
    stepping_down: Option<(Pid, Option<i32>)>,
    freezer: Freezer,
    _lock: Option<File>,
}

struct AgentSetup {
    data: PathBuf,
    /// Runs the agent's `stop` hooks.
    step_down: Command,
}

impl AgentSetup {
    /// The agent must still be running.
    fn read(options: &Options) -> Option<AgentSetup> {
        let data = options.lock.as_deref()?.parent()?.to_owned();
        let agent = format!("/proc/{}", std::os::unix::process::parent_id());
        let words = std::fs::read(format!("{agent}/cmdline")).ok()?;
        let words = words.strip_suffix(&[0])?.split(|byte| *byte == 0);
        let mut step_down = process::own_executable("placement-agent");
        step_down
            .arg("--step-down")
            .args(words.skip(1).map(OsStr::from_bytes));
        step_down.stdin(Stdio::null());
        // A directory that this user cannot enter is not the start of a relative path.
        if let Ok(directory) = std::fs::canonicalize(format!("{agent}/cwd/."))
            && directory.join(".").exists()
        {
            step_down.current_dir(directory);
        }
        Some(AgentSetup { data, step_down })
    }
}

/// Runs the command, and returns when all of its processes are gone.
pub fn run(options: &Options) -> io::Result<()> {
    // Another name than the agent's, so that a signal sent to the agent by name misses the guard.
    let _ = rustix::thread::set_name(c"placement-guard");
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(guard(options))
}

async fn guard(options: &Options) -> io::Result<()> {
    // A service manager or a terminal sends these to every process. The handlers stay installed.
    for ignored in [
        SignalKind::terminate(),
        SignalKind::interrupt(),
        SignalKind::hangup(),
    ] {
        drop(signal(ignored)?);
    }
    let socket = BlockingStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    socket
        .peer_addr()
        .map_err(|_| io::Error::other("only the agent starts a guard"))?;
    // A failed write means that the agent no longer waits.
    let report = |ending: &Ending| {
        drop((&socket).write_all(format!("{}\n", serde_json::json!(ending)).as_bytes()))
    };
    match Guard::start(options, &socket).await {
        Err(error) => report(&Ending::NotStarted(error.to_string())),
        Ok(mut guard) => {
            let ending = guard.supervise().await;
            if options.keep_daemons && matches!(ending, Ending::Detached) {
                let _ = kill_process_group(guard.first, Signal::KILL);
                report(&ending);
                guard.waits_for_all = true;
                guard.supervise().await;
                guard.kill_all().await;
            } else {
                guard.kill_all().await;
                report(&ending);
            }
        }
    }
    let _ = (&socket).write_all(&[ALL_GONE]);
    Ok(())
}

fn lock(path: &Path) -> io::Result<File> {
    let file = File::open(path)?;
    match file.try_lock() {
        Err(TryLockError::WouldBlock) => Err(io::Error::other("its last run is still exiting")),
        // Some network file systems cannot lock a directory.
        Ok(()) | Err(TryLockError::Error(_)) => Ok(file),
    }
}

impl Guard {
    async fn start(options: &Options, socket: &BlockingStream) -> io::Result<Guard> {
        set_child_subreaper(Some(getpid()))?;
        socket.set_nonblocking(true)?;
        let mut agent = UnixStream::from_std(socket.try_clone()?)?;
        let exits = signal(SignalKind::child())?;
        let lock = options.lock.as_deref().map(lock).transpose()?;
        let mut deadline = agent.read_u64().await?;
        let mut is_spared = false;
        // A guard that has taken long to start finds the renewals behind the first deadline.
        while deadline <= boottime_ns() {
            let next = timeout(KILL_INTERVAL, agent.read_u64()).await;
            deadline = next.map_err(|_| io::Error::other("the lease had ended"))??;
            is_spared |= deadline == SPARE;
        }
        let mut command = process::tied_to_parent(options.user.as_deref(), &options.command);
        let first = Pid::from_child(&command.stdin(Stdio::null()).process_group(0).spawn()?);
        Ok(Guard {
            agent,
            deadline,
            exits,
            first,
            status: None,
            waits_for_all: false,
            is_spared,
            is_orphaned: false,
            repeats_signal: options.repeat_signal,
            is_terminating: false,
            setup: AgentSetup::read(options),
            saving: None,
            stepping_down: None,
            freezer: Freezer::default(),
            _lock: lock,
            stop_signal: options.stop_signal.and_then(Signal::from_named_raw),
        })
    }

    /// Returns when the command has ended or has to be killed.
    async fn supervise(&mut self) -> Ending {
        loop {
            match (self.reap(), self.status) {
                (true, _) if self.waits_for_all => {}
                (true, Some(0)) => return Ending::Detached,
                (_, Some(status)) => return Ending::Exited(status),
                (_, None) => {}
            }
            let left = Duration::from_nanos(self.deadline.saturating_sub(boottime_ns()));
            let is_frozen = self.freezer.is_frozen;
            tokio::select! {
                biased;
                order = self.agent.read_u64(), if !self.is_orphaned => match order {
                    Ok(order) => self.obey(order).await,
                    Err(_) if self.deadline <= boottime_ns() => return Ending::LeaseEnded,
                    Err(_) if self.is_spared && !is_frozen => self.outlive_agent().await,
                    Err(_) => return Ending::Killed,
                },
                () = sleep(left), if !is_frozen => {
                    if self.saving.as_mut().is_some_and(Saving::goes_on) {
                        self.deadline = boottime_ns() + nanoseconds(ORPHAN_TIME);
                    } else if !self.is_spared || self.is_orphaned {
                        return Ending::LeaseEnded;
                    } else {
                        self.freeze(EXPIRED).await;
                    }
                }
                () = sleep(REPEAT_INTERVAL), if self.repeats_signal && self.is_terminating => self.terminate(),
                _ = self.exits.recv(), if is_frozen || !left.is_zero() => {}
                () = sleep(REFREEZE_INTERVAL), if is_frozen => {}
            }
            if self.freezer.is_frozen {
                self.freezer.freeze().await;
            }
        }
    }

    async fn obey(&mut self, order: u64) {
        match order {
            TERMINATE => self.terminate(),
            FREEZE => self.freeze(FROZEN).await,
            THAW if self.deadline <= boottime_ns() => self.freeze(EXPIRED).await,
            THAW => self.freezer.thaw(),
            SPARE | SPARE_NOT => self.is_spared = order == SPARE,
            deadline => self.deadline = deadline,
        }
    }

    async fn freeze(&mut self, notice: u8) {
        self.freezer.freeze().await;
        let _ = self.agent.write_u8(notice).await;
    }

    /// Lets the program save its data. One that does not stop leading has only the rest of the lease for that.
    async fn outlive_agent(&mut self) {
        self.is_orphaned = true;
        let mut setup = self.setup.take();
        let is_stopped = match &mut setup {
            _ if self.deadline == NEVER => true,
            Some(setup) => self.step_down(&mut setup.step_down).await,
            None => false,
        };
        if is_stopped {
            self.deadline = boottime_ns() + nanoseconds(ORPHAN_TIME);
            self.saving = setup.map(|setup| Saving::watch(getpid(), &setup.data));
        }
        if !self.is_terminating {
            self.terminate();
        }
    }

    /// Returns whether the `stop` hooks have succeeded in time.
    async fn step_down(&mut self, command: &mut Command) -> bool {
        let Ok(pid) = command.spawn().map(|child| Pid::from_child(&child)) else {
            return false;
        };
        self.stepping_down = Some((pid, None));
        let left = Duration::from_nanos(self.deadline.saturating_sub(boottime_ns()));
        let exit = async {
            loop {
                self.reap();
                if let Some((_, Some(status))) = self.stepping_down {
                    return status;
                }
                self.exits.recv().await;
            }
        };
        let status = timeout(STEP_DOWN_TIME.min(left / 2), exit).await;
        if status.is_err() {
            let _ = kill_process(pid, Signal::KILL);
        }
        status == Ok(0)
    }

    /// Returns whether any process is left.
    fn reap(&mut self) -> bool {
        loop {
            match wait(WaitOptions::NOHANG) {
                Ok(Some((pid, status))) if pid == self.first && !status.stopped() => {
                    self.status = self.status.or(Some(status.as_raw()))
                }
                Ok(Some((pid, status))) if self.stepping_down == Some((pid, None)) => {
                    self.stepping_down = Some((pid, Some(status.as_raw())));
                }
                Ok(Some(_)) => {}
                Err(Errno::CHILD) => return false,
                Ok(None) | Err(_) => return true,
            }
        }
    }

    fn terminate(&mut self) {
        self.waits_for_all = true;
        self.is_terminating = true;
        for pid in process::descendants() {
            let name = std::fs::read_to_string(format!("/proc/{}/comm", pid.as_raw_nonzero()));
            if !name.is_ok_and(|it| WRAPPERS.contains(&it.trim_end())) {
                let _ = kill_process(pid, self.stop_signal.unwrap_or(Signal::TERM));
                if self.stop_signal.is_some() {
                    break;
                }
            }
        }
    }

    async fn kill_all(&mut self) {
        while self.reap() {
            for pid in process::descendants() {
                let _ = kill_process(pid, Signal::KILL);
            }
            let _ = timeout(KILL_INTERVAL, self.exits.recv()).await;
        }
    }
}
