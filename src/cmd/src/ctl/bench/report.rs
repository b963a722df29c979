//! What a measurement tells: a line each second while it runs, percentiles at the end.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal, Write};
use std::time::Duration;

use hdrhistogram::Histogram;
use serde::Serialize;
use tokio::time::{Instant, sleep_until};

use super::Bench;
use super::load::Record;
use crate::ctl::output::{printable, table};

/// Between two lines.
const INTERVAL: Duration = Duration::from_secs(1);

/// The percentiles that are told, with their names for programs.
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
    /// Of all that was noted.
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

    /// Why nothing at all succeeded.
    pub fn failure(&self) -> Option<String> {
        let nothing = self.writes.is_none() && self.reads.is_none();
        let most = self.failures.iter().max_by_key(|(_, count)| **count);
        nothing.then(|| {
            most.map_or_else(
                || "it ended at once".to_owned(),
                |(reason, _)| reason.clone(),
            )
        })
    }
}

/// For people. Latencies are in milliseconds.
pub fn tables(report: &Report) -> String {
    let load = match report.rate {
        Some(rate) => {
            format!("{rate} operations due each second, latencies from when each was due")
        }
        None => "each client goes on when it has its answer".to_owned(),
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

/// How it goes, on the error output: one line that changes on a terminal, else one after the other.
pub struct Live {
    terminal: bool,
    begin: Instant,
    next: Instant,
    end: Instant,
}

impl Live {
    /// Begins now.
    pub fn new(bench: &Bench) -> Live {
        let begin = Instant::now();
        Live {
            terminal: io::stderr().is_terminal(),
            begin,
            next: begin + INTERVAL,
            end: begin + bench.seconds,
        }
    }

    /// Until the next line is due, or it is over.
    pub async fn pause(&self) {
        sleep_until(self.next.min(self.end)).await;
    }

    /// Shows the last second.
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
        // A closed error output leaves nobody to tell.
        let _ = match self.terminal {
            true => write!(io::stderr(), "\r\x1b[K{line}"),
            false => writeln!(io::stderr(), "{line}"),
        };
    }

    /// Takes the line away.
    pub fn clear(&self) {
        if self.terminal {
            let _ = write!(io::stderr(), "\r\x1b[K");
        }
    }
}
