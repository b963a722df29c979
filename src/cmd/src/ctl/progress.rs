//! How far something long has come: a bar on a terminal, a line now and then for a log.

use std::io::{self, IsTerminal, Write};
use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};
use tokio::time::Instant;

/// Between two lines when nobody looks at a terminal.
const LINE_INTERVAL: Duration = Duration::from_secs(10);

/// Progress on the error output; the result alone goes to the standard output.
pub struct Progress {
    what: &'static str,
    total: u64,
    /// `None` when nobody looks.
    bar: Option<ProgressBar>,
    told: Instant,
}

impl Progress {
    /// Begins something that has `total` bytes.
    pub fn new(what: &'static str, total: u64) -> Progress {
        let template = "{msg} [{bar:40}] {bytes}/{total_bytes} {bytes_per_sec} {eta}";
        Progress::with(what, total, template)
    }

    /// Begins something that has `total` keys.
    pub fn of_keys(what: &'static str, total: u64) -> Progress {
        Progress::with(what, total, "{msg} [{bar:40}] {pos}/{len} keys {eta}")
    }

    /// Begins something that has `total` steps.
    pub fn of_steps(what: &'static str, total: u64) -> Progress {
        Progress::with(what, total, "{msg} [{bar:40}] {pos}/{len} {eta}")
    }

    fn with(what: &'static str, total: u64, template: &str) -> Progress {
        let bar = io::stderr().is_terminal().then(|| {
            let bar = ProgressBar::new(total);
            // The template is ours; should it not do, the plain bar does.
            if let Ok(style) = ProgressStyle::with_template(template) {
                bar.set_style(style);
            }
            bar.with_message(what)
        });
        Progress {
            what,
            total,
            bar,
            told: Instant::now(),
        }
    }

    /// So much is done.
    pub fn reached(&mut self, done: u64) {
        if let Some(bar) = &self.bar {
            bar.set_position(done);
            return;
        }
        if self.told.elapsed() >= LINE_INTERVAL {
            self.told = Instant::now();
            let percent = done.saturating_mul(100) / self.total.max(1);
            // A closed error output leaves nobody to tell.
            let _ = writeln!(io::stderr(), "{}: {percent} %", self.what);
        }
    }

    /// Takes the bar away.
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
