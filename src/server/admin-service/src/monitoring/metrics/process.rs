//! Memory, CPU time and open files of this process, read on each scrape. Values that cannot be read are omitted.

use frontend::metrics::text::Page;
use procfs::process::Process;
use rustix::process::{Resource, getrlimit};

/// Writes the process metrics.
pub fn process(page: &mut Page) {
    let Ok(process) = Process::myself() else {
        return;
    };
    if let Ok(memory) = process.statm() {
        let bytes = memory.resident * procfs::page_size();
        page.gauge("process_resident_memory_bytes", "Resident memory.", bytes);
    }
    if let Ok(stat) = process.stat() {
        let seconds = |ticks: u64| ticks as f64 / procfs::ticks_per_second() as f64;
        let (name, help) = ("process_cpu_seconds_total", "User and system CPU time.");
        page.counter(name, help, seconds(stat.utime + stat.stime));
        if let Ok(boot) = procfs::boot_time_secs() {
            let help = "Start of the process, in seconds since the Unix epoch.";
            page.gauge(
                "process_start_time_seconds",
                help,
                boot as f64 + seconds(stat.starttime),
            );
        }
    }
    if let Ok(files) = process.fd_count() {
        page.gauge("process_open_fds", "Open file descriptors.", files);
    }
    if let Some(files) = getrlimit(Resource::Nofile).current {
        page.gauge("process_max_fds", "Limit of open file descriptors.", files);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_process_can_be_measured() {
        let mut page = Page::default();
        process(&mut page);
        let text = page.finish();
        for (name, least) in [
            ("process_resident_memory_bytes ", 1e6),
            ("process_cpu_seconds_total ", 0.0),
            ("process_start_time_seconds ", 1e9),
            ("process_open_fds ", 1.0),
            ("process_max_fds ", 64.0),
        ] {
            let value = text
                .lines()
                .find_map(|line| line.strip_prefix(name)?.parse::<f64>().ok());
            assert!(value >= Some(least), "{name}in {text}");
        }
    }
}
