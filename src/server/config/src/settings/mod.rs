//! Loads the configuration from four layers (flag, environment, file, default, in order of precedence) and tracks the
//! origin of each value.
//!
//! The result is a `Config`, which validates the rules between values. `logging` handles the
//! content of log4rs.yaml.

mod environment;
mod error;
pub mod etcd;
mod file;
mod ineffective;
pub mod keys;
mod logs;
mod paths;
mod raw;
mod show;
mod token;
mod warnings;
mod working_directory;

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fmt;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use super::{Config, Invalid, short_name};

pub use error::Error;
use host::{encoding, quantity, spelling};
pub use keys::{KEYS, Key};
pub use logs::LogSettings;
pub use paths::check_writable;

use raw::Raw;

/// Everything the server process is configured with.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    /// The node's configuration.
    pub node: Config,
    /// Logging settings.
    pub log: LogSettings,
    /// File that holds the cluster token.
    pub cluster_token_file: Option<PathBuf>,
    /// Allows listening beyond loopback without requiring client certificates.
    pub insecure_listen: bool,
}

/// The configuration sources above the defaults.
#[derive(Debug, Default)]
pub struct Layers {
    /// The configuration file; without one the defaults are the lowest layer.
    pub file: Option<PathBuf>,
    /// All environment variables; unrelated ones are skipped.
    pub environment: Vec<(OsString, OsString)>,
    /// Flags that were given: the key and the text.
    pub flags: Vec<(&'static Key, String)>,
    /// `--force-new-cluster`. Not a key, because in a file it would take effect at every start.
    pub force_new_cluster: bool,
    /// `--bump-revision` and `--mark-compacted`, which go with `--force-new-cluster`.
    pub force_bump: state_machine::bump::Bump,
}

/// Which layer a value came from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// The default value.
    Default,
    /// A line of the configuration file.
    File {
        /// The file as it was named on the command line.
        path: PathBuf,
        /// Counted from 1.
        line: usize,
    },
    /// An environment variable.
    Environment(String),
    /// A command-line flag.
    Flag(String),
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Origin::Default => f.write_str("default"),
            Origin::File { path, line } => write!(f, "{}:{line}", path.display()),
            Origin::Environment(variable) => write!(f, "environment {variable}"),
            Origin::Flag(flag) => write!(f, "flag --{flag}"),
        }
    }
}

/// The effective settings and the origin of each value.
#[derive(Clone, Debug)]
pub struct Effective {
    /// The values.
    pub settings: Settings,
    /// One origin per entry of [`KEYS`], in its order.
    pub origins: Vec<Origin>,
    /// Keys whose value was written with `https://`, which the stored `host:port` no longer shows.
    https_keys: BTreeSet<&'static str>,
    /// A line for each `ETCD_*` variable that is set, with its equivalent.
    etcd_variables: String,
    /// What each name of [`keys::RAISE_FORMAT`] is set to.
    raise_format: BTreeMap<&'static str, (bool, Origin)>,
    /// The configuration file.
    file: Option<PathBuf>,
}

impl Effective {
    fn defaults() -> Effective {
        Effective {
            settings: Settings::default(),
            origins: vec![Origin::Default; KEYS.len()],
            https_keys: BTreeSet::new(),
            etcd_variables: String::new(),
            raise_format: BTreeMap::new(),
            file: None,
        }
    }

    /// Applies the layers and validates the result. Reads the token file and tests whether the data directory exists;
    /// [`Effective::check_paths`] checks that it is usable.
    ///
    /// # Errors
    /// The first invalid setting, with its origin.
    pub fn load(layers: &Layers) -> Result<Effective, Error> {
        let mut effective = Effective::defaults();
        if let Some(path) = &layers.file {
            for (key, raw, origin) in file::read(&spelling::expanded(path))? {
                effective.apply(key, &raw, origin)?;
            }
        }
        for (key, raw, origin) in environment::read(&layers.environment)? {
            effective.apply(key, &raw, origin)?;
        }
        for (key, text) in &layers.flags {
            effective.apply(key, &Raw::word(text), Origin::Flag(key.flag()))?;
        }
        effective.settings.node.force_new_cluster = layers.force_new_cluster;
        effective.settings.node.force_bump = layers.force_bump;
        effective.read_token_file()?;
        effective.derive();
        effective.file = layers.file.as_deref().map(spelling::expanded);
        if let Some(path) = &effective.file {
            effective.settings.log.look_beside(path);
        }
        effective.check_etcd_variables(layers)?;
        effective.check()?;
        Ok(effective)
    }

    /// The origin of a key's value.
    pub fn origin(&self, name: &str) -> &Origin {
        let position = KEYS.iter().position(|key| key.name == name);
        position.map_or(&Origin::Default, |position| &self.origins[position])
    }

    /// Validates and stores one value. Overridden values are validated too, so that removing an override cannot expose
    /// an invalid file.
    fn apply(&mut self, key: &'static Key, raw: &Raw, mut origin: Origin) -> Result<(), Error> {
        match key.store(&mut self.settings, raw) {
            Ok(()) => {
                if key.current_name() == keys::RAISE_FORMAT {
                    origin = self.merge_raise_format(key.name, origin);
                }
                let position = KEYS
                    .iter()
                    .position(|known| known.name == key.current_name());
                self.origins[position.expect("every key is in the table")] = origin;
                if raw.text.contains("https://") {
                    self.https_keys.insert(key.name)
                } else {
                    self.https_keys.remove(key.name)
                };
                Ok(())
            }
            Err(allowed) => Err(Error::Invalid {
                key: key.name,
                value: key.shown(&raw.text),
                allowed,
                origin,
            }),
        }
    }

    /// Lets `false` under either name win, because a raised format cannot be lowered. Returns the winner's origin.
    fn merge_raise_format(&mut self, name: &'static str, origin: Origin) -> Origin {
        let value = &mut self.settings.node.placement.auto_raise_format;
        self.raise_format.insert(name, (*value, origin.clone()));
        let veto = self.raise_format.values().find(|(is_on, _)| !is_on);
        *value = veto.is_none();
        veto.map_or(origin, |(_, source)| source.clone())
    }

    /// Fills in the defaults that depend on other values.
    fn derive(&mut self) {
        let unset = |name: &str| *self.origin(name) == Origin::Default;
        let [alias, peer_addr, metrics_addr, dns_addr, nodes] = [
            "node_alias",
            "peer_addr",
            "metrics_addr",
            "dns.addr",
            "nodes",
        ]
        .map(unset);
        let node = &mut self.settings.node;
        if alias {
            node.node_alias = format!("node-{}", node.node_id);
        }
        if peer_addr {
            // Without a token, peers are unauthenticated, so keep the peer port on loopback.
            let open = node.addr.is_loopback() || node.cluster_token.is_required();
            node.peer_addr = if open {
                node.addr
            } else {
                Ipv4Addr::LOCALHOST.into()
            };
        }
        if node.is_in_set() {
            node.advertise.peer = node
                .advertise
                .peer
                .take()
                .or_else(|| node.find_own_set_address());
            if alias && let Some(address) = &node.advertise.peer {
                node.node_alias = short_name(address).to_owned();
            }
        }
        if metrics_addr {
            node.metrics_addr = node.addr;
        }
        if dns_addr {
            node.dns.addr = node.addr;
        }
        if nodes {
            node.nodes = if node.join.is_empty() {
                let listener = SocketAddr::new(node.peer_addr, node.peer_port).to_string();
                let address = node.advertise.peer.clone().unwrap_or(listener);
                BTreeMap::from([(node.node_id, address)])
            } else {
                BTreeMap::new()
            };
        }
    }

    fn check(&self) -> Result<(), Error> {
        let node = &self.settings.node;
        node.validate()
            .and_then(|()| {
                if node.is_founded() {
                    Ok(())
                } else {
                    node.validate_bootstrap()
                }
            })
            .map_err(|invalid| {
                if node.awaits_network(&invalid) {
                    Error::AwaitsNetwork(Box::new(self.located(invalid)))
                } else {
                    self.located(invalid)
                }
            })?;
        let tls = &node.tls;
        for (key, addr, authority, authority_key) in [
            ("addr", node.addr, &tls.client.ca, "tls.client_ca"),
            ("peer_addr", node.peer_addr, &tls.peer.ca, "tls.peer_ca"),
        ] {
            if !addr.is_loopback() && authority.is_none() && !self.settings.insecure_listen {
                return Err(self.located(Invalid {
                    key,
                    value: addr.to_string(),
                    allowed: format!(
                        "without {authority_key} no certificate is required to connect, so \
                         this port is limited to loopback (127.0.0.1 or ::1); to accept \
                         connections from anyone who can reach the machine, set insecure_listen \
                         = true or --insecure-listen"
                    ),
                }));
            }
        }
        Ok(())
    }

    /// The bootstrap settings that are ignored because the data directory already exists.
    pub fn ignored(&self) -> Vec<&'static str> {
        let given = |name: &&str| *self.origin(name) != Origin::Default;
        let founded = self.settings.node.is_founded();
        let keys = ["nodes", "join"].into_iter().filter(given);
        keys.filter(|_| founded).collect()
    }

    /// Adds the origin of the invalid value to an error.
    pub fn located(&self, invalid: Invalid) -> Error {
        let origin = self.origin(invalid.key).clone();
        Error::Invalid {
            key: invalid.key,
            value: invalid.value,
            allowed: invalid.allowed,
            origin,
        }
    }
}

/// Fuzz entry point: an accepted file must round-trip through `to_toml`.
pub fn fuzz_settings(text: &str) {
    let load = |text: &str| {
        let mut effective = Effective::defaults();
        for (key, raw, origin) in file::parse(std::path::Path::new("fuzzed.toml"), text)? {
            effective.apply(key, &raw, origin)?;
        }
        Ok::<Effective, Error>(effective)
    };
    if let Ok(effective) = load(text) {
        let shown = effective.to_toml();
        let again = load(&shown).unwrap_or_else(|error| panic!("{error}: {shown}"));
        assert_eq!(again.to_toml().lines().count(), shown.lines().count());
        assert_eq!(again.settings, effective.settings, "{shown}");
        drop(effective.settings.node.validate());
    }
}

#[cfg(test)]
mod tests;
