//! An in-memory audit log for tests, shared by the whole process.

use log::{LevelFilter, Log, Metadata, Record};
use parking_lot::Mutex;

struct Recorder(Mutex<Vec<String>>);

static RECORDER: Recorder = Recorder(Mutex::new(Vec::new()));

impl Log for Recorder {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.target() == "audit"
    }

    fn log(&self, record: &Record<'_>) {
        if self.enabled(record.metadata()) {
            self.0.lock().push(record.args().to_string());
        }
    }

    fn flush(&self) {}
}

/// Starts recording.
pub(crate) fn record() {
    // Another test in this process may already have set the logger.
    let _ = log::set_logger(&RECORDER);
    log::set_max_level(LevelFilter::Info);
}

/// Whether any line contains the text.
pub(crate) fn is_recorded(text: &str) -> bool {
    RECORDER.0.lock().iter().any(|line| line.contains(text))
}
