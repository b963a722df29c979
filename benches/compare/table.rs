//! Collects samples, and formats medians and ratios as Markdown.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use harness::Kind;

use crate::drive::Sample;
use crate::large::Large;
use crate::steady::Steady;
use crate::subject::Program;

/// Measurements of each server, by round.
#[derive(Debug, Default)]
pub struct PerServer<T> {
    etcd: Vec<T>,
    center: Vec<T>,
    baseline: Vec<T>,
}

impl<T> PerServer<T> {
    /// Records one measurement.
    pub fn add(&mut self, program: &Program, measured: T) {
        match program.kind {
            Kind::Center if program.path.is_some() => self.baseline.push(measured),
            Kind::Etcd => self.etcd.push(measured),
            Kind::Center => self.center.push(measured),
        }
    }

    /// Our median divided by etcd's; `None` without a figure for etcd.
    pub fn ratio(&self, figure: impl Fn(&T) -> f64) -> Option<f64> {
        let etcd = middle(&self.etcd, &figure);
        (etcd > 0.0).then(|| middle(&self.center, &figure) / etcd)
    }

    /// The first and third quartile of ours / etcd over the rounds.
    fn spread(&self, figure: impl Fn(&T) -> f64) -> String {
        let pairs = self.center.iter().zip(&self.etcd);
        let mut ratios: Vec<_> = pairs
            .map(|(ours, etcd)| figure(ours) / figure(etcd))
            .collect();
        ratios.sort_by(f64::total_cmp);
        match ratios.len() {
            0 => String::new(),
            count => format!("{:.2}-{:.2}", ratios[count / 4], ratios[count * 3 / 4]),
        }
    }

    /// Our median divided by the baseline's.
    fn change(&self, figure: impl Fn(&T) -> f64) -> String {
        if self.baseline.is_empty() {
            String::new()
        } else {
            format!(
                "{:.2}x",
                middle(&self.center, &figure) / middle(&self.baseline, &figure)
            )
        }
    }

    /// Our median, and in parentheses its ratio to etcd's.
    fn cell(&self, decimals: usize, figure: impl Fn(&T) -> f64) -> String {
        let ours = middle(&self.center, &figure);
        match self.ratio(figure) {
            Some(ratio) => format!("{ours:.decimals$} ({ratio:.2}x)"),
            None => format!("{ours:.decimals$}"),
        }
    }
}

/// The samples of one workload.
#[derive(Debug)]
pub struct Row {
    /// The workload's name.
    pub name: &'static str,
    /// One sample per round and server.
    pub samples: PerServer<Sample>,
}

/// All rounds with one cluster size.
#[derive(Debug)]
pub struct Run {
    /// Members per cluster.
    pub nodes: u64,
    /// The workloads, in order.
    pub rows: Vec<Row>,
    /// Resident bytes per member, once the keys are loaded.
    pub resident: PerServer<f64>,
}

/// One measurement of a named quantity.
#[derive(Debug)]
pub struct Figure {
    /// The quantity and its unit. Figures with the same name share a row.
    pub name: String,
    /// The measured value.
    pub value: f64,
    /// The limit to print beside it; may be empty.
    target: &'static str,
}

impl Figure {
    /// A figure without a target.
    pub fn new(name: impl Into<String>, value: f64) -> Self {
        Self {
            name: name.into(),
            value,
            target: "",
        }
    }

    /// The same figure with a target.
    pub fn with_target(self, target: &'static str) -> Self {
        Self { target, ..self }
    }
}

/// The figures of one line, in the order of their first measurement.
#[derive(Debug, Default)]
pub struct Figures(Vec<FigureRow>);

#[derive(Debug)]
struct FigureRow {
    name: String,
    target: &'static str,
    values: PerServer<f64>,
}

impl Figures {
    /// Records one measurement.
    pub fn add(&mut self, program: &Program, figure: Figure) {
        let found = self.0.iter().position(|row| row.name == figure.name);
        let index = found.unwrap_or(self.0.len());
        if found.is_none() {
            self.0.push(FigureRow {
                name: figure.name,
                target: figure.target,
                values: PerServer::default(),
            });
        }
        self.0[index].values.add(program, figure.value);
    }
}

/// Describes the machine, and the version of `etcd`.
pub fn machine(etcd: Option<&Path>) -> Result<String> {
    let cores = std::thread::available_parallelism().map_or(0, usize::from);
    let kernel = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    let kernel = kernel.trim().split('-').next().unwrap_or_default();
    let mut text = format!("{cores} cores shared with the load, Linux {kernel}");
    if let Some(etcd) = etcd {
        let output = Command::new(etcd).arg("--version").output();
        let output = output.with_context(|| format!("run {}", etcd.display()))?;
        let version = String::from_utf8_lossy(&output.stdout);
        write!(text, ", {}", version.lines().next().unwrap_or_default())?;
    }
    Ok(text)
}

/// The table of workloads.
pub fn workloads(run: &Run) -> String {
    let mut out = format!(
        "| {} member(s) | CPU us/op | spread | to baseline | ops/s | p50 ms | p99 ms | written B/op | switches/op |\n\
         |---|--:|--:|--:|--:|--:|--:|--:|--:|\n",
        run.nodes
    );
    for Row { name, samples } in &run.rows {
        let _infallible = writeln!(
            out,
            "| `{name}` | {} | {} | {} | {} | {} | {} | {:.0} | {:.1} |",
            samples.cell(1, |sample| sample.cpu_us),
            samples.spread(|sample| sample.cpu_us),
            samples.change(|sample| sample.cpu_us),
            samples.cell(0, |sample| sample.rate),
            samples.cell(2, |sample| sample.p50_us as f64 / 1000.0),
            samples.cell(2, |sample| sample.p99_us as f64 / 1000.0),
            middle(&samples.center, |sample| sample.written),
            middle(&samples.center, |sample| sample.switches),
        );
    }
    let resident = run.resident.cell(0, |bytes| mib(*bytes));
    out + &format!("\nResident MiB per member with the keys loaded: {resident}.\n")
}

/// The table of steady lines.
pub fn steady(lines: &[(&str, PerServer<Steady>)]) -> String {
    let mut out = String::from(
        "| line | CPU us/op | to baseline | p99 ms | written B/op | peak MiB |\n|---|--:|--:|--:|--:|--:|\n",
    );
    for (name, measured) in lines {
        let _infallible = writeln!(
            out,
            "| `{name}` | {} | {} | {} | {} | {} |",
            measured.cell(1, |steady| steady.sample.cpu_us),
            measured.change(|steady| steady.sample.cpu_us),
            measured.cell(2, |steady| steady.sample.p99_us as f64 / 1000.0),
            measured.cell(0, |steady| steady.sample.written),
            measured.cell(0, |steady| mib(steady.resident_bytes)),
        );
    }
    out
}

/// The table of large stores.
pub fn large(stores: &[Large]) -> String {
    let mut out = String::from(
        "| keys | server | load s | start after kill -9: s | MiB | after a clean stop: s | MiB \
         | get: CPU us | page: CPU us |\n|--:|---|--:|--:|--:|--:|--:|--:|--:|\n",
    );
    for store in stores {
        let _infallible = writeln!(
            out,
            "| {} | {} | {:.1} | {:.2} | {:.0} | {:.2} | {:.0} | {:.0} | {:.0} |",
            store.keys,
            store.kind.name(),
            store.load.as_secs_f64(),
            store.after_kill.took.as_secs_f64(),
            mib(store.after_kill.resident_bytes as f64),
            store.after_stop.took.as_secs_f64(),
            mib(store.after_stop.resident_bytes as f64),
            store.get.cpu_us,
            store.page.cpu_us,
        );
    }
    out
}

/// The table of a line with targets. The column `rounds` has our lowest and highest value.
pub fn figures(line: &str, nodes: u64, measured: &Figures) -> String {
    let mut out = format!(
        "| `{line}`, {nodes} member(s) | median | target | rounds | spread | to baseline |\n\
         |---|--:|--:|--:|--:|--:|\n"
    );
    for FigureRow {
        name,
        target,
        values,
    } in &measured.0
    {
        let lowest = values.center.iter().copied().fold(f64::INFINITY, f64::min);
        let highest = values.center.iter().copied().fold(0.0, f64::max);
        let decimals: usize = if lowest < 100.0 { 2 } else { 0 };
        let _infallible = writeln!(
            out,
            "| {name} | {} | {target} | {lowest:.decimals$}-{highest:.decimals$} | {} | {} |",
            values.cell(decimals, |value| *value),
            values.spread(|value| *value),
            values.change(|value| *value),
        );
    }
    out
}

/// Converts bytes to MiB.
pub fn mib(bytes: f64) -> f64 {
    bytes / f64::from(1 << 20)
}

/// The median of each statistic, taken independently.
pub fn median(samples: &[Sample]) -> Sample {
    Sample {
        rate: middle(samples, |sample| sample.rate),
        p50_us: middle(samples, |sample| sample.p50_us as f64) as u64,
        p99_us: middle(samples, |sample| sample.p99_us as f64) as u64,
        cpu_us: middle(samples, |sample| sample.cpu_us),
        written: middle(samples, |sample| sample.written),
        switches: middle(samples, |sample| sample.switches),
    }
}

/// The median of one figure; 0 if there are no measurements.
fn middle<T>(measured: &[T], figure: impl Fn(&T) -> f64) -> f64 {
    let mut values: Vec<f64> = measured.iter().map(figure).collect();
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or_default()
}
