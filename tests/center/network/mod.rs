//! The server and its clients in realistic environments: a slow resolver, changing member addresses, preloaded
//! libraries, nginx, and OpenSSL certificates.

mod certificates;
mod lookups;
mod members;
mod moves;
mod openssl;
mod preload;
mod proxy;

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::{Server, wait};

/// Timeout for any step on a busy machine.
const DEADLINE: Duration = Duration::from_secs(60);

/// Runs a program, and returns whether it succeeded and everything it printed.
fn outcome(command: &mut Command) -> Result<(bool, String)> {
    let output = command.output();
    let output =
        output.with_context(|| format!("run {command:?}; `bin/setup.sh test` installs it"))?;
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    Ok((output.status.success(), printed))
}

/// Runs a program that must succeed, and returns what it printed.
fn run(command: &mut Command) -> Result<String> {
    let (succeeded, printed) = outcome(command)?;
    ensure!(succeeded, "{command:?}: {printed}");
    Ok(printed)
}

fn etcdctl(endpoint: &str) -> Command {
    let mut command = Command::new("etcdctl");
    command.env("ETCDCTL_API", "3");
    command.args(["--endpoints", endpoint, "--command-timeout=20s"]);
    command
}

/// An HTTP client that returns error responses too.
fn agent() -> ureq::Agent {
    let config = ureq::Agent::config_builder().http_status_as_error(false);
    let config = config.proxy(None).timeout_global(Some(DEADLINE / 2));
    config.build().into()
}

/// Waits until a server has logged a text.
fn logs(server: &Server, text: &str) -> Result<()> {
    let found = || server.everything_logged().contains(text).then_some(());
    wait::until(text, DEADLINE, found).with_context(|| server.everything_logged())
}
