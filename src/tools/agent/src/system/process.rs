//! Process trees. Agent and guards are subreapers: an orphan becomes a child of the nearest of them, so no descendant
//! gets away by changing its session, its process group or its parent.
//!
//! The user and the parent-death signal have to be set between `fork` and `exec`, which needs unsafe code. A command
//! therefore starts as `placement-agent exec`, which sets them and then replaces itself.

use crate::model::error::Error;
use nix::unistd::{self, Uid, User};
use rustix::process::{
    Pid, Resource, Signal, WaitOptions, getpid, getppid, getrlimit, kill_process,
    set_child_subreaper, set_parent_process_death_signal, setrlimit, wait,
};
use std::ffi::CString;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::sync::OnceLock;
use std::time::Duration;
use std::{fs, io};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::sleep;

const OWN_EXECUTABLE: &str = "/proc/self/exe";
/// Interval between looks at processes that are being killed.
pub const KILL_INTERVAL: Duration = Duration::from_millis(10);
/// Each guard takes two file descriptors. Programs inherit the limit, and some are slow with a huge one.
const FILES_WANTED: u64 = 65_536;

/// Children that the agent's process had before it became the agent, as after `helper & exec placement-agent`.
static INHERITED: OnceLock<Vec<Pid>> = OnceLock::new();

/// Runs this executable, even if an upgrade has replaced its file, under the given process name.
pub fn own_executable(name: &str) -> Command {
    let mut command = Command::new(OWN_EXECUTABLE);
    command.arg0(name);
    command
}

/// Runs `command` as `user`, so that the kernel kills it when the calling thread ends.
pub fn tied_to_parent(user: Option<&str>, command: &[String]) -> Command {
    let mut launcher = own_executable("placement-agent");
    launcher.args(["exec", &std::process::id().to_string()]);
    launcher
        .args(user.map(|it| format!("--user={it}")))
        .arg("--")
        .args(command);
    launcher
}

/// The child's side of [`tied_to_parent`]. Returns only if it fails.
pub fn exec(parent: i32, user: Option<&str>, arguments: &[String]) -> Error {
    let attempt = || -> io::Result<!> {
        let mut command = Command::new(&arguments[0]);
        if let Some(user) = user
            .map(find_user)
            .transpose()?
            .filter(|it| it.uid != Uid::effective())
        {
            unistd::initgroups(&CString::new(user.name.as_str())?, user.gid)?;
            unistd::setgid(user.gid)?;
            unistd::setuid(user.uid)?;
            command
                .env("HOME", user.dir)
                .env("USER", &user.name)
                .env("LOGNAME", user.name);
        }
        // After the change of user, which clears it.
        set_parent_process_death_signal(Some(Signal::KILL))?;
        if getppid() != Pid::from_raw(parent) {
            return Err(io::Error::other("its guard has exited"));
        }
        Err(command.args(&arguments[1..]).exec())
    };
    let Err(cause) = attempt();
    Error::system(format!("run {:?}", arguments[0]))(cause)
}

/// Looks a user up by name or number.
pub fn find_user(name: &str) -> io::Result<User> {
    let found = match name.parse() {
        Ok(number) => User::from_uid(Uid::from_raw(number))?,
        Err(_) => User::from_name(name)?,
    };
    found.ok_or_else(|| io::Error::other(format!("there is no user {name:?}")))
}

pub fn children(parent: Pid) -> Vec<Pid> {
    let parent = parent.as_raw_nonzero().get();
    if Path::new("/proc/thread-self/children").exists() {
        let tasks = procfs::process::Process::new(parent).and_then(|process| process.tasks());
        let lists = tasks
            .into_iter()
            .flatten()
            .flatten()
            .filter_map(|task| task.children().ok());
        return lists
            .flatten()
            .filter_map(|pid| Pid::from_raw(pid.cast_signed()))
            .collect();
    }
    // The kernel was built without those lists.
    let all = procfs::process::all_processes()
        .into_iter()
        .flatten()
        .flatten();
    let stats = all.filter_map(|process| process.stat().ok());
    stats
        .filter(|stat| stat.ppid == parent)
        .filter_map(|stat| Pid::from_raw(stat.pid))
        .collect()
}

/// All processes below this one, parents first. Those that fork or exit meanwhile can hide some.
pub fn descendants() -> Vec<Pid> {
    descendants_of(getpid())
}

/// The [`descendants`] of another process.
pub fn descendants_of(root: Pid) -> Vec<Pid> {
    let mut found = children(root);
    let mut visited = 0;
    while let Some(parent) = found.get(visited).copied() {
        found.extend(children(parent));
        visited += 1;
    }
    found
}

/// Prepares the agent to have many guards, and to inherit the processes of one that is killed. The returned future
/// reaps all of its children.
pub fn become_reaper() -> io::Result<impl Future<Output = !>> {
    let mut files = getrlimit(Resource::Nofile);
    files.current = files
        .current
        .map(|it| it.max(files.maximum.unwrap_or(u64::MAX).min(FILES_WANTED)));
    setrlimit(Resource::Nofile, files)?;
    INHERITED.get_or_init(descendants);
    set_child_subreaper(Some(getpid()))?;
    let mut exits = signal(SignalKind::child())?;
    Ok(async move {
        loop {
            reap();
            exits.recv().await;
        }
    })
}

fn reap() {
    while let Ok(Some(_)) = wait(WaitOptions::NOHANG) {}
}

/// Kills the processes whose guard was killed, and returns when they are gone.
pub async fn kill_orphans() {
    while sweep().1 > 0 {
        sleep(KILL_INTERVAL).await;
    }
}

/// Returns when no process is left. Every guard must have been dropped or told to kill.
pub async fn all_ended() {
    while sweep() != (0, 0) {
        sleep(KILL_INTERVAL).await;
    }
}

/// Sends SIGKILL to the agent's children other than guards. Returns the number of guards, and of those others. A dying
/// guard has no executable, so it counts as one of the others until its children have become the agent's.
fn sweep() -> (usize, usize) {
    reap();
    let own = fs::read_link(OWN_EXECUTABLE).ok();
    let is_guard =
        |pid: &Pid| fs::read_link(format!("/proc/{}/exe", pid.as_raw_nonzero())).ok() == own;
    let started = children(getpid())
        .into_iter()
        .filter(|pid| INHERITED.get().is_none_or(|it| !it.contains(pid)));
    let (guards, orphans): (Vec<Pid>, Vec<Pid>) = started.partition(is_guard);
    for orphan in &orphans {
        let _ = kill_process(*orphan, Signal::KILL);
    }
    (guards.len(), orphans.len())
}
