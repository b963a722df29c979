//! Progress of long operations: a bar on a terminal, otherwise periodic lines.

use std::io::{self, IsTerminal, Write};
use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};
use tokio::time::Instant;

/// Interval between lines when stderr is not a terminal.
const LINE_INTERVAL: Duration = Duration::from_secs(10);

/// Reports progress on stderr; stdout carries only the result.
pub struct Progress {
    what: String,
    total: u64,
    /// `None` if stderr is not a terminal.
    bar: Option<ProgressBar>,
    last_line: Instant,
    /// The text that follows the percentage.
    detail: String,
}

impl Progress {
    /// Starts tracking `total` bytes.
    pub fn new(what: &str, total: u64) -> Progress {
        let template = "{msg} [{bar:40}] {bytes}/{total_bytes} {bytes_per_sec} {eta}";
        Progress::with(what, total, template)
    }

    /// Starts tracking `total` keys.
    pub fn of_keys(what: &str, total: u64) -> Progress {
        Progress::with(what, total, "{msg} [{bar:40}] {pos}/{len} keys {eta}")
    }

    /// Starts tracking `total` steps.
    pub fn of_steps(what: &str, total: u64) -> Progress {
        Progress::with(what, total, "{msg} [{bar:40}] {pos}/{len} {eta}")
    }

    fn with(what: &str, total: u64, template: &str) -> Progress {
        let bar = io::stderr().is_terminal().then(|| {
            let bar = ProgressBar::new(total);
            // Fall back to the default style if the template is invalid.
            if let Ok(style) = ProgressStyle::with_template(template) {
                bar.set_style(style);
            }
            bar.with_message(what.to_owned())
        });
        Progress {
            what: what.to_owned(),
            total,
            bar,
            last_line: Instant::now(),
            detail: String::new(),
        }
    }

    /// Sets the amount completed of a total that can change, and a text about the rest.
    pub fn described(&mut self, done: u64, total: u64, detail: String) {
        if let (Some(bar), Ok(style)) = (
            &self.bar,
            ProgressStyle::with_template("{msg} [{bar:40}]\n{prefix}"),
        ) {
            bar.set_style(style);
            bar.set_length(total);
            bar.set_prefix(detail.clone());
        }
        self.total = total;
        self.detail = format!(", {detail}");
        self.reached(done);
    }

    /// Sets the amount completed.
    pub fn reached(&mut self, done: u64) {
        if let Some(bar) = &self.bar {
            bar.set_position(done);
            return;
        }
        if self.last_line.elapsed() >= LINE_INTERVAL {
            self.last_line = Instant::now();
            let percent = done.saturating_mul(100) / self.total.max(1);
            // Nothing can be done if stderr is closed.
            let _ = writeln!(
                io::stderr(),
                "{}: {percent} % done{}",
                self.what,
                self.detail
            );
        }
    }

    /// Erases the bar.
    pub fn clear(&self) {
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.clear();
    }
}
