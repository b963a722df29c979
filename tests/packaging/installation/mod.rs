//! Installation tests: the introductory documents, the packages, and the monitoring configuration.

mod documents;
mod monitoring;
mod package;

use std::process::{Command, Output};

use anyhow::{Result, bail, ensure};
use harness::binary;

/// Checks that a command succeeded and returns its standard output.
fn printed(output: &Output) -> Result<String> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let (out, stderr) = (text(&output.stdout), text(&output.stderr));
    ensure!(
        output.status.success(),
        "{}\n{out}\n{stderr}",
        output.status
    );
    Ok(out)
}

fn isolated() -> Command {
    let mut command = Command::new("unshare");
    command.args(["--net", "--pid", "--fork", "--kill-child", "--mount-proc"]);
    command
}

fn isolated_as_user() -> Command {
    let mut command = isolated();
    command.arg("--map-root-user");
    command
}

/// A command prefix that runs its arguments in new network and PID namespaces, which end with it.
fn isolated_shell() -> Result<Command> {
    binary::require("unshare")?;
    binary::require("ip")?;
    for shell in [isolated, isolated_as_user] as [fn() -> Command; 2] {
        let tried = shell().args(["ip", "link", "set", "lo", "up"]).output();
        if tried.is_ok_and(|output| output.status.success()) {
            return Ok(shell());
        }
    }
    bail!("this machine does not allow network and PID namespaces")
}
