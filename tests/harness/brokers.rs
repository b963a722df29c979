//! Runs example brokers and their clients as real processes.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

use crate::process::{Process, Signal};
use crate::server::Kind;
use crate::{Cluster, binary, ports};

/// Timeout for a broker client to exit.
const CLIENT_DEADLINE: Duration = Duration::from_secs(120);

/// The cluster name that the brokers register under; its kind is `example`.
pub const CLUSTER: &str = "test";

/// Running brokers. Dropping it kills them and removes their data.
#[derive(Debug)]
pub struct Brokers {
    // Dropped before the directory.
    processes: BTreeMap<u32, Process>,
    racks_and_ports: BTreeMap<u32, (String, u16)>,
    /// The members that brokers and clients started from now on connect to, separated by commas.
    pub center: String,
    /// The cluster name to register under; [`CLUSTER`] by default.
    pub cluster: String,
    /// Extra flags for brokers started from now on.
    pub flags: Vec<String>,
    /// The program of the brokers started from now on, if it is not this build's example.
    pub program: Option<PathBuf>,
    dir: TempDir,
}

impl Brokers {
    /// An empty set of brokers that will connect to `center`.
    pub fn under(center: &Cluster) -> Result<Self> {
        Ok(Self {
            processes: BTreeMap::new(),
            racks_and_ports: BTreeMap::new(),
            center: center.urls().join(","),
            cluster: CLUSTER.to_owned(),
            flags: Vec::new(),
            program: None,
            dir: TempDir::new_in(binary::scratch()?).context("make a directory for brokers")?,
        })
    }

    /// Starts a broker in a rack for the first time.
    pub fn add(&mut self, node: u32, rack: &str) -> Result<()> {
        let port = ports::free(Kind::Center)?.grpc;
        self.racks_and_ports.insert(node, (rack.to_owned(), port));
        self.start(node)
    }

    /// Restarts a stopped broker on its existing data.
    pub fn start(&mut self, node: u32) -> Result<()> {
        let (rack, port) = self
            .racks_and_ports
            .get(&node)
            .context("a broker that was added")?;
        let mut command = self.command("serve")?;
        command
            .args(["--node", &node.to_string(), "--rack", rack])
            .args(["--listen", &format!("127.0.0.1:{port}")])
            .arg("--data")
            .arg(self.data(node))
            .args(&self.flags);
        let output = self.dir.path().join(format!("broker{node}.out"));
        let process = Process::spawn(&format!("broker {node}"), command, &output)?;
        self.processes.insert(node, process);
        Ok(())
    }

    /// The data directory of a broker.
    pub fn data(&self, node: u32) -> PathBuf {
        self.dir.path().join(format!("broker{node}"))
    }

    /// The numbers of the shards of a group that acknowledge a write.
    pub fn probe(&self, group: &str) -> Result<Vec<u32>> {
        let mut command = self.command("probe")?;
        command.args(["--group", group]);
        let printed = run("probe", command, &self.dir.path().join("probe.out"))?;
        let (_, list) = printed.rsplit_once(": ").context("a list of shards")?;
        Ok(serde_json::from_str(list)?)
    }

    /// Checks that every record acknowledged to the group's last load is still served.
    pub fn check(&self, group: &str) -> Result<String> {
        let mut check = self.command("check")?;
        check.arg("--acknowledged").arg(self.acknowledged(group));
        run("check", check, &self.dir.path().join("check.out"))
    }

    /// The file in which a load on a group lists the acknowledged records.
    pub fn acknowledged(&self, group: &str) -> PathBuf {
        self.dir.path().join(format!("acknowledged-{group}"))
    }

    /// Kills a broker with SIGKILL.
    pub fn kill(&mut self, node: u32) -> Result<()> {
        self.process(node)?.kill()
    }

    /// Sends SIGTERM to a broker and waits for it to exit.
    pub fn stop(&mut self, node: u32, deadline: Duration) -> Result<ExitStatus> {
        let process = self.process(node)?;
        process.signal(Signal::Terminate)?;
        process.wait(deadline)
    }

    pub fn process(&mut self, node: u32) -> Result<&mut Process> {
        let process = self.processes.get_mut(&node);
        process.with_context(|| format!("there is no broker {node}"))
    }

    /// Creates a group once all added brokers are serving.
    pub fn create_group(&self, name: &str, shards: u32) -> Result<()> {
        let mut command = self.command("create")?;
        command
            .args(["--group", name, "--shards", &shards.to_string()])
            .args(["--brokers", &self.racks_and_ports.len().to_string()]);
        run("create", command, &self.dir.path().join("create.out")).map(drop)
    }

    /// Starts a member of a consumer group, which appends its records to [`Brokers::consumed`].
    pub fn consume(&self, group: &str, name: &str) -> Result<Process> {
        let mut command = self.command("consume")?;
        command
            .args(["--group", group, "--name", name, "--consumed"])
            .arg(self.consumed(name));
        Process::spawn("consume", command, &self.dir.path().join("consume.out"))
    }

    /// The file with the records that a consumer group has read.
    pub fn consumed(&self, name: &str) -> PathBuf {
        self.dir.path().join(format!("consumed-{name}"))
    }

    /// Starts writing records to a group.
    pub fn load(&self, group: &str, clients: usize) -> Result<Load> {
        self.load_with(group, &["--clients", &clients.to_string()])
    }

    /// Starts writing records to a group, with these flags of `broker load`.
    pub fn load_with(&self, group: &str, flags: &[&str]) -> Result<Load> {
        let acknowledged = self.acknowledged(group);
        let mut command = self.command("load")?;
        command
            .args(["--group", group])
            .args(flags)
            .arg("--acknowledged")
            .arg(&acknowledged);
        let process = Process::spawn("load", command, &self.dir.path().join("load.out"))?;
        let mut check = self.command("check")?;
        check.arg("--acknowledged").arg(acknowledged);
        Ok(Load {
            process,
            check,
            output: self.dir.path().join("check.out"),
        })
    }

    /// A subcommand of the example, for this center and cluster.
    pub fn command(&self, name: &str) -> Result<Command> {
        let program = self.program.clone().filter(|_| name == "serve");
        let mut command = Command::new(program.map_or_else(|| binary::example("broker"), Ok)?);
        command.args([name, "--center", &self.center, "--cluster", &self.cluster]);
        Ok(command)
    }
}

/// Runs a client to completion and returns its output.
fn run(name: &str, command: Command, output: &Path) -> Result<String> {
    let mut process = Process::spawn(name, command, output)?;
    let status = process.wait(CLIENT_DEADLINE)?;
    let printed = process.printed();
    ensure!(status.success(), "{name}: {status}\n{printed}");
    Ok(printed)
}

/// Clients that write records and remember which were acknowledged.
#[derive(Debug)]
pub struct Load {
    process: Process,
    check: Command,
    output: PathBuf,
}

impl Load {
    /// Stops the load without verification and returns its output.
    pub fn stop(&mut self) -> Result<String> {
        self.process.signal(Signal::Terminate)?;
        let status = self.process.wait(CLIENT_DEADLINE)?;
        let printed = self.process.printed();
        ensure!(status.success(), "load: {status}\n{printed}");
        Ok(printed)
    }

    /// Stops the load and verifies that every acknowledged record survives. Returns the output of both steps.
    pub fn finish(mut self) -> Result<String> {
        let printed = self.stop()?;
        Ok(printed + &run("check", self.check, &self.output)?)
    }
}
