//! Whether a program that has had SIGTERM is still saving its data, judged by its files.

use super::process;
use procfs::process::{FDPermissions, FDTarget, Process};
use rustix::process::Pid;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

/// The descriptors up to this one are the standard streams.
const STANDARD_ERROR: i32 = 2;
/// Bounds the time of one look at the data directory.
const FILES_MAX: usize = 10_000;

/// Watches the processes below a guard. Its methods block on the disk.
#[derive(Clone, Debug)]
pub struct Saving {
    guard: Pid,
    data: PathBuf,
    /// The files that were open for writing before SIGTERM.
    usual: BTreeSet<PathBuf>,
    /// The modification time of the newest file at the last check.
    modified: Option<SystemTime>,
}

impl Saving {
    /// Call it before SIGTERM is sent.
    pub fn watch(guard: Pid, data: &Path) -> Saving {
        let usual = open_files(&processes(guard));
        Saving {
            guard,
            data: data.to_owned(),
            modified: last_change(data, &usual),
            usual,
        }
    }

    /// Whether the program has written a file since the last look, has a new one open, or waits for a disk.
    pub fn goes_on(&mut self) -> bool {
        let processes = processes(self.guard);
        let open = open_files(&processes);
        let modified = last_change(&self.data, &open);
        let threads = processes
            .iter()
            .flat_map(Process::tasks)
            .flatten()
            .flatten();
        let mut states = threads.filter_map(|thread| Some(thread.stat().ok()?.state));
        std::mem::replace(&mut self.modified, modified) < modified
            || !open.is_subset(&self.usual)
            || states.any(|state| state == 'D')
    }
}

fn processes(guard: Pid) -> Vec<Process> {
    let pids = process::descendants_of(guard).into_iter();
    pids.flat_map(|pid| Process::new(pid.as_raw_pid()))
        .collect()
}

/// A program that ignores SIGTERM goes on logging.
fn may_hold_data(path: &Path) -> bool {
    path.is_file() && path.extension().is_none_or(|extension| extension != "log")
}

fn open_files(processes: &[Process]) -> BTreeSet<PathBuf> {
    let descriptors = processes.iter().flat_map(Process::fd).flatten().flatten();
    descriptors
        .filter(|open| open.fd > STANDARD_ERROR && open.mode().contains(FDPermissions::WRITE))
        .filter_map(|open| match open.target {
            FDTarget::Path(path) if may_hold_data(&path) => Some(path),
            _ => None,
        })
        .collect()
}

fn last_change(data: &Path, open: &BTreeSet<PathBuf>) -> Option<SystemTime> {
    let pattern = glob::Pattern::escape(&data.to_string_lossy()) + "/**/*";
    let stored = glob::glob(&pattern).ok()?.take(FILES_MAX).flatten();
    let files = stored
        .filter(|path| may_hold_data(path))
        .chain(open.iter().cloned());
    files
        .filter_map(|path| path.metadata().ok()?.modified().ok())
        .max()
}
