//! A real placement-center or etcd process with its own data directory and ports.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use tempfile::TempDir;

use crate::clock::Clock;
use crate::packets::Host;
use crate::ports::{self, Ports};
use crate::process::{Process, Signal};
use crate::settings::{self, Member, Origin};
use crate::{Ctl, binary, launch};

/// Timeout for a server to become ready; generous, because tests share the machine.
pub const START_DEADLINE: Duration = Duration::from_secs(60);

/// Timeout for a graceful shutdown.
pub const STOP_DEADLINE: Duration = Duration::from_secs(20);

/// A server implementation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The placement center of this workspace.
    Center,
    /// The installed etcd.
    Etcd,
}

impl Kind {
    /// The server under test: placement-center, or etcd with `SUITE_SUBJECT=etcd`. The latter validates the tests
    /// themselves: etcd must pass everything that is not an extension.
    pub fn subject() -> Self {
        match std::env::var("SUITE_SUBJECT").as_deref() {
            Ok("etcd") => Self::Etcd,
            _ => Self::Center,
        }
    }

    /// The name for tables and messages.
    pub fn name(self) -> &'static str {
        match self {
            Self::Center => "placement-center",
            Self::Etcd => "etcd",
        }
    }
}

/// Server options.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// Directory for data and logs; a temporary one by default.
    pub dir: Option<PathBuf>,
    /// Extra lines for the TOML configuration file, tables included. For etcd, those that start with `--` are flags.
    pub config: String,
    /// Its cluster membership; a single-member cluster by default.
    pub member: Option<Member>,
    /// Give it a wall clock that [`Server::clock`] controls.
    pub clock: bool,
    /// Environment variables for a placement center.
    pub environment: Vec<(&'static str, String)>,
    /// Another binary to run, such as a released placement center or a newer etcd.
    pub program: Option<PathBuf>,
}

/// A running server. Dropping it kills the process and removes its temporary directory.
#[derive(Debug)]
pub struct Server {
    // Dropped before the directory.
    process: Process,
    kind: Kind,
    options: Options,
    ports: Ports,
    dir: PathBuf,
    _temporary: Option<TempDir>,
}

impl Server {
    /// Starts placement-center on a fresh directory and waits until it is ready.
    pub fn center() -> Result<Self> {
        Self::start(Kind::Center, Options::default())
    }

    /// Starts the server under test; see [`Kind::subject`].
    pub fn subject() -> Result<Self> {
        Self::start(Kind::subject(), Options::default())
    }

    /// Starts etcd on a fresh directory and waits until it is ready.
    pub fn etcd() -> Result<Self> {
        Self::start(Kind::Etcd, Options::default())
    }

    /// Starts a server and waits until it is ready.
    pub fn start(kind: Kind, options: Options) -> Result<Self> {
        let mut server = Self::begin(kind, options)?;
        server.ready()?;
        Ok(server)
    }

    /// Starts a server without waiting: a cluster member becomes ready only once a quorum runs.
    pub fn begin(kind: Kind, options: Options) -> Result<Self> {
        Self::begin_with(kind, options, None)
    }

    /// Like [`Server::begin`], on given ports.
    pub fn begin_on(kind: Kind, options: Options, ports: Ports) -> Result<Self> {
        Self::begin_with(kind, options, Some(ports))
    }

    fn begin_with(kind: Kind, options: Options, chosen: Option<Ports>) -> Result<Self> {
        let temporary = match options.dir {
            Some(_) => None,
            None => {
                Some(TempDir::new_in(binary::scratch()?).context("make a directory for a server")?)
            }
        };
        let dir = match (&options.dir, &temporary) {
            (Some(dir), _) => dir.clone(),
            (None, Some(temporary)) => temporary.path().to_path_buf(),
            (None, None) => bail!("a server has no directory"),
        };
        let ports = match (chosen, ports::before(kind, &dir)?) {
            (Some(ports), _) | (None, Some(ports)) => ports,
            (None, None) => ports::free(kind)?,
        };
        let process = spawn(kind, &dir, &options, ports)?;
        Ok(Self {
            process,
            kind,
            options,
            ports,
            dir,
            _temporary: temporary,
        })
    }

    /// Waits until it is ready.
    pub fn ready(&mut self) -> Result<()> {
        let url = match self.kind {
            Kind::Center => format!("{}/readyz", self.http_url()),
            Kind::Etcd => format!("{}/health", self.http_url()),
        };
        launch::wait_until_ready(&mut self.process, &url)
    }

    /// Restarts it on its data and returns the time until it was ready.
    pub fn restart(&mut self) -> Result<Duration> {
        self.kill()?;
        let start = Instant::now();
        self.respawn()?;
        self.ready()?;
        Ok(start.elapsed())
    }

    /// Restarts it without waiting for readiness.
    pub fn respawn(&mut self) -> Result<()> {
        self.kill()?;
        self.process = spawn(self.kind, &self.dir, &self.options, self.ports)?;
        Ok(())
    }

    /// Changes a member's cluster token for its next start.
    pub fn set_token(&mut self, token: &str) {
        if let Some(member) = &mut self.options.member {
            member.token = token.to_owned();
        }
    }

    /// Replaces [`Options::config`] for the server's next start.
    pub fn set_config(&mut self, config: String) {
        self.options.config = config;
    }

    /// Selects the build of the placement center for its next start; `None` is this workspace's.
    pub fn set_program(&mut self, program: Option<PathBuf>) {
        self.options.program = program;
    }

    /// The server implementation.
    pub fn kind(&self) -> Kind {
        self.kind
    }

    /// The process, for signals and output.
    pub fn process(&mut self) -> &mut Process {
        &mut self.process
    }

    /// The process id.
    pub fn pid(&self) -> u32 {
        self.process.pid()
    }

    /// Kills it with SIGKILL.
    pub fn kill(&mut self) -> Result<()> {
        self.process.kill()
    }

    /// Sends SIGTERM and waits for it to exit.
    pub fn stop(&mut self) -> Result<ExitStatus> {
        self.process.signal(Signal::Terminate)?;
        self.process.wait(STOP_DEADLINE)
    }

    /// `http://host:port` of the gRPC listener.
    pub fn url(&self) -> String {
        format!("http://{}", self.endpoint())
    }

    /// `host:port` of the gRPC listener.
    pub fn endpoint(&self) -> String {
        format!("127.0.0.1:{}", self.ports.grpc)
    }

    /// `host:port` of the HTTP listener (etcd serves both on one port).
    pub fn http_endpoint(&self) -> String {
        format!("127.0.0.1:{}", self.ports.http)
    }

    /// `http://host:port` of the HTTP listener.
    pub fn http_url(&self) -> String {
        format!("http://{}", self.http_endpoint())
    }

    /// `placement-ctl` for this server, in its directory.
    pub fn ctl(&self) -> Ctl {
        Ctl::of(&[self]).in_directory(&self.dir)
    }

    /// The port on which other members reach it.
    pub fn peer_port(&self) -> u16 {
        self.ports.peer
    }

    /// The server's ports, by which its packets can be dropped.
    pub fn host(&self) -> Host {
        Host::new([self.ports.grpc, self.ports.http, self.ports.peer])
    }

    /// The directory that holds `data`, `log` and the configuration.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Its wall clock; effective only with [`Options::clock`].
    pub fn clock(&self) -> Clock {
        Clock::of(&self.dir)
    }

    /// The data directory.
    pub fn data(&self) -> PathBuf {
        self.dir.join("data")
    }

    /// The configuration file of the placement center.
    pub fn config_file(&self) -> PathBuf {
        settings::file(&self.dir)
    }

    /// The process output followed by all its log files.
    pub fn everything_logged(&self) -> String {
        let mut text = self.process.printed();
        let files = fs::read_dir(self.dir.join("log"))
            .into_iter()
            .flatten()
            .flatten();
        for file in files {
            if let Ok(bytes) = fs::read(file.path()) {
                text.push_str(&String::from_utf8_lossy(&bytes));
            }
        }
        text
    }
}

/// A command line that runs the placement center with `config`.
pub fn center_command(config: &Path) -> Result<Command> {
    Ok(command_of(&binary::placement_center()?, config))
}

/// Like [`center_command`], for any build of the server.
pub fn command_of(program: &Path, config: &Path) -> Command {
    let mut command = launch::isolated(program, launch::SETTINGS_PREFIX);
    command.arg("--conf").arg(config);
    command
}

fn spawn(kind: Kind, dir: &Path, options: &Options, ports: Ports) -> Result<Process> {
    let command = match kind {
        Kind::Center => {
            settings::write(dir, options, ports)?;
            let mut command = match &options.program {
                Some(program) => command_of(program, &settings::file(dir)),
                None => center_command(&settings::file(dir))?,
            };
            command.envs(options.environment.clone());
            if options.clock {
                command.envs(Clock::of(dir).environment()?);
            }
            command
        }
        Kind::Etcd => etcd_command(dir, options, ports)?,
    };
    Process::spawn(kind.name(), command, &output_file(dir))
}

fn etcd_command(dir: &Path, options: &Options, ports: Ports) -> Result<Command> {
    let member = options.member.as_ref();
    let program = match &options.program {
        Some(program) => program.clone(),
        None => binary::require("etcd")?,
    };
    let client = format!("http://127.0.0.1:{}", ports.grpc);
    let peer = format!("http://127.0.0.1:{}", ports.peer);
    let name = format!("node{}", member.map_or(1, |member| member.node_id));
    let initial_members = match member.map(|member| &member.origin) {
        None => format!("{name}={peer}"),
        Some(Origin::Initial(initial_members)) => {
            let named = |(id, address)| format!("node{id}=http://{address}");
            initial_members
                .iter()
                .map(named)
                .collect::<Vec<_>>()
                .join(",")
        }
        Some(Origin::Joiner(_) | Origin::Configured) => bail!("etcd does not join by itself"),
    };
    let mut command = Command::new(program);
    command
        .args(["--name", &name, "--data-dir"])
        .arg(dir.join("data"))
        .args([
            "--listen-client-urls",
            &client,
            "--advertise-client-urls",
            &client,
        ])
        .args([
            "--listen-peer-urls",
            &peer,
            "--initial-advertise-peer-urls",
            &peer,
        ])
        .args(["--initial-cluster", &initial_members, "--logger", "zap"])
        // The center's default quota.
        .args(["--quota-backend-bytes", "8589934592"])
        .args(["--log-outputs", "stderr"])
        .args(options.config.lines().filter(|line| line.starts_with("--")));
    Ok(command)
}

fn output_file(dir: &Path) -> PathBuf {
    dir.join("output.txt")
}
