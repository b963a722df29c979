//! RabbitMQ nodes that find each other through etcd peer discovery, with a password.

use std::fmt::Write;
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use etcd_client::{Client, ConnectOptions, GetOptions, Permission};
use harness::cluster::Plan;
use harness::process::{Process, Signal};
use harness::{Cluster, binary, ports};
use serde_json::Value;
use tempfile::TempDir;

use super::{DEADLINE, await_start, installed, kill_leader, output};

const PASSWORD: &str = "a-password-for-tests-only";
const STARTED: &str = "Server startup complete";
/// RabbitMQ calls `Status` before it logs in. Short-lived tokens make it log in again during the test.
const CONFIG: &str = "[auth]\nanonymous_status = true\ntoken_ttl_ms = 3000";

/// What the nodes share: a home directory with the Erlang cookie, and a port mapper.
struct Site {
    _mapper: Process,
    mapper_port: u16,
    directory: TempDir,
}

/// A running node. Its start script passes SIGTERM on to the Erlang VM, which SIGKILL would leave behind.
struct Node(Process);

impl Drop for Node {
    fn drop(&mut self) {
        let stopped = self.0.signal(Signal::Terminate);
        if let Err(error) = stopped.and_then(|()| self.0.wait(DEADLINE)) {
            eprintln!("RabbitMQ may still be running: {error:#}");
        }
    }
}

impl Site {
    fn new() -> Result<Site> {
        let directory = TempDir::new_in(binary::scratch()?)?;
        let [mapper_port] = ports::several()?;
        let mut command = Command::new(installed("bin/epmd")?);
        command.args(["-address", "127.0.0.1", "-port", &mapper_port.to_string()]);
        Ok(Site {
            _mapper: Process::spawn("epmd", command, &directory.path().join("epmd"))?,
            mapper_port,
            directory,
        })
    }

    fn command(&self, program: &str, name: &str) -> Result<Command> {
        let mut command = Command::new(installed(&format!("lib/rabbitmq/sbin/{program}"))?);
        let path = format!("{}:{}", installed("bin")?.display(), std::env::var("PATH")?);
        let loopback = "-kernel inet_dist_use_interface {127,0,0,1} -start_epmd false";
        command
            .env("PATH", path)
            .env("HOME", self.directory.path())
            .env("ERL_EPMD_PORT", self.mapper_port.to_string())
            .env("ERL_EPMD_ADDRESS", "127.0.0.1")
            .env("ERL_FLAGS", loopback)
            .env("RABBITMQ_NODENAME", format!("{name}@localhost"));
        Ok(command)
    }

    fn start(&self, name: &str, cluster: &Cluster) -> Result<Node> {
        let directory = self.directory.path().join(name);
        fs::create_dir(&directory)?;
        write_config(&directory, cluster)?;
        let [distribution_port] = ports::several()?;
        let mut command = self.command("rabbitmq-server", name)?;
        command
            .env("RABBITMQ_CONFIG_FILE", directory.join("rabbitmq.conf"))
            .env("RABBITMQ_ENABLED_PLUGINS_FILE", directory.join("plugins"))
            .env("RABBITMQ_MNESIA_BASE", directory.join("data"))
            .env("RABBITMQ_LOG_BASE", &directory)
            .env("RABBITMQ_LOGS", "-")
            .env("RABBITMQ_DIST_PORT", distribution_port.to_string());
        Process::spawn(name, command, &directory.join("output")).map(Node)
    }

    /// The number of running nodes in the RabbitMQ cluster of `name`.
    fn cluster_size(&self, name: &str) -> Result<usize> {
        let mut command = self.command("rabbitmqctl", name)?;
        let status = output(command.args(["cluster_status", "--formatter=json"]))?;
        let status: Value = serde_json::from_str(&status)?;
        Ok(status["running_nodes"].as_array().map_or(0, Vec::len))
    }
}

fn write_config(directory: &Path, cluster: &Cluster) -> Result<()> {
    let mut config = format!(
        "listeners.tcp = none\n\
         cluster_formation.peer_discovery_backend = etcd\n\
         cluster_formation.etcd.node_ttl = 600\n\
         cluster_formation.etcd.username = rabbit\n\
         cluster_formation.etcd.password = {PASSWORD}\n"
    );
    for id in cluster.ids() {
        let endpoint = cluster.member(id)?.endpoint();
        writeln!(config, "cluster_formation.etcd.endpoints.{id} = {endpoint}")?;
    }
    fs::write(directory.join("rabbitmq.conf"), config)?;
    fs::write(directory.join("plugins"), "[rabbitmq_peer_discovery_etcd].")?;
    Ok(())
}

/// Requires a login, and gives the user `rabbit` its key prefix only.
async fn restrict(cluster: &Cluster) -> Result<()> {
    let mut client = Client::connect(cluster.urls(), None).await?;
    for name in ["root", "rabbit"] {
        client.user_add(name, PASSWORD, None).await?;
        client.role_add(name).await?;
        client.user_grant_role(name, name).await?;
    }
    let permission = Permission::read_write("/rabbitmq/").with_prefix();
    client.role_grant_permission("rabbit", permission).await?;
    client.auth_enable().await?;
    Ok(())
}

/// The number of nodes that are registered for discovery.
async fn registered(url: &str) -> Result<i64> {
    let options = ConnectOptions::new().with_user("root", PASSWORD);
    let mut client = Client::connect([url], Some(options)).await?;
    let prefix = Some(GetOptions::new().with_prefix());
    Ok(client.get("/rabbitmq/discovery/", prefix).await?.count())
}

#[tokio::test]
#[ignore = "needs RabbitMQ: make compat-test"]
async fn rabbitmq_peer_discovery_works_across_failover() -> Result<()> {
    let mut cluster = Cluster::start(Plan {
        config: CONFIG.to_owned(),
        ..Plan::default()
    })?;
    restrict(&cluster).await?;
    let site = Site::new()?;
    let mut first = site.start("first", &cluster)?;
    await_start(&mut first.0, STARTED).await?;
    ensure!(
        registered(&cluster.url(1)?).await? == 1,
        "{}",
        first.0.printed()
    );

    let killed = kill_leader(&mut cluster).await?;
    let survivor = cluster.url(cluster.others(killed)[0])?;
    let mut second = site.start("second", &cluster)?;
    await_start(&mut second.0, STARTED).await?;
    ensure!(site.cluster_size("second")? == 2, "{}", second.0.printed());
    ensure!(registered(&survivor).await? == 2, "{}", first.0.printed());
    println!("two RabbitMQ nodes are registered and form one cluster");
    Ok(())
}
