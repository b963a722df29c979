//! Benchmark output: a progress line every second, and percentiles at the end.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal, Write};
use std::time::Duration;

use hdrhistogram::Histogram;
use serde::Serialize;
use tokio::time::{Instant, sleep_until};

use super::Bench;
use super::load::Record;
use crate::output::{printable, table};

/// Interval between progress lines.
const INTERVAL: Duration = Duration::from_secs(1);

/// Reported percentiles and their JSON names.
const PERCENTILES: [(&str, f64); 5] = [
    ("p50", 50.0),
    ("p90", 90.0),
    ("p99", 99.0),
    ("p99_9", 99.9),
    ("max", 100.0),
];

/// The result.
#[derive(Debug, Serialize)]
pub struct Report {
    /// `open` when operations were due at a rate, else `closed`.
    load: &'static str,
    clients: u32,
    rate: Option<u32>,
    seconds: f64,
    writes: Option<Latencies>,
    reads: Option<Latencies>,
    failures: BTreeMap<String, u64>,
}

#[derive(Debug, Serialize)]
struct Latencies {
    count: u64,
    per_second: f64,
    /// By percentile.
    milliseconds: BTreeMap<&'static str, f64>,
}

impl Latencies {
    fn new(histogram: &Histogram<u64>, time: Duration) -> Option<Latencies> {
        let percentile = |(name, percentile)| (name, milliseconds(histogram, percentile));
        (!histogram.is_empty()).then(|| Latencies {
            count: histogram.len(),
            per_second: (histogram.len() as f64 / time.as_secs_f64()).round(),
            milliseconds: PERCENTILES.into_iter().map(percentile).collect(),
        })
    }

    fn row(&self, name: &str) -> Vec<String> {
        let cells = PERCENTILES.iter();
        let cells = cells.map(|(name, _)| format!("{:.2}", self.milliseconds[name]));
        let counts = [
            name.to_owned(),
            self.count.to_string(),
            self.per_second.to_string(),
        ];
        counts.into_iter().chain(cells).collect()
    }
}

fn milliseconds(histogram: &Histogram<u64>, percentile: f64) -> f64 {
    histogram.value_at_percentile(percentile) as f64 / 1000.0
}

impl Report {
    /// Summarizes the recorded results.
    pub fn new(bench: &Bench, record: &Record) -> Report {
        Report {
            load: if bench.rate.is_some() {
                "open"
            } else {
                "closed"
            },
            clients: bench.clients,
            rate: bench.rate,
            seconds: (record.time.as_secs_f64() * 1000.0).round() / 1000.0,
            writes: Latencies::new(&record.writes, record.time),
            reads: Latencies::new(&record.reads, record.time),
            failures: record.failures.clone(),
        }
    }

    /// The most frequent failure, if no operation succeeded.
    pub fn failure(&self) -> Option<String> {
        let nothing = self.writes.is_none() && self.reads.is_none();
        let most = self.failures.iter().max_by_key(|(_, count)| **count);
        nothing.then(|| {
            most.map_or_else(
                || "the run ended before the first operation".to_owned(),
                |(reason, _)| reason.clone(),
            )
        })
    }
}

/// Formats the report as a table, with latencies in milliseconds.
pub fn tables(report: &Report) -> String {
    let load = match report.rate {
        Some(rate) => {
            format!("open loop at {rate} operations per second, latency from the scheduled time")
        }
        None => "closed loop".to_owned(),
    };
    let writes = report.writes.iter().map(|latencies| latencies.row("write"));
    let reads = report.reads.iter().map(|latencies| latencies.row("read"));
    let latencies = table(
        &[
            "",
            "COUNT",
            "PER SECOND",
            "P50 MS",
            "P90 MS",
            "P99 MS",
            "P99.9 MS",
            "MAX MS",
        ],
        writes.chain(reads),
    );
    let mut text = format!(
        "{} clients for {:.1} s, {load}\n{latencies}",
        report.clients, report.seconds
    );
    for (reason, count) in &report.failures {
        text.push_str(&format!("\n{count} failed: {}", printable(reason)));
    }
    text
}

/// Progress on stderr: updated in place on a terminal, otherwise one line per interval.
pub struct Live {
    terminal: bool,
    begin: Instant,
    next: Instant,
    end: Instant,
}

impl Live {
    /// Starts the clock.
    pub fn new(bench: &Bench) -> Live {
        let begin = Instant::now();
        Live {
            terminal: io::stderr().is_terminal(),
            begin,
            next: begin + INTERVAL,
            end: begin + bench.seconds,
        }
    }

    /// Waits until the next line is due or the run ends.
    pub async fn pause(&self) {
        sleep_until(self.next.min(self.end)).await;
    }

    /// Prints the results of the last interval.
    pub fn show(&mut self, record: &Record) {
        self.next += INTERVAL;
        let mut all = record.writes.clone();
        // Both have the same range.
        let _ = all.add(&record.reads);
        let line = format!(
            "{:>4.0} s {:>8} operations  p50 {:.2} ms  p99 {:.2} ms  max {:.2} ms  {} failed",
            self.begin.elapsed().as_secs_f64(),
            all.len(),
            milliseconds(&all, 50.0),
            milliseconds(&all, 99.0),
            milliseconds(&all, 100.0),
            record.failures.values().sum::<u64>()
        );
        // Nothing can be done if stderr is closed.
        let _ = if self.terminal {
            write!(io::stderr(), "\r\x1b[K{line}")
        } else {
            writeln!(io::stderr(), "{line}")
        };
    }

    /// Erases the progress line.
    pub fn clear(&self) {
        if self.terminal {
            let _ = write!(io::stderr(), "\r\x1b[K");
        }
    }
}
