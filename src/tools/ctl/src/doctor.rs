//! `placement-ctl doctor`: diagnoses common problems and suggests remedies.

mod access;
mod backups;
mod certificates;
mod fleet;
mod formation;
pub mod here;
mod members;
mod peer_ports;
mod rotation;
mod space;

use std::path::PathBuf;

use clap::Args;
use serde::Serialize;

use super::Error;
use super::center::Center;
use super::output::{Output, printable, table};
use super::status::centers;

pub const EXAMPLES: &str = "\
Examples:
  placement-ctl doctor
  placement-ctl doctor --conf /etc/placement-center/placement-center.toml
  placement-ctl doctor --here --conf config/placement-center.toml";

/// `doctor`
#[derive(Debug, Args)]
pub struct Doctor {
    /// Configuration of the local member; also checks its data disk and ports [default:
    /// /etc/placement-center/placement-center.toml, if it exists]
    #[arg(long, value_name = "FILE")]
    pub conf: Option<PathBuf>,
    /// Check only this machine, without contacting any member
    #[arg(long)]
    pub here: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum CheckResult {
    /// No problem.
    Good,
    /// Works, but is degraded or at risk.
    Warning,
    /// Does not work.
    Bad,
    /// Could not be determined.
    Unknown,
}

/// One check and its result.
#[derive(Debug, Serialize)]
pub struct Finding {
    what: &'static str,
    #[serde(rename = "verdict")]
    outcome: CheckResult,
    found: String,
    /// The suggested remedy; empty if none is needed.
    todo: String,
}

impl Finding {
    fn new(what: &'static str, outcome: CheckResult, found: impl Into<String>) -> Finding {
        Finding {
            what,
            outcome,
            found: found.into(),
            todo: String::new(),
        }
    }

    fn good(what: &'static str, found: impl Into<String>) -> Finding {
        Finding::new(what, CheckResult::Good, found)
    }

    /// Sets the remedy.
    fn advise(mut self, todo: impl Into<String>) -> Finding {
        self.todo = todo.into();
        self
    }
}

/// Checks this machine, the members and the broker clusters. Fails if any check is bad.
pub async fn run(center: &Center, output: &Output, doctor: &Doctor) -> Result<(), Error> {
    let mut findings = here::check(doctor.conf.as_deref(), !doctor.here);
    if !doctor.here {
        let client = center.client()?.with_one_timeout();
        // In parallel, because a hung member uses up the timeout of every check behind it.
        let own = client.clone();
        let fleet = tokio::task::spawn_blocking(move || fleet::check(&own));
        let own = client.clone();
        let split = tokio::task::spawn_blocking(move || centers::split_of_endpoints(&own));
        let members = members::check(&client).await;
        let split = split.await.map_err(|error| Error::Runtime(error.into()))?;
        findings.extend(split.map(|found| {
            Finding::new("endpoints", CheckResult::Bad, found).advise(centers::REMEDY)
        }));
        findings.extend(members);
        findings.extend(fleet.await.map_err(|error| Error::Runtime(error.into()))?);
    }
    output.print(&findings, |findings| text(findings))?;
    let bad = findings
        .iter()
        .filter(|finding| finding.outcome == CheckResult::Bad);
    match bad.count() {
        0 => Ok(()),
        count => Err(Error::ChecksFailed(count)),
    }
}

fn text(findings: &[Finding]) -> String {
    let rows = findings.iter().map(|finding| {
        let outcome = match finding.outcome {
            CheckResult::Good => "good",
            CheckResult::Warning => "WARNING",
            CheckResult::Bad => "BAD",
            CheckResult::Unknown => "?",
        };
        vec![
            outcome.to_owned(),
            finding.what.to_owned(),
            finding.found.clone(),
        ]
    });
    let mut text = table(&["", "CHECK", "RESULT"], rows);
    let advice = findings.iter().filter(|finding| !finding.todo.is_empty());
    for (number, finding) in (1..).zip(advice) {
        let before = if number == 1 { "\n\nWhat to do:" } else { "" };
        text.push_str(&format!(
            "{before}\n{number}. {}: {}",
            finding.what,
            printable(&finding.todo)
        ));
    }
    text
}
