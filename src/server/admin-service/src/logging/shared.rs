//! An appender with a thread of its own, so that no caller waits for a pipe or a disk. Lines are formatted by the
//! caller, which keeps their time and thread; those that do not fit in the queue or cannot be written are counted.
//!
//! It is shared between log4rs configurations. A level change needs a new configuration, and rebuilding the appenders
//! would open each file a second time while the first handle still writes and rotates it.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, bounded};
use log::{Level, Record};
use log4rs::append::Append;
use log4rs::config::Appender;
use log4rs::encode::Encode;
use log4rs::encode::writer::ansi::AnsiWriter;
use log4rs::encode::writer::simple::SimpleWriter;
use log4rs::filter::{Filter, Response};

/// Lines that may wait for one destination; a megabyte or two.
const QUEUED_MAX: usize = 8192;
/// How long a flush waits for a destination that is stuck.
const FLUSH_TIME_MAX: Duration = Duration::from_secs(1);

/// How the lines of an appender are selected and formatted.
#[derive(Debug)]
pub struct Format {
    /// The appender's filters.
    pub filters: Vec<Box<dyn Filter>>,
    /// The appender's encoder.
    pub encoder: Box<dyn Encode>,
    /// Whether the destination is a terminal.
    pub has_colors: bool,
}

/// A handle to one appender.
#[derive(Clone, Debug)]
pub struct SharedAppender {
    inner: Arc<Inner>,
    queue_tx: Sender<Queued>,
}

#[derive(Debug)]
struct Inner {
    name: String,
    format: Format,
    lines_lost: AtomicU64,
}

enum Queued {
    Line(String),
    /// Dropped once everything before it is written.
    Flush(Sender<()>),
}

impl SharedAppender {
    /// Starts the thread, which ends with the last handle. `destination` must write each message as it is.
    pub fn start(
        name: &str,
        format: Format,
        destination: Box<dyn Append>,
    ) -> io::Result<SharedAppender> {
        let inner = Arc::new(Inner {
            name: name.to_owned(),
            format,
            lines_lost: AtomicU64::new(0),
        });
        let (queue_tx, queue_rx) = bounded(QUEUED_MAX);
        let writer = Arc::clone(&inner);
        let thread = std::thread::Builder::new().name("log".to_owned());
        thread.spawn(move || writer.write_all(&queue_rx, &*destination))?;
        Ok(SharedAppender { inner, queue_tx })
    }

    /// An entry for one log4rs configuration.
    pub fn entry(&self) -> Appender {
        Appender::builder().build(&self.inner.name, Box::new(self.clone()))
    }

    /// The appender's name, and the lines that it could not write since the start.
    pub fn lines_lost(&self) -> (&str, u64) {
        (&self.inner.name, self.inner.lines_lost.load(Relaxed))
    }
}

impl Inner {
    fn passes_filters(&self, record: &Record<'_>) -> bool {
        for filter in &self.format.filters {
            match filter.filter(record) {
                Response::Accept => return true,
                Response::Neutral => {}
                Response::Reject => return false,
            }
        }
        true
    }

    fn encode(&self, record: &Record<'_>) -> anyhow::Result<String> {
        let (mut line, encoder) = (Vec::new(), &self.format.encoder);
        if self.format.has_colors {
            encoder.encode(&mut AnsiWriter(&mut line), record)?
        } else {
            encoder.encode(&mut SimpleWriter(&mut line), record)?
        }
        Ok(String::from_utf8(line)?)
    }

    /// Counts a line, and reports the 1st, 2nd, 4th, 8th, ... in the other logs.
    fn lose(&self, cause: &anyhow::Error) {
        let lost = self.lines_lost.fetch_add(1, Relaxed) + 1;
        if lost.is_power_of_two() {
            let name = &self.name;
            log::error!("cannot write the {name} log ({lost} lines lost): {cause:#}");
        }
    }

    fn write_all(&self, queue_rx: &Receiver<Queued>, destination: &dyn Append) {
        let write = |line: &str| {
            destination.append(&Record::builder().args(format_args!("{line}")).build())
        };
        let mut reported = 0;
        for queued in queue_rx {
            let line = match queued {
                Queued::Line(line) => line,
                Queued::Flush(_done_tx) => continue,
            };
            if let Err(error) = write(&line) {
                self.lose(&error);
                continue;
            }
            // The gap is marked in the log that has it, once that has caught up.
            let lost = self.lines_lost.load(Relaxed);
            if lost > reported && queue_rx.len() <= 1 && self.mark_gap(lost - reported, write) {
                reported = lost;
            }
        }
    }

    fn mark_gap(&self, lines: u64, write: impl Fn(&str) -> anyhow::Result<()>) -> bool {
        let mut record = Record::builder();
        let record = record.level(Level::Error).target(module_path!());
        let line = self.encode(&record.args(format_args!("{lines} lines were lost")).build());
        line.and_then(|line| write(&line)).is_ok()
    }
}

impl Append for SharedAppender {
    /// Never fails and never waits.
    fn append(&self, record: &Record<'_>) -> anyhow::Result<()> {
        if self.inner.passes_filters(record) {
            let queued = self.inner.encode(record).and_then(|line| {
                let sent = self.queue_tx.try_send(Queued::Line(line));
                sent.map_err(|_| anyhow::anyhow!("its destination is blocked or too slow"))
            });
            if let Err(error) = queued {
                self.inner.lose(&error);
            }
        }
        Ok(())
    }

    /// Waits until the lines so far are written, for a limited time.
    fn flush(&self) {
        let (done_tx, done_rx) = bounded(0);
        let flush = Queued::Flush(done_tx);
        if self.queue_tx.send_timeout(flush, FLUSH_TIME_MAX).is_ok() {
            let _ = done_rx.recv_timeout(FLUSH_TIME_MAX);
        }
    }
}
