//! `placement-ctl doctor`: looks at everything that usually goes wrong, and says what to do about it.

mod fleet;
mod here;
mod members;
mod peer_ports;

use std::path::PathBuf;

use clap::Args;
use serde::Serialize;

use super::Error;
use super::center::Center;
use super::output::{Output, printable, table};

pub const EXAMPLES: &str = "\
Examples:
  placement-ctl doctor
  placement-ctl doctor --conf /etc/placement-center/placement-center.toml
  placement-ctl doctor --here --conf config/placement-center.toml";

/// `doctor`
#[derive(Debug, Args)]
pub struct Doctor {
    /// Configuration of the member on this machine: checks it, the disk of its data, and its ports [default:
    /// /etc/placement-center/placement-center.toml, if there is one]
    #[arg(long, value_name = "FILE")]
    pub conf: Option<PathBuf>,
    /// Only this machine, no member is asked
    #[arg(long)]
    pub here: bool,
}

/// How bad it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Verdict {
    /// As it should be.
    Good,
    /// Works, and will not for long, or not well.
    Warning,
    /// Does not work.
    Bad,
    /// Could not be found out.
    Unknown,
}

/// One thing that was looked at.
#[derive(Debug, Serialize)]
pub struct Finding {
    what: &'static str,
    verdict: Verdict,
    found: String,
    /// Empty when nothing is to be done.
    todo: String,
}

impl Finding {
    fn new(what: &'static str, verdict: Verdict, found: impl Into<String>) -> Finding {
        Finding {
            what,
            verdict,
            found: found.into(),
            todo: String::new(),
        }
    }

    fn good(what: &'static str, found: impl Into<String>) -> Finding {
        Finding::new(what, Verdict::Good, found)
    }

    /// What to do about it.
    fn advise(mut self, todo: impl Into<String>) -> Finding {
        self.todo = todo.into();
        self
    }
}

/// Looks at this machine, the members, and the clusters of brokers; exit code 1 when anything is bad.
pub async fn run(center: &Center, output: &Output, doctor: &Doctor) -> Result<(), Error> {
    let mut findings = here::look(doctor.conf.as_deref(), !doctor.here);
    if !doctor.here {
        let client = center.client()?.with_one_timeout();
        // In parallel: a member that hangs uses up the time of whatever waits for it.
        let own = client.clone();
        let fleet = tokio::task::spawn_blocking(move || fleet::look(&own));
        findings.extend(members::look(&client).await);
        findings.extend(fleet.await.map_err(|error| Error::Runtime(error.into()))?);
    }
    output.print(&findings, |findings| text(findings))?;
    let bad = findings
        .iter()
        .filter(|finding| finding.verdict == Verdict::Bad);
    match bad.count() {
        0 => Ok(()),
        count => Err(Error::Unwell(count)),
    }
}

fn text(findings: &[Finding]) -> String {
    let rows = findings.iter().map(|finding| {
        let verdict = match finding.verdict {
            Verdict::Good => "good",
            Verdict::Warning => "WARNING",
            Verdict::Bad => "BAD",
            Verdict::Unknown => "?",
        };
        vec![
            verdict.to_owned(),
            finding.what.to_owned(),
            finding.found.clone(),
        ]
    });
    let mut text = table(&["", "WHAT", "FOUND"], rows);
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
