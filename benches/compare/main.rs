//! Benchmarks this server against etcd with the same client code, machine and disk, in alternating order. Prints the
//! medians of several rounds as a Markdown table. Without etcd, only this server is measured.
//!
//! `cargo bench --bench compare -- --quick` takes a minute; without flags it takes about fifteen.

mod drive;
mod pipeline;
mod restart;
mod streams;
mod subject;
mod table;
mod workload;

use anyhow::{Context, Result};
use clap::Parser;
use harness::{Kind, binary};

use subject::Subject;
use table::Row;
use workload::Workload;

/// What to measure and for how long.
#[derive(Clone, Debug, Parser)]
struct Flags {
    /// Measure only operations whose name contains TEXT; repeatable
    #[arg(long, value_name = "TEXT")]
    only: Vec<String>,
    /// Members per cluster; load is spread across them and their resource usage is summed
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=7))]
    nodes: u64,
    /// Seconds of each measurement
    #[arg(long, default_value_t = 5.0)]
    seconds: f64,
    /// Measurements of each operation; their median is printed
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Keys in the store that is restarted
    #[arg(long, default_value_t = 1_000_000)]
    restart_keys: u64,
    /// Smoke test: one short round on a small store
    #[arg(long)]
    quick: bool,
    /// Do not measure etcd
    #[arg(long)]
    alone: bool,
    /// Passed by cargo; ignored
    #[arg(long, hide = true)]
    bench: bool,
}

impl Flags {
    fn effective() -> Self {
        let flags = Self::parse();
        match flags.quick {
            true => Self {
                seconds: 1.0,
                rounds: 1,
                restart_keys: 50_000,
                ..flags
            },
            false => flags,
        }
    }

    fn wants(&self, name: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|text| name.contains(text.as_str()))
    }

    fn kinds(&self) -> Vec<Kind> {
        let etcd = !self.alone && binary::installed("etcd").is_some();
        if !etcd {
            println!("etcd is excluded or not installed: measuring placement-center only\n");
        }
        if etcd {
            vec![Kind::Etcd, Kind::Center]
        } else {
            vec![Kind::Center]
        }
    }
}

fn main() -> Result<()> {
    let flags = Flags::effective();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()?;
    let kinds = flags.kinds();
    let mut rows = Vec::new();
    for workload in Workload::all()
        .into_iter()
        .filter(|workload| flags.wants(workload.name()))
    {
        rows.push(Row::new(workload.name()));
    }
    for round in 0..flags.rounds.max(1) {
        runtime.block_on(one_round(&flags, &kinds, round, &mut rows))?;
    }
    println!("{}", table::machine(flags.nodes));
    print!("{}", table::operations(&rows, &kinds));
    if flags.nodes == 1 && flags.wants("restart") {
        let mut restarts = Vec::new();
        for kind in &kinds {
            restarts.push(runtime.block_on(restart::measure(*kind, &flags))?);
        }
        print!("\n{}", table::restarts(&restarts));
    }
    Ok(())
}

/// Measures every operation once, on fresh servers.
async fn one_round(flags: &Flags, kinds: &[Kind], round: usize, rows: &mut [Row]) -> Result<()> {
    let mut servers = Vec::new();
    for kind in kinds {
        let server = Subject::start(*kind, flags.nodes)?;
        drive::seed_sequentially(&server.urls().await?[0]).await?;
        servers.push(server);
    }
    let wanted = Workload::all()
        .into_iter()
        .filter(|workload| flags.wants(workload.name()));
    for (number, workload) in wanted.enumerate() {
        // Alternate the order, so that neither server always gets the warmer machine.
        for turn in 0..servers.len() {
            let index = (turn + round) % servers.len();
            let server = &servers[index];
            let sample = workload
                .run(server, flags.seconds)
                .await
                .with_context(|| format!("{} on {}", workload.name(), server.kind.name()))?;
            eprintln!(
                "round {round}: {}: {}: {sample}",
                workload.name(),
                server.kind.name()
            );
            rows[number].add(server.kind, sample);
        }
    }
    Ok(())
}
