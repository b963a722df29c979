//! The versioned settings of brokers and of groups.

use super::cluster::check_name;
use super::{ApplyResult, Edit};
use crate::command::ConfigChange;
use crate::entity::{BrokerKey, Config, ConfigScope, Group};
use crate::record::Key;
use crate::reply::{Rejection, Reply};

/// Maximum length of a setting's value, in bytes.
const VALUE_MAX: usize = 64 * 1024;

pub(super) struct Bounds {
    count: usize,
    bytes: usize,
}

/// Brokers receive the settings of a scope in one message.
const BROKER_BOUNDS: Bounds = Bounds {
    count: 1_000,
    bytes: 1024 * 1024,
};
/// Every broker receives the settings of every group.
pub(super) const GROUP_BOUNDS: Bounds = Bounds {
    count: 64,
    bytes: 4 * 1024,
};

impl Config {
    /// The settings after some changes, with `revision` as their version if they differ.
    pub(super) fn patched(
        &self,
        expected: Option<u64>,
        changes: impl IntoIterator<Item = (String, Option<String>)>,
        bounds: Bounds,
        revision: u64,
    ) -> Result<Config, Rejection> {
        if let Some(claimed) = expected.filter(|version| *version != self.version) {
            return Err(Rejection::StaleConfig {
                claimed,
                current: self.version,
            });
        }
        let mut config = self.clone();
        for (name, value) in changes {
            check_name(&name)?;
            match value {
                Some(value) if value.len() > VALUE_MAX => {
                    return Err(Rejection::Invalid(format!(
                        "a value must be at most {} bytes",
                        VALUE_MAX.min(bounds.bytes)
                    )));
                }
                Some(value) => config.values.insert(name, value),
                None => config.values.remove(&name),
            };
        }
        if config.values.len() > bounds.count {
            return Err(Rejection::Limit(format!("{} settings", bounds.count)));
        }
        // Settings that are already over the limit may still shrink.
        if config.bytes() > bounds.bytes.max(self.bytes()) {
            return Err(Rejection::Limit(format!(
                "{} bytes of settings",
                bounds.bytes
            )));
        }
        if config != *self {
            config.version = revision;
        }
        Ok(config)
    }
}

impl Group {
    /// Whether the limits on a group's settings leave room for this one.
    pub fn has_room_for(&self, name: &str, value: &str) -> bool {
        let change = [(name.to_owned(), Some(value.to_owned()))];
        self.settings.patched(None, change, GROUP_BOUNDS, 0).is_ok()
    }
}

impl Edit<'_> {
    pub(super) fn set_config(&mut self, change: ConfigChange) -> ApplyResult {
        let ConfigScope { cluster, node } = change.scope;
        self.cluster(cluster)?;
        if let Some(node) = node {
            self.broker(BrokerKey { cluster, node })?;
        }
        let old = self.state.config(change.scope).cloned().unwrap_or_default();
        let config = old.patched(change.expected, change.values, BROKER_BOUNDS, self.revision)?;
        if config != old {
            self.state.configs.insert(change.scope, config);
            self.touched.push(Key::Config(change.scope));
        }
        Ok(Reply::Done)
    }
}
