//! Starts a placement center and waits for it. [`crate::Server`] adds a directory, ports and a configuration; tests of
//! those three bring their own command.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail};

use crate::process::Process;
use crate::server::START_DEADLINE;
use crate::{binary, wait};

/// The start of the name of every variable that configures the server.
pub(crate) const SETTINGS_PREFIX: &str = "PLACEMENT_CENTER_";

const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// The server under test, without arguments.
pub fn command() -> Result<Command> {
    Ok(isolated(&binary::placement_center()?, SETTINGS_PREFIX))
}

/// A command that inherits no variable with this prefix, so that the developer's settings do not reach a test.
pub(crate) fn isolated(program: &Path, prefix: &str) -> Command {
    let mut command = Command::new(program);
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with(prefix) {
            command.env_remove(name);
        }
    }
    command
}

/// Starts a server without waiting. Its output replaces the file `output`.
pub fn begin(command: Command, output: &Path) -> Result<Process> {
    fs::write(output, "").context("clear the server's output")?;
    Process::spawn("placement-center", command, output)
}

/// Starts a server and waits until it announces its addresses.
pub fn serve(command: Command, output: &Path) -> Result<Process> {
    let mut process = begin(command, output)?;
    wait_for(&mut process, |printed| {
        printed.contains(" serving: gRPC http")
    })?;
    Ok(process)
}

/// Waits until the readiness endpoint at `url` succeeds.
pub fn wait_until_ready(process: &mut Process, url: &str) -> Result<()> {
    let agent: ureq::Agent = ureq::Agent::config_builder()
        .timeout_global(Some(PROBE_TIMEOUT))
        .build()
        .into();
    // A TLS-only server cannot be probed without a certificate, so rely on its log.
    wait_for(process, |printed| {
        printed.contains("serving: gRPC https://") || agent.get(url).call().is_ok()
    })
}

/// Polls `is_ready` with the output so far. Fails when the process exits or the deadline passes.
fn wait_for(process: &mut Process, is_ready: impl Fn(&str) -> bool) -> Result<()> {
    let outcome = wait::until("the server to serve", START_DEADLINE, || {
        if let Ok(Some(status)) = process.ended() {
            return Some(Err(status));
        }
        is_ready(&process.printed()).then_some(Ok(()))
    });
    if let Err(status) = outcome.with_context(|| process.printed())? {
        bail!(
            "the server exited during startup, {status}:\n{}",
            process.printed()
        );
    }
    Ok(())
}
