//! Broker liveness settings and their validation.

use super::Invalid;
use placement_model::unlogged::settings::Settings;
use std::time::Duration;

/// A broker must miss several heartbeats before it is fenced.
const HEARTBEATS_PER_LEASE_MIN: u32 = 2;

/// Broker leases and fencing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlacementConfig {
    /// Duration of the lease that a heartbeat grants.
    pub lease: Duration,
    /// Heartbeat interval that brokers must use.
    pub heartbeat: Duration,
    /// Maximum clock drift between a broker and the center during one lease.
    pub drift: Duration,
    /// One-time lease extension for a broker that missed heartbeats but still accepts connections. Zero disables
    /// probing.
    pub probe: Duration,
    /// Share of a cluster, in percent and rounded up, whose wait for a repair may begin within `fence_window`.
    pub fence_percent: u32,
    /// See `fence_percent`.
    pub fence_window: Duration,
    /// How long a leaderless shard waits for an eligible leader replica before an unclean election. Applies only if its
    /// group's policy allows unclean elections.
    pub unclean_wait: Duration,
    /// How long a change of leader waits for asynchronous replicas to report or catch up.
    pub position_wait: Duration,
    /// Whether a request that needs a newer data format raises it.
    pub auto_raise_format: bool,
}

impl Default for PlacementConfig {
    fn default() -> Self {
        let defaults = Settings::default();
        PlacementConfig {
            lease: Duration::from_millis(defaults.liveness.lease_ms),
            heartbeat: Duration::from_millis(500),
            drift: Duration::from_millis(defaults.liveness.drift_ms),
            probe: Duration::from_millis(defaults.liveness.probe_ms),
            fence_percent: defaults.freeze.percent as u32,
            fence_window: Duration::from_millis(defaults.freeze.window_ms),
            unclean_wait: Duration::from_millis(defaults.unclean_wait_ms),
            position_wait: Duration::from_millis(defaults.position_wait_ms),
            auto_raise_format: true,
        }
    }
}

impl PlacementConfig {
    /// The shortest lease that brokers keep through the loss of the center's leader.
    ///
    /// The last renewal is up to one heartbeat old, and the next leader is elected within 1.6 election timeouts. A
    /// broker can use three quarters of a lease: the rest is the age of the leader's proof, and the time to stop a
    /// program.
    pub(super) fn lease_to_outlast(&self, election: Duration) -> Duration {
        (self.heartbeat + election * 8 / 5) * 4 / 3 + self.drift
    }

    /// Checks the constraints that the placement controller relies on.
    pub(super) fn check(&self) -> Result<(), Invalid> {
        if self.heartbeat.is_zero() {
            return Err(Invalid {
                key: "placement.heartbeat_ms",
                value: "0".to_owned(),
                allowed: "it must be 1 or more".to_owned(),
            });
        }
        let lease_min = self.heartbeat * HEARTBEATS_PER_LEASE_MIN;
        if self.lease < lease_min {
            return Err(Invalid {
                key: "placement.lease_ms",
                value: self.lease.as_millis().to_string(),
                allowed: format!(
                    "it must be at least {HEARTBEATS_PER_LEASE_MIN} x placement.heartbeat_ms ({}), so {} or more",
                    self.heartbeat.as_millis(),
                    lease_min.as_millis()
                ),
            });
        }
        if !(1..=100).contains(&self.fence_percent) {
            return Err(Invalid {
                key: "placement.fence_percent",
                value: self.fence_percent.to_string(),
                allowed: "it must be from 1 to 100".to_owned(),
            });
        }
        Ok(())
    }
}
