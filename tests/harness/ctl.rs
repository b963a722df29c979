//! Runs `placement-ctl`. A `line` is its arguments, separated by whitespace; add paths to [`Ctl::command`].

use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::{Server, binary, launch, wait};

/// Where `placement-ctl` connects and runs. The default names no center, for commands that need none.
#[derive(Clone, Debug, Default)]
pub struct Ctl {
    /// Variables and not flags, so that a line can override them.
    endpoints: Vec<(&'static str, String)>,
    directory: Option<PathBuf>,
}

impl Ctl {
    /// Connects to these members, in this order.
    pub fn of(members: &[&Server]) -> Self {
        let list = |address: fn(&Server) -> String| {
            let addresses: Vec<String> = members.iter().copied().map(address).collect();
            addresses.join(",")
        };
        Self::default()
            .grpc(list(Server::endpoint))
            .http(list(Server::http_endpoint))
    }

    /// Sets the gRPC endpoints, separated by commas.
    pub fn grpc(mut self, endpoints: String) -> Self {
        self.endpoints.push(("PLACEMENT_CTL_ENDPOINT", endpoints));
        self
    }

    /// Sets the HTTP endpoints, separated by commas.
    pub fn http(mut self, endpoints: String) -> Self {
        self.endpoints
            .push(("PLACEMENT_CTL_HTTP_ENDPOINT", endpoints));
        self
    }

    /// Sets the working directory.
    pub fn in_directory(mut self, directory: impl AsRef<Path>) -> Self {
        self.directory = Some(directory.as_ref().to_owned());
        self
    }

    /// The command for a line, not yet started.
    pub fn command(&self, line: &str) -> Result<Command> {
        let mut command = launch::isolated(&binary::placement_ctl()?, "PLACEMENT_CTL_");
        command
            .envs(self.endpoints.clone())
            .args(line.split_whitespace());
        if let Some(directory) = &self.directory {
            command.current_dir(directory);
        }
        Ok(command)
    }

    /// Runs a line that may fail.
    pub fn output(&self, line: &str) -> Result<Output> {
        self.command(line)?.output().context("run placement-ctl")
    }

    /// Runs a line that must succeed. Returns its standard output, followed by its standard error.
    pub fn run(&self, line: &str) -> Result<String> {
        let output = self.output(line)?;
        let printed = String::from_utf8([output.stdout, output.stderr].concat())?;
        ensure!(output.status.success(), "{line}: {printed}");
        Ok(printed)
    }

    /// Repeats a line until it succeeds. Returns its standard output.
    pub fn retry(&self, line: &str, deadline: Duration) -> Result<String> {
        let mut command = self.command(line)?;
        let mut last = None;
        let output = wait::until(line, deadline, || {
            last = command.output().ok();
            last.take_if(|output| output.status.success())
        });
        let output = output.with_context(|| format!("{last:?}"))?;
        Ok(String::from_utf8(output.stdout)?)
    }
}
