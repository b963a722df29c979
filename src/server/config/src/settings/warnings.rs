//! Warnings about settings that are valid but probably mistaken.

use super::keys::{RAISE_FORMAT, RAISE_FORMAT_ALIAS};
use super::{Effective, spelling};
use std::time::Duration;
use storage::FORMAT_BASE;

/// A shorter period is probably a number of hours or seconds.
const COMPACTION_PERIOD_USUAL_MIN: Duration = Duration::from_secs(10);

impl Effective {
    /// One message for each such setting. The log, `--check-config` and `doctor` show them.
    pub fn warnings(&self) -> Vec<String> {
        let node = &self.settings.node;
        let mut warnings = node.address_warnings();
        warnings.extend(
            self.ineffective()
                .iter()
                .map(|(key, reason)| format!("{key}: {reason}")),
        );
        warnings.extend(self.retired());
        let directories = [
            ("data_path", &node.data_path),
            ("log.log_path", &self.settings.log.path),
        ];
        for (key, path) in directories {
            if spelling::is_unexpanded(path) {
                warnings.push(format!(
                    "{key} is not expanded, because ./{} exists in the working directory and \
                     is used instead: stop the node and move that directory to where it \
                     belongs",
                    path.display()
                ));
            }
        }
        let period = node.storage.auto_compaction_period;
        if !period.is_zero() && period < COMPACTION_PERIOD_USUAL_MIN {
            warnings.push(format!(
                "storage.auto_compaction_period_ms keeps only {period:?} of history, too \
                 little to resume a watch: the unit is milliseconds, and etcd's retention of 1 \
                 is 3600000"
            ));
        }
        let needed = node.placement.lease_to_outlast(node.raft.election);
        if node.placement.lease < needed {
            warnings.push(format!(
                "brokers can lose their leases when the center's leader fails: raise \
                 placement.lease_ms from {} to {}, or lower placement.heartbeat_ms ({}) or \
                 raft.election_ms ({})",
                node.placement.lease.as_millis(),
                needed.as_micros().div_ceil(100_000) * 100,
                node.placement.heartbeat.as_millis(),
                node.raft.election.as_millis()
            ));
        }
        if let Some((new, new_origin)) = self.raise_format.get(RAISE_FORMAT)
            && let Some((old, old_origin)) = self.raise_format.get(RAISE_FORMAT_ALIAS)
            && new != old
        {
            warnings.push(format!(
                "{RAISE_FORMAT} is {new} ({new_origin}), but its old name {RAISE_FORMAT_ALIAS} \
                 is {old} ({old_origin}): false applies; remove one of them"
            ));
        }
        if !self.etcd_variables.is_empty() {
            let variables = &self.etcd_variables;
            warnings.push(format!(
                "etcd's variables are ignored. The equivalents are:{variables}"
            ));
        }
        warnings
    }

    /// The settings that had an effect in an earlier version. Unlike other settings without effect, a first start
    /// accepts them.
    fn retired(&self) -> impl Iterator<Item = String> {
        let storage = &self.settings.node.storage;
        let retired = [
            (
                "storage.initial_format",
                storage.initial_format < FORMAT_BASE,
            ),
            (
                "storage.large_values_raise_format",
                !storage.large_values_raise_format,
            ),
        ];
        let set = retired.into_iter().filter(|(_, is_set)| *is_set);
        set.map(|(key, _)| {
            let reason = format!("every center has data format {FORMAT_BASE} or later");
            format!("{key}: it has no effect, because {reason}; leave it out")
        })
    }
}
