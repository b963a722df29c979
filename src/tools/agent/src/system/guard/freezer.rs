//! Suspends the processes below a guard. SIGSTOP alone would be undone by anyone's SIGCONT, as when the pause that
//! made the program fail ends. So the guard also becomes their tracer, where the system allows that.

use crate::system::process::{self, KILL_INTERVAL};
use nix::sys::ptrace;
use procfs::process::Process;
use rustix::process::{Pid, Signal, kill_process};
use std::collections::BTreeSet;
use tokio::time::sleep;

#[derive(Default)]
pub(super) struct Freezer {
    pub(super) is_frozen: bool,
    traced: BTreeSet<nix::unistd::Pid>,
}

impl Freezer {
    /// Returns when no thread can run its own code.
    pub(super) async fn freeze(&mut self) {
        self.is_frozen = true;
        loop {
            let processes = process::descendants();
            let running = processes.iter().filter(|pid| !self.suspend(**pid)).count();
            if running == 0 && process::descendants() == processes {
                return;
            }
            sleep(KILL_INTERVAL).await;
        }
    }

    /// Returns whether nothing is left to wait for.
    fn suspend(&mut self, pid: Pid) -> bool {
        // It has exited, or belongs to another user and cannot be killed either.
        if kill_process(pid, Signal::STOP).is_err() {
            return true;
        }
        let mut is_suspended = true;
        for (thread, state) in threads(pid) {
            // A thread that waits for a disk stops before it returns from the kernel.
            is_suspended &= !matches!(state, 'R' | 'S');
            if state == 'T' && ptrace::seize(thread, ptrace::Options::empty()).is_ok() {
                self.traced.insert(thread);
            }
        }
        is_suspended
    }

    pub(super) fn thaw(&mut self) {
        for thread in std::mem::take(&mut self.traced) {
            let _ = ptrace::detach(thread, None);
        }
        if std::mem::take(&mut self.is_frozen) {
            for pid in process::descendants().into_iter().rev() {
                let _ = kill_process(pid, Signal::CONT);
            }
        }
    }
}

/// The threads of a process, each with the letter of its state.
fn threads(pid: Pid) -> impl Iterator<Item = (nix::unistd::Pid, char)> {
    let tasks = Process::new(pid.as_raw_nonzero().get()).and_then(|process| process.tasks());
    let tasks = tasks.into_iter().flatten().flatten();
    tasks.filter_map(|task| {
        Some((
            nix::unistd::Pid::from_raw(task.tid),
            task.stat().ok()?.state,
        ))
    })
}
