//! Benchmarks this server against etcd with the same client code, machine and disk, in alternating order. Prints the
//! medians of several rounds as Markdown tables. Without etcd, only this server is measured.

mod budget;
mod chart;
mod data;
mod drive;
mod large;
mod offsets;
mod operation;
mod pipeline;
mod resume;
mod sessions;
mod steady;
mod streams;
mod subject;
mod sweep;
mod table;
mod targets;
mod workload;

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use clap::builder::PossibleValuesParser;
use clap::{Parser, value_parser};
use futures::future::try_join_all;
use harness::{Kind, binary};

use operation::Fixture;
use subject::{Program, Subject};
use table::{PerServer, Row, Run};

/// What to measure and for how long.
#[derive(Clone, Debug, Parser)]
struct Flags {
    /// Measure only these lines
    #[arg(long, value_name = "NAME,...", value_delimiter = ',', value_parser = line_names())]
    only: Vec<String>,
    /// Members per cluster; load is spread across them and their resource usage is summed
    #[arg(long, value_delimiter = ',', default_value = "1", value_parser = value_parser!(u64).range(1..=7))]
    nodes: Vec<u64>,
    /// Seconds of each measurement
    #[arg(long, default_value_t = 2.0)]
    seconds: f64,
    /// Seconds of each steady line, of which the first third is warm-up; `sweep` lasts a third of this
    #[arg(long, default_value_t = 180, value_parser = value_parser!(u32).range(1..))]
    steady_seconds: u32,
    /// Measurements of each line; their median is printed
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u8).range(1..))]
    rounds: u8,
    /// Sizes of the store for the lines `large`, `budget`, `search` and `expiry`; `deadlines` has ten times as many
    #[arg(
        long,
        alias = "restart-keys",
        value_delimiter = ',',
        default_value = "1000000"
    )]
    #[arg(value_parser = value_parser!(u64).range(1..))]
    keys: Vec<u64>,
    /// The etcd binary; by default the one on the PATH
    #[arg(long, value_name = "FILE")]
    etcd: Option<PathBuf>,
    /// An earlier build of this server, whose CPU time is measured in the same rounds
    #[arg(long, value_name = "FILE")]
    baseline: Option<PathBuf>,
    /// Write a chart of the CPU ratios to this SVG file
    #[arg(long, value_name = "FILE", conflicts_with = "alone")]
    chart: Option<PathBuf>,
    /// Smoke test: one short round on a small store
    #[arg(long)]
    quick: bool,
    /// Do not measure etcd
    #[arg(long, conflicts_with = "etcd")]
    alone: bool,
    /// Passed by cargo; ignored
    #[arg(long, hide = true)]
    bench: bool,
}

fn line_names() -> PossibleValuesParser {
    let workloads = workload::ALL.iter().map(|(name, _)| *name);
    let steady = steady::LINES.iter().map(|line| line.name);
    let targets = targets::LINES.iter().map(|(name, _)| *name);
    PossibleValuesParser::new(
        workloads
            .chain(steady)
            .chain(["large", "resume", "budget", "fenced", "commits"])
            .chain(targets),
    )
}

impl Flags {
    fn effective() -> Self {
        let mut flags = Self::parse();
        if flags.quick {
            (flags.seconds, flags.rounds, flags.keys) = (1.0, 1, vec![50_000]);
            flags.steady_seconds = 15;
        }
        if !flags.alone && flags.etcd.is_none() {
            flags.etcd = binary::installed("etcd");
        }
        flags
    }

    fn wants(&self, name: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|wanted| wanted == name)
    }

    fn programs(&self) -> Vec<Program> {
        let etcd = self.etcd.clone().map(|path| Program {
            kind: Kind::Etcd,
            path: Some(path),
        });
        let center = Program {
            kind: Kind::Center,
            path: None,
        };
        etcd.into_iter().chain([center]).collect()
    }

    fn programs_with_baseline(&self) -> Vec<Program> {
        let baseline = self.baseline.clone().map(|path| Program {
            kind: Kind::Center,
            path: Some(path),
        });
        self.programs().into_iter().chain(baseline).collect()
    }
}

#[tokio::main]
async fn main() -> Result<()> {
    let flags = Flags::effective();
    let can_draw = flags.chart.is_none() || flags.etcd.is_some();
    ensure!(can_draw, "--chart needs etcd: install it, or pass --etcd");
    println!(
        "{}. Medians; in parentheses, ours / etcd.",
        table::machine(flags.etcd.as_deref())?
    );
    println!("Ours is {}.", binary::placement_center()?.display());
    let mut runs = Vec::new();
    if workload::ALL.iter().any(|(name, _)| flags.wants(name)) {
        for nodes in &flags.nodes {
            let run = run(&flags, *nodes).await?;
            print!("\n{}", table::workloads(&run));
            runs.push(run);
        }
    }
    if let Some(file) = &flags.chart {
        let written = std::fs::write(file, chart::cpu_ratios(&runs)?);
        written.with_context(|| format!("write {}", file.display()))?;
    }
    let mut steady = Vec::new();
    for line in steady::LINES.iter().filter(|line| flags.wants(line.name)) {
        let measured = line
            .measure(&flags.programs_with_baseline(), flags.steady_seconds)
            .await;
        steady.push((line.name, measured.context(line.name)?));
    }
    if !steady.is_empty() {
        print!("\n{}", table::steady(&steady));
    }
    if flags.wants("large") {
        let mut stores = Vec::new();
        for keys in &flags.keys {
            for program in flags.programs() {
                stores.push(large::measure(&program, *keys, &flags).await?);
            }
        }
        print!("\n{}", table::large(&stores));
    }
    if flags.wants("resume") {
        println!("\n| server | one watcher: CPU | 1,000 watchers: CPU |\n|---|--:|--:|");
        for program in flags.programs_with_baseline() {
            println!("{}", resume::measure(&program).await?);
        }
    }
    if flags.wants("fenced") {
        println!("\n{}", offsets::fenced(&flags).await?);
    }
    if flags.wants("commits") {
        println!("\n{}", offsets::commits(flags.steady_seconds).await?);
    }
    if flags.wants("budget") {
        for keys in &flags.keys {
            print!("\n{}", budget::measure(*keys).await?);
        }
    }
    targets::run(&flags).await
}

/// Measures every wanted workload once per round. A cluster is discarded after a workload that writes, so that no line
/// pays for another's flushes and compactions.
async fn run(flags: &Flags, nodes: u64) -> Result<Run> {
    let wanted = || workload::ALL.iter().filter(|(name, _)| flags.wants(name));
    let rows = wanted().map(|(name, _)| Row {
        name,
        samples: PerServer::default(),
    });
    let mut run = Run {
        nodes,
        rows: rows.collect(),
        resident: PerServer::default(),
    };
    let mut programs = flags.programs_with_baseline();
    for round in 0..flags.rounds {
        let mut subjects = Vec::new();
        for ((name, workload), row) in wanted().zip(&mut run.rows) {
            if subjects.is_empty() {
                subjects =
                    try_join_all(programs.iter().map(|program| prepare(program, nodes))).await?;
                for (program, (subject, _)) in programs.iter().zip(&subjects) {
                    run.resident.add(program, subject.resident_bytes()?);
                }
            }
            for (program, (subject, fixture)) in programs.iter().zip(std::mem::take(&mut subjects))
            {
                let server = program.path.as_deref().unwrap_or("this build".as_ref());
                let line = format!("{name} on {}", server.display());
                let sample = workload.run(&subject, fixture, flags.seconds).await;
                let sample = sample.with_context(|| line.clone())?;
                eprintln!("round {round}: {line}: {sample}");
                row.samples.add(program, sample);
                if workload.only_reads() {
                    subjects.push((subject, fixture));
                }
            }
        }
        // No server always gets the warmer machine.
        programs.rotate_left(1);
    }
    Ok(run)
}

/// Starts a cluster and loads its keys.
async fn prepare(program: &Program, nodes: u64) -> Result<(Subject, Fixture)> {
    let subject = Subject::start(program, nodes, &[]).await?;
    let fixture = subject.prepare().await?;
    Ok((subject, fixture))
}
