//! Assignment groups, rules and load balancing with real processes.

mod assignments;
mod edits;
mod load;

use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::{Cluster, binary};

/// Timeout for any step on a busy machine.
const DEADLINE: Duration = Duration::from_secs(120);

/// Runs `placement-ctl` with the words of `line` against one member, and returns what it printed.
pub fn ctl(center: &Cluster, member: u64, line: &str) -> Result<String> {
    let mut command = Command::new(binary::placement_ctl()?);
    command.args(["--http-endpoint", &center.member(member)?.http_url()]);
    let output = command.args(line.split(' ')).output()?;
    let printed = String::from_utf8(output.stdout)? + &String::from_utf8(output.stderr)?;
    ensure!(output.status.success(), "{line}: {printed}");
    Ok(printed)
}
