//! Three processes of `tiny_broker` or `tiny_store` that reach each other and a center directly, so that the port of a
//! killed one refuses connections.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::Value;
use tempfile::TempDir;

use crate::process::Process;
use crate::{Cluster, Ctl, binary, ports, wait};

/// The ids of the brokers.
pub const NODES: [u32; 3] = [1, 2, 3];
/// The name of the group.
pub const GROUP: &str = "orders";
const DEADLINE: Duration = Duration::from_secs(120);

/// The brokers with their center. Dropping it kills them and removes their data.
#[derive(Debug)]
pub struct Examples {
    processes: BTreeMap<u32, Process>,
    /// The center.
    pub center: Cluster,
    program: PathBuf,
    /// Each broker's ports for clients and for replication.
    ports: BTreeMap<u32, [u16; 2]>,
    dir: TempDir,
}

impl Examples {
    /// Starts the brokers, and waits until a new group of `shards` is in sync. Nothing is rebalanced.
    pub fn start(center: Cluster, program: PathBuf, shards: u32) -> Result<Examples> {
        let ports = NODES.into_iter().map(|node| Ok((node, ports::several()?)));
        let mut examples = Examples {
            processes: BTreeMap::new(),
            center,
            program,
            ports: ports.collect::<Result<_>>()?,
            dir: TempDir::new_in(binary::scratch()?)?,
        };
        NODES
            .into_iter()
            .try_for_each(|node| examples.spawn(node))?;
        let ctl = examples.ctl()?;
        ctl.retry(&format!("group create {GROUP} --shards {shards}"), DEADLINE)?;
        ctl.retry("cluster balance manual", DEADLINE)?;
        examples.await_replicas()?;
        Ok(examples)
    }

    /// Starts a broker, on its data if it has any.
    pub fn spawn(&mut self, node: u32) -> Result<()> {
        let [_, replication] = self.ports[&node];
        let mut command = Command::new(&self.program);
        command
            .args(["--node", &node.to_string(), "--listen", &self.address(node)])
            .args(["--replication", &format!("127.0.0.1:{replication}")])
            .args(["--center", &self.center.urls().join(","), "--data"])
            .arg(self.dir.path().join(node.to_string()));
        let output = self.dir.path().join(format!("{node}.out"));
        let process = Process::spawn(&format!("broker {node}"), command, &output)?;
        self.processes.insert(node, process);
        Ok(())
    }

    /// The last process of a broker. Its output follows that of the earlier ones.
    pub fn process(&mut self, node: u32) -> Result<&mut Process> {
        self.processes.get_mut(&node).context("a broker")
    }

    /// Where clients reach a broker.
    pub fn address(&self, node: u32) -> String {
        format!("127.0.0.1:{}", self.ports[&node][0])
    }

    /// `placement-ctl` for all members.
    pub fn ctl(&self) -> Result<Ctl> {
        self.center.ctl(&self.center.ids())
    }

    /// The JSON that a command prints.
    pub fn show(&self, line: &str) -> Result<Value> {
        Ok(serde_json::from_str(
            &self.ctl()?.run(&format!("{line} -o json"))?,
        )?)
    }

    /// The broker that leads the most shards.
    pub fn busiest(&self) -> Result<u32> {
        let leaders = NODES.into_iter().map(|node| {
            let count = self.show(&format!("broker show {node}"))?["leaders"].as_u64();
            Ok((count.context("a number of leaderships")?, node))
        });
        Ok(leaders
            .collect::<Result<Vec<_>>>()?
            .into_iter()
            .max()
            .context("a broker")?
            .1)
    }

    /// Waits until all shards are writable and have all their replicas in sync.
    pub fn await_replicas(&self) -> Result<()> {
        let is_whole = |health: &Value| {
            health["writable"] == health["shards"] && health["under_replicated"] == 0
        };
        let whole = || self.show("cluster health").ok().filter(is_whole).map(drop);
        wait::until("full replication", DEADLINE, whole)
            .with_context(|| format!("{:?}", self.show("cluster health")))
    }

    /// How often a broker has registered.
    pub fn registrations(&self, node: u32) -> usize {
        self.processes[&node]
            .printed()
            .matches("registered, epoch")
            .count()
    }

    /// Starts a broker again, and waits until it has registered.
    pub fn restart(&mut self, node: u32) -> Result<()> {
        let before = self.registrations(node);
        self.spawn(node)?;
        wait::until("a registration", DEADLINE, || {
            (self.registrations(node) > before).then_some(())
        })
    }
}
