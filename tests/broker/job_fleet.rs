//! Three broker processes with [`JobQueue`]s, and a fourth broker within the test, through which it makes its calls.
//!
//! The processes are the test's own executable. It runs the same test, which then serves as a broker.

use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use anyhow::{Context, Result};
use clap::Parser;
use harness::job_queue::{Changes, JobQueue};
use harness::{binary, ports, wait};
use placement_broker::{Anywhere, Broker, Bytes, Error, FileLog, Options, Running, ShardId};
use placement_client::Client;
use placement_client::broker::Registration;
use placement_client::cluster::cluster;
use tempfile::TempDir;
use tokio::runtime::Runtime;

use super::DEADLINE;
use super::tiny::{BROKERS, Fleet, Launch};

/// The environment variable with the flags of a process that is to be a broker.
const FLAGS_VARIABLE: &str = "JOB_BROKER_FLAGS";
/// A topic that has a state machine in all versions.
pub(super) const JOBS: &str = "jobs";
/// A topic that has a state machine from version 1 on.
pub(super) const LATER: &str = "later";

#[derive(Parser)]
struct Flags {
    #[arg(long)]
    node: u32,
    #[arg(long)]
    listen: String,
    #[arg(long)]
    replication: String,
    #[arg(long)]
    bind_replication: String,
    #[arg(long)]
    center: String,
    #[arg(long)]
    data: PathBuf,
    #[arg(long)]
    version: u32,
}

pub(super) struct JobFleet {
    pub(super) broker: Broker,
    _running: Running,
    pub(super) fleet: Fleet,
    pub(super) runtime: Runtime,
    pub(super) data: TempDir,
}

async fn start_broker(line: &str) -> Result<(Broker, Running)> {
    let flags = Flags::try_parse_from(std::iter::once("broker").chain(line.split(' ')))?;
    let registration = Registration::new(cluster("store", "main"), flags.node)?;
    let options = Options::new(registration.address(flags.listen), flags.data)
        .replication(flags.replication)
        .bind(flags.bind_replication)
        .fail_over_fast()
        .version(flags.version);
    let options = match flags.version {
        0 => options.state_machine(
            |group| group == JOBS,
            || JobQueue::<0>::new(Changes::Listed(Vec::new())),
        ),
        _ => options.state_machine(
            |group| [JOBS, LATER].contains(&group),
            || JobQueue::<1>::new(Changes::Listed(Vec::new())),
        ),
    };
    Ok(Broker::start(Client::new([flags.center])?, options, FileLog::open).await?)
}

fn launch(data: &TempDir, version: u32) -> Launch {
    Launch {
        program: Some(data.path().join("broker.sh")),
        flags: vec![format!("--version={version}")],
        ..Launch::default()
    }
}

/// Runs a `test` with three processes of a `version`, or serves as one of those. The broker within the test has version
/// 1. `module` and `name` are those of the test.
pub(super) fn run(
    module: &str,
    name: &str,
    version: u32,
    test: impl FnOnce(&mut JobFleet) -> Result<()>,
) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()?;
    if let Ok(line) = std::env::var(FLAGS_VARIABLE) {
        let (_, running) = runtime.block_on(start_broker(&line))?;
        return Ok(runtime.block_on(running.until_signal())?.finish()?);
    }
    let data = TempDir::new_in(binary::scratch()?)?;
    let (_, module) = module.split_once("::").context("a module")?;
    let (program, script) = (std::env::current_exe()?, data.path().join("broker.sh"));
    let command = format!("{program:?} --include-ignored --nocapture --exact {module}::{name}");
    std::fs::write(
        &script,
        format!("#!/bin/sh\n{FLAGS_VARIABLE}=\"$*\" exec {command}\n"),
    )?;
    std::fs::set_permissions(&script, PermissionsExt::from_mode(0o755))?;
    let launches = (1..=BROKERS).map(|node| (node, launch(&data, version)));
    let (mut fleet, _) = Fleet::start_with(data.path(), launches.collect())?;
    fleet.add_topic(JOBS)?;
    fleet.add_topic(LATER)?;

    fleet.stop(BROKERS)?;
    let [listen, port] = ports::several()?;
    fleet.network.register(BROKERS, std::process::id(), port);
    let line = format!(
        "--node {BROKERS} --listen 127.0.0.1:{listen} --replication {} --bind-replication 127.0.0.1:{port} --center {} \
         --data {} --version 1",
        fleet.network.addresses()[&BROKERS],
        fleet.center.url(),
        data.path().join(BROKERS.to_string()).display(),
    );
    let (broker, running) = runtime.block_on(start_broker(&line))?;
    test(&mut JobFleet {
        broker,
        _running: running,
        fleet,
        runtime,
        data,
    })
}

impl JobFleet {
    pub(super) fn anywhere(&self) -> Anywhere {
        self.broker.anywhere(DEADLINE)
    }

    pub(super) fn shard(&self, topic: &str) -> ShardId {
        self.broker.shard(topic, 0).expect("a topic")
    }

    pub(super) fn propose(&self, topic: &str, command: &str) -> Result<Bytes, Error> {
        self.runtime
            .block_on(self.anywhere().propose(self.shard(topic), command, None))
    }

    pub(super) fn common_version(&self, topic: &str) -> Result<u32, Error> {
        self.runtime
            .block_on(self.anywhere().common_version(self.shard(topic)))
    }

    pub(super) fn launch(&self, version: u32) -> Launch {
        launch(&self.data, version)
    }

    /// Restarts a broker as another program, and waits until it is in the ISR of [`JOBS`] again.
    pub(super) fn install(&mut self, node: u64, launch: Launch) -> Result<()> {
        if self.fleet.processes.contains_key(&node) {
            self.fleet.stop(node)?;
        }
        let epoch = || {
            let live = self.broker.live_brokers().into_iter();
            live.filter(|member| u64::from(member.node) == node)
                .map(|member| member.epoch)
                .next()
        };
        let before = epoch();
        self.fleet.launches.insert(node, launch);
        self.fleet.spawn(node)?;
        wait::until("the new run", DEADLINE, || (epoch() > before).then_some(()))?;
        self.fleet.has_in_sync(JOBS, 3)
    }
}
