//! Child processes that cannot outlive the agent.
//!
//! The parent-death signal has to be set between `fork` and `exec`, which needs unsafe code. A child therefore starts
//! as `placement-agent exec`, which sets the signal and then replaces itself with the command.

use crate::error::Error;
use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, getppid, kill_process_group,
    set_parent_process_death_signal, waitid,
};
use std::io;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitStatus};

/// Runs this executable, even if an upgrade has replaced its file, under the given process name.
pub fn own_executable(name: &str) -> Command {
    let mut command = Command::new("/proc/self/exe");
    command.arg0(name);
    command
}

/// Runs `command` so that the kernel kills it when the calling thread ends.
pub fn tied_to_parent(command: &[String]) -> Command {
    let mut launcher = own_executable("placement-agent");
    let parent = std::process::id().to_string();
    launcher.args(["exec", &parent, "--"]).args(command);
    launcher
}

/// The child's side of [`tied_to_parent`]. Returns only if it fails.
pub fn exec(parent: i32, command: &[String]) -> Error {
    let cause = match set_parent_process_death_signal(Some(Signal::KILL)) {
        Err(error) => error.into(),
        Ok(()) if getppid() != Pid::from_raw(parent) => io::Error::other("the agent has exited"),
        Ok(()) => Command::new(&command[0]).args(&command[1..]).exec(),
    };
    Error::system(format!("run {:?}", command[0]))(cause)
}

/// Returns when the child has exited, without reaping it. Occupies a thread until then, even if it is dropped.
pub async fn exited(pid: Pid) -> io::Result<()> {
    let wait = move || {
        waitid(
            WaitId::Pid(pid),
            WaitIdOptions::EXITED | WaitIdOptions::NOWAIT,
        )
    };
    tokio::task::spawn_blocking(move || rustix::io::retry_on_intr(wait)).await??;
    Ok(())
}

/// A child in a process group of its own. Dropping it kills the group.
#[derive(Debug)]
pub struct ProcessGroup {
    /// `None` once reaped. Until then its pid, which names the group, cannot be reused.
    leader: Option<Child>,
}

impl ProcessGroup {
    pub fn spawn(mut command: Command) -> io::Result<ProcessGroup> {
        let leader = Some(command.process_group(0).spawn()?);
        Ok(ProcessGroup { leader })
    }

    /// Sends a signal to every process of the group.
    pub fn signal(&self, signal: Signal) {
        if let Some(leader) = &self.leader {
            // Fails if the group is empty.
            let _ = kill_process_group(Pid::from_child(leader), signal);
        }
    }

    /// Waits for the child to exit, and kills what it has left behind.
    pub async fn wait(mut self) -> io::Result<ExitStatus> {
        let reaped = || io::Error::other("the process was already reaped");
        exited(Pid::from_child(self.leader.as_ref().ok_or_else(reaped)?)).await?;
        self.signal(Signal::KILL);
        self.leader.take().ok_or_else(reaped)?.wait()
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        self.signal(Signal::KILL);
        // On another thread, because a process that is stuck in the kernel takes any time to die.
        if let Some(mut leader) = self.leader.take()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            runtime.spawn_blocking(move || leader.wait());
        }
    }
}
