//! Resource usage of a process, read from `/proc`.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result};
use nix::time::ClockId;
use nix::unistd::Pid;

/// Resources of one process at one instant; counters run since its start.
#[derive(Clone, Copy, Debug, Default)]
pub struct Usage {
    /// User and system time.
    pub cpu: Duration,
    /// Resident memory.
    pub resident_bytes: u64,
    /// Peak resident memory since the start, or since [`reset_peak`].
    pub peak_bytes: u64,
    /// Bytes it caused to be written to a disk.
    pub written_bytes: u64,
    /// Context switches of the threads that still run.
    pub switches: u64,
}

impl Usage {
    /// Reads the counters of process `pid`.
    pub fn of(pid: u32) -> Result<Self> {
        let clock = ClockId::pid_cpu_clock_id(Pid::from_raw(pid.cast_signed()));
        let cpu = clock.and_then(ClockId::now);
        let status = read(pid, "status")?;
        Ok(Self {
            cpu: cpu
                .with_context(|| format!("read the CPU time of {pid}"))?
                .into(),
            resident_bytes: field(&status, "VmRSS:").unwrap_or(0) * 1024,
            peak_bytes: field(&status, "VmHWM:").unwrap_or(0) * 1024,
            written_bytes: field(&read(pid, "io")?, "write_bytes:").unwrap_or(0),
            switches: switches(pid)?,
        })
    }
}

fn switches(pid: u32) -> Result<u64> {
    let threads = fs::read_dir(format!("/proc/{pid}/task"))?.flatten();
    let statuses = threads.filter_map(|it| fs::read_to_string(it.path().join("status")).ok());
    let names = ["voluntary_ctxt_switches:", "nonvoluntary_ctxt_switches:"];
    let counts = statuses.flat_map(|status| names.map(|name| field(&status, name)));
    Ok(counts.flatten().sum())
}

/// Resets a process's peak resident memory.
pub fn reset_peak(pid: u32) -> Result<()> {
    let path = format!("/proc/{pid}/clear_refs");
    fs::write(&path, "5").with_context(|| format!("write {path}"))
}

fn read(pid: u32, file: &str) -> Result<String> {
    let path = format!("/proc/{pid}/{file}");
    fs::read_to_string(&path).with_context(|| format!("read {path}"))
}

/// The number after `name` in a file of `name number` lines.
fn field(text: &str, name: &str) -> Option<u64> {
    let line = text.lines().find(|line| line.starts_with(name))?;
    line.split_whitespace().nth(1)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn own_process_uses_memory() -> Result<()> {
        let usage = Usage::of(std::process::id())?;
        assert!(usage.resident_bytes > 100_000, "{usage:?}");
        Ok(())
    }

    #[test]
    fn field_matches_only_at_line_start() {
        let text = "cancelled_write_bytes: 7\nwrite_bytes: 42\n";
        assert_eq!(field(text, "write_bytes:"), Some(42));
        assert_eq!(field(text, "absent:"), None);
    }
}
