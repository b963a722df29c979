//! The flags that override the file, or take its place.

use super::{Config, Program};
use crate::model::lenient;
use host::spelling;
use std::io;
use std::net::SocketAddr;
use std::path::{PathBuf, absolute};

/// The default gRPC port of the center.
const CENTER_PORT: u16 = 8871;

/// The keys that differ between the brokers of a fleet, and those that a worker needs.
#[derive(Debug, Default, clap::Args)]
pub struct Overrides {
    /// Members of the center, separated by commas; the default port is 8871
    #[arg(long, value_name = "HOST[:PORT]", value_delimiter = ',', value_parser = member)]
    center: Option<Vec<String>>,
    /// Cluster of brokers to join
    #[arg(long, value_name = "KIND:NAME")]
    cluster: Option<String>,
    /// Broker id, from 1; stays with the data directory. A worker without data needs neither
    #[arg(long, value_name = "ID")]
    node: Option<u32>,
    /// Data directory
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Where clients and other brokers reach the program; HOST:FIRST-LAST gives each shard a port
    #[arg(long, value_name = "HOST:PORT")]
    address: Option<String>,
    /// An address that lookups select by name; a HOST alone has the port of --address. May be repeated
    #[arg(long, value_name = "NAME=HOST[:PORT]", value_parser = listener)]
    listener: Vec<(String, String)>,
    /// Rack (failure domain)
    #[arg(long)]
    rack: Option<String>,
    /// Zone (failure domain)
    #[arg(long)]
    zone: Option<String>,
    /// Machine (failure domain) [default: this machine's name]
    #[arg(long)]
    host: Option<String>,
    /// A label for the rules of groups; may be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = label)]
    label: Vec<(String, String)>,
    /// Most shards on this broker
    #[arg(long, value_name = "COUNT")]
    max_replicas: Option<u32>,
    /// CPU capacity, such as 2, 0.5 or 500m [default: the cgroup's limit, or the machine]
    #[arg(long, value_name = "CORES", value_parser = lenient::millicores)]
    cpu: Option<u64>,
    /// Memory capacity, such as 4GiB [default: the cgroup's limit, or the machine]
    #[arg(long, value_name = "SIZE", value_parser = lenient::memory_bytes)]
    memory: Option<u64>,
    /// Whether to report each shard's CPU and memory [default: true with COMMAND, --cpu or --memory]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    measure_load: Option<bool>,
    /// Loopback address on which to serve the assignments as JSON
    #[arg(long, value_name = "IP:PORT")]
    listen: Option<SocketAddr>,
    /// Address on which to serve health checks and metrics
    #[arg(long, value_name = "IP:PORT")]
    health_listen: Option<SocketAddr>,
    /// Address on which to answer Redis Sentinel clients
    #[arg(long, value_name = "IP:PORT")]
    pub(super) sentinel_listen: Option<SocketAddr>,
    /// The program to run for each shard that this broker owns
    #[arg(last = true)]
    command: Vec<String>,
}

impl Overrides {
    /// Whether they describe a worker, which needs no file.
    pub fn has_command(&self) -> bool {
        !self.command.is_empty()
    }

    pub(super) fn apply_to(mut self, mut config: Config) -> io::Result<Config> {
        config.center = self.center.unwrap_or(config.center);
        config.cluster = self.cluster.unwrap_or(config.cluster);
        config.node = self.node.unwrap_or(config.node);
        config.address = self.address.or(config.address);
        config.rack = self.rack.unwrap_or(config.rack);
        config.zone = self.zone.unwrap_or(config.zone);
        config.host = self.host.unwrap_or(config.host);
        config.ignored.extend(repeated("--label", &self.label));
        config
            .ignored
            .extend(repeated("--listener", &self.listener));
        config.labels.extend(self.label);
        config.listeners.extend(self.listener);
        config.max_replicas = self.max_replicas.or(config.max_replicas);
        config.cpu = self.cpu.or(config.cpu);
        config.memory = self.memory.or(config.memory);
        config.measure_load = self.measure_load.or(config.measure_load);
        config.listen = self.listen.or(config.listen);
        config.health_listen = self.health_listen.or(config.health_listen);
        if let Some(data) = self.data {
            config.data = absolute(spelling::expanded(&data))?;
        }
        if let Some(name) = self.command.first_mut() {
            // Commands run in the directory of the file, but this one was typed in the current one.
            if name.contains('/') {
                *name = absolute(spelling::expanded(name.as_ref()))?
                    .display()
                    .to_string();
            }
            let program = config.program.get_or_insert(Program {
                command: Vec::new(),
                per_shard: true,
                stop_signal: None,
            });
            program.command = self.command;
            config.measure_load.get_or_insert(program.per_shard);
        }
        Ok(config)
    }
}

/// Finds a name to which a repeated `flag` gives two values.
fn repeated(flag: &str, given: &[(String, String)]) -> Option<String> {
    let (name, _) = given.iter().find(|(name, value)| {
        given
            .iter()
            .any(|(other, other_value)| other == name && other_value != value)
    })?;
    Some(format!(
        "{flag} has two values for `{name}`, of which only the last counts: give one"
    ))
}

fn member(text: &str) -> Result<String, String> {
    let text = text.trim();
    match text {
        "" => Err("expected HOST or HOST:PORT".to_owned()),
        _ if text.ends_with(']') || !text.contains(':') => Ok(format!("{text}:{CENTER_PORT}")),
        _ => Ok(text.to_owned()),
    }
}

fn label(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name @ ("rack" | "zone" | "host"), _)) => Err(format!("use --{name}")),
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        _ => Err("expected NAME=VALUE".to_owned()),
    }
}

fn listener(text: &str) -> Result<(String, String), &'static str> {
    let (name, address) = text
        .split_once('=')
        .ok_or("expected NAME=HOST or NAME=HOST:PORT")?;
    Ok((name.to_owned(), address.to_owned()))
}
