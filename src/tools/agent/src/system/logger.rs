//! The agent's log: one line per event on standard error. A thread of its own writes it, because that may be a pipe
//! that is not read.

use crossbeam_channel::{Sender, bounded};
use log::{Level, LevelFilter, Log, Metadata, Record};
use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::Write;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, SystemTime};

/// Lines that may wait; a megabyte or two.
const QUEUED_MAX: usize = 8192;
/// How long an exit waits for a stream that is stuck.
const FLUSH_TIME_MAX: Duration = Duration::from_secs(1);

static QUEUE: LazyLock<Sender<Queued>> = LazyLock::new(start_writer);
static LINES_LOST: AtomicU64 = AtomicU64::new(0);

enum Queued {
    Line(String),
    /// Dropped once everything before it is written.
    Flush(Sender<()>),
}

struct Stderr;

/// Installs the logger, unless the process has one. It also takes the messages of panics.
pub fn install() {
    if log::set_logger(&Stderr).is_ok() {
        log::set_max_level(LevelFilter::Info);
        std::panic::set_hook(Box::new(|panic| {
            log::error!("{panic}");
            let backtrace = Backtrace::capture();
            if backtrace.status() == BacktraceStatus::Captured {
                print(backtrace.to_string());
            }
            flush();
        }));
    }
}

/// Never waits: a line that does not fit in the queue is counted.
pub fn print(line: String) {
    if QUEUE.try_send(Queued::Line(line)).is_err() {
        LINES_LOST.fetch_add(1, Relaxed);
    }
}

/// Waits until the lines so far are written, for a limited time.
pub fn flush() {
    let (done_tx, done_rx) = bounded(0);
    if QUEUE
        .send_timeout(Queued::Flush(done_tx), FLUSH_TIME_MAX)
        .is_ok()
    {
        let _ = done_rx.recv_timeout(FLUSH_TIME_MAX);
    }
}

fn start_writer() -> Sender<Queued> {
    let (queue_tx, queue_rx) = bounded(QUEUED_MAX);
    let write_all = move || {
        for queued in &queue_rx {
            match queued {
                // One write, because the program shares the stream. A closed stream must not stop the agent.
                Queued::Line(line) => drop(std::io::stderr().write_all((line + "\n").as_bytes())),
                Queued::Flush(_done_tx) => {}
            }
            if queue_rx.is_empty()
                && let lost @ 1.. = LINES_LOST.swap(0, Relaxed)
            {
                log::error!("{lost} lines were lost, because standard error was blocked");
            }
        }
    };
    if let Err(error) = std::thread::Builder::new()
        .name("log".to_owned())
        .spawn(write_all)
    {
        eprintln!("placement-agent: cannot start the log: {error}");
    }
    queue_tx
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
        print(format!(
            "{time} {:<5} {}",
            record.level(),
            host::log_text::OneEntry(record.args())
        ));
    }

    fn flush(&self) {
        flush();
    }
}
