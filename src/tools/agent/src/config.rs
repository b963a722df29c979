//! The configuration file: parsing, and the client and registration that it describes.

mod admission;
mod checks;
pub(crate) mod guarded;
pub(crate) mod hooks;
mod labels;
mod overrides;

use crate::core::{Settings, Supervision};
use crate::model::assignment::FAILSAFE_LABEL;
use crate::model::error::Error;
use crate::model::hook::Kind;
pub use crate::model::timing::Timing;
use crate::model::values::Values;
use crate::model::{FILE_BYTES_MAX, lenient};
use crate::redis;
use crate::system::ports::Ports;
use conventions::labels::ENFORCES_MIN_ISR;
use hooks::Hook;
use host::{encoding, spelling};
pub use overrides::Overrides;
use placement_client::broker::Registration;
use placement_client::cluster::{Caps, ClusterName, IsrMember, Labels, cluster};
use placement_client::{Client, Options, Tls};
use rustix::process::Signal;
use serde::Deserialize;
use std::cell::Cell;
use std::collections::{BTreeMap, HashMap};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

/// Deadline of a call to the center. Until it has passed, an unanswered call may still take effect.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// Stands for the file in messages, if there is none.
pub const WITHOUT_FILE: &str = "the command line";

/// The file in the data directory with the values of `placement-ctl broker config`.
const CONFIG_FILE: &str = "placement-config.json";
/// The file there with the settings of the groups that have shards on this broker.
const SETTINGS_FILE: &str = "placement-settings.json";

/// The file. `config/placement-agent.toml` documents every key.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    #[serde(default, deserialize_with = "lenient::list")]
    center: Vec<String>,
    #[serde(default)]
    pub cluster: String,
    #[serde(default, deserialize_with = "lenient::number")]
    pub node: u32,
    /// The id and the epoch of the last registration.
    #[serde(skip)]
    pub registered: Cell<Option<IsrMember>>,
    /// In bytes per second; 0 while moves are paused.
    #[serde(skip)]
    pub copy_rate: Cell<Option<u64>>,
    #[serde(default)]
    pub data: PathBuf,
    address: Option<String>,
    #[serde(default)]
    listeners: BTreeMap<String, String>,
    /// Set if `address` has a range of ports.
    #[serde(skip)]
    pub ports: Option<Ports>,
    pub listen: Option<SocketAddr>,
    pub health_listen: Option<SocketAddr>,
    #[serde(default, deserialize_with = "lenient::text")]
    rack: String,
    #[serde(default, deserialize_with = "lenient::text")]
    zone: String,
    #[serde(default, deserialize_with = "lenient::text")]
    host: String,
    #[serde(default)]
    labels: HashMap<String, String>,
    #[serde(default, deserialize_with = "lenient::number")]
    weight: Option<u32>,
    #[serde(default, deserialize_with = "lenient::number")]
    pub max_replicas: Option<u32>,
    #[serde(default, deserialize_with = "lenient::switch")]
    measure_load: Option<bool>,
    /// In millicores.
    #[serde(default, deserialize_with = "lenient::cpu")]
    pub cpu: Option<u64>,
    #[serde(default, deserialize_with = "lenient::memory")]
    pub memory: Option<u64>,
    #[serde(default, deserialize_with = "lenient::switch")]
    pub durable: bool,
    #[serde(default, deserialize_with = "lenient::switch")]
    pub synchronous: Option<bool>,
    #[serde(default, deserialize_with = "lenient::switch")]
    pub keep_roles: bool,
    #[serde(default, deserialize_with = "lenient::switch")]
    failsafe: Option<bool>,
    #[serde(default, deserialize_with = "lenient::text")]
    pub user: Option<String>,
    pub program: Option<Program>,
    #[serde(default)]
    hooks: BTreeMap<Kind, Hook>,
    #[serde(default)]
    pub timing: Timing,
    redis: Option<redis::Options>,
    tls: Option<TlsFiles>,
    login: Option<Login>,
    /// The input that has no effect, each with its remedy.
    #[serde(skip)]
    ignored: Vec<String>,
    /// The directory of the file. Commands run there, and relative paths start there.
    #[serde(skip)]
    pub directory: PathBuf,
}

/// The supervised program.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Program {
    pub command: Vec<String>,
    #[serde(default, deserialize_with = "lenient::switch")]
    pub per_shard: bool,
    #[serde(default, deserialize_with = "lenient::signal")]
    pub stop_signal: Option<i32>,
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

impl Config {
    /// Reads and validates the file.
    pub fn load(path: &Path, overrides: Overrides) -> Result<Config, Error> {
        let path = &spelling::expanded(path);
        Config::parse(path, &read(path)?, overrides)
    }

    /// Validates the flags alone. Relative paths start at the current directory.
    pub fn without_file(overrides: Overrides) -> Result<Config, Error> {
        Config::parse(Path::new(WITHOUT_FILE), "", overrides)
    }

    fn parse(path: &Path, text: &str, overrides: Overrides) -> Result<Config, Error> {
        let mut config: Config = toml::from_str(text).map_err(|error| {
            Error::file(
                path,
                error.to_string().trim_end().to_owned() + &encoding::lookalike_hint(text),
            )
        })?;
        config.directory = std::path::absolute(path).map_err(|error| Error::file(path, error))?;
        config.directory.pop();
        config.read_domains(text);
        let sentinel_listen = overrides.sentinel_listen;
        config = overrides
            .apply_to(config)
            .map_err(|error| Error::file(path, error))?;
        config.remove_reserved_labels();
        config.ports = config.address.as_deref().and_then(Ports::parse);
        config
            .check_broker()
            .and_then(|()| config.resolve_paths())
            .and_then(|()| config.install_driver(text, sentinel_listen))
            .and_then(|()| config.check_commands())
            .and_then(|()| config.check_admission())
            .map_err(|message| Error::file(path, message))?;
        Ok(config)
    }

    /// Makes the paths absolute, and expands `~` in them and in the names of commands.
    fn resolve_paths(&mut self) -> Result<(), String> {
        let mut paths = Vec::from_iter((!self.is_ephemeral()).then_some(&mut self.data));
        paths.extend(self.login.iter_mut().map(|it| &mut it.password_file));
        paths.extend(self.redis.iter_mut().flat_map(redis::Options::paths));
        if let Some(tls) = &mut self.tls {
            paths.extend(
                std::iter::once(&mut tls.ca)
                    .chain(&mut tls.cert)
                    .chain(&mut tls.key),
            );
        }
        for path in paths.into_iter().filter(|it| it.is_relative()) {
            *path = spelling::path_from(&self.directory, &path.to_string_lossy())?;
        }
        let hooks = self.hooks.values_mut().filter_map(|hook| match hook {
            Hook::Command(command) => command.first_mut(),
            Hook::Http(_) | Hook::Redis(_) => None,
        });
        let names = hooks.chain(self.program.as_mut().and_then(|it| it.command.first_mut()));
        for name in names.filter(|it| spelling::is_unexpanded(Path::new(it))) {
            *name = spelling::path_from(&self.directory, name)?
                .display()
                .to_string();
        }
        Ok(())
    }

    /// Turns the section `redis` into a program and its hooks. `text` is the file.
    fn install_driver(
        &mut self,
        text: &str,
        sentinel_listen: Option<SocketAddr>,
    ) -> Result<(), String> {
        let can_be_failsafe = self.redis.is_some() && !self.keep_roles;
        if *self.failsafe.get_or_insert(can_be_failsafe) {
            if !can_be_failsafe {
                return Err(
                    "`failsafe` needs the section `redis`, and excludes `keep_roles`".to_owned(),
                );
            }
            self.labels
                .insert(FAILSAFE_LABEL.to_owned(), true.to_string());
        }
        let Some(mut options) = self.redis.take() else {
            return sentinel_listen.map_or(Ok(()), |_| {
                Err("--sentinel-listen needs the section `redis`".to_owned())
            });
        };
        if self.program.is_some() || self.hooks.keys().any(|kind| !kind.is_auxiliary()) {
            return Err(
                "`redis` takes the place of `program` and of every hook but `ready`, `config` \
                 and `broadcast`"
                    .to_owned(),
            );
        }
        if self.durable
            || *self.synchronous.get_or_insert(false)
            || *self.max_replicas.get_or_insert(1) != 1
        {
            return Err(
                "Redis is neither `durable` nor `synchronous`, and its `max_replicas` is 1"
                    .to_owned(),
            );
        }
        let address = self
            .address
            .as_ref()
            .ok_or("with `redis`, set `address` or --address to where clients reach it")?;
        options.sentinel.listen = sentinel_listen.or(options.sentinel.listen);
        if let Some(listen) = options.sentinel.listen {
            self.labels.insert(
                redis::SENTINEL_PORT_LABEL.to_owned(),
                listen.port().to_string(),
            );
        } else if options.sentinel.tls || options.sentinel.password_file.is_some() {
            let mistake = "`sentinel.tls` and `sentinel.password_file` need `sentinel.listen` or --sentinel-listen; \
                           Redis's own password and TLS are in redis.conf";
            self.ignored.push(mistake.to_owned());
        }
        let site = redis::Site {
            address,
            data: &self.data,
            directory: &self.directory,
            owner: self.user.as_deref(),
            keep_roles: self.keep_roles,
        };
        let driver = Rc::new(redis::Driver::new(options, site)?);
        if driver.enforces_min_isr {
            self.labels
                .insert(ENFORCES_MIN_ISR.to_owned(), true.to_string());
        }
        self.program = Some(Program {
            command: driver.launch.command(),
            per_shard: false,
            stop_signal: Some(Signal::TERM.as_raw()),
        });
        for kind in [
            Kind::Lead,
            Kind::Follow,
            Kind::Stop,
            Kind::Drop,
            Kind::Offline,
            Kind::Status,
        ] {
            self.hooks.insert(kind, Hook::Redis(driver.clone()));
        }
        let keys: toml::Table = text.parse().unwrap_or_default();
        if keys
            .get("timing")
            .and_then(|timing| timing.get("lag_ms"))
            .is_none()
        {
            self.timing.lag = redis::LAG_DEFAULT;
        }
        Ok(())
    }

    /// Whether it is a worker without data, whose id the center chooses.
    pub fn is_ephemeral(&self) -> bool {
        self.node == 0
    }

    /// Whether the agent measures the shards' processes.
    pub fn measures_load(&self) -> bool {
        self.measure_load
            .unwrap_or(self.cpu.or(self.memory).is_some())
    }

    pub fn config_file(&self) -> PathBuf {
        self.data.join(CONFIG_FILE)
    }

    pub fn settings_file(&self) -> PathBuf {
        self.data.join(SETTINGS_FILE)
    }

    pub fn driver(&self) -> Option<&redis::Driver> {
        match self.hook(Kind::Status)? {
            Hook::Redis(driver) => Some(driver),
            Hook::Command(_) | Hook::Http(_) => None,
        }
    }

    pub fn sentinel_listen(&self) -> Option<SocketAddr> {
        self.driver()?.launch.options.sentinel.listen
    }

    /// The settings that the core needs.
    pub fn settings(&self) -> Settings {
        Settings {
            timing: self.timing.clone(),
            hooks: self.hooks.keys().copied().collect(),
            supervision: match &self.program {
                None => Supervision::External,
                Some(program) if program.per_shard => Supervision::PerShard,
                Some(_) => Supervision::Server,
            },
            is_durable: self.durable,
            is_synchronous: self.synchronous,
            is_failsafe: self.failsafe == Some(true),
            is_single: self.max_replicas == Some(1),
            has_driver: self.driver().is_some(),
        }
    }

    /// The hook of this kind, if one is configured.
    pub fn hook(&self, kind: Kind) -> Option<&Hook> {
        self.hooks.get(&kind)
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
            .with(
                "node",
                self.registered
                    .get()
                    .map_or(self.node, |member| member.node),
            )
            .with("config_file", self.config_file().to_string_lossy())
            .with(
                "copy_rate",
                self.copy_rate
                    .get()
                    .map(|rate| rate.to_string())
                    .unwrap_or_default(),
            )
            .with("settings_file", self.settings_file().to_string_lossy())
            .with("address", self.address.as_deref().unwrap_or_default())
            .with("data", self.data.to_string_lossy())
    }

    pub fn cluster_name(&self) -> ClusterName {
        let (kind, name) = self.cluster.split_once(':').unwrap_or_default();
        cluster(kind, name)
    }

    /// A registration with a new incarnation.
    pub fn registration(&self) -> Result<Registration, Error> {
        let registration = if self.is_ephemeral() {
            Registration::ephemeral(self.cluster_name())?
                .alias(rustix::system::uname().nodename().to_string_lossy())
                .clean_shutdown_of(self.registered.get().map_or(0, |member| member.epoch))
        } else {
            Registration::new(self.cluster_name(), self.node)?
        };
        let mut registration = registration
            .labels(Labels {
                rack: self.rack.clone(),
                zone: self.zone.clone(),
                host: self.host.clone(),
                others: self.labels.clone(),
            })
            .default_host()
            .caps(Caps {
                replicas: self.max_replicas,
                leaders: None,
            });
        // With a range it registers none: a lookup would return it until the shard's own is published.
        if let (Some(address), None) = (&self.address, &self.ports) {
            registration = registration.address(address);
        }
        for (name, address) in &self.listeners {
            registration = registration.listener(name, address);
        }
        if let Some(weight) = self.weight {
            registration = registration.weight(weight);
        }
        if self.durable {
            registration = registration.durable();
        }
        if self.keep_roles {
            registration = registration.keep_roles();
        }
        Ok(registration)
    }

    /// Reads the certificates and the password, and creates the client. Does not connect.
    pub fn client(&self) -> Result<Client, Error> {
        let mut options = Options::new(&self.center).deadline(CALL_TIMEOUT);
        if let Some(files) = &self.tls {
            let identity = files.cert.as_deref().zip(files.key.as_deref());
            let mut tls = Tls::from_files(&files.ca, identity)
                .map_err(Error::system("read the TLS files"))?;
            if let Some(name) = &files.server_name {
                tls = tls.server_name(name);
            }
            options = options.tls(tls);
        }
        if let Some(login) = &self.login {
            options = options
                .user_from_file(&login.user, &login.password_file)
                .map_err(|error| Error::file(&login.password_file, error))?;
        }
        Ok(options.client()?)
    }
}

fn read(path: &Path) -> Result<String, Error> {
    encoding::read(path, FILE_BYTES_MAX).map_err(|error| Error::file(path, error))
}

#[cfg(test)]
mod tests;
