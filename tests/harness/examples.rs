//! Three processes of `tiny_broker` or `tiny_store` that reach each other and a center directly, so that the port of a
//! killed one refuses connections.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::Value;
use tempfile::TempDir;

use crate::packets::{Host, Packets};
use crate::process::Process;
use crate::{Cluster, Ctl, Server, binary, ports, wait};

pub const NODES: [u32; 3] = [1, 2, 3];
/// The name of the group.
pub const GROUP: &str = "orders";
const DEADLINE: Duration = Duration::from_secs(120);

/// How the brokers and `placement-ctl` are started.
#[derive(Debug, Default)]
pub struct Setup {
    /// The program of the brokers.
    pub program: PathBuf,
    /// The brokers that run another one.
    pub other_programs: BTreeMap<u32, PathBuf>,
    /// Extra flags of the brokers.
    pub broker_flags: Vec<String>,
    /// Extra flags of `placement-ctl`.
    pub ctl_flags: Vec<String>,
    /// The network in which each broker gets a host.
    pub packets: Option<Packets>,
}

/// The brokers with their center. Dropping it kills them and removes their data.
#[derive(Debug)]
pub struct Examples {
    processes: BTreeMap<u32, Process>,
    pub center: Cluster,
    setup: Setup,
    /// Each broker's ports for clients and for replication.
    ports: BTreeMap<u32, [u16; 2]>,
    dir: TempDir,
}

impl Examples {
    /// Starts the brokers, and waits until a new group of `shards` is in sync. Nothing is rebalanced.
    pub fn start(center: Cluster, program: PathBuf, shards: u32) -> Result<Examples> {
        let setup = Setup {
            program,
            ..Setup::default()
        };
        Examples::start_with(center, setup, shards)
    }

    /// Like [`Examples::start`], with more choices.
    pub fn start_with(center: Cluster, setup: Setup, shards: u32) -> Result<Examples> {
        let mut examples = Examples {
            processes: BTreeMap::new(),
            center,
            setup,
            ports: BTreeMap::new(),
            dir: TempDir::new_in(binary::scratch()?)?,
        };
        NODES.into_iter().try_for_each(|node| examples.add(node))?;
        let ctl = examples.ctl()?;
        ctl.retry(&format!("group create {GROUP} --shards {shards}"), DEADLINE)?;
        ctl.retry("cluster balance manual", DEADLINE)?;
        examples.await_replicas()?;
        Ok(examples)
    }

    /// Starts a broker for the first time.
    pub fn add(&mut self, node: u32) -> Result<()> {
        self.ports.insert(node, ports::several()?);
        self.spawn(node)
    }

    /// Starts a broker, on its data if it has any.
    pub fn spawn(&mut self, node: u32) -> Result<()> {
        let [_, replication] = self.ports[&node];
        let members = self.center.ids().into_iter();
        let members = members.map(|id| self.center.member(id).map(Server::endpoint));
        let members = members.collect::<Result<Vec<_>>>()?;
        let other_program = self.setup.other_programs.get(&node);
        let mut command = Command::new(other_program.unwrap_or(&self.setup.program));
        if let Some(packets) = &self.setup.packets {
            packets.place(&mut command, &self.host(node))?;
        }
        command
            .args(["--node", &node.to_string(), "--listen", &self.address(node)])
            .args(["--replication", &format!("127.0.0.1:{replication}")])
            .args(&self.setup.broker_flags)
            .args(["--center", &members.join(","), "--data"])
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

    /// The host of a broker in [`Setup::packets`].
    pub fn host(&self, node: u32) -> Host {
        Host::new(self.ports[&node])
    }

    /// How often all brokers together have printed a text.
    pub fn count_printed(&self, text: &str) -> usize {
        let count = |process: &Process| process.printed().matches(text).count();
        self.processes.values().map(count).sum()
    }

    /// `placement-ctl` for all members.
    pub fn ctl(&self) -> Result<Ctl> {
        let ctl = self.center.ctl(&self.center.ids())?;
        Ok(ctl.flags(&self.setup.ctl_flags))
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

    /// Waits until all replicas are in sync after a broker's fault, and clears any suspicion against it.
    pub fn recover(&self, node: u32) -> Result<()> {
        self.await_replicas()?;
        let line = format!("broker uncordon {node}");
        self.ctl()?.retry(&line, DEADLINE).map(drop)
    }

    /// Makes a broker the leader of a shard.
    pub fn transfer(&self, shard: u32, node: u32) -> Result<()> {
        let (ctl, line) = (
            self.ctl()?,
            format!("shard transfer {GROUP}/{shard} --to {node}"),
        );
        wait::until(&line, DEADLINE, || {
            ctl.output(&line).ok()?;
            let shown = self.show(&format!("shard show {GROUP}/{shard}")).ok()?;
            (shown["leader"] == node).then_some(())
        })
    }
}
