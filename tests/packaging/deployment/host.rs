//! A host as a container platform prepares it: a working directory, free ports, and an unprivileged user.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use anyhow::{Result, ensure};
use harness::Ctl;
use harness::process::{Process, Signal};
use harness::server::STOP_DEADLINE;
use harness::{binary, launch, ports};
use tempfile::TempDir;

/// User and group of the programs when the tests run as root, which would bypass permission checks.
const NOBODY: u32 = 65_534;

/// A working directory with both programs, `node.toml` and a home directory.
pub struct Host {
    directory: TempDir,
    is_root: bool,
    pub grpc_port: u16,
    pub http_port: u16,
    pub peer_port: u16,
}

impl Host {
    pub fn new() -> Result<Host> {
        // Not in the build directory, which may be closed to other users.
        let directory = TempDir::new()?;
        let [grpc_port, http_port, peer_port] = ports::several()?;
        let host = Host {
            is_root: directory.path().metadata()?.uid() == 0,
            directory,
            grpc_port,
            http_port,
            peer_port,
        };
        let programs = [
            ("placement-center", binary::placement_center()?),
            ("placement-ctl", binary::placement_ctl()?),
        ];
        for (name, program) in programs {
            if fs::hard_link(&program, host.path(name)).is_err() {
                // Copy in a subprocess: a file that any thread here has open for writing cannot be executed.
                succeed(Command::new("cp").arg(program).arg(host.path(name)))?;
            }
        }
        host.volume("", 0o2775)?;
        host.volume("home", 0o2775)?;
        host.configure("")?;
        Ok(host)
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Creates a directory owned by the test user and by the programs' group.
    pub fn volume(&self, name: &str, mode: u32) -> Result<PathBuf> {
        let path = self.path(name);
        fs::create_dir_all(&path)?;
        self.share(&path, mode)?;
        Ok(path)
    }

    /// Gives a file to the group of the programs, as `fsGroup` does.
    pub fn share(&self, path: &Path, mode: u32) -> Result<()> {
        chown(path, None, self.is_root.then_some(NOBODY))?;
        Ok(fs::set_permissions(path, Permissions::from_mode(mode))?)
    }

    /// Writes `node.toml`: the ports, and these lines.
    pub fn configure(&self, lines: &str) -> Result<()> {
        let text = format!(
            "grpc_port = {}\nhttp_port = {}\npeer_port = {}\n{lines}\n",
            self.grpc_port, self.http_port, self.peer_port
        );
        fs::write(self.path("node.toml"), text)?;
        self.share(&self.path("node.toml"), 0o640)
    }

    pub fn command(&self, program: &str) -> Command {
        let mut command = Command::new(self.path(program));
        command.current_dir(self.directory.path());
        command.env_clear().env("HOME", self.path("home"));
        if self.is_root {
            command.uid(NOBODY).gid(NOBODY);
        }
        command
    }

    /// The server with `node.toml`.
    pub fn server(&self) -> Command {
        let mut command = self.command("placement-center");
        command.arg("--conf=node.toml");
        command
    }

    pub fn ctl(&self) -> Ctl {
        Ctl::default()
            .grpc(format!("127.0.0.1:{}", self.grpc_port))
            .http(format!("127.0.0.1:{}", self.http_port))
            .installed(self.directory.path(), self.is_root.then_some(NOBODY))
    }

    /// Starts the server and waits until it serves.
    pub fn serve(&self) -> Result<Process> {
        launch::serve(self.server(), &self.path("output.txt"))
    }
}

/// Stops a server gracefully and returns its output.
pub fn stop(mut server: Process) -> Result<String> {
    server.signal(Signal::Terminate)?;
    ensure!(
        server.wait(STOP_DEADLINE)?.success(),
        "{}",
        server.printed()
    );
    Ok(server.printed())
}

/// Standard output and standard error.
pub fn printed(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned()
}

/// Runs a command that must succeed, and returns what it printed.
pub fn succeed(command: &mut Command) -> Result<String> {
    let output = command.output()?;
    ensure!(output.status.success(), "{command:?}: {}", printed(&output));
    Ok(printed(&output))
}
