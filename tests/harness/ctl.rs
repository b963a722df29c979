//! Runs `placement-ctl`. A `line` is its arguments, separated by whitespace; add paths to [`Ctl::command`].

use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::{Server, binary, launch, wait};

const RETRY_DEADLINE: Duration = Duration::from_secs(90);

/// Where `placement-ctl` connects and runs. The default names no center, for commands that need none.
#[derive(Clone, Debug, Default)]
pub struct Ctl {
    /// Variables and not flags, so that a line can override them.
    endpoints: Vec<(&'static str, String)>,
    directory: Option<PathBuf>,
    flags: Vec<String>,
    installation: Option<Installation>,
}

#[derive(Clone, Debug)]
struct Installation {
    directory: PathBuf,
    user: Option<u32>,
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

    /// Adds flags to every line.
    pub fn flags(mut self, flags: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.flags.extend(flags.into_iter().map(Into::into));
        self
    }

    /// Runs the copy in `directory`, with its subdirectory `home` as the only environment, and optionally as another
    /// user.
    pub fn installed(mut self, directory: &Path, user: Option<u32>) -> Self {
        self.installation = Some(Installation {
            directory: directory.to_owned(),
            user,
        });
        self.in_directory(directory)
    }

    /// The command for arguments that may contain whitespace. Panics if the program cannot be built.
    pub fn with_args(&self, arguments: &[&str]) -> Command {
        let mut command = self.command("").expect("placement-ctl builds");
        command.args(arguments);
        command
    }

    /// The command for a line, not yet started.
    pub fn command(&self, line: &str) -> Result<Command> {
        let mut command = launch::isolated(&binary::placement_ctl()?, "PLACEMENT_CTL_");
        if let Some(Installation { directory, user }) = &self.installation {
            command = Command::new(directory.join("placement-ctl"));
            command.env_clear().env("HOME", directory.join("home"));
            if let Some(user) = *user {
                command.uid(user).gid(user);
            }
        }
        command
            .envs(self.endpoints.clone())
            .args(&self.flags)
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

    /// Like [`Ctl::output`], with this standard input.
    pub fn output_with(&self, line: &str, input: &str) -> Result<Output> {
        let mut command = self.command(line)?;
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut child = command.spawn().context("start placement-ctl")?;
        // A command with invalid arguments exits without reading its input.
        let _ = child
            .stdin
            .take()
            .context("a pipe")?
            .write_all(input.as_bytes());
        child.wait_with_output().context("wait for placement-ctl")
    }

    /// Runs a line that may fail. Returns its exit code, and its standard output followed by its standard error.
    pub fn outcome(&self, line: &str) -> Result<(i32, String)> {
        let output = self.output(line)?;
        let printed = String::from_utf8([output.stdout, output.stderr].concat())?;
        Ok((output.status.code().context("an exit code")?, printed))
    }

    /// Runs a line that must succeed. Returns its standard output, followed by its standard error.
    pub fn run(&self, line: &str) -> Result<String> {
        let (code, printed) = self.outcome(line)?;
        ensure!(code == 0, "{line}: {printed}");
        Ok(printed)
    }

    /// [`Ctl::retry`] with the usual deadline.
    pub fn until_ok(&self, line: &str) -> Result<String> {
        self.retry(line, RETRY_DEADLINE)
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
