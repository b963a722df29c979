//! Configuration keys. One row defines a key's name, type, range, help and field; its flag, environment variable,
//! `--help` entry, `--check-config` line and field in `GET /v1/config` are derived from that.

mod table;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use crate::ClusterToken;
use ipnet::IpNet;
use log::LevelFilter;

use super::quantity::Unit;
use super::raw::Raw;
use super::{Settings, environment, spelling};

pub use table::KEYS;

/// An unknown name gets a suggestion if about one in this many characters differs.
const SUGGESTION_EDITS_SHARE: usize = 3;

/// The only key that was released under another name.
pub(super) const RAISE_FORMAT: &str = "placement.auto_raise_format";
pub(super) const RAISE_FORMAT_ALIAS: &str = "placement.failover_raises_format";

/// [`KEYS`], followed by their aliases.
pub static SPELLINGS: LazyLock<Vec<Key>> = LazyLock::new(|| {
    let aliases = KEYS.iter().flat_map(|key| key.spellings().skip(1));
    KEYS.iter().copied().chain(aliases).collect()
});

/// Shown in place of a secret.
pub(crate) const SECRET: &str = "(not shown)";

/// One key of the configuration.
#[derive(Clone, Copy, Debug)]
pub struct Key {
    /// Dotted name, as in the file.
    pub name: &'static str,
    /// Type, range and field.
    pub kind: Kind,
    /// One or two sentences for `--help`.
    pub help: &'static str,
}

/// The type of a key: how it is parsed, its range and its field. `set` receives only validated values.
#[derive(Clone, Copy, Debug)]
pub enum Kind {
    /// A number in a range; the field may hold it in another unit.
    Whole {
        min: u64,
        max: u64,
        /// The integer type that the OpenAPI document declares.
        type_name: &'static str,
        get: fn(&Settings) -> u64,
        set: fn(&mut Settings, u64),
    },
    /// Text, validated by the node.
    Text {
        field: fn(&mut Settings) -> &mut String,
    },
    /// A path that is not empty.
    Path {
        field: fn(&mut Settings) -> &mut PathBuf,
    },
    /// An IP address.
    Address {
        field: fn(&mut Settings) -> &mut IpAddr,
    },
    /// A log level.
    Level {
        field: fn(&mut Settings) -> &mut LevelFilter,
    },
    /// True or false.
    Switch {
        field: fn(&mut Settings) -> &mut bool,
    },
    /// Node ids and their addresses.
    Members {
        field: fn(&mut Settings) -> &mut BTreeMap<u64, String>,
    },
    /// A list of `host:port`, validated by the node.
    Addresses {
        field: fn(&mut Settings) -> &mut Vec<String>,
    },
    /// A list of origins, validated by the node.
    Origins {
        field: fn(&mut Settings) -> &mut Vec<String>,
    },
    /// A list of broker clusters, validated by the node.
    Clusters {
        field: fn(&mut Settings) -> &mut Vec<String>,
    },
    /// A list of IP networks.
    Networks {
        field: fn(&mut Settings) -> &mut Vec<IpNet>,
    },
    /// An optional `host:port`.
    Target {
        field: fn(&mut Settings) -> &mut Option<String>,
    },
    /// An optional file.
    File {
        field: fn(&mut Settings) -> &mut Option<PathBuf>,
    },
    /// A secret, never shown in messages or output.
    Token {
        field: fn(&mut Settings) -> &mut ClusterToken,
    },
}

/// A single address is a network too.
fn network(text: &str) -> Option<IpNet> {
    text.parse()
        .ok()
        .or_else(|| spelling::ip_address(text).map(IpNet::from))
}

impl Key {
    /// The key under its name, and then under its aliases.
    pub fn spellings(&self) -> impl Iterator<Item = Key> {
        let alias = (self.name == RAISE_FORMAT).then_some(Key {
            name: RAISE_FORMAT_ALIAS,
            ..*self
        });
        std::iter::once(*self).chain(alias)
    }

    /// Its name in [`KEYS`], which differs for an alias.
    pub fn current_name(&self) -> &'static str {
        if self.name == RAISE_FORMAT_ALIAS {
            RAISE_FORMAT
        } else {
            self.name
        }
    }

    /// Section of the key in the file; empty for the keys above all sections.
    pub fn section(&self) -> &'static str {
        self.name.split_once('.').map_or("", |(section, _)| section)
    }

    /// Name of the key within its section.
    pub fn leaf(&self) -> &'static str {
        self.name
            .split_once('.')
            .map_or(self.name, |(_, leaf)| leaf)
    }

    /// The dotted name joined by underscores. A leaf that repeats its section does so once:
    /// `log.log_path` is LOG_PATH, not LOG_LOG_PATH.
    fn joined(&self) -> String {
        let section = self.section();
        let repeats = self
            .leaf()
            .strip_prefix(section)
            .is_some_and(|rest| rest.starts_with('_'));
        if section.is_empty() || repeats {
            self.leaf().to_owned()
        } else {
            format!("{section}_{}", self.leaf())
        }
    }

    /// The flag, without its dashes.
    pub fn flag(&self) -> String {
        self.joined().replace('_', "-")
    }

    /// The environment variable.
    pub fn variable(&self) -> String {
        format!("{}{}", environment::PREFIX, self.joined().to_uppercase())
    }

    /// Whether the value must not be shown.
    fn is_secret(&self) -> bool {
        matches!(self.kind, Kind::Token { .. })
    }

    /// The given value as messages show it, with secrets hidden.
    pub fn shown(&self, given: &str) -> String {
        let shown = if self.is_secret() { SECRET } else { given };
        shown.to_owned()
    }

    /// The value placeholder in `--help`.
    pub fn value_name(&self) -> &'static str {
        match self.kind {
            Kind::Whole { .. } => "N",
            Kind::Text { .. } => "NAME",
            Kind::Path { .. } => "PATH",
            Kind::Address { .. } => "IP",
            Kind::Level { .. } => "LEVEL",
            Kind::Switch { .. } => "BOOL",
            Kind::Members { .. } => "ID=HOST:PORT,...",
            Kind::Addresses { .. } => "HOST:PORT,...",
            Kind::Origins { .. } => "ORIGIN,...",
            Kind::Clusters { .. } => "KIND:NAME,...",
            Kind::Networks { .. } => "IP/BITS,...",
            Kind::Target { .. } => "HOST:PORT",
            Kind::File { .. } => "FILE",
            Kind::Token { .. } => "TOKEN",
        }
    }

    /// The allowed values, to follow "expected" in a message.
    pub fn allowed(&self) -> String {
        match self.kind {
            Kind::Whole { min, max, .. } => {
                let hint = Unit::of(self.name).hint();
                format!("a whole number from {min} to {max}{hint}")
            }
            Kind::Text { .. } => "text".to_owned(),
            Kind::Path { .. } => {
                "a path that is not empty and has no control characters".to_owned()
            }
            Kind::Address { .. } => {
                "an IP address such as 127.0.0.1 or ::1, or localhost, without a port: ports \
                 have keys of their own"
                    .to_owned()
            }
            Kind::Level { .. } => "one of off, error, warn, info, debug, trace".to_owned(),
            Kind::Switch { .. } => "true or false".to_owned(),
            Kind::Members { .. } => "node ids and addresses: { 1 = \"host:port\" } in the file, \
                 1=host:port,2=host:port elsewhere"
                .to_owned(),
            Kind::Addresses { .. } => {
                "addresses: [\"host:port\"] in the file, host:port,host:port elsewhere".to_owned()
            }
            Kind::Origins { .. } => {
                "origins: [\"https://host\"] in the file, https://host,https://host elsewhere"
                    .to_owned()
            }
            Kind::Clusters { .. } => {
                "clusters: [\"kind:name\"] in the file, kind:name,kind:name elsewhere".to_owned()
            }
            Kind::Networks { .. } => {
                "networks: [\"10.0.0.0/24\"] in the file, 10.0.0.0/24,fd00::/8 elsewhere".to_owned()
            }
            Kind::Target { .. } => "host:port, or nothing".to_owned(),
            Kind::File { .. } => "a path without control characters, or nothing".to_owned(),
            Kind::Token { .. } => "text".to_owned(),
        }
    }

    /// Parses and stores a value. The error says what is allowed.
    pub fn store(&self, settings: &mut Settings, raw: &Raw) -> Result<(), String> {
        let stored = match self.kind {
            Kind::Whole { min, max, set, .. } => raw
                .whole(Unit::of(self.name))
                .filter(|number| (min..=max).contains(number))
                .map(|number| set(settings, number)),
            Kind::Text { field } => raw.string().map(|text| *field(settings) = text.to_owned()),
            Kind::Path { field } => path(raw)?.map(|path| *field(settings) = path),
            Kind::Address { field } => raw
                .bare()
                .and_then(spelling::ip_address)
                .map(|address| *field(settings) = address),
            Kind::Level { field } => level(raw).map(|level| *field(settings) = level),
            Kind::Switch { field } => raw.switch().map(|on| *field(settings) = on),
            Kind::Members { field } => members(raw)?.map(|nodes| *field(settings) = nodes),
            Kind::Addresses { field } => {
                each(raw, spelling::host_port).map(|addresses| *field(settings) = addresses)
            }
            Kind::Origins { field } => {
                each(raw, spelling::origin).map(|origins| *field(settings) = origins)
            }
            Kind::Clusters { field } => {
                each(raw, str::to_owned).map(|clusters| *field(settings) = clusters)
            }
            Kind::Networks { field } => each(raw, str::to_owned)
                .and_then(|texts| texts.iter().map(|text| network(text)).collect())
                .map(|networks| *field(settings) = networks),
            Kind::Target { field } => raw.bare().map(|text| {
                *field(settings) = (!text.is_empty()).then(|| spelling::host_port(text));
            }),
            Kind::File { field } if raw.bare() == Some("") => {
                *field(settings) = None;
                Some(())
            }
            Kind::File { field } => path(raw)?.map(|path| *field(settings) = Some(path)),
            Kind::Token { field } => raw
                .string()
                .map(ClusterToken::new)
                .transpose()?
                .map(|token| *field(settings) = token),
        };
        stored.ok_or_else(|| format!("expected {}", self.allowed()))
    }

    /// The current value as TOML, with secrets hidden.
    pub fn text(&self, settings: &Settings) -> String {
        let mut settings = settings.clone();
        match self.kind {
            Kind::Whole { get, .. } => get(&settings).to_string(),
            Kind::Text { field } => quoted(field(&mut settings)),
            Kind::Path { field } => quoted(&field(&mut settings).display().to_string()),
            Kind::Address { field } => quoted(&field(&mut settings).to_string()),
            Kind::Level { field } => quoted(&field(&mut settings).to_string().to_lowercase()),
            Kind::Switch { field } => field(&mut settings).to_string(),
            Kind::Members { .. } => settings.node.nodes_text(),
            Kind::Addresses { field } | Kind::Origins { field } | Kind::Clusters { field } => {
                format!("{:?}", field(&mut settings))
            }
            Kind::Networks { field } => format!(
                "{:?}",
                Vec::from_iter(field(&mut settings).iter().map(IpNet::to_string))
            ),
            Kind::Target { field } => quoted(field(&mut settings).as_deref().unwrap_or_default()),
            Kind::File { field } => {
                let path = field(&mut settings).clone().unwrap_or_default();
                quoted(&path.display().to_string())
            }
            Kind::Token { field } if field(&mut settings).is_set() => SECRET.to_owned(),
            Kind::Token { .. } => quoted(""),
        }
    }
}

/// The key closest to an unknown name, if any is close. Also finds a key written in the wrong section.
pub fn nearest(unknown: &str) -> Option<&'static str> {
    let leaf = unknown.rsplit('.').next().unwrap_or(unknown);
    let edits = |key: &Key| {
        strsim::damerau_levenshtein(unknown, key.name)
            .min(1 + strsim::damerau_levenshtein(leaf, key.leaf()))
    };
    let (edits, key) = KEYS
        .iter()
        .map(|key| (edits(key), key))
        .min_by_key(|(edits, _)| *edits)?;
    let likely = edits <= 1 + leaf.chars().count() / SUGGESTION_EDITS_SHARE;
    likely.then_some(key.name)
}

/// Whether a name is a section of the file.
pub fn is_section(name: &str) -> bool {
    KEYS.iter()
        .any(|key| !name.is_empty() && key.section() == name)
}

fn level(raw: &Raw) -> Option<LevelFilter> {
    match raw.bare()? {
        text if text.eq_ignore_ascii_case("warning") => Some(LevelFilter::Warn),
        text => text.parse().ok(),
    }
}

fn each(raw: &Raw, clean: fn(&str) -> String) -> Option<Vec<String>> {
    Some(raw.list()?.iter().map(|text| clean(text)).collect())
}

/// Spaces and quotes around a path are dropped, unless they are part of a name that exists.
fn path(raw: &Raw) -> Result<Option<PathBuf>, String> {
    let existing = raw.string().filter(|text| Path::new(text).exists());
    let text = existing.or(raw.bare()).filter(|text| path_usable(text));
    text.map(spelling::path).transpose()
}

fn path_usable(text: &str) -> bool {
    !text.is_empty() && !text.chars().any(char::is_control)
}

/// A TOML basic string.
fn quoted(text: &str) -> String {
    toml::Value::String(text.to_owned()).to_string()
}

fn members(raw: &Raw) -> Result<Option<BTreeMap<u64, String>>, String> {
    let Some(pairs) = raw.pairs() else {
        return Ok(None);
    };
    let mut nodes = BTreeMap::new();
    for (id, address) in pairs {
        // Node ids must fit a TOML integer, which is an i64.
        let Some(id) = id
            .parse()
            .ok()
            .filter(|id| (1..=i64::MAX as u64).contains(id))
        else {
            return Err(format!(
                "expected node ids from 1 to {}, not {id:?}",
                i64::MAX
            ));
        };
        if nodes.insert(id, spelling::host_port(&address)).is_some() {
            return Err(format!("node {id} is listed twice"));
        }
    }
    Ok(Some(nodes))
}
