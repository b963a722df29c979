//! Installation tests: the introductory documents, the packages, and the monitoring configuration.

mod documents;
mod monitoring;
mod package;

use std::process::{Command, Output};

use anyhow::{Result, ensure};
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

/// Says why a test cannot run when one of these programs is missing.
fn lacks(programs: &[&str]) -> bool {
    let missing = programs
        .iter()
        .find(|name| binary::installed(name).is_none());
    if let Some(name) = missing {
        println!("skipped: {name} is not installed here");
    }
    missing.is_some()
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

/// A shell with a network, processes and ports of its own, which all end with it. `None`: not possible here.
fn isolated_shell() -> Option<Command> {
    if lacks(&["unshare", "ip", "bash"]) {
        return None;
    }
    for shell in [isolated, isolated_as_user] as [fn() -> Command; 2] {
        let tried = shell().args(["ip", "link", "set", "lo", "up"]).output();
        if tried.is_ok_and(|output| output.status.success()) {
            return Some(shell());
        }
    }
    println!("skipped: no namespaces here");
    None
}
