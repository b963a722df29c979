//! The broker settings that the center itself reads or writes. Brokers receive, override and confirm them like any
//! other. `apply` never reads them.

use crate::entity::{ClusterId, ConfigScope, Millis, NodeId, NodeKey};
use crate::{Rejection, State};

/// The setting with the bytes per second that a broker copies in, and out.
pub const COPY_RATE: &str = "placement.copy_rate";
/// The value of [`COPY_RATE`] with which a broker overrides the rate of its cluster.
pub const UNLIMITED: &str = "unlimited";
/// The setting of a cluster that is `true` while no replica is to be copied.
pub const MOVES_PAUSED: &str = "placement.moves_paused";
/// The setting of a cluster with the time for which a rolling restart watches each broker.
pub const RESTART_SOAK: &str = "placement.restart_soak_ms";
/// The setting of a broker in which the center records for how many milliseconds it has last served without the center.
/// Each change leaves an event, for which data format 5 has no command of its own.
pub const LAST_OUTAGE: &str = "placement.served_without_center_ms";
const DEFAULT_SOAK_MS: u32 = 30_000;

/// Returns whether a setting limits copies.
///
/// # Errors
/// If the center reads it, and the value is invalid.
pub fn check_setting(broker: Option<NodeId>, name: &str, value: &str) -> Result<bool, Rejection> {
    let wanted = match name {
        COPY_RATE if value != UNLIMITED && !value.parse().is_ok_and(|rate: u64| rate > 0) => {
            "a number of bytes per second above 0, or `unlimited`"
        }
        MOVES_PAUSED if broker.is_some() || value.parse::<bool>().is_err() => {
            "true or false, for the whole cluster"
        }
        RESTART_SOAK if broker.is_some() || value.parse::<u32>().is_err() => {
            "a number of milliseconds, for the whole cluster"
        }
        _ => return Ok([COPY_RATE, MOVES_PAUSED].contains(&name)),
    };
    Err(Rejection::Invalid(format!("{name} must be {wanted}")))
}

impl State {
    fn setting(&self, cluster: ClusterId, node: Option<NodeId>, name: &str) -> Option<&str> {
        Some(
            self.config(ConfigScope { cluster, node })?
                .values
                .get(name)?,
        )
    }

    /// See [`COPY_RATE`].
    pub fn copy_rate(&self, NodeKey { cluster, node }: NodeKey) -> Option<u64> {
        self.setting(cluster, Some(node), COPY_RATE)
            .or(self.setting(cluster, None, COPY_RATE))?
            .parse()
            .ok()
    }

    /// See [`RESTART_SOAK`].
    pub(crate) fn restart_soak_ms(&self, cluster: ClusterId) -> Millis {
        let value = self.setting(cluster, None, RESTART_SOAK);
        value
            .and_then(|text| text.parse().ok())
            .unwrap_or(DEFAULT_SOAK_MS)
            .into()
    }

    /// See [`MOVES_PAUSED`].
    pub fn are_moves_paused(&self, cluster: ClusterId) -> bool {
        self.setting(cluster, None, MOVES_PAUSED) == Some("true")
    }
}
