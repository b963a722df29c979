//! Runs the lines that print their figures beside targets. A missed target is no error, but work that was not done is.

use anyhow::{Context, Result};
use harness::Kind;

use crate::sessions::{self, expiry, memory, search, writes};
use crate::subject::Program;
use crate::table::{self, Figure, Figures};
use crate::{Flags, sweep};

/// A line with targets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Line {
    Sessions,
    Search,
    Deadlines,
    Expiry,
    Sweep,
}

/// Every such line with its name.
pub const LINES: [(&str, Line); 5] = [
    ("sessions", Line::Sessions),
    ("search", Line::Search),
    ("deadlines", Line::Deadlines),
    ("expiry", Line::Expiry),
    ("sweep", Line::Sweep),
];

/// Measures the wanted lines, and prints a table for each line and cluster size.
pub async fn run(flags: &Flags) -> Result<()> {
    if !LINES.iter().any(|(name, _)| flags.wants(name)) {
        return Ok(());
    }
    let programs = programs(flags).await?;
    for (name, line) in LINES.into_iter().filter(|(name, _)| flags.wants(name)) {
        for nodes in &flags.nodes {
            let measured = line.alternate(&programs, *nodes, flags).await;
            let measured = measured.with_context(|| format!("{name} with {nodes} member(s)"))?;
            print!("\n{}", table::figures(name, *nodes, &measured));
        }
    }
    Ok(())
}

/// The programs to measure, without a baseline that lacks deadlines and labels.
async fn programs(flags: &Flags) -> Result<Vec<Program>> {
    let mut programs = Vec::new();
    for program in flags.programs_with_baseline() {
        let is_baseline = program.kind == Kind::Center && program.path.is_some();
        if is_baseline && !sessions::are_supported(&program).await? {
            println!("\nThe baseline has no deadlines and labels, so the lines below skip it.");
        } else {
            programs.push(program);
        }
    }
    Ok(programs)
}

impl Line {
    /// Measures all rounds. The program that goes first alternates.
    async fn alternate(self, programs: &[Program], nodes: u64, flags: &Flags) -> Result<Figures> {
        let mut programs = programs.to_vec();
        programs.retain(|program| program.kind == Kind::Center || self == Self::Sessions);
        let rounds = match self {
            Self::Sessions | Self::Expiry => flags.rounds,
            // A search has its rounds on stores that are loaded once. The other two lines take minutes.
            Self::Search | Self::Deadlines | Self::Sweep => 1,
        };
        let mut figures = Figures::default();
        for round in 0..rounds {
            for program in &programs {
                let path = program.path.as_deref().unwrap_or("this build".as_ref());
                let server = path.display();
                let measured = self.measure(program, nodes, round, flags).await;
                for figure in measured.with_context(|| format!("measure {server}"))? {
                    eprintln!(
                        "round {round}: {server}: {}: {:.2}",
                        figure.name, figure.value
                    );
                    figures.add(program, figure);
                }
            }
            programs.rotate_left(1);
        }
        Ok(figures)
    }

    /// Measures one program once, on new clusters.
    async fn measure(
        self,
        program: &Program,
        nodes: u64,
        round: u8,
        flags: &Flags,
    ) -> Result<Vec<Figure>> {
        let mut figures = Vec::new();
        match self {
            Self::Sessions => {
                figures = writes::measure(program, nodes, round, flags.seconds).await?
            }
            Self::Search => {
                for keys in &flags.keys {
                    figures.extend(search::measure(program, nodes, *keys, flags).await?);
                }
            }
            Self::Deadlines => {
                for keys in &flags.keys {
                    figures.extend(memory::measure(program, nodes, *keys * 10).await?);
                }
            }
            Self::Expiry => {
                for keys in &flags.keys {
                    figures.extend(expiry::measure(program, nodes, *keys, flags.seconds).await?);
                }
            }
            Self::Sweep => {
                let seconds = f64::from(flags.steady_seconds) / 3.0;
                figures = sweep::measure(program, nodes, seconds).await?;
            }
        }
        Ok(figures)
    }
}
