//! The agent's log: one line per event on standard error.

use log::{Level, LevelFilter, Log, Metadata, Record};
use std::io::Write;
use std::time::SystemTime;

struct Stderr;

/// Installs the logger, unless the process has one.
pub fn install() {
    if log::set_logger(&Stderr).is_ok() {
        log::set_max_level(LevelFilter::Info);
    }
}

impl Log for Stderr {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.level() <= Level::Info
            && ["agent", "placement_client"]
                .iter()
                .any(|own| metadata.target().starts_with(own))
    }

    fn log(&self, record: &Record<'_>) {
        if !self.enabled(record.metadata()) {
            return;
        }
        #[expect(clippy::disallowed_methods, reason = "only for the timestamp")]
        let time = humantime::format_rfc3339_millis(SystemTime::now());
        // One write, because the program shares the stream. A closed stream must not stop the agent.
        let line = format!("{time} {:<5} {}\n", record.level(), record.args());
        let _ = std::io::stderr().write_all(line.as_bytes());
    }

    fn flush(&self) {}
}
