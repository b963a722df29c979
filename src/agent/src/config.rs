//! The configuration file: parsing, validation, and the client and registration that it describes.

use crate::error::Error;
use crate::hook::{Hook, Kind};
use crate::values::{self, Values};
use placement_client::broker::Registration;
use placement_client::cluster::{Caps, ClusterName, Labels, cluster};
use placement_client::{Client, Options, Tls};
use serde::{Deserialize, Deserializer};
use std::collections::HashMap;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Deadline of a call to the center. Until it has passed, an unanswered call may still take effect.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// The file. `config/placement-agent.toml` documents every key.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    center: Vec<String>,
    pub cluster: String,
    #[serde(default)]
    pub node: u32,
    #[serde(default)]
    pub data: PathBuf,
    address: Option<String>,
    pub listen: Option<SocketAddr>,
    #[serde(default)]
    rack: String,
    #[serde(default)]
    zone: String,
    #[serde(default)]
    host: String,
    #[serde(default)]
    labels: HashMap<String, String>,
    weight: Option<u32>,
    max_replicas: Option<u32>,
    #[serde(default)]
    durable: bool,
    pub program: Option<Program>,
    #[serde(default)]
    hooks: Hooks,
    #[serde(default)]
    pub timing: Timing,
    tls: Option<TlsFiles>,
    login: Option<Login>,
    /// The directory of the file. Commands run there, and relative paths start there.
    #[serde(skip)]
    pub directory: PathBuf,
}

/// The supervised program.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Program {
    pub command: Vec<String>,
    #[serde(default)]
    pub per_shard: bool,
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Hooks {
    lead: Option<Hook>,
    follow: Option<Hook>,
    stop: Option<Hook>,
    drop: Option<Hook>,
    status: Option<Hook>,
}

/// Deadlines and intervals.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Timing {
    /// Deadline of one hook.
    #[serde(rename = "hook_ms", deserialize_with = "milliseconds")]
    pub hook: Duration,
    /// Pause between two runs of the status hook.
    #[serde(rename = "status_ms", deserialize_with = "milliseconds")]
    pub status: Duration,
    /// How long `status` or `lead` may keep failing.
    #[serde(rename = "failure_ms", deserialize_with = "milliseconds")]
    pub failure: Duration,
    /// How far a follower may lag and still be in sync.
    #[serde(rename = "lag_ms", deserialize_with = "milliseconds")]
    pub lag: Duration,
    /// Time to stop leading a shard.
    #[serde(rename = "stop_ms", deserialize_with = "milliseconds")]
    pub stop: Duration,
    /// Time for the handover at shutdown, and again for the program to exit.
    #[serde(rename = "shutdown_ms", deserialize_with = "milliseconds")]
    pub shutdown: Duration,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct TlsFiles {
    ca: PathBuf,
    cert: Option<PathBuf>,
    key: Option<PathBuf>,
    server_name: Option<String>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Login {
    user: String,
    password_file: PathBuf,
}

/// The keys that differ between the brokers of a fleet.
#[derive(Debug, Default, clap::Args)]
pub struct Overrides {
    /// Members of the center, separated by commas
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',')]
    center: Option<Vec<String>>,
    /// Broker id, from 1; stays with the data directory
    #[arg(long, value_name = "ID")]
    node: Option<u32>,
    /// Data directory
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Where clients and other brokers reach the program
    #[arg(long, value_name = "HOST:PORT")]
    address: Option<String>,
    /// Rack (failure domain)
    #[arg(long)]
    rack: Option<String>,
    /// Loopback address on which to serve the assignments as JSON
    #[arg(long, value_name = "IP:PORT")]
    listen: Option<SocketAddr>,
}

impl Default for Timing {
    fn default() -> Timing {
        Timing {
            hook: Duration::from_secs(2),
            status: Duration::from_millis(500),
            failure: Duration::from_secs(3),
            lag: Duration::from_secs(10),
            stop: Duration::from_secs(2),
            shutdown: Duration::from_secs(10),
        }
    }
}

fn milliseconds<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
    match u32::deserialize(deserializer) {
        Ok(count @ 1..) => Ok(Duration::from_millis(count.into())),
        _ => Err(serde::de::Error::custom(
            "expected a whole number of milliseconds, at least 1 and without quotes",
        )),
    }
}

impl Config {
    /// Reads and validates the file.
    pub fn load(path: &Path, overrides: Overrides) -> Result<Config, Error> {
        let absolute = |path: &Path| std::path::absolute(path).map_err(|it| Error::file(path, it));
        let text = std::fs::read_to_string(path).map_err(|error| Error::file(path, error))?;
        let mut config: Config = toml::from_str(&text)
            .map_err(|error| Error::file(path, error.to_string().trim_end()))?;
        config.directory = absolute(path)?;
        config.directory.pop();
        config.center = overrides.center.unwrap_or(config.center);
        config.node = overrides.node.unwrap_or(config.node);
        config.address = overrides.address.or(config.address);
        config.rack = overrides.rack.unwrap_or(config.rack);
        config.listen = overrides.listen.or(config.listen);
        if let Some(data) = overrides.data {
            config.data = absolute(&data)?;
        }
        config
            .check_broker()
            .and_then(|()| config.check_commands())
            .map_err(|message| Error::file(path, message))?;
        config.data = config.directory.join(&config.data);
        Ok(config)
    }

    fn check_broker(&self) -> Result<(), String> {
        let has_port = |address: &String| {
            let parts = address.rsplit_once(':');
            parts.is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok())
                && !address.contains(char::is_whitespace)
        };
        let ClusterName { kind, name } = self.cluster_name();
        let problem = if self.node == 0 {
            "set `node` or --node to the broker's id, from 1"
        } else if self.data.as_os_str().is_empty() {
            "set `data` or --data to the broker's data directory"
        } else if kind.is_empty() || name.is_empty() {
            "`cluster` must be KIND:NAME, such as \"redis:cache\""
        } else if !self.address.iter().all(has_port) {
            "`address` must be HOST:PORT"
        } else if self.address.is_none() && self.hooks.follow.is_some() {
            "with a `follow` hook, set `address` or --address to where followers reach the program"
        } else if self.listen.is_some_and(|it| !it.ip().is_loopback()) {
            "`listen` must be a loopback address, because it has no access control"
        } else if self.weight == Some(0) {
            "`weight` must be at least 1"
        } else if (self.tls.as_ref()).is_some_and(|tls| tls.cert.is_some() != tls.key.is_some()) {
            "set both `tls.cert` and `tls.key`, or neither"
        } else {
            return Ok(());
        };
        Err(problem.to_owned())
    }

    fn check_commands(&self) -> Result<(), String> {
        let has = |kind| self.hook(kind).is_some();
        let is_per_shard = self.shard_command().is_some();
        if is_per_shard && Kind::OF_SHARDS.into_iter().any(has) {
            return Err("with `program.per_shard`, the only hook is `status`".to_owned());
        }
        if !(is_per_shard || has(Kind::Lead) && has(Kind::Stop)) {
            return Err(
                "set `hooks.lead` and `hooks.stop`, or a `program` with `per_shard = true`".into(),
            );
        }
        if has(Kind::Follow) && !has(Kind::Status) {
            return Err("`hooks.follow` needs `hooks.status`, which reports who is in sync".into());
        }
        if let Some(program) = &self.program {
            let shard = if is_per_shard { values::SHARD } else { &[] };
            self.check_command("program.command", &program.command, shard)?;
        }
        for kind in Kind::OF_SHARDS.into_iter().chain([Kind::Status]) {
            if let Some(Hook::Command(command)) = self.hook(kind) {
                self.check_command(&format!("hooks.{kind}"), command, &kind.values())?;
            }
        }
        Ok(())
    }

    /// Checks that the executable exists, and that the arguments name only `values` and those of the broker.
    fn check_command(&self, key: &str, command: &[String], values: &[&str]) -> Result<(), String> {
        let program = command.first().ok_or(format!("`{key}` is empty"))?;
        let is_executable = |path: PathBuf| {
            let metadata = self.directory.join(path).metadata();
            metadata.is_ok_and(|it| it.is_file() && it.permissions().mode() & 0o111 != 0)
        };
        if program.contains('/') {
            if !is_executable(program.into()) {
                let directory = self.directory.display();
                return Err(format!(
                    "`{key}`: {program:?} is not an executable file (relative paths start at {directory})"
                ));
            }
        } else {
            let path = std::env::var_os("PATH").unwrap_or_else(|| "/bin:/usr/bin".into());
            if !std::env::split_paths(&path).any(|it| is_executable(it.join(program))) {
                return Err(format!(
                    "`{key}`: {program:?} is not on the PATH; write a local file as \"./NAME\", and each argument \
                     as a string of its own"
                ));
            }
        }
        values::check_placeholders(command, &[values::BROKER, values].concat())
            .map_err(|message| format!("`{key}`: {message}"))
    }

    /// The hook of this kind, if one is configured.
    pub fn hook(&self, kind: Kind) -> Option<&Hook> {
        match kind {
            Kind::Lead => self.hooks.lead.as_ref(),
            Kind::Follow => self.hooks.follow.as_ref(),
            Kind::Stop => self.hooks.stop.as_ref(),
            Kind::Drop => self.hooks.drop.as_ref(),
            Kind::Status => self.hooks.status.as_ref(),
        }
    }

    /// The command that runs once for all shards.
    pub fn server_command(&self) -> Option<&[String]> {
        let program = self.program.as_ref().filter(|it| !it.per_shard)?;
        Some(&program.command)
    }

    /// The command that runs once for each shard that this broker leads.
    pub fn shard_command(&self) -> Option<&[String]> {
        let program = self.program.as_ref().filter(|it| it.per_shard)?;
        Some(&program.command)
    }

    /// The values that every command gets.
    pub fn values(&self) -> Values {
        Values::default()
            .with("cluster", self.cluster.as_str())
            .with("node", self.node)
            .with("address", self.address.as_deref().unwrap_or_default())
            .with("data", self.data.to_string_lossy())
    }

    fn cluster_name(&self) -> ClusterName {
        let (kind, name) = self.cluster.split_once(':').unwrap_or_default();
        cluster(kind, name)
    }

    /// A registration with a new incarnation.
    pub fn registration(&self) -> Result<Registration, Error> {
        let mut registration = Registration::new(self.cluster_name(), self.node)?
            .labels(Labels {
                rack: self.rack.clone(),
                zone: self.zone.clone(),
                host: self.host.clone(),
                others: self.labels.clone(),
            })
            .caps(Caps {
                replicas: self.max_replicas,
                leaders: None,
            });
        if let Some(address) = &self.address {
            registration = registration.address(address);
        }
        if let Some(weight) = self.weight {
            registration = registration.weight(weight);
        }
        if self.durable {
            registration = registration.durable();
        }
        Ok(registration)
    }

    /// Reads the certificates and the password, and creates the client. Does not connect.
    pub fn client(&self) -> Result<Client, Error> {
        let read = |path: &PathBuf| {
            let path = self.directory.join(path);
            std::fs::read_to_string(&path).map_err(|error| Error::file(&path, error))
        };
        let mut options = Options::new(&self.center).deadline(CALL_TIMEOUT);
        if let Some(files) = &self.tls {
            let mut tls = Tls::new(read(&files.ca)?);
            if let Some((cert, key)) = files.cert.as_ref().zip(files.key.as_ref()) {
                tls = tls.identity(read(cert)?, read(key)?);
            }
            if let Some(name) = &files.server_name {
                tls = tls.server_name(name);
            }
            options = options.tls(tls);
        }
        if let Some(login) = &self.login {
            let password = read(&login.password_file)?;
            options = options.user(&login.user, password.trim_end_matches(['\r', '\n']));
        }
        Ok(options.client()?)
    }
}

#[cfg(test)]
mod tests;
