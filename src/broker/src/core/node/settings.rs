//! The settings that a broker stores itself: each group's name, retention and compaction, and what its peers can do.
//!
//! A restore of the center can bring back an older value of either, which must delete nothing.

use std::collections::{BTreeMap, BTreeSet};

use conventions::compaction::{COMPACTION, MAX_LAG, MIN_LAG, lag_ms};
use conventions::retention::{Limit, RETENTION};
use placement_client::cluster::{GroupSettings, Layout};

use super::known_groups::KnownGroups;
use crate::core::condition::Warning;
use crate::core::message::RetentionSetting;

/// What this broker has seen of the groups that have settings, and of its peers. The runtime stores this message, so
/// its tags are never reused. Stored messages can have tag 4.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Settings {
    #[prost(btree_map = "uint32, message", tag = "1")]
    groups: BTreeMap<u32, RetentionSetting>,
    /// Whether each broker keeps batches, as it has last said. A broker that is down thus does not hold up a shard's
    /// first batch.
    #[prost(btree_map = "uint32, bool", tag = "2")]
    pub(crate) keeps_batches: BTreeMap<u32, bool>,
    #[prost(message, required, tag = "3")]
    pub(crate) known_groups: KnownGroups,
    /// The lifetime of each group's tombstones. A shorter one removes more, as a shorter retention does.
    #[prost(btree_map = "uint32, message", tag = "5")]
    compactions: BTreeMap<u32, RetentionSetting>,
    /// Whether each broker can compact, as it has last said.
    #[prost(btree_map = "uint32, bool", tag = "6")]
    pub(crate) compacts: BTreeMap<u32, bool>,
    /// The least lag of each group that has one. A shorter one removes more.
    #[prost(btree_map = "uint32, message", tag = "7")]
    least_lags: BTreeMap<u32, RetentionSetting>,
    /// The greatest lag of each group that has one. It only hastens what compaction would remove anyway.
    #[prost(btree_map = "uint32, string", tag = "8")]
    greatest_lags: BTreeMap<u32, String>,
}

/// A setting of a group by which records are removed.
#[derive(Clone, Copy)]
pub(crate) enum Setting {
    Retention,
    Compaction,
    LeastLag,
}

fn may_delete_more(offered: &str, current: &str) -> bool {
    let [offered, current] = [offered, current].map(|text| Limit::parse(text).unwrap_or_default());
    let is_lower =
        |new: Option<u64>, old: Option<u64>| new.unwrap_or(u64::MAX) < old.unwrap_or(u64::MAX);
    is_lower(offered.age_ms, current.age_ms) || is_lower(offered.bytes, current.bytes)
}

fn is_shorter_lag(offered: &str, current: &str) -> bool {
    lag_ms(offered).unwrap_or(0) < lag_ms(current).unwrap_or(0)
}

impl RetentionSetting {
    /// Takes the center's value, unless that is older than the one in effect and `removes_more` than it.
    fn offer(&mut self, value: &str, version: u64, removes_more: fn(&str, &str) -> bool) {
        let is_older = version < self.version || self.outdated.as_deref() == Some(value);
        self.outdated = (is_older && removes_more(value, &self.value)).then(|| value.to_owned());
        if self.outdated.is_none() && (self.value != value || self.version == 0) {
            self.value = value.to_owned();
            self.version = version;
        }
    }
}

impl Settings {
    /// Takes the settings that a layout has for the `changed` groups, or else for all. Returns the groups whose values
    /// have changed here.
    pub(crate) fn update(&mut self, layout: &Layout, changed: Option<&[u32]>) -> Vec<u32> {
        if layout.revision == 0 {
            return Vec::new();
        }
        self.keeps_batches
            .retain(|node, _| layout.nodes.contains_key(node));
        self.compacts
            .retain(|node, _| layout.nodes.contains_key(node));
        let mut ids = BTreeSet::<u32>::new();
        if let Some(changed) = changed {
            ids.extend(changed);
        } else {
            ids.extend(layout.settings.keys().chain(self.greatest_lags.keys()));
            for values in [&self.groups, &self.compactions, &self.least_lags] {
                ids.extend(values.keys());
            }
        }
        let mut reconfigured = Vec::new();
        for id in ids {
            let before = self.values_of(id);
            self.update_group(id, layout.settings.get(&id));
            if self.values_of(id) != before {
                reconfigured.push(id);
            }
        }
        reconfigured
    }

    fn values_of(&self, id: u32) -> ([Option<RetentionSetting>; 3], Option<String>) {
        let maps = [&self.groups, &self.compactions, &self.least_lags];
        let values = maps.map(|values| values.get(&id).cloned());
        (values, self.greatest_lags.get(&id).cloned())
    }

    /// Takes the center's settings of one group, if it has any.
    fn update_group(&mut self, id: u32, settings: Option<&GroupSettings>) {
        let mut least = self.least_lags.remove(&id).unwrap_or_default();
        self.greatest_lags.remove(&id);
        let Some(settings) = settings else {
            self.groups.remove(&id);
            self.compactions.remove(&id);
            return;
        };
        for (name, values) in [
            (RETENTION, &mut self.groups),
            (COMPACTION, &mut self.compactions),
        ] {
            let value = settings.values.get(name).map_or("", String::as_str);
            values
                .entry(id)
                .or_default()
                .offer(value, settings.version, may_delete_more);
        }
        if let Some(value) = settings.values.get(MAX_LAG) {
            self.greatest_lags.insert(id, value.clone());
        }
        let value = settings.values.get(MIN_LAG).map_or("", String::as_str);
        least.offer(value, settings.version, is_shorter_lag);
        if !least.value.is_empty() {
            self.least_lags.insert(id, least);
        }
    }

    /// The warning that one of the center's values for a group of `layout` is ignored, if one is.
    pub(crate) fn warning(&self, layout: &Layout) -> Option<Warning> {
        let retention = self.groups.iter().find_map(|(id, setting)| {
            Some(Warning::OutdatedRetention {
                outdated: setting.outdated.clone()?,
                group: layout.groups.get(id)?.name.clone(),
                in_effect: setting.value.clone(),
            })
        });
        let compaction = self.compactions.iter().find_map(|(id, setting)| {
            Some(Warning::OutdatedCompaction {
                outdated: setting.outdated.clone()?,
                group: layout.groups.get(id)?.name.clone(),
            })
        });
        let lag = self.least_lags.iter().find_map(|(id, setting)| {
            setting.outdated.as_ref()?;
            Some(Warning::OutdatedLag {
                group: layout.groups.get(id)?.name.clone(),
                in_effect: setting.value.clone(),
            })
        });
        retention.or(compaction).or(lag)
    }

    /// The value that this broker applies to a group in place of the center's outdated one, if any.
    pub(crate) fn override_of(
        &self,
        setting: Setting,
        group: u32,
    ) -> Option<Box<RetentionSetting>> {
        let own = match setting {
            Setting::Retention => self.groups.get(&group)?,
            Setting::Compaction => self.compactions.get(&group)?,
            Setting::LeastLag => self.least_lags.get(&group)?,
        };
        own.outdated.as_ref().map(|_| own.clone().into())
    }

    /// Takes over a leader's override, because a broker that has joined after the restore knows only the old value.
    /// Returns whether the value has changed.
    pub(crate) fn adopt_override(
        &mut self,
        setting: Setting,
        group: u32,
        leaders: RetentionSetting,
    ) -> bool {
        let own = match setting {
            Setting::Retention => self.groups.get_mut(&group),
            Setting::Compaction => self.compactions.get_mut(&group),
            // The restored group may have no least lag, and then has no entry.
            Setting::LeastLag => Some(self.least_lags.entry(group).or_default()),
        };
        own.filter(|own| leaders.outdated.as_ref() == Some(&own.value))
            .map(|own| *own = leaders)
            .is_some()
    }

    /// The value of `compaction` in effect for a group; empty if there is none.
    pub(crate) fn compaction(&self, group: u32) -> &str {
        self.compactions
            .get(&group)
            .map_or("", |setting| &setting.value)
    }

    /// The value of the least lag in effect for a group, if it has one.
    pub(crate) fn least_lag(&self, group: u32) -> Option<&str> {
        let value = self.least_lags.get(&group)?.value.as_str();
        (!value.is_empty()).then_some(value)
    }

    /// The value of a group's greatest lag, if it has one.
    pub(crate) fn greatest_lag(&self, group: u32) -> Option<&str> {
        self.greatest_lags.get(&group).map(String::as_str)
    }

    /// The retention in effect for a group, and its version.
    pub(crate) fn retention(&self, group: u32) -> (&str, u64) {
        self.groups
            .get(&group)
            .map_or(("", 0), |setting| (&setting.value, setting.version))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restored_value_counts_only_if_it_deletes_no_more() {
        for (newer, restored, in_effect) in [
            ("7d", "1h", "7d"),
            ("", "1h", ""),
            ("1GiB", "30d", "1GiB"),
            ("1h", "7d", "7d"),
            ("1h", "", ""),
        ] {
            let mut setting = RetentionSetting::default();
            setting.offer(newer, 20, may_delete_more);
            // The second version comes from a change of another setting.
            for version in [10, 30] {
                setting.offer(restored, version, may_delete_more);
                assert_eq!(setting.value, in_effect);
            }
            setting.offer("60m", 40, may_delete_more);
            assert_eq!((&*setting.value, setting.outdated), ("60m", None));
        }
    }

    #[test]
    fn restored_least_lag_counts_only_if_it_is_no_shorter() {
        for (newer, restored, in_effect) in
            [("1h", "", "1h"), ("1h", "1s", "1h"), ("1h", "1d", "1d")]
        {
            let mut setting = RetentionSetting::default();
            setting.offer(newer, 20, is_shorter_lag);
            setting.offer(restored, 10, is_shorter_lag);
            assert_eq!(setting.value, in_effect);
        }
    }

    #[test]
    fn broker_that_joins_after_a_restore_takes_the_least_lag_of_its_leader() {
        let settings = |lag: Option<&str>, version: u64| {
            let mut settings = GroupSettings::default();
            settings.version = version;
            let values = lag.map(|lag| (MIN_LAG.to_owned(), lag.to_owned()));
            settings.values.extend(values);
            settings
        };
        for restored in [None, Some("1s")] {
            let (mut leader, mut joiner) = (Settings::default(), Settings::default());
            leader.update_group(7, Some(&settings(Some("1h"), 20)));
            leader.update_group(7, Some(&settings(restored, 10)));
            joiner.update_group(7, Some(&settings(restored, 10)));
            assert_eq!(joiner.least_lag(7), restored);

            let leaders = leader.override_of(Setting::LeastLag, 7).unwrap();
            assert!(joiner.adopt_override(Setting::LeastLag, 7, *leaders));
            joiner.update_group(7, Some(&settings(restored, 30)));
            assert_eq!(joiner.least_lag(7), Some("1h"));
        }
    }
}
