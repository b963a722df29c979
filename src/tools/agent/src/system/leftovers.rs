//! Ends what an agent has left in its systemd unit. systemd can only kill all processes at once, which interrupts a
//! program that is saving its data, or wait for all, which lets one without a guard go on leading.

use super::process;
use procfs::process::Process;
use rustix::process::{Pid, Signal, getpid, getppid, kill_process};
use std::path::Path;
use std::time::Duration;
use std::{io, thread};

const LOOK_INTERVAL: Duration = Duration::from_millis(50);
/// One look can miss the children of a process that exits meanwhile.
const EMPTY_LOOKS: u32 = 2;

/// Waits for the guards in `unit`, and kills every process that has none. Must be that unit's `ExecStopPost=`.
pub fn clear(unit: &str) -> io::Result<()> {
    let own_group = control_groups(getpid()).find(|group| Path::new(group).ends_with(unit));
    // systemd sets this variable only for the commands that stop a service.
    let manager = std::env::var_os("SERVICE_RESULT").and(getppid());
    let (own_group, manager) = own_group
        .zip(manager)
        .ok_or_else(|| io::Error::other(format!("this is not the ExecStopPost= of {unit}")))?;
    let mut empty_looks = 0;
    while empty_looks < EMPTY_LOOKS {
        empty_looks += 1;
        // A guard adopts the orphans below it, and systemd all others.
        for orphan in process::children(manager) {
            if orphan != getpid()
                && control_groups(orphan).any(|group| Path::new(&group).starts_with(&own_group))
            {
                empty_looks = 0;
                // A paused guard would never end its program.
                let signal = if is_guard(orphan) {
                    Signal::CONT
                } else {
                    Signal::KILL
                };
                let _ = kill_process(orphan, signal);
            }
        }
        #[expect(
            clippy::disallowed_methods,
            reason = "they are not our children, so they can only be polled"
        )]
        thread::sleep(LOOK_INTERVAL);
    }
    Ok(())
}

/// The path of a process in each hierarchy.
fn control_groups(pid: Pid) -> impl Iterator<Item = String> {
    let groups = Process::new(pid.as_raw_pid()).and_then(|process| process.cgroups());
    groups.into_iter().flatten().map(|group| group.pathname)
}

/// Goes by the name, because an upgrade may have replaced the executable.
fn is_guard(pid: Pid) -> bool {
    let stat = Process::new(pid.as_raw_pid()).and_then(|process| process.stat());
    stat.is_ok_and(|stat| stat.comm == "placement-guard")
}
