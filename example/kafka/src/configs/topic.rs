//! The configs of one topic, and how the center's settings hold them.
//!
//! `retention`, `compaction` and its lags, which the library reads, have only what is in effect. All else that differs
//! from its default is stored under Kafka's name behind a prefix. So the `retention.ms` of a topic that is only
//! compacted is where no library of any version looks for it.

use std::collections::BTreeMap;

use kafka_protocol::ResponseError;
use placement_broker::RetentionLimit;
use placement_broker::client::cluster::{Group, GroupSettings, Layout, NewGroup, Node, Policy};

use super::table::{
    self, CLEANUP_POLICY, COMPACT, CONFIGS, DELETE, DELETE_RETENTION_MS, Kind, LOG_APPEND_TIME,
    MAX_LAG_MS, MAX_MESSAGE_BYTES, MIN_ISR, MIN_LAG_MS, RETENTION_BYTES, RETENTION_MS,
    TIMESTAMP_AFTER_MS, TIMESTAMP_BEFORE_MS, TIMESTAMP_TYPE,
};
use crate::records::{BATCH_BYTES_MAX, Rules};
use crate::topics::{Refusal, refuse};

/// The label of a broker that knows `cleanup.policy`. Version 0.8.0 takes a broker without it for an older one.
pub const KNOWS_CLEANUP_POLICY: &str = "knows-cleanup-policy";

/// The label of a broker that keeps to the [`NEWER_CONFIGS`]. Only an upgrade from version 0.8.0 needs the label, and
/// the refusal of those configs in [`Configs::check`].
pub const KNOWS_LAGS: &str = "knows-lags";
/// The configs that a broker of version 0.8.0 ignores.
const NEWER_CONFIGS: [&str; 6] = [
    MIN_LAG_MS,
    MAX_LAG_MS,
    MAX_MESSAGE_BYTES,
    TIMESTAMP_AFTER_MS,
    TIMESTAMP_BEFORE_MS,
    TIMESTAMP_TYPE,
];

/// The names of the center's settings.
const RETENTION: &str = "retention";
const COMPACTION: &str = "compaction";
const PREFIX: &str = "kafka.";
/// The configs of the lags of compaction, each with its setting.
const LAGS: [(&str, &str); 2] = [
    (MIN_LAG_MS, "compaction.min_lag"),
    (MAX_LAG_MS, "compaction.max_lag"),
];

pub type Settings = BTreeMap<String, String>;

#[derive(Clone, PartialEq)]
pub struct Configs {
    /// The group's policy, whose min ISR follows `min.insync.replicas`.
    pub policy: Policy,
    /// The values that are not the defaults. The center does not know whether a default was chosen on purpose, except
    /// for a least lag of 0, which turns this broker's own default off.
    own: BTreeMap<&'static str, String>,
}

/// What a group asks of its batches. This runs for each batch, so it does not build the group's [`Configs`].
pub fn rules_of(layout: &Layout, group: u32) -> Rules {
    let settings = layout.settings.get(&group);
    let mut rules = Rules {
        needs_keys: tombstone_lifetime_ms(settings).is_some(),
        ..Rules::DEFAULT
    };
    for (name, value) in settings.into_iter().flat_map(|settings| &settings.values) {
        match (name.strip_prefix(PREFIX), value.parse::<i64>()) {
            (Some(MAX_MESSAGE_BYTES), Ok(bytes @ 0..=BATCH_BYTES_MAX)) => rules.bytes_max = bytes,
            (Some(TIMESTAMP_AFTER_MS), Ok(limit_ms @ 0..)) => rules.future_ms_max = limit_ms,
            (Some(TIMESTAMP_BEFORE_MS), Ok(limit_ms @ 0..)) => rules.past_ms_max = limit_ms,
            (Some(TIMESTAMP_TYPE), _) => rules.uses_append_time = value == LOG_APPEND_TIME,
            _ => {}
        }
    }
    rules
}

/// Absent unless the library compacts a group with these settings.
fn tombstone_lifetime_ms(settings: Option<&GroupSettings>) -> Option<u64> {
    time_ms(settings?.values.get(COMPACTION)?)
}

/// The time that the library reads in the value of a setting.
fn time_ms(value: &str) -> Option<u64> {
    let limit = RetentionLimit::parse(value)?;
    limit.age_ms.filter(|_| limit.bytes.is_none())
}

impl Configs {
    /// The defaults for a topic with this policy.
    pub fn new(policy: Policy) -> Configs {
        let mut configs = Configs {
            policy,
            own: BTreeMap::new(),
        };
        configs.reset(MIN_ISR);
        configs
    }

    /// The library's settings come first, because an operator may have changed them.
    pub fn of(group: &Group, settings: Option<&GroupSettings>) -> Configs {
        let policy = group.policy.unwrap_or_default();
        let mut configs = Configs::new(policy);
        let setting = |name: &str| settings.and_then(|settings| settings.values.get(name));
        for (name, _) in CONFIGS {
            if let Some(value) = setting(&format!("{PREFIX}{name}")) {
                // A value that this broker would have refused counts as absent.
                let _ = configs.set(name, value);
            }
        }
        configs.put(MIN_ISR, policy.min_isr.to_string());
        let retention = setting(RETENTION).and_then(|text| RetentionLimit::parse(text));
        match tombstone_lifetime_ms(settings) {
            Some(lifetime_ms) => {
                let was_both = configs.has(COMPACT) && configs.has(DELETE);
                let policy = if was_both || retention.is_some() {
                    format!("{COMPACT},{DELETE}")
                } else {
                    COMPACT.to_owned()
                };
                configs.put(CLEANUP_POLICY, policy);
                configs.put(DELETE_RETENTION_MS, lifetime_ms.to_string());
            }
            None => configs.reset(CLEANUP_POLICY),
        }
        for (name, lag) in LAGS {
            match setting(lag).and_then(|value| time_ms(value)) {
                Some(lag_ms) => configs.put(name, lag_ms.to_string()),
                None if configs.has(COMPACT) => configs.reset(name),
                None => {}
            }
        }
        if configs.deletes() {
            let RetentionLimit { age_ms, bytes } = retention.unwrap_or_default();
            for (name, limit) in [(RETENTION_MS, age_ms), (RETENTION_BYTES, bytes)] {
                configs.put(name, limit.map_or(-1, i128::from).to_string());
            }
        }
        configs
    }

    /// The configs of a group as a layout shows them.
    pub fn shown(layout: &Layout, group: u32) -> Option<Configs> {
        Some(Configs::of(
            layout.groups.get(&group)?,
            layout.settings.get(&group),
        ))
    }

    pub fn get(&self, name: &str) -> String {
        let own = self.own.get(name).cloned();
        own.unwrap_or_else(|| self.default(name))
    }

    pub fn is_default(&self, name: &str) -> bool {
        !self.own.contains_key(name)
    }

    /// Whether the retention applies, and records may be deleted.
    pub fn deletes(&self) -> bool {
        self.has(DELETE)
    }

    /// A value whose promise this broker would not keep is refused.
    pub fn set(&mut self, name: &str, value: &str) -> Result<(), Refusal> {
        let parsed = table::find(name)
            .ok_or_else(|| "this broker has no such config".to_owned())
            .and_then(|(name, kind)| Ok((name, kind.parse(name, value, self.policy.replicas)?)));
        match parsed {
            Ok((name, value)) => self.put(name, value),
            Err(allowed) => {
                let reason = format!("{name:.200}={value:.200} is not supported: {allowed}");
                return refuse(ResponseError::InvalidConfig, reason);
            }
        }
        Ok(())
    }

    pub fn reset(&mut self, name: &str) {
        if let Some((name, _)) = table::find(name) {
            self.put(name, self.default(name));
            self.own.remove(name);
        }
    }

    /// Checks what a request has changed in the `old` configs, against the other configs and against the brokers.
    pub fn check(&self, old: &Configs, layout: &Layout) -> Result<(), Refusal> {
        let has_changed = |name: &str| self.get(name) != old.get(name);
        let [least_ms, greatest_ms] = LAGS.map(|(name, _)| self.get(name).parse::<u64>().ok());
        if least_ms > greatest_ms && LAGS.iter().any(|(name, _)| has_changed(name)) {
            let reason = format!("{MIN_LAG_MS} must not exceed {MAX_LAG_MS}");
            return refuse(ResponseError::InvalidConfig, reason);
        }
        let is_promised = |name: &&str| has_changed(name) && self.get(name) != self.default(name);
        let is_older = |node: &&Node| {
            let labels = node.labels.as_ref();
            labels.is_none_or(|labels| !labels.others.contains_key(KNOWS_LAGS))
        };
        if let Some(name) = NEWER_CONFIGS.into_iter().find(is_promised)
            && let Some(older) = layout.nodes.values().find(is_older)
        {
            let reason = format!("broker {} would ignore {name}; upgrade it first", older.id);
            return refuse(ResponseError::InvalidConfig, reason);
        }
        Ok(())
    }

    pub fn append(&mut self, name: &str, items: &str) -> Result<(), Refusal> {
        check_list(name)?;
        self.set(name, &format!("{},{items}", self.get(name)))
    }

    pub fn subtract(&mut self, name: &str, items: &str) -> Result<(), Refusal> {
        check_list(name)?;
        let old = self.get(name);
        let rest = table::items(&old).filter(|item| table::items(items).all(|gone| gone != *item));
        self.set(name, &Vec::from_iter(rest).join(","))
    }

    pub fn apply_to(&self, group: NewGroup) -> NewGroup {
        let settings = self.settings(&Settings::new()).into_iter();
        settings.fold(group.policy(self.policy), |group, (name, value)| {
            group.setting(name, value)
        })
    }

    /// All settings of a group that has the `old` ones, and is to get these configs.
    pub fn settings(&self, old: &Settings) -> Settings {
        let mut settings = old.clone();
        settings.retain(|name, _| {
            !name.starts_with(PREFIX)
                && ![RETENTION, COMPACTION].contains(&name.as_str())
                && LAGS.iter().all(|(_, lag)| *lag != name.as_str())
        });
        let mut stored = self.own.clone();
        stored.remove(MIN_ISR);
        if self.has(COMPACT) {
            stored.remove(DELETE_RETENTION_MS);
            settings.insert(
                COMPACTION.to_owned(),
                format!("{}ms", self.get(DELETE_RETENTION_MS)),
            );
            for (name, lag) in LAGS {
                if let Some(lag_ms) = stored.remove(name) {
                    settings.insert(lag.to_owned(), format!("{lag_ms}ms"));
                }
            }
        }
        if self.deletes() {
            stored.retain(|name, _| ![RETENTION_MS, RETENTION_BYTES].contains(name));
            settings.extend(self.retention().map(|limit| (RETENTION.to_owned(), limit)));
        }
        settings.extend(
            stored
                .into_iter()
                .map(|(name, value)| (format!("{PREFIX}{name}"), value)),
        );
        settings
    }

    /// Clients spell "forever" as the highest number, which the center's setting cannot hold.
    fn retention(&self) -> Option<String> {
        let limit = RetentionLimit {
            age_ms: self.get(RETENTION_MS).parse().ok(),
            bytes: self.get(RETENTION_BYTES).parse().ok(),
        };
        let limit = limit.representable();
        (limit != RetentionLimit::default()).then(|| limit.to_string())
    }

    fn has(&self, policy: &str) -> bool {
        table::items(&self.get(CLEANUP_POLICY)).any(|item| item == policy)
    }

    fn default(&self, name: &str) -> String {
        let found = table::find(name).map(|(_, kind)| kind.default(self.policy.replicas));
        found.unwrap_or_default()
    }

    fn put(&mut self, name: &'static str, value: String) {
        if let (MIN_ISR, Ok(count)) = (name, value.parse()) {
            self.policy.min_isr = count;
        }
        if value == self.default(name) && name != MIN_LAG_MS {
            self.own.remove(name);
        } else {
            self.own.insert(name, value);
        }
    }
}

fn check_list(name: &str) -> Result<(), Refusal> {
    match table::find(name) {
        Some((_, Kind::Cleanup)) => Ok(()),
        _ => refuse(
            ResponseError::InvalidConfig,
            format!("{name:.200} is no list"),
        ),
    }
}
